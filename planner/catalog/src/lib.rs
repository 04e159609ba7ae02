//! The catalog: databases, schemas, roles, CLUSTERs and items, at one version.
//!
//! What this is: the data types of the catalog, and lookups in them. Its version is the index of
//! the log entry that last changed it.
//!
//! What this is not: no rows of tables, no SQL parsing and no I/O. Built-in objects (pg_catalog,
//! information_schema, the system relations) are not entries here; they are defined in
//! `planner::builtin`.
//!
//! The life of one change: crate `planner` plans a DDL statement against one [`Catalog`]. The
//! change is committed to the log, and crate `state` applies it on every node. Later statements are
//! planned against the new version.

#![forbid(unsafe_code)]

pub mod access;
mod cluster;
pub mod collation;
pub mod comment;
pub mod exclusion;
pub mod external;
pub mod functions;
pub mod grants;
mod inverted;
pub mod item;
mod items;
pub mod lock_mode;
pub mod logins;
pub mod predicate;
pub mod progress;
mod properties;
pub mod replacement;
pub mod replan;
pub mod rules;
pub mod security;
mod sequence;
pub mod session;
pub mod settings;
pub mod sink;
pub mod size;
pub mod source;
pub mod temporary;
pub mod text_objects;
pub mod topic;
pub mod triggers;
pub mod types;
pub mod webhook;

pub use cluster::{Cluster, ClusterDefinition, DEFAULT_CLUSTER, PROCESSES_MAX};
pub use comment::Subject;
pub use item::{
    Column, ColumnDefault, DeferrableKey, Index, IndexKey, Item, ItemKind, KeyConstraint,
    KeyConstraintKind, MaterializedView, Plan, Table, View, is_dropped,
};
pub use items::Items;
pub use properties::{ItemProperties, Properties, RETAINED_US_MAX, Retention};
pub use sequence::{Identity, Sequence, SequenceOwner, SequencePosition};
pub use sink::Sink;
pub use source::{Origin, Source};

use access::{RoleGraph, predefined_roles};
use external::Externals;
use functions::Functions;
use grants::Grants;
use imbl::OrdMap;
use logins::Logins;
use replacement::Replacements;
use replan::Replans;
use repr::{ClusterId, DatabaseId, GlobalId, Level, RoleId, SchemaId};
use rules::Rules;
use serde::{Deserialize, Serialize};
use settings::SessionSettings;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use temporary::Temporary;
use text_objects::TextObjects;
use types::Types;

/// All named objects. Cloning is cheap: entries are shared.
///
/// This is the form in memory. Crate `state` decides how a snapshot stores it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    /// Log index of the last entry that changed the catalog.
    pub version: u64,
    /// The feature level in use, which every member supports: see [`Level`].
    pub level: Level,
    /// The next object id (= OID) to assign; user objects start at 16384.
    pub next_id: u64,
    pub databases: BTreeMap<DatabaseId, Arc<Database>>,
    pub schemas: BTreeMap<SchemaId, Arc<Schema>>,
    pub roles: BTreeMap<RoleId, Arc<Role>>,
    pub clusters: BTreeMap<ClusterId, Arc<Cluster>>,
    pub items: Items,
    /// (schema, name) -> item. Relations, indexes and types of a schema share one namespace, as in
    /// PostgreSQL.
    pub names: OrdMap<(SchemaId, String), GlobalId>,
    pub properties: Properties,
    /// CHECK constraints, foreign keys and generated columns.
    pub rules: Arc<Rules>,
    /// Plans that are being replaced.
    pub replans: Arc<Replans>,
    pub replacements: Arc<Replacements>,
    pub comments: Arc<BTreeMap<Subject, String>>,
    /// Enums and domains.
    pub types: Arc<Types>,
    pub functions: Functions,
    pub text_objects: Arc<TextObjects>,
    pub externals: Arc<Externals>,
    pub access: Arc<RoleGraph>,
    pub grants: Arc<Grants>,
    pub settings: Arc<SessionSettings>,
    pub logins: Arc<Logins>,
    /// The schemas of sessions' temporary objects.
    pub temporary: Arc<Temporary>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Database {
    pub id: DatabaseId,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Schema {
    pub id: SchemaId,
    pub database: DatabaseId,
    pub name: String,
    pub owner: RoleId,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Role {
    pub id: RoleId,
    pub name: String,
    pub superuser: bool,
}

/// First id of user objects. Smaller ids belong to built-in objects and are fixed in code.
pub const FIRST_USER_ID: u64 = 16384;

impl Catalog {
    pub fn item(&self, id: GlobalId) -> Option<&Arc<Item>> {
        self.items.get(&id)
    }

    pub fn item_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<Item>> {
        self.names
            .get(&(schema, name.to_owned()))
            .and_then(|id| self.items.get(id))
    }

    pub fn database_by_name(&self, name: &str) -> Option<&Arc<Database>> {
        self.databases.values().find(|d| d.name == name)
    }

    pub fn schema_by_name(&self, database: DatabaseId, name: &str) -> Option<&Arc<Schema>> {
        self.schemas
            .values()
            .find(|s| s.database == database && s.name == name)
    }

    /// The role of this name, which may be a predefined one.
    pub fn role_by_name(&self, name: &str) -> Option<&Arc<Role>> {
        let predefined = name.starts_with("pg_").then(predefined_roles);
        let mut all = self.roles.values().chain(predefined.into_iter().flatten());
        all.find(|role| role.name == name)
    }

    /// The role of this id, which may be a predefined one.
    pub fn role(&self, id: RoleId) -> Option<&Arc<Role>> {
        let predefined = || predefined_roles().iter().find(|role| role.id == id);
        self.roles.get(&id).or_else(predefined)
    }

    /// The indexes on an item, in id order.
    pub fn indexes_on(&self, id: GlobalId) -> impl Iterator<Item = (&Arc<Item>, &Index)> {
        let dependents = self.items.dependent_indexes_of(id);
        dependents.filter_map(move |item| match &item.kind {
            ItemKind::Index(index) if index.on == id => Some((item, index)),
            ItemKind::Index(_)
            | ItemKind::Table(_)
            | ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Sequence(_) => None,
        })
    }

    /// The tables in a schema that may have a constraint with this name.
    pub fn tables_with_constraint<'a>(
        &'a self,
        schema: SchemaId,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Item>> {
        let with_rule = self.rules.with_constraint(name);
        let with_rule = with_rule.filter_map(|table| self.items.get(&table));
        let tables = self.items.with_key(name).chain(with_rule);
        tables.filter(move |table| table.schema == schema)
    }

    /// These items and everything that they read, directly or through others.
    pub fn with_inputs(&self, mut ids: BTreeSet<GlobalId>) -> Vec<&Arc<Item>> {
        let mut waiting: Vec<GlobalId> = ids.iter().copied().collect();
        let mut items = vec![];
        while let Some(id) = waiting.pop() {
            if let Some(item) = self.item(id) {
                waiting.extend(item.depends_on.iter().filter(|id| ids.insert(**id)));
                items.push(item);
            }
        }
        items
    }

    /// These items and everything that reads them, directly or through others, in id order.
    pub fn with_dependents(&self, mut ids: BTreeSet<GlobalId>) -> Vec<&Arc<Item>> {
        let mut waiting: Vec<GlobalId> = ids.iter().copied().collect();
        while let Some(id) = waiting.pop() {
            let dependents = self.dependents_of(id).map(|item| item.id);
            waiting.extend(dependents.filter(|id| ids.insert(*id)));
        }
        ids.into_iter().filter_map(|id| self.item(id)).collect()
    }

    /// The items that directly depend on `id`, in id order.
    pub fn dependents_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        self.items.dependents_of(id)
    }
}

/// The first superuser, who owns the default objects. PostgreSQL uses the same id. Other superusers
/// get user ids.
pub const DEFAULT_ROLE: RoleId = RoleId(10);
