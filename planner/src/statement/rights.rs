//! The privilege check of every planned statement.
//!
//! The check has three parts. Looking a name up needs USAGE on its schema ([`check_lookup`]). The
//! relations that a statement reads, writes and locks are listed in [`Needs`]. The objects that it
//! creates, changes or drops follow from its plan (`Authorizer::check_plan`).
//!
//! The check runs during planning. A plan is reused only while the catalog and the session's role
//! are unchanged, so a REVOKE takes effect with the next statement. Two things are known, and
//! checked, only at run time: the sequences that a statement names in its rows, and the CLUSTER
//! that computes its answer.

mod columns;
mod needs;
mod new_plans;
mod policies;

pub(crate) use columns::Columns;
pub use needs::Needs;
pub use policies::AppliedPolicies;

use super::connector::external::{ExternalPlan, kind_of};
use super::connector::ingest::{IngestPlan, WantedTables};
use super::{StatementContext, TypeStep};
use crate::builtin;
use crate::plans::{
    AdminPlan, AlterPlan, ControlPlan, CreateItemPlan, DdlPlan, Plan, QueryPlan, WritePlan,
};
use crate::session::SessionView;
use crate::statement::ddl::trigger::CREATE_TRIGGER;
use crate::statement::query::item_kind;
use catalog::access::SIGNAL_BACKEND;
use catalog::external::{ConnectionValue, External};
use catalog::grants::{Privileges, Rights};
use catalog::item::keys_of;
use catalog::rules::{ForeignKey, Rule};
use catalog::types::{TypeKind, UserType};
use catalog::{Catalog, Item, Role, Schema, Subject};
use needs::{Holder, Need};
use repr::{ClusterId, GlobalId, RoleId, SchemaId, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;

/// # Errors
/// 42501 unless the role may look up names in the schema. Stored definitions have no role, and may.
pub fn check_lookup(catalog: &Catalog, role: &str, schema: &Schema) -> Result<(), SqlError> {
    match catalog.role_by_name(role) {
        Some(role) if !role.superuser => Authorizer::new(catalog, role).check_usage(schema),
        Some(_) | None => Ok(()),
    }
}

/// One role and what it may do in one catalog.
pub struct Authorizer<'a> {
    catalog: &'a Catalog,
    role: &'a Role,
    rights: Rights,
    /// The name of the session's database, if that is known.
    database: &'a str,
}

impl SessionView<'_> {
    /// # Errors
    /// If the session's role was dropped.
    pub fn guard(&self) -> Result<Authorizer<'_>, SqlError> {
        Ok(Authorizer {
            database: self.database,
            ..Authorizer::of(self.catalog, self.current_user)?
        })
    }
}

impl<'a> Authorizer<'a> {
    /// # Errors
    /// If there is no such role.
    pub fn of(catalog: &'a Catalog, role: &str) -> Result<Authorizer<'a>, SqlError> {
        let found = catalog.role_by_name(role);
        let missing = || {
            SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("role \"{role}\" does not exist"),
            )
        };
        Ok(Authorizer::new(catalog, found.ok_or_else(missing)?))
    }

    fn new(catalog: &'a Catalog, role: &'a Role) -> Authorizer<'a> {
        Authorizer {
            catalog,
            role,
            rights: catalog.rights_of(role.id),
            database: "",
        }
    }

    pub fn role_id(&self) -> RoleId {
        self.role.id
    }

    pub fn is_superuser(&self) -> bool {
        self.rights.is_superuser
    }

    /// Whether the role has the privileges of another one.
    pub fn has(&self, role: RoleId) -> bool {
        self.rights.have(role)
    }

    /// Whether the role may cancel statements of another one.
    pub fn may_signal(&self, other: &Role) -> bool {
        self.has(other.id) || self.has(SIGNAL_BACKEND) && !other.superuser
    }

    /// # Errors
    /// 42501 unless the role has all of these privileges on the object.
    pub fn check(&self, on: Subject, wanted: Privileges) -> Result<(), SqlError> {
        if self.catalog.permits(&self.rights, &on, wanted) {
            Ok(())
        } else {
            Err(denied(&name_of(self.catalog, &on)))
        }
    }

    /// # Errors
    /// 42501 unless the role is the owner, or has the owner's privileges.
    pub fn check_owner(&self, on: Subject) -> Result<(), SqlError> {
        if self.catalog.owns(&self.rights, &on) {
            return Ok(());
        }
        let message = format!("must be owner of {}", name_of(self.catalog, &on));
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// Whether the role may drop an item: the owner of its schema may, too.
    pub(super) fn check_drops(&self, item: GlobalId) -> Result<(), SqlError> {
        let schema = self.catalog.item(item).map(|item| item.schema);
        if schema.is_some_and(|id| self.catalog.owns(&self.rights, &Subject::Schema(id))) {
            Ok(())
        } else {
            self.check_owner(Subject::Item(item))
        }
    }

    /// # Errors
    /// 42501 unless the role could become the other one with SET ROLE.
    pub(super) fn check_member(&self, of: RoleId) -> Result<(), SqlError> {
        if self.rights.is_superuser || self.catalog.is_member(self.role.id, of, self.database) {
            return Ok(());
        }
        let name = self.catalog.role(of).map_or("", |role| &role.name);
        Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("must be member of role \"{name}\""),
        ))
    }

    /// Whether the role may look up an item, a function or a type, if that exists.
    pub fn check_schema_of(&self, object: GlobalId) -> Result<(), SqlError> {
        let catalog = self.catalog;
        let schema = catalog
            .item(object)
            .map(|item| item.schema)
            .or_else(|| Some(catalog.functions.get(object)?.schema))
            .or_else(|| Some(catalog.types.get(object)?.schema));
        let schema = schema.and_then(|id| catalog.schemas.get(&id));
        schema.map_or(Ok(()), |schema| self.check_usage(schema))
    }

    fn check_usage(&self, schema: &Schema) -> Result<(), SqlError> {
        if schema.is_temporary() {
            Ok(())
        } else {
            self.check(Subject::Schema(schema.id), Privileges::USAGE)
        }
    }

    /// # Errors
    /// 42501 unless the role has one of these privileges on a relation or a sequence. One that does
    /// not exist needs none.
    pub fn check_any(&self, id: GlobalId, enough: Privileges) -> Result<(), SqlError> {
        check_held(self.catalog, &self.rights, id, enough, &Columns::Relation)
    }

    /// # Errors
    /// 42501 if the role lacks a privilege of the list, or the owner of a view does.
    pub fn check_needs(&self, needs: &Needs) -> Result<(), SqlError> {
        self.authorize(needs).map(drop)
    }

    /// As [`Authorizer::check_needs`], and returns the policies that apply.
    ///
    /// # Errors
    /// Also those of [`Authorizer::policies`].
    pub fn authorize(&self, needs: &Needs) -> Result<AppliedPolicies, SqlError> {
        let check = |needs: &Needs| {
            let mut all = needs.with_columns();
            all.try_for_each(|(need, columns)| self.check_need(need, columns))
        };
        check(needs)?;
        let (policies, of_conditions) = self.policies_with_needs(needs)?;
        check(&of_conditions)?;
        Ok(policies)
    }

    fn check_need(&self, need: &Need, columns: &Columns) -> Result<(), SqlError> {
        let catalog = self.catalog;
        let check = |rights| check_held(catalog, rights, need.relation, need.enough, columns);
        let is_maintained = need.by.maintained().is_some();
        let is_of_owner = matches!(need.by, Holder::Definer { .. })
            || is_maintained && need.enough == Privileges::EXECUTE;
        if is_of_owner && !(is_maintained && self.rights.is_superuser) {
            let owner = catalog.role(need.by.role(catalog, self.role.id));
            let owner = owner.ok_or_else(|| SqlError::internal("a function has no owner"))?;
            return Authorizer::new(catalog, owner).check_need(&need.of_session(), columns);
        }
        if need.enough == Privileges::USAGE {
            return self.check_schema_of(need.relation);
        }
        if need.enough == Privileges::EXECUTE {
            let on = Subject::Function(need.relation);
            return if catalog.has(&on) {
                self.check(on, need.enough)
            } else {
                Ok(())
            };
        }
        match need.by {
            _ if need.is_bypass() => Ok(()),
            Holder::Session if self.rights.is_superuser => Ok(()),
            Holder::Invoker => check(&self.rights),
            Holder::Session => {
                self.check_schema_of(need.relation)?;
                check(&self.rights)
            }
            // A maintained view's rows already exist, like a table's.
            by if by.maintained().is_some() && self.rights.is_superuser => Ok(()),
            Holder::View { .. } | Holder::Definer { .. } => {
                let owner = need.by.role(catalog, self.role.id);
                check(&catalog.rights_of(owner))
            }
        }
    }

    /// Whether the role may make an index or a key for a relation.
    pub(super) fn check_indexes(&self, on: &Item) -> Result<(), SqlError> {
        self.check_owner(Subject::Item(on.id))?;
        self.check_creates_in(on.schema)
    }

    fn check_creates(&self, create: &CreateItemPlan) -> Result<(), SqlError> {
        match &create.temporary.schema {
            None => self.check_creates_in(create.item.schema)?,
            Some(new) => self.check(Subject::Database(new.database), Privileges::TEMPORARY)?,
        }
        if let Some(id) = create.replaces {
            self.check_owner(Subject::Item(id))?;
        }
        self.check_types(&create.item, &create.rules, None)?;
        let keys = create.rules.iter().filter_map(Rule::as_foreign_key);
        self.check_referenced(create.item.id, keys)
    }

    /// Whether the role may use the types of a relation's columns, except those that it `had`.
    fn check_types(&self, item: &Item, rules: &[Rule], had: Option<&Item>) -> Result<(), SqlError> {
        let old = had.and_then(Item::columns).unwrap_or_default();
        let columns = item.columns().unwrap_or_default().iter().enumerate();
        let used = columns.filter_map(|(place, column)| {
            let mut domains = rules.iter().filter_map(Rule::domain);
            let domain = domains.find(|(of, _)| *of == place).map(|(_, id)| id);
            let ty = type_id(&column.ty);
            let is_new = old.get(place).is_none_or(|old| type_id(&old.ty) != ty);
            domain.or((is_new && !column.is_dropped()).then_some(ty))
        });
        self.check_uses(used)
    }

    /// Whether the role may use those of the types that users have made.
    pub(super) fn check_uses(&self, types: impl Iterator<Item = GlobalId>) -> Result<(), SqlError> {
        let mut types = types.filter(|id| self.catalog.types.get(*id).is_some());
        types.try_for_each(|id| self.check(Subject::Type(id), Privileges::USAGE))
    }

    pub fn check_creates_in(&self, schema: SchemaId) -> Result<(), SqlError> {
        match self.catalog.schemas.get(&schema) {
            Some(found) if found.is_temporary() => {
                self.check(Subject::Database(found.database), Privileges::TEMPORARY)
            }
            _ => self.check(Subject::Schema(schema), Privileges::CREATE),
        }
    }

    /// Foreign keys tell which values another table has, and stop its changes.
    fn check_referenced<'k>(
        &self,
        table: GlobalId,
        keys: impl Iterator<Item = &'k ForeignKey>,
    ) -> Result<(), SqlError> {
        let mut others = keys.filter(|key| key.references != table);
        others.try_for_each(|key| {
            let (enough, columns) = (
                Privileges::REFERENCES,
                Columns::of(key.referenced.iter().copied()),
            );
            check_held(self.catalog, &self.rights, key.references, enough, &columns)
        })
    }

    fn check_alter(&self, alter: &AlterPlan) -> Result<(), SqlError> {
        self.check_owner(Subject::Item(alter.id))?;
        let old = self.catalog.rules.of(alter.id);
        let keys = alter
            .rules
            .iter()
            .flatten()
            .filter_map(Rule::as_foreign_key);
        let is_old = |key: &ForeignKey| {
            old.iter()
                .filter_map(Rule::as_foreign_key)
                .any(|o| o.id == key.id)
        };
        self.check_referenced(alter.id, keys.filter(|key| !is_old(key)))?;
        for item in &alter.updates {
            let Some(before) = self.catalog.item(item.id) else {
                continue;
            };
            if item.id == alter.id {
                let rules = alter.rules.iter().flatten();
                let rules = rules.filter(|rule| !old.contains(rule)).cloned();
                self.check_types(item, &rules.collect::<Vec<Rule>>(), Some(before))?;
            }
            self.check_changes(before, item)?;
        }
        let mut sequences = alter.sequences.created.iter();
        sequences.try_for_each(|sequence| self.check_creates_in(sequence.schema))
    }

    /// A new name in a schema needs CREATE there, also that of a key. A new owner needs it as well.
    fn check_changes(&self, before: &Item, item: &Item) -> Result<(), SqlError> {
        let is_new = |id| keys_of(before).iter().all(|old| old.id != id);
        let has_new_key = keys_of(item).iter().any(|key| is_new(key.id));
        if before.schema != item.schema || before.name != item.name || has_new_key {
            self.check_creates_in(item.schema)?;
        }
        if before.owner == item.owner {
            Ok(())
        } else {
            self.check_gives(item.schema, item.owner)
        }
    }

    /// Whether the role may give an object in this schema to another one.
    pub(super) fn check_gives(&self, schema: SchemaId, to: RoleId) -> Result<(), SqlError> {
        if self.rights.is_superuser {
            return Ok(());
        }
        self.check_member(to)?;
        let (rights, on) = (self.catalog.rights_of(to), Subject::Schema(schema));
        if self.catalog.permits(&rights, &on, Privileges::CREATE) {
            Ok(())
        } else {
            Err(denied(&name_of(self.catalog, &on)))
        }
    }

    /// Checks the privileges that a plan needs beside its [`Needs`].
    fn check_plan(&self, plan: &Plan) -> Result<(), SqlError> {
        match plan {
            Plan::Query(query) => match query {
                // `Needs` covers these plans: they only use relations.
                QueryPlan::Select(_) | QueryPlan::Subscribe(_) | QueryPlan::Declare(_) => Ok(()),
                QueryPlan::CopyTo(copy) => self.check_place(copy.place.as_deref()),
                QueryPlan::Explain(explain) => match &*explain.target {
                    // The plan of an existing view creates nothing. Its inputs are among the
                    // statement's needs.
                    Plan::Ddl(DdlPlan::CreateMaterializedView(view))
                        if self.catalog.item(view.item.id).is_some() =>
                    {
                        Ok(())
                    }
                    target => self.check_plan(target),
                },
            },
            Plan::Write(write) => match write {
                // `Needs` covers these plans: they only use relations.
                WritePlan::Insert(_)
                | WritePlan::Update(_)
                | WritePlan::Delete(_)
                | WritePlan::Merge(_)
                | WritePlan::With(_) => Ok(()),
                WritePlan::CopyFrom(copy) => self.check_place(copy.place.as_deref()),
                // About the transaction itself.
                WritePlan::SetConstraints { .. } => Ok(()),
            },
            Plan::Ddl(ddl) => self.check_ddl(ddl),
            Plan::Admin(admin) => match admin {
                AdminPlan::Validate(connection) => {
                    self.check(Subject::External(*connection), Privileges::USAGE)
                }
                // Planning has checked the owners.
                AdminPlan::Vacuum { .. } | AdminPlan::Reindex(_) => Ok(()),
                // Only for superusers. Planning has said so already, with a more precise message.
                AdminPlan::ChangeNode(_)
                | AdminPlan::CreateJoinToken { .. }
                | AdminPlan::RotateKeys(_)
                | AdminPlan::Backup => Err(denied("the system")),
            },
            // About the session itself. A prepared statement is planned again when it is executed.
            Plan::Control(
                ControlPlan::ShowVariable { .. }
                | ControlPlan::ShowAll
                | ControlPlan::SetVariable { .. }
                | ControlPlan::ResetVariable { .. }
                | ControlPlan::SetTransaction { .. }
                | ControlPlan::Begin { .. }
                | ControlPlan::Commit { .. }
                | ControlPlan::Rollback { .. }
                | ControlPlan::Prepare(_)
                | ControlPlan::Execute { .. }
                | ControlPlan::Deallocate { .. }
                | ControlPlan::Fetch(_)
                | ControlPlan::Close { .. }
                | ControlPlan::Discard(_)
                | ControlPlan::Savepoint { .. }
                | ControlPlan::ReleaseSavepoint { .. }
                | ControlPlan::RollbackTo { .. }
                | ControlPlan::PrepareTransaction
                | ControlPlan::Listen { .. }
                | ControlPlan::Unlisten { .. }
                | ControlPlan::Notify { .. },
            )
            | Plan::NoOp { .. } => Ok(()),
        }
    }

    fn check_ddl(&self, plan: &DdlPlan) -> Result<(), SqlError> {
        match plan {
            // `Needs` covers LOCK: it only uses relations.
            DdlPlan::Lock { .. } => Ok(()),
            DdlPlan::CreateTable(create)
            | DdlPlan::CreateView(create)
            | DdlPlan::CreateSequence(create) => self.check_creates(create),
            DdlPlan::CreateSource(create) => {
                self.check_creates(create)?;
                self.check_connector(&create.item)
            }
            DdlPlan::CreateSink(sink) => self.check_connector(sink),
            DdlPlan::CreateTableAs(create) => self.check_creates(&create.create),
            DdlPlan::CreateMaterializedView(create) => {
                self.check_creates_in(create.item.schema)?;
                self.check_types(&create.item, &[], None)?;
                self.check_clusters(create.item.plan().map(|plan| plan.cluster))
            }
            DdlPlan::ReplaceMaterializedView(replace) => {
                let item = &replace.create.item;
                self.check_creates_in(item.schema)?;
                self.check_owner(Subject::Item(item.id))?;
                self.check_types(item, &[], None)?;
                self.check_clusters(item.cluster())
            }
            DdlPlan::CreateIndex(create) => {
                self.check_owner(Subject::Item(create.on))?;
                self.check_clusters(create.item.plan().map(|plan| plan.cluster))
            }
            // CREATE on the database was checked when it was planned.
            DdlPlan::CreateSchema { owner, .. } => self.check_member(*owner),
            // The role becomes the owner.
            DdlPlan::CreateDatabase { .. } | DdlPlan::CopyDatabase { .. } => {
                if let DdlPlan::CopyDatabase { template, .. } = plan {
                    let is_copied = |schema| {
                        self.catalog
                            .schemas
                            .get(&schema)
                            .is_some_and(|of| of.database == *template)
                    };
                    let items = self
                        .catalog
                        .items
                        .values()
                        .filter(|item| is_copied(item.schema));
                    self.check_clusters(items.filter_map(|item| item.cluster()))?;
                }
                if self.may(Privileges::CREATE_DATABASE) {
                    Ok(())
                } else {
                    Err(SqlError::new(
                        SqlState::INSUFFICIENT_PRIVILEGE,
                        "permission denied to create database",
                    ))
                }
            }
            DdlPlan::CreateCluster(_) => {
                if self.may(Privileges::CREATE_CLUSTER) {
                    Ok(())
                } else {
                    let error = SqlError::new(
                        SqlState::INSUFFICIENT_PRIVILEGE,
                        "permission denied to create cluster",
                    );
                    let name = &self.role.name;
                    Err(error.with_hint(format!(
                        "A superuser can GRANT CREATECLUSTER ON SYSTEM TO {name}."
                    )))
                }
            }
            DdlPlan::AlterCluster(alter) => self.check_owner(Subject::Cluster(alter.id)),
            DdlPlan::RenameCluster { id, swapped, .. } => [id]
                .into_iter()
                .chain(swapped)
                .try_for_each(|id| self.check_owner(Subject::Cluster(*id))),
            DdlPlan::Alter(alter) if alter.tag == Some(CREATE_TRIGGER) => {
                self.check(Subject::Item(alter.id), Privileges::TRIGGER)
            }
            DdlPlan::Alter(alter) => self.check_alter(alter),
            DdlPlan::AlterSchema {
                schema, swapped, ..
            } => {
                [schema]
                    .into_iter()
                    .chain(swapped)
                    .try_for_each(|schema| self.check_owner(Subject::Schema(schema.id)))?;
                let old = self.catalog.schemas.get(&schema.id);
                if old.is_none_or(|old| old.owner != schema.owner) {
                    self.check_member(schema.owner)?;
                }
                if old.is_some_and(|old| **old == *schema) {
                    Ok(())
                } else {
                    self.check(Subject::Database(schema.database), Privileges::CREATE)
                }
            }
            DdlPlan::AlterDatabase(database) => {
                self.check_owner(Subject::Database(database.id))?;
                if self.may(Privileges::CREATE_DATABASE) {
                    Ok(())
                } else {
                    Err(SqlError::new(
                        SqlState::INSUFFICIENT_PRIVILEGE,
                        "permission denied to rename database",
                    ))
                }
            }
            DdlPlan::AlterSequence(alter) => {
                self.check_owner(Subject::Item(alter.item.id))?;
                let mut before = self.catalog.item(alter.item.id).into_iter();
                before.try_for_each(|before| self.check_changes(before, &alter.item))
            }
            DdlPlan::Replan { id, .. } => {
                self.check_owner(Subject::Item(*id))?;
                self.check_new_plans(self.catalog, &[*id])
            }
            DdlPlan::Retain { id, .. } | DdlPlan::SetTimestampInterval { id, .. } => {
                self.check_owner(Subject::Item(*id))
            }
            DdlPlan::CreateWithOptions { create, .. } => self.check_ddl(create),
            DdlPlan::Truncate { restart, .. } => {
                let mut restart = restart.iter();
                restart.try_for_each(|id| self.check_owner(Subject::Item(*id)))
            }
            DdlPlan::Comment { on, .. } => self.check_described(on),
            // The tables that LIKE copies were checked when they were looked up.
            DdlPlan::CreateTableWithIndexes { table, .. } => self.check_creates(table),
            DdlPlan::Type(plan) => self.check_type(&plan.step),
            DdlPlan::External(plan) => self.check_external(plan),
            DdlPlan::Ingest(plan) => self.check_ingest(plan),
            // These statements check their own privileges, which depend on their clauses.
            DdlPlan::Role(_)
            | DdlPlan::Drop(_)
            | DdlPlan::Function(_)
            | DdlPlan::PutTextObject { .. }
            | DdlPlan::DropTextObjects { .. } => Ok(()),
            // Planned again when the query is known.
            DdlPlan::CreateTableFromPrepared { .. } => Ok(()),
            // About the session itself.
            DdlPlan::DiscardTemp(_) => Ok(()),
        }
    }

    /// Whether the role has a privilege on the environment, or the attribute for it.
    pub(super) fn may(&self, wanted: Privileges) -> bool {
        let details = self.catalog.access.of(self.role.id);
        let has_attribute = match wanted {
            Privileges::CREATE_DATABASE => details.creates_databases,
            Privileges::CREATE_ROLE => details.creates_roles,
            _ => false,
        };
        has_attribute || self.catalog.permits(&self.rights, &Subject::System, wanted)
    }

    fn check_clusters(
        &self,
        clusters: impl IntoIterator<Item = ClusterId>,
    ) -> Result<(), SqlError> {
        let mut clusters = clusters.into_iter();
        clusters.try_for_each(|id| self.check(Subject::Cluster(id), Privileges::CREATE))
    }

    /// Checks the right to comment on an object. Constraints and their indexes belong to a table or
    /// a domain.
    fn check_described(&self, on: &Subject) -> Result<(), SqlError> {
        let catalog = self.catalog;
        match on {
            Subject::Role(id)
                if self.may(Privileges::CREATE_ROLE)
                    && !catalog.role(*id).is_some_and(|role| role.superuser) =>
            {
                Ok(())
            }
            Subject::Role(_) | Subject::System => Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "must have CREATEROLE privilege",
            )),
            Subject::Item(id) | Subject::Constraint(id) if catalog.item(*id).is_none() => {
                let mut items = catalog.items.values();
                let has_key = |item: &&Arc<Item>| keys_of(item).iter().any(|key| key.id == *id);
                let of_rule = |(table, rules): (GlobalId, &[Rule])| {
                    let mut constraints = rules.iter().filter_map(Rule::constraint);
                    constraints.any(|(rule, _)| rule == *id).then_some(table)
                };
                let table = items.find(has_key).map(|item| item.id);
                let table = table.or_else(|| catalog.rules.iter().find_map(of_rule));
                if let Some(table) = table {
                    return self.check_owner(Subject::Item(table));
                }
                let mut types = catalog.types.iter();
                match types.find(|ty| ty.ids().contains(id)) {
                    Some(ty) => self.check_owner(Subject::Type(ty.id)),
                    None => Ok(()),
                }
            }
            Subject::Policy(id) => catalog.policy(*id).map_or(Ok(()), |(relation, _)| {
                self.check_owner(Subject::Item(relation))
            }),
            Subject::Trigger(id) => catalog.trigger(*id).map_or(Ok(()), |(relation, _)| {
                self.check_owner(Subject::Item(relation))
            }),
            other => self.check_owner(*other),
        }
    }

    /// A new source or sink.
    fn check_connector(&self, item: &Item) -> Result<(), SqlError> {
        self.check_creates_in(item.schema)?;
        self.check_clusters(item.cluster())?;
        let mut used = item.depends_on.iter().copied();
        used.try_for_each(|id| match self.catalog.externals.get(id) {
            // The answers of a webhook's CHECK can spell out a secret.
            Some(external) if external.as_secret().is_some() => {
                self.check_owner(Subject::External(id))
            }
            Some(_) => self.check(Subject::External(id), Privileges::USAGE),
            None => self.check_needs(&Needs::of_reading([id], self.catalog)?),
        })
    }

    fn check_ingest(&self, plan: &IngestPlan) -> Result<(), SqlError> {
        if plan.is_new {
            self.check_connector(&plan.source)?
        } else {
            self.check_owner(Subject::Item(plan.source.id))?
        }
        match &plan.tables {
            WantedTables::All(schema) => self.check_creates_in(*schema),
            WantedTables::Wider(table, _) => self.check_owner(Subject::Item(*table)),
            WantedTables::Again(_) | WantedTables::Changed(_) => Ok(()),
            WantedTables::Topic(table) => {
                let mut names = table.errors_into.iter().chain([&table.into]);
                names.try_for_each(|(schema, _)| self.check_creates_in(*schema))?;
                let mut registries = table.registries().map(Subject::External);
                registries.try_for_each(|on| self.check(on, Privileges::USAGE))
            }
            WantedTables::Named(tables) => {
                let mut tables = tables.iter();
                tables.try_for_each(|table| self.check_creates_in(table.into.0))
            }
        }
    }

    fn check_external(&self, plan: &ExternalPlan) -> Result<(), SqlError> {
        let new = &plan.external;
        // The node connects to whatever address is given.
        if new.as_connection().is_some() && !self.rights.is_superuser {
            let message = format!("permission denied: {} needs a superuser", plan.tag);
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_hint("A superuser can make it and GRANT USAGE ON CONNECTION."));
        }
        for secret in new.secrets() {
            self.check(Subject::External(secret), Privileges::USAGE)?;
        }
        let Some(old) = self.catalog.externals.get(new.id) else {
            return self.check_creates_in(new.schema);
        };
        self.check_owner(Subject::External(old.id))?;
        let is_host = |user: &Arc<External>| {
            let host = user.as_connection().and_then(|to| to.options.get("host"));
            host == Some(&ConnectionValue::Secret(old.id))
        };
        if plan.value.is_some() && self.catalog.externals.users_of(old.id).any(is_host) {
            let message = "permission denied: the HOST of a connection needs a superuser";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        if old.schema != new.schema {
            self.check_creates_in(new.schema)?;
        }
        if old.owner == new.owner {
            Ok(())
        } else {
            self.check_gives(new.schema, new.owner)
        }
    }

    fn check_type(&self, step: &TypeStep) -> Result<(), SqlError> {
        match step {
            TypeStep::Create(ty) => {
                self.check_creates_in(ty.schema)?;
                self.check_uses(parts_of(ty).into_iter())
            }
            TypeStep::Alter(alter) => {
                let ty = &alter.ty;
                self.check_owner(Subject::Type(ty.id))?;
                let Some(old) = self.catalog.types.get(ty.id) else {
                    return Ok(());
                };
                self.check_uses(parts_of(ty).difference(&parts_of(old)).copied())?;
                if old.schema != ty.schema {
                    self.check_creates_in(ty.schema)?;
                }
                if old.owner == ty.owner {
                    Ok(())
                } else {
                    self.check_gives(ty.schema, ty.owner)
                }
            }
            TypeStep::Drop { types, .. } => {
                let mut types = types.iter();
                types.try_for_each(|id| {
                    let schema = self
                        .catalog
                        .types
                        .get(*id)
                        .map(|ty| Subject::Schema(ty.schema));
                    if schema.is_some_and(|on| self.catalog.owns(&self.rights, &on)) {
                        Ok(())
                    } else {
                        self.check_owner(Subject::Type(*id))
                    }
                })
            }
        }
    }
}

/// # Errors
/// 42501 if the session's role may not do what was planned.
pub(super) fn check_rights(scx: &StatementContext<'_>, plan: &Plan) -> Result<(), SqlError> {
    let guard = match (scx.session.guard(), plan) {
        (Ok(guard), _) => guard,
        // The way out when the role of SET ROLE was dropped.
        (
            Err(_),
            Plan::Control(
                ControlPlan::SetVariable { .. }
                | ControlPlan::ResetVariable { .. }
                | ControlPlan::Discard(_)
                | ControlPlan::Commit { .. }
                | ControlPlan::Rollback { .. },
            ),
        ) => return Ok(()),
        (Err(missing), _) => return Err(missing),
    };
    if !guard.is_superuser() {
        guard.check_plan(plan)?;
    }
    let mut needs = scx.needs.borrow_mut();
    needs.add_plan(plan, guard.catalog);
    needs.add_inputs(guard.catalog)?;
    policies::check_plan(scx.session, plan, &guard.authorize(&needs)?)?;
    policies::check_barriers_in_past(&guard, plan, &needs)
}

/// 42501 unless the rights have one of these privileges on a relation, if that exists.
fn check_held(
    catalog: &Catalog,
    rights: &Rights,
    id: GlobalId,
    enough: Privileges,
    columns: &Columns,
) -> Result<(), SqlError> {
    let on = Subject::Item(id);
    match builtin::by_id(id) {
        _ if rights.is_superuser => Ok(()),
        Some(system) if system.public_privileges().both(enough).is_empty() => {
            let kind = if system.kind == 'v' { "view" } else { "table" };
            Err(denied(&format!("{kind} {}", system.name)))
        }
        None if catalog.item(id).is_some()
            && !columns.are_permitted(catalog, rights, id, enough) =>
        {
            Err(denied(&name_of(catalog, &on)))
        }
        Some(_) | None => Ok(()),
    }
}

/// The type whose USAGE a column needs: for an array that of its elements.
fn type_id(ty: &SqlType) -> GlobalId {
    match ty {
        SqlType::Array(element) => type_id(element),
        other => GlobalId(other.oid().into()),
    }
}

/// The types that the definition of a type names.
fn parts_of(ty: &UserType) -> BTreeSet<GlobalId> {
    match &ty.kind {
        TypeKind::Enum(_) => BTreeSet::new(),
        TypeKind::Domain(domain) => [domain.over.unwrap_or_else(|| type_id(&domain.base))].into(),
        TypeKind::Composite(composite) => {
            let part = |(field, ty)| match composite.domain(field) {
                Some(domain) => GlobalId(domain.into()),
                None => type_id(ty),
            };
            composite.types.iter().enumerate().map(part).collect()
        }
    }
}

fn denied(what: &str) -> SqlError {
    SqlError::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("permission denied for {what}"),
    )
}

/// An object's name in messages: `table t`.
pub(super) fn name_of(catalog: &Catalog, on: &Subject) -> String {
    let named = |kind: &str, name: Option<&str>| format!("{kind} {}", name.unwrap_or("?"));
    match on {
        Subject::Item(id) | Subject::Column { of: id, .. } | Subject::Constraint(id) => {
            let item = catalog.item(*id);
            let kind = item.map_or("relation", |item| item_kind(item).name());
            named(kind, item.map(|item| item.name.as_str()))
        }
        Subject::Schema(id) => {
            let schema = catalog.schemas.get(id);
            named("schema", schema.map(|schema| schema.name.as_str()))
        }
        Subject::Database(id) => {
            let database = catalog.databases.get(id);
            named("database", database.map(|database| database.name.as_str()))
        }
        Subject::Role(id) => named("role", catalog.role(*id).map(|role| role.name.as_str())),
        Subject::Cluster(id) => {
            let cluster = catalog.clusters.get(id);
            named("cluster", cluster.map(|cluster| cluster.name.as_str()))
        }
        Subject::Type(id) => {
            let ty = catalog.types.get(*id);
            named("type", ty.map(|ty| ty.name.as_str()))
        }
        Subject::External(id) => {
            let external = catalog.externals.get(*id);
            let kind = external.map_or("object", |external| kind_of(external).name());
            named(kind, external.map(|external| external.name.as_str()))
        }
        Subject::TextObject(id) => {
            let object = catalog.text_objects.get(*id);
            named(
                object.map_or("object", |of| of.kind().name()),
                object.map(|of| of.name.as_str()),
            )
        }
        Subject::Function(id) => named(
            "function",
            catalog.functions.get(*id).map(|f| f.name.as_str()),
        ),
        Subject::Policy(id) => catalog.policy(*id).map_or_else(
            || named("policy", None),
            |(relation, policy)| {
                format!(
                    "policy {} on {}",
                    policy.name,
                    name_of(catalog, &Subject::Item(relation))
                )
            },
        ),
        Subject::Trigger(id) => catalog.trigger(*id).map_or_else(
            || named("trigger", None),
            |(relation, trigger)| {
                format!(
                    "trigger {} on {}",
                    trigger.name,
                    name_of(catalog, &Subject::Item(relation))
                )
            },
        ),
        Subject::System => "the system".to_owned(),
    }
}

/// 42501 unless the session's role may do what concerns all users: `action`.
pub(crate) fn check_superuser(session: &SessionView<'_>, action: &str) -> Result<(), SqlError> {
    if session.role()?.superuser {
        return Ok(());
    }
    let message = format!("permission denied to {action}");
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("Only superusers may do that."))
}
