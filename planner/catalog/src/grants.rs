//! Privileges on objects: who may do what with them, and who may pass that on.
//!
//! An object without an entry has the privileges that it is made with: all for its owner, and some
//! for everybody.

use repr::{DatabaseId, Feature, GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use super::access::{DATABASE_OWNER, READ_ALL_DATA, WRITE_ALL_DATA};
use super::{Catalog, ItemKind, Subject};
use crate::{DEFAULT_CLUSTER, DEFAULT_ROLE};

/// A set of privileges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Privileges(u32);

impl Privileges {
    pub const NONE: Privileges = Privileges(0);
    pub const INSERT: Privileges = Privileges(1);
    pub const SELECT: Privileges = Privileges(1 << 1);
    pub const UPDATE: Privileges = Privileges(1 << 2);
    pub const DELETE: Privileges = Privileges(1 << 3);
    pub const TRUNCATE: Privileges = Privileges(1 << 4);
    pub const REFERENCES: Privileges = Privileges(1 << 5);
    pub const TRIGGER: Privileges = Privileges(1 << 6);
    pub const EXECUTE: Privileges = Privileges(1 << 7);
    pub const USAGE: Privileges = Privileges(1 << 8);
    pub const CREATE: Privileges = Privileges(1 << 9);
    pub const TEMPORARY: Privileges = Privileges(1 << 10);
    pub const CONNECT: Privileges = Privileges(1 << 11);
    pub const CREATE_ROLE: Privileges = Privileges(1 << 12);
    pub const CREATE_DATABASE: Privileges = Privileges(1 << 13);
    pub const CREATE_CLUSTER: Privileges = Privileges(1 << 14);

    /// Each privilege with its name, and the letter that lists of privileges have for it, in their
    /// order.
    pub const ALL: [(Privileges, &'static str, char); 15] = [
        (Privileges::INSERT, "INSERT", 'a'),
        (Privileges::SELECT, "SELECT", 'r'),
        (Privileges::UPDATE, "UPDATE", 'w'),
        (Privileges::DELETE, "DELETE", 'd'),
        (Privileges::TRUNCATE, "TRUNCATE", 'D'),
        (Privileges::REFERENCES, "REFERENCES", 'x'),
        (Privileges::TRIGGER, "TRIGGER", 't'),
        (Privileges::EXECUTE, "EXECUTE", 'X'),
        (Privileges::USAGE, "USAGE", 'U'),
        (Privileges::CREATE, "CREATE", 'C'),
        (Privileges::TEMPORARY, "TEMPORARY", 'T'),
        (Privileges::CONNECT, "CONNECT", 'c'),
        (Privileges::CREATE_ROLE, "CREATEROLE", 'R'),
        (Privileges::CREATE_DATABASE, "CREATEDB", 'B'),
        (Privileges::CREATE_CLUSTER, "CREATECLUSTER", 'N'),
    ];

    /// All privileges of tables, views and the like.
    pub const OF_RELATIONS: Privileges = Privileges(0x7f);
    pub const OF_COLUMNS: Privileges = Privileges::INSERT
        .and(Privileges::SELECT)
        .and(Privileges::UPDATE)
        .and(Privileges::REFERENCES);
    pub const OF_SEQUENCES: Privileges = Privileges::SELECT
        .and(Privileges::UPDATE)
        .and(Privileges::USAGE);
    pub const OF_SCHEMAS: Privileges = Privileges::USAGE.and(Privileges::CREATE);
    pub const OF_DATABASES: Privileges = Privileges::CREATE
        .and(Privileges::TEMPORARY)
        .and(Privileges::CONNECT);
    pub const OF_SYSTEM: Privileges = Privileges::CREATE_ROLE
        .and(Privileges::CREATE_DATABASE)
        .and(Privileges::CREATE_CLUSTER);

    /// The privilege of this name in upper case.
    pub fn named(name: &str) -> Option<Privileges> {
        let name = if name == "TEMP" { "TEMPORARY" } else { name };
        let found = Privileges::ALL.iter().find(|(_, other, _)| *other == name);
        found.map(|(privilege, _, _)| *privilege)
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn contains(self, all: Privileges) -> bool {
        self.0 & all.0 == all.0
    }

    #[must_use]
    pub const fn and(self, more: Privileges) -> Privileges {
        Privileges(self.0 | more.0)
    }

    #[must_use]
    pub fn both(self, other: Privileges) -> Privileges {
        Privileges(self.0 & other.0)
    }

    #[must_use]
    pub fn without(self, others: Privileges) -> Privileges {
        Privileges(self.0 & !others.0)
    }
}

/// The privileges that one role has granted to another, or with `to: None` to PUBLIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub to: Option<RoleId>,
    pub by: RoleId,
    pub privileges: Privileges,
    /// The privileges held with grant option.
    pub grantable: Privileges,
}

/// Kinds of objects for which ALTER DEFAULT PRIVILEGES says what new ones have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DefaultsFor {
    Relations,
    Sequences,
    Functions,
    Types,
    Schemas,
}

impl DefaultsFor {
    pub fn name(self) -> &'static str {
        match self {
            DefaultsFor::Relations => "relation",
            DefaultsFor::Sequences => "sequence",
            DefaultsFor::Functions => "function",
            DefaultsFor::Types => "type",
            DefaultsFor::Schemas => "schema",
        }
    }
}

/// The built-in default grants of a new object of this kind.
pub fn usual_for_new(kind: DefaultsFor, owner: RoleId) -> Vec<Grant> {
    let (all, everybody) = match kind {
        DefaultsFor::Relations => (Privileges::OF_RELATIONS, Privileges::NONE),
        DefaultsFor::Sequences => (Privileges::OF_SEQUENCES, Privileges::NONE),
        DefaultsFor::Functions => (Privileges::EXECUTE, Privileges::EXECUTE),
        DefaultsFor::Types => (Privileges::USAGE, Privileges::USAGE),
        DefaultsFor::Schemas => (Privileges::OF_SCHEMAS, Privileges::NONE),
    };
    usual(owner, all, everybody)
}

/// The default grants of a new database.
pub fn usual_of_database(owner: RoleId) -> Vec<Grant> {
    let everybody = Privileges::TEMPORARY.and(Privileges::CONNECT);
    usual(owner, Privileges::OF_DATABASES, everybody)
}

/// The objects whose defaults were changed: those that a role makes in a database, in one schema or
/// in all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DefaultsOf {
    pub creator: RoleId,
    pub database: DatabaseId,
    pub schema: Option<SchemaId>,
    pub kind: DefaultsFor,
}

impl DefaultsOf {
    fn place(&self) -> Subject {
        let database = Subject::Database(self.database);
        self.schema.map_or(database, Subject::Schema)
    }
}

/// The privileges on objects that are not as the object was made.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Grants {
    objects: BTreeMap<Subject, Vec<Grant>>,
    /// The owners of databases and CLUSTERs. Other objects store their owner in their own entry.
    owners: BTreeMap<Subject, RoleId>,
    defaults: BTreeMap<DefaultsOf, Vec<Grant>>,
    /// The version of the catalog in which what roles may do was last changed.
    changed_at: u64,
}

impl Grants {
    pub fn is_empty(&self) -> bool {
        *self == Grants::default()
    }

    /// The version of the catalog in which roles, memberships, owners or privileges were last
    /// changed.
    pub fn changed_at(&self) -> u64 {
        self.changed_at
    }

    pub fn set_changed(&mut self, at: u64) {
        self.changed_at = at;
    }

    pub fn get(&self, on: &Subject) -> Option<&[Grant]> {
        self.objects.get(on).map(Vec::as_slice)
    }

    pub fn set(&mut self, on: Subject, grants: Vec<Grant>) {
        match on {
            // A column is made without privileges.
            Subject::Column { .. } if grants.is_empty() => self.objects.remove(&on),
            _ => self.objects.insert(on, grants),
        };
    }

    /// The columns of a relation that have privileges of their own.
    pub fn columns_of(&self, of: GlobalId) -> impl Iterator<Item = Subject> {
        let [first, last] = [0, u32::MAX].map(|column| Subject::Column { of, column });
        self.objects.range(first..=last).map(|(on, _)| *on)
    }

    pub fn set_owner(&mut self, on: Subject, owner: RoleId) {
        self.owners.insert(on, owner);
    }

    pub fn defaults(&self) -> impl Iterator<Item = (&DefaultsOf, &[Grant])> {
        self.defaults
            .iter()
            .map(|(of, grants)| (of, grants.as_slice()))
    }

    pub fn defaults_of(&self, of: &DefaultsOf) -> Option<&[Grant]> {
        self.defaults.get(of).map(Vec::as_slice)
    }

    /// Without `grants`, new objects are made as usual again.
    pub fn set_defaults(&mut self, of: DefaultsOf, grants: Option<Vec<Grant>>) {
        match grants {
            Some(grants) => self.defaults.insert(of, grants),
            None => self.defaults.remove(&of),
        };
    }

    /// The objects whose lists of privileges name the role.
    pub fn naming(&self, role: RoleId) -> impl Iterator<Item = &Subject> {
        let objects = self.objects.iter();
        let found = objects.filter(move |(_, all)| all.iter().any(|grant| grant.names(role)));
        found.map(|(on, _)| on)
    }

    /// Databases and CLUSTERs of the role.
    pub fn owned_by(&self, role: RoleId) -> impl Iterator<Item = &Subject> {
        let owned = self.owners.iter().filter(move |(_, by)| **by == role);
        owned.map(|(on, _)| on)
    }

    /// Whether the role is needed here, so that it cannot be dropped.
    pub fn names(&self, role: RoleId) -> bool {
        let mut defaults = self.defaults.iter();
        self.naming(role).next().is_some()
            || self.owned_by(role).next().is_some()
            || defaults
                .any(|(of, all)| of.creator == role || all.iter().any(|grant| grant.names(role)))
    }

    /// Whether all objects that it is about are still there.
    pub fn are_all(&self, is_there: impl Fn(&Subject) -> bool) -> bool {
        let mut objects = self.objects.keys().chain(self.owners.keys());
        let mut defaults = self.defaults.keys();
        objects.all(&is_there) && defaults.all(|of| is_there(&of.place()))
    }

    pub fn retain(&mut self, is_there: impl Fn(&Subject) -> bool) {
        self.objects.retain(|on, _| is_there(on));
        self.owners.retain(|on, _| is_there(on));
        self.defaults.retain(|of, _| {
            of.schema
                .is_none_or(|schema| is_there(&Subject::Schema(schema)))
        });
    }

    /// Replaces an object's old owner with the new one, as grantee and as grantor.
    pub fn change_owner(&mut self, on: &Subject, old: RoleId, new: RoleId) {
        let Some(grants) = self.objects.get_mut(on) else {
            return;
        };
        let renamed = |role: RoleId| if role == old { new } else { role };
        let mut merged: Vec<Grant> = vec![];
        for grant in std::mem::take(grants) {
            add(
                &mut merged,
                Grant {
                    to: grant.to.map(renamed),
                    by: renamed(grant.by),
                    ..grant
                },
            );
        }
        *grants = merged;
    }
}

impl Grant {
    fn names(&self, role: RoleId) -> bool {
        self.to == Some(role) || self.by == role
    }
}

/// Adds privileges to what the same role has already given to the same one.
pub fn add(grants: &mut Vec<Grant>, new: Grant) {
    let old = grants
        .iter_mut()
        .find(|grant| (grant.to, grant.by) == (new.to, new.by));
    match old {
        Some(old) => {
            old.privileges = old.privileges.and(new.privileges);
            old.grantable = old.grantable.and(new.grantable);
        }
        None => grants.push(new),
    }
}

/// The roles whose privileges a role has.
#[derive(Clone, Debug, PartialEq)]
pub struct Rights {
    pub is_superuser: bool,
    pub roles: BTreeSet<RoleId>,
}

impl Rights {
    pub fn have(&self, role: RoleId) -> bool {
        self.is_superuser || self.roles.contains(&role)
    }
}

impl Catalog {
    pub fn rights_of(&self, role: RoleId) -> Rights {
        let is_superuser = self.roles.get(&role).is_some_and(|role| role.superuser);
        Rights {
            is_superuser,
            roles: if is_superuser {
                BTreeSet::from([role])
            } else {
                self.access.inherited_by(role)
            },
        }
    }

    /// The owner of an object. Columns, indexes and the sequences of columns have that of their
    /// table.
    pub fn owner_of(&self, on: &Subject) -> Option<RoleId> {
        match on {
            Subject::Item(id) | Subject::Column { of: id, .. } => {
                let item = self.item(*id)?;
                let whole = match &item.kind {
                    ItemKind::Index(index) => Some(index.on),
                    ItemKind::Sequence(sequence) => sequence.owner.map(|owner| owner.table),
                    ItemKind::Table(_)
                    | ItemKind::View(_)
                    | ItemKind::MaterializedView(_)
                    | ItemKind::Source(_)
                    | ItemKind::Sink(_) => None,
                };
                let whole = whole.and_then(|id| self.item(id));
                Some(whole.unwrap_or(item).owner)
            }
            Subject::Schema(id) => {
                let schema = self.schemas.get(id)?;
                // Schema `public` belongs to the database's owner, unless its owner was changed.
                if schema.name == "public" && schema.owner == DEFAULT_ROLE {
                    self.owner_of(&Subject::Database(schema.database))
                } else {
                    Some(schema.owner)
                }
            }
            Subject::Type(id) => Some(self.types.get(*id)?.owner),
            Subject::Function(id) => Some(self.functions.get(*id)?.owner),
            Subject::TextObject(id) => Some(self.text_objects.get(*id)?.owner),
            Subject::External(id) => Some(self.externals.get(*id)?.owner),
            Subject::Role(_)
            | Subject::Constraint(_)
            | Subject::Policy(_)
            | Subject::Trigger(_) => None,
            Subject::Database(_) | Subject::Cluster(_) | Subject::System => {
                Some(*self.grants.owners.get(on).unwrap_or(&DEFAULT_ROLE))
            }
        }
    }

    /// All privileges that there are on an object.
    pub fn privileges_on(&self, on: &Subject) -> Privileges {
        match on {
            Subject::Item(id) => match self.item(*id).map(|item| &item.kind) {
                Some(ItemKind::Sequence(_)) => Privileges::OF_SEQUENCES,
                Some(ItemKind::Index(_)) | None => Privileges::NONE,
                Some(
                    ItemKind::Table(_)
                    | ItemKind::View(_)
                    | ItemKind::MaterializedView(_)
                    | ItemKind::Source(_)
                    | ItemKind::Sink(_),
                ) => Privileges::OF_RELATIONS,
            },
            Subject::Schema(_) | Subject::Cluster(_) => Privileges::OF_SCHEMAS,
            Subject::Database(_) => Privileges::OF_DATABASES,
            Subject::Type(_) | Subject::External(_) => Privileges::USAGE,
            Subject::Function(_) => Privileges::EXECUTE,
            Subject::System => Privileges::OF_SYSTEM,
            Subject::Column { .. } => Privileges::OF_COLUMNS,
            Subject::Role(_)
            | Subject::Constraint(_)
            | Subject::Policy(_)
            | Subject::TextObject(_)
            | Subject::Trigger(_) => Privileges::NONE,
        }
    }

    /// The built-in default grants of an object.
    pub fn usual_grants(&self, on: &Subject, owner: RoleId) -> Vec<Grant> {
        let everybody = match on {
            Subject::Database(_) => Privileges::TEMPORARY.and(Privileges::CONNECT),
            Subject::Type(_) => Privileges::USAGE,
            Subject::Function(_) => Privileges::EXECUTE,
            // Where nobody cares for CLUSTERs, everybody can use the first one.
            Subject::Cluster(id) if *id == DEFAULT_CLUSTER => Privileges::OF_SCHEMAS,
            Subject::Schema(id) if self.schemas.get(id).is_some_and(|s| s.name == "public") => {
                Privileges::USAGE
            }
            Subject::Column { .. } => return vec![],
            Subject::Item(_)
            | Subject::Constraint(_)
            | Subject::Policy(_)
            | Subject::Trigger(_)
            | Subject::Schema(_)
            | Subject::Role(_)
            | Subject::Cluster(_)
            | Subject::TextObject(_)
            | Subject::External(_)
            | Subject::System => Privileges::NONE,
        };
        usual(owner, self.privileges_on(on), everybody)
    }

    /// The privileges on an object, the owner's included.
    pub fn grants_on(&self, on: &Subject) -> Vec<Grant> {
        match (self.grants.get(on), self.owner_of(on)) {
            (Some(grants), _) => grants.to_vec(),
            (None, Some(owner)) => self.usual_grants(on, owner),
            (None, None) => vec![],
        }
    }

    /// The grants of a new object, if ALTER DEFAULT PRIVILEGES has changed them for its creator.
    pub fn grants_for_new(
        &self,
        kind: DefaultsFor,
        (database, schema): (DatabaseId, Option<SchemaId>),
        owner: RoleId,
    ) -> Option<Vec<Grant>> {
        let defaults = |schema| {
            self.grants.defaults_of(&DefaultsOf {
                creator: owner,
                database,
                schema,
                kind,
            })
        };
        let (all, own) = (defaults(None), schema.and_then(|s| defaults(Some(s))));
        if all.is_none() && own.is_none() {
            return None;
        }
        let mut grants = all.map_or_else(|| usual_for_new(kind, owner), <[Grant]>::to_vec);
        // Per-schema defaults only add privileges.
        let own = own.into_iter().flatten();
        own.for_each(|grant| add(&mut grants, *grant));
        Some(grants)
    }

    /// The grants that count for an object. Those on a relation count for each of its columns.
    pub fn grants_covering(&self, on: &Subject) -> Vec<Grant> {
        let mut grants = self.grants_on(on);
        if let Subject::Column { of, .. } = on {
            grants.extend(self.grants_on(&Subject::Item(*of)));
        }
        grants
    }

    /// Whether all wanted privileges on an object are there.
    pub fn permits(&self, rights: &Rights, on: &Subject, wanted: Privileges) -> bool {
        rights.is_superuser || self.held(rights, on).contains(wanted)
    }

    fn held(&self, rights: &Rights, on: &Subject) -> Privileges {
        let held = |grants: &[Grant]| {
            let own = grants.iter();
            let own = own.filter(|grant| grant.to.is_none_or(|to| self.acts_for(rights, to, on)));
            own.fold(Privileges::NONE, |all, grant| all.and(grant.privileges))
        };
        let held = match (self.grants.get(on), self.owner_of(on)) {
            (Some(grants), _) => held(grants),
            (None, Some(owner)) => held(&self.usual_grants(on, owner)),
            (None, None) => Privileges::NONE,
        };
        held.and(match on {
            Subject::Column { of, .. } => self.held(rights, &Subject::Item(*of)),
            _ => Catalog::held_everywhere(rights, on),
        })
    }

    /// Whether one of these privileges is there on a relation, or on one of its columns.
    pub fn permits_on_a_column(&self, rights: &Rights, of: GlobalId, enough: Privileges) -> bool {
        let mut all = [Subject::Item(of)]
            .into_iter()
            .chain(self.grants.columns_of(of));
        all.any(|on| self.permits_any(rights, &on, enough))
    }

    /// The privileges on all objects that come with predefined roles.
    fn held_everywhere(rights: &Rights, on: &Subject) -> Privileges {
        let mut held = Privileges::NONE;
        let mut hold = |role, privileges| {
            if rights.roles.contains(&role) {
                held = held.and(privileges);
            }
        };
        match on {
            Subject::Item(_) => {
                hold(READ_ALL_DATA, Privileges::SELECT);
                let writes = Privileges::INSERT
                    .and(Privileges::UPDATE)
                    .and(Privileges::DELETE);
                hold(WRITE_ALL_DATA, writes);
            }
            Subject::Schema(_) => {
                hold(READ_ALL_DATA, Privileges::USAGE);
                hold(WRITE_ALL_DATA, Privileges::USAGE);
            }
            Subject::Column { .. }
            | Subject::Constraint(_)
            | Subject::Policy(_)
            | Subject::Trigger(_)
            | Subject::Database(_)
            | Subject::Role(_)
            | Subject::Cluster(_)
            | Subject::Type(_)
            | Subject::Function(_)
            | Subject::TextObject(_)
            | Subject::External(_)
            | Subject::System => {}
        }
        held
    }

    /// Whether one of these privileges on an object is there.
    pub fn permits_any(&self, rights: &Rights, on: &Subject, enough: Privileges) -> bool {
        let mut all = Privileges::ALL.iter();
        all.any(|(one, ..)| enough.contains(*one) && self.permits(rights, on, *one))
    }

    pub fn owns(&self, rights: &Rights, on: &Subject) -> bool {
        let acts_for = |owner| self.acts_for(rights, owner, on);
        rights.is_superuser || self.owner_of(on).is_some_and(acts_for)
    }

    /// Whether the rights include those that a role has on an object. The rights of
    /// pg_database_owner belong to the owner of the object's database.
    pub(crate) fn acts_for(&self, rights: &Rights, role: RoleId, on: &Subject) -> bool {
        let owner = || self.owner_of(&Subject::Database(self.database_of(on)?));
        rights.roles.contains(&role)
            || role == DATABASE_OWNER && owner().is_some_and(|owner| rights.roles.contains(&owner))
    }

    fn database_of(&self, on: &Subject) -> Option<DatabaseId> {
        let schema = match on {
            Subject::Database(id) => return Some(*id),
            Subject::Schema(id) => *id,
            Subject::Item(id) | Subject::Column { of: id, .. } => self.item(*id)?.schema,
            Subject::Type(id) => self.types.get(*id)?.schema,
            Subject::Function(id) => self.functions.get(*id)?.schema,
            Subject::TextObject(id) => self.text_objects.get(*id)?.schema,
            Subject::External(id) => self.externals.get(*id)?.schema,
            Subject::Constraint(_)
            | Subject::Policy(_)
            | Subject::Trigger(_)
            | Subject::Role(_)
            | Subject::Cluster(_)
            | Subject::System => {
                return None;
            }
        };
        Some(self.schemas.get(&schema)?.database)
    }

    /// Whether a role belongs to another one, directly or not, for a session in this database.
    pub fn is_member(&self, role: RoleId, of: RoleId, database: &str) -> bool {
        let all = self.access.roles_of(role);
        let of = match of {
            DATABASE_OWNER if role != of => self.owner_of_database(database),
            other => Some(other),
        };
        of.is_some_and(|of| all.contains(&of))
    }

    /// The role that pg_database_owner stands for in this database.
    pub fn owner_of_database(&self, name: &str) -> Option<RoleId> {
        self.owner_of(&Subject::Database(self.database_by_name(name)?.id))
    }

    /// Whether the role exists and can own objects or belong to other roles. Predefined roles can
    /// from feature level 2 on.
    pub fn can_own(&self, role: RoleId) -> bool {
        self.roles.contains_key(&role)
            || self.level.has(Feature::PredefinedRoleOwners) && self.role(role).is_some()
    }
}

/// All for the owner, and some for everybody.
pub fn usual(owner: RoleId, all: Privileges, everybody: Privileges) -> Vec<Grant> {
    let grant = |to, privileges, grantable| Grant {
        to,
        by: owner,
        privileges,
        grantable,
    };
    let mut grants = vec![grant(Some(owner), all, Privileges::NONE)];
    if !everybody.is_empty() {
        grants.push(grant(None, everybody, Privileges::NONE));
    }
    grants
}
