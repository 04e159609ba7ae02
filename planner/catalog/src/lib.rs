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
pub mod comment;
pub mod external;
pub mod functions;
pub mod grants;
pub mod item;
mod items;
pub mod lock_mode;
pub mod logins;
pub mod predicate;
pub mod progress;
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
pub mod topic;
pub mod types;
pub mod webhook;

pub use comment::Subject;
pub use item::{
    Column, ColumnDefault, DeferrableKey, Index, IndexKey, Item, ItemKind, KeyConstraint,
    KeyConstraintKind, MaterializedView, Plan, Table, View, is_dropped,
};
pub use items::Items;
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
use repr::{
    ClusterId, DatabaseId, GlobalId, Level, NodeId, ReplicaId, RoleId, SchemaId, Timestamp,
};
use rules::Rules;
use serde::{Deserialize, Serialize};
use settings::SessionSettings;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use temporary::Temporary;
use types::Types;

/// All named objects. Cloning is cheap: entries are shared.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalog {
    /// Log index of the last entry that changed the catalog.
    pub version: u64,
    pub databases: BTreeMap<DatabaseId, Arc<Database>>,
    pub schemas: BTreeMap<SchemaId, Arc<Schema>>,
    pub roles: BTreeMap<RoleId, Arc<Role>>,
    pub clusters: BTreeMap<ClusterId, Arc<Cluster>>,
    pub items: Items,
    /// (schema, name) -> item. Relations, indexes and types of a schema share one namespace, as in
    /// PostgreSQL.
    pub names: OrdMap<(SchemaId, String), GlobalId>,
    /// The next object id (= OID) to assign; user objects start at 16384.
    pub next_id: u64,
    /// The nodes named in each CLUSTER's PLACEMENT; CLUSTERs without one have no entry. Removed
    /// nodes stay in the set and are ignored. This is not a field of [`Cluster`], because existing
    /// logs contain that type's encoding. A separate part of snapshots.
    #[serde(skip)]
    pub allowed_nodes: BTreeMap<ClusterId, BTreeSet<NodeId>>,
    /// The PROCESSES of each CLUSTER that has more than one. A separate part of snapshots.
    #[serde(skip)]
    pub processes: BTreeMap<ClusterId, u32>,
    /// The SIZE of each CLUSTER that has one. A separate part of snapshots.
    #[serde(skip)]
    pub sizes: BTreeMap<ClusterId, size::ClusterSize>,
    /// The feature level in use, which every member supports: see [`Level`]. A separate part of
    /// snapshots.
    #[serde(skip)]
    pub level: Level,
    /// Plans that are being replaced. A separate part of snapshots.
    #[serde(skip)]
    pub replans: Arc<Replans>,
    /// CHECK constraints, foreign keys and generated columns. Separate parts of snapshots.
    #[serde(skip)]
    pub rules: Arc<Rules>,
    /// Indexes that do not have the columns which their table got later. A separate part of
    /// snapshots.
    #[serde(skip)]
    pub narrow_indexes: BTreeSet<GlobalId>,
    /// A separate part of snapshots.
    #[serde(skip)]
    pub comments: Arc<BTreeMap<Subject, String>>,
    /// Enums and domains. Separate parts of snapshots.
    #[serde(skip)]
    pub types: Arc<Types>,
    /// Separate parts of snapshots.
    #[serde(skip)]
    pub functions: Functions,
    /// A separate part of snapshots.
    #[serde(skip)]
    pub access: Arc<RoleGraph>,
    /// A separate part of snapshots.
    #[serde(skip)]
    pub grants: Arc<Grants>,
    /// A separate part of snapshots.
    #[serde(skip)]
    pub settings: Arc<SessionSettings>,
    /// A separate part of snapshots.
    #[serde(skip)]
    pub logins: Arc<Logins>,
    /// Separate parts of snapshots.
    #[serde(skip)]
    pub externals: Arc<Externals>,
    /// The schemas of sessions' temporary objects. A separate part of snapshots.
    #[serde(skip)]
    pub temporary: Arc<Temporary>,
    /// RETAIN HISTORY, by item. Separate parts of snapshots.
    #[serde(skip)]
    pub retentions: OrdMap<GlobalId, Retention>,
    /// A separate part of snapshots.
    #[serde(skip)]
    pub replacements: Arc<Replacements>,
    /// Row-level security, by relation. Separate parts of snapshots.
    #[serde(skip)]
    pub security: OrdMap<GlobalId, Arc<security::RelationSecurity>>,
}

/// How much history an item keeps: see `state::State::retained_from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub for_us: u64,
    /// Earlier history may have been compacted before the item got this setting.
    pub from: Timestamp,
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

/// A pool of compute.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub name: String,
    /// Raised when the CLUSTER's Raft group is created again. Commands of an older incarnation are
    /// refused.
    pub incarnation: u64,
    /// Timely workers per process of a replica.
    pub workers: u32,
    /// Limit of arrangement bytes per process of a replica.
    pub memory_limit_bytes: Option<u64>,
    pub replicas: Vec<ReplicaId>,
}

/// Maximum number of processes of a replica. Progress messages grow with its square.
pub const PROCESSES_MAX: u32 = 16;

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

    pub fn cluster_by_name(&self, name: &str) -> Option<&Arc<Cluster>> {
        self.clusters.values().find(|c| c.name == name)
    }

    /// The number of processes, and so of nodes, that each replica of the CLUSTER has.
    pub fn processes_of(&self, cluster: ClusterId) -> u32 {
        self.processes.get(&cluster).copied().unwrap_or(1)
    }

    /// Whether the CLUSTER's replicas may be placed on the node.
    pub fn allows(&self, cluster: ClusterId, node: NodeId) -> bool {
        let allowed = self.allowed_nodes.get(&cluster);
        allowed.is_none_or(|nodes| nodes.contains(&node))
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
        let dependents = self.items.dependents_of(id);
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

    /// The items that directly depend on `id`, in id order.
    pub fn dependents_of(&self, id: GlobalId) -> impl Iterator<Item = &Arc<Item>> {
        self.items.dependents_of(id)
    }
}

/// The first superuser, who owns the default objects. PostgreSQL uses the same id. Other superusers
/// get user ids.
pub const DEFAULT_ROLE: RoleId = RoleId(10);

/// CLUSTER `quickstart`.
pub const DEFAULT_CLUSTER: ClusterId = ClusterId(1);

/// The longest RETAIN HISTORY: 30 days. History is in memory and in every snapshot.
pub const RETAINED_US_MAX: u64 = 30 * 86_400_000_000;
