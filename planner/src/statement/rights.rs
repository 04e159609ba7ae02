//! What the session's role may do: the check of every planned statement.
//!
//! It runs when a statement is planned. A plan is used again only while neither the catalog nor the
//! session's role has changed, so that a privilege which is revoked counts from the next statement
//! on. What nobody can know before a statement runs is checked then: the sequences that it names in
//! its rows, and the CLUSTER that computes its answer.

use super::external::{ExternalPlan, kind_of};
use super::ingest::{IngestPlan, WantedTables};
use super::{
    AlterPlan, CopyToSource, CreateItemPlan, DeclareSource, InsertPlan, MergeKind, Plan,
    StatementPlanner, TypeStep, is_given,
};
use crate::ast::Statement;
use crate::ast::sql::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, OnInsert, Update};
use crate::builtin::{self, keys_of};
use crate::error::PlanError;
use crate::names::Relation;
use crate::session::SessionView;
use crate::statement::other::item_kind;
use repr::{ClusterId, GlobalId, RoleId, SchemaId};
use state::Catalog;
use state::catalog::access::SIGNAL_BACKEND;
use state::catalog::external::{ConnectionValue, External};
use state::catalog::grants::{Privileges, Rights};
use state::catalog::rules::{ForeignKey, Rule};
use state::catalog::types::UserType;
use state::catalog::{Item, Role, Subject};
use std::collections::BTreeSet;
use std::sync::Arc;

/// System relations with what only superusers may see.
const RESTRICTED: [&str; 4] = [
    "pg_authid",
    "pg_shadow",
    "pg_hba_file_rules",
    "mz_audit_events",
];

/// One role and what it may do in one catalog.
pub struct Guard<'a> {
    catalog: &'a Catalog,
    role: &'a Role,
    rights: Rights,
}

impl SessionView<'_> {
    /// # Errors
    /// If the session's role was dropped.
    pub fn guard(&self) -> Result<Guard<'_>, PlanError> {
        Guard::of(self.catalog, self.current_user)
    }

    /// A sequence is read through a system relation, so that the plan does not show it.
    pub(crate) fn check_sequence_read(&self, relation: &Relation<'_>) -> Result<(), PlanError> {
        match relation {
            Relation::Item(item) if item.sequence().is_some() && self.settings.are_known() => self
                .guard()?
                .check_any(item.id, &[Privileges::SELECT], true),
            Relation::Item(_) | Relation::Builtin(_) => Ok(()),
        }
    }
}

impl<'a> Guard<'a> {
    /// # Errors
    /// If there is no such role.
    pub fn of(catalog: &'a Catalog, role: &str) -> Result<Guard<'a>, PlanError> {
        let found = catalog.role_by_name(role);
        let missing = || PlanError::new("42704", format!("role \"{role}\" does not exist"));
        let role = found.ok_or_else(missing)?;
        Ok(Guard {
            catalog,
            role,
            rights: catalog.rights_of(role.id),
        })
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
    pub fn check(&self, on: Subject, wanted: Privileges) -> Result<(), PlanError> {
        match self.catalog.permits(&self.rights, &on, wanted) {
            true => Ok(()),
            false => Err(denied(&name_of(self.catalog, &on))),
        }
    }

    /// # Errors
    /// 42501 unless the role is the owner, or has the owner's privileges.
    pub fn check_owner(&self, on: Subject) -> Result<(), PlanError> {
        if self.catalog.owns(&self.rights, &on) {
            return Ok(());
        }
        let message = format!("must be owner of {}", name_of(self.catalog, &on));
        Err(PlanError::new("42501", message))
    }

    /// Whether the role may drop an item: the owner of its schema may, too.
    pub(super) fn check_drops(&self, item: GlobalId) -> Result<(), PlanError> {
        let schema = self.catalog.item(item).map(|item| item.schema);
        match schema.is_some_and(|id| self.catalog.owns(&self.rights, &Subject::Schema(id))) {
            true => Ok(()),
            false => self.check_owner(Subject::Item(item)),
        }
    }

    /// # Errors
    /// 42501 unless the role could become the other one with SET ROLE.
    pub(super) fn check_member(&self, of: RoleId) -> Result<(), PlanError> {
        let all = self.catalog.access.roles_of(self.role.id);
        if self.rights.is_superuser || all.contains(&of) {
            return Ok(());
        }
        let name = self.catalog.role(of).map_or("", |role| &role.name);
        Err(PlanError::new(
            "42501",
            format!("must be member of role \"{name}\""),
        ))
    }

    /// # Errors
    /// 42501 unless the role has one of these privileges on a sequence, and may look up its name.
    pub fn check_any(
        &self,
        sequence: GlobalId,
        enough: &[Privileges],
        named: bool,
    ) -> Result<(), PlanError> {
        let item = self.catalog.item(sequence);
        let item = item.filter(|item| self.catalog.temporary_schema_of(item).is_none());
        if let Some(item) = item.filter(|_| named) {
            self.check(Subject::Schema(item.schema), Privileges::USAGE)?;
        }
        let on = Subject::Item(sequence);
        let mut enough = enough.iter();
        match enough.any(|one| self.catalog.permits(&self.rights, &on, *one)) {
            true => Ok(()),
            false => Err(denied(&name_of(self.catalog, &on))),
        }
    }

    /// A relation that a statement names.
    ///
    /// # Errors
    /// 42501 if the role lacks a privilege, or the owner of a view one on what that reads.
    pub fn check_relation(&self, id: GlobalId, wanted: Privileges) -> Result<(), PlanError> {
        if self.rights.is_superuser || is_given(id) {
            return Ok(());
        }
        if let Some(relation) = builtin::by_id(id) {
            let kind = if relation.kind == 'v' {
                "view"
            } else {
                "table"
            };
            return match RESTRICTED.contains(&relation.name) {
                true => Err(denied(&format!("{kind} {}", relation.name))),
                false => Ok(()),
            };
        }
        let Some(item) = self.catalog.item(id) else {
            return Ok(());
        };
        if self.catalog.temporary_schema_of(item).is_none() {
            self.check(Subject::Schema(item.schema), Privileges::USAGE)?;
        }
        self.check(Subject::Item(id), wanted)?;
        match self.catalog.refused_to_view(id) {
            None => Ok(()),
            Some(read) => Err(denied(&name_of(self.catalog, &Subject::Item(read)))),
        }
    }

    /// # Errors
    /// As [`Guard::check_relation`].
    pub fn check_reads<'i>(
        &self,
        relations: impl IntoIterator<Item = &'i GlobalId>,
    ) -> Result<(), PlanError> {
        if self.rights.is_superuser {
            return Ok(());
        }
        let mut relations = relations.into_iter();
        relations.try_for_each(|id| self.check_relation(*id, Privileges::SELECT))
    }

    /// Whether the role may do something to the rows of a table, which it may name through views:
    /// the owner of each view needs the privilege for what is below.
    fn check_written(
        &self,
        table: GlobalId,
        views: &[GlobalId],
        wanted: Privileges,
    ) -> Result<(), PlanError> {
        let mut named = views.iter().copied().chain([table]);
        let first = named.next().unwrap_or(table);
        let item = self.catalog.item(first);
        let item = item.filter(|item| self.catalog.temporary_schema_of(item).is_none());
        if let Some(item) = item {
            self.check(Subject::Schema(item.schema), Privileges::USAGE)?;
        }
        self.check(Subject::Item(first), wanted)?;
        let mut view = first;
        for below in named {
            let on = Subject::Item(below);
            let owner = self.catalog.owner_of(&Subject::Item(view));
            let rights = owner.map(|owner| self.catalog.rights_of(owner));
            if !rights.is_some_and(|rights| self.catalog.permits(&rights, &on, wanted)) {
                return Err(denied(&name_of(self.catalog, &on)));
            }
            view = below;
        }
        Ok(())
    }

    fn check_creates(&self, create: &CreateItemPlan) -> Result<(), PlanError> {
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
    fn check_types(
        &self,
        item: &Item,
        rules: &[Rule],
        had: Option<&Item>,
    ) -> Result<(), PlanError> {
        let uses = |ty: &UserType| {
            let domain = |rule: &Rule| rule.domain().is_some_and(|(_, id)| id == ty.id);
            item.has_type(ty.id.oid()) || rules.iter().any(domain)
        };
        let is_new = |ty: &UserType| !had.is_some_and(|had| had.has_type(ty.id.oid()));
        let mut types = self
            .catalog
            .types
            .iter()
            .filter(|ty| uses(ty) && is_new(ty));
        types.try_for_each(|ty| self.check(Subject::Type(ty.id), Privileges::USAGE))
    }

    fn check_creates_in(&self, schema: SchemaId) -> Result<(), PlanError> {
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
    ) -> Result<(), PlanError> {
        let mut others = keys.filter(|key| key.references != table);
        others.try_for_each(|key| self.check_relation(key.references, Privileges::REFERENCES))
    }

    fn check_alter(&self, alter: &AlterPlan) -> Result<(), PlanError> {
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
            if before.schema != item.schema {
                self.check_creates_in(item.schema)?;
            }
            if before.owner != item.owner {
                self.check_gives(item.schema, item.owner)?;
            }
        }
        Ok(())
    }

    /// Whether the role may give an object in this schema to another one.
    pub(super) fn check_gives(&self, schema: SchemaId, to: RoleId) -> Result<(), PlanError> {
        if self.rights.is_superuser {
            return Ok(());
        }
        self.check_member(to)?;
        let (rights, on) = (self.catalog.rights_of(to), Subject::Schema(schema));
        match self.catalog.permits(&rights, &on, Privileges::CREATE) {
            true => Ok(()),
            false => Err(denied(&name_of(self.catalog, &on))),
        }
    }

    /// `names_key`: the ON CONFLICT clause says which key.
    fn check_insert(&self, insert: &InsertPlan, names_key: bool) -> Result<(), PlanError> {
        let (table, views) = (insert.table, &insert.views);
        self.check_written(table, views, Privileges::INSERT)?;
        let conflict = insert.on_conflict.as_ref();
        if conflict.is_some_and(|conflict| conflict.update.is_some()) {
            self.check_written(table, views, Privileges::UPDATE)?;
        }
        // The rows that are in the way are looked at.
        if conflict.is_some_and(|conflict| names_key || conflict.update.is_some())
            || insert.returning.is_some()
        {
            self.check_written(table, views, Privileges::SELECT)?;
        }
        Ok(())
    }

    /// `reads_rows`: the statement looks at the rows that it changes.
    fn check_changed(
        &self,
        (table, views): (GlobalId, &[GlobalId]),
        mut reads: BTreeSet<GlobalId>,
        wanted: Privileges,
        reads_rows: bool,
    ) -> Result<(), PlanError> {
        let also = match reads_rows {
            true => Privileges::SELECT,
            false => Privileges::NONE,
        };
        self.check_written(table, views, wanted.and(also))?;
        reads.remove(&table);
        self.check_reads(&reads)
    }

    fn check_plan(&self, plan: &Plan, statement: Option<&Statement>) -> Result<(), PlanError> {
        match plan {
            Plan::Select(select) => {
                self.check_reads(&select.mir.depends_on())?;
                let locked = select.effects.iter().filter_map(|e| e.locked_rows());
                let mut tables = locked.flat_map(|locked| &locked.tables);
                tables.try_for_each(|locked| {
                    self.check(Subject::Item(locked.table), Privileges::UPDATE)
                })
            }
            Plan::Insert(insert) => {
                self.check_insert(insert, statement.is_none_or(names_conflict_key))?;
                let mut reads = plan.reads();
                reads.remove(&insert.table);
                self.check_reads(&reads)
            }
            Plan::Update(update) => {
                let reads_rows = statement.is_none_or(reads_changed_rows);
                let target = (update.table, &update.views[..]);
                self.check_changed(target, plan.reads(), Privileges::UPDATE, reads_rows)
            }
            Plan::Delete(delete) => {
                let reads_rows = statement.is_none_or(reads_changed_rows);
                let target = (delete.table, &delete.views[..]);
                self.check_changed(target, plan.reads(), Privileges::DELETE, reads_rows)
            }
            Plan::Merge(merge) => {
                let clauses = merge.clauses.iter().map(|clause| match clause.kind {
                    MergeKind::Insert => Privileges::INSERT,
                    MergeKind::Update => Privileges::UPDATE,
                    MergeKind::Delete => Privileges::DELETE,
                    MergeKind::Nothing => Privileges::NONE,
                });
                let wanted = clauses.fold(Privileges::NONE, Privileges::and);
                self.check_changed((merge.table, &[]), plan.reads(), wanted, true)
            }
            Plan::With(with) => {
                let written = with.before.iter().chain(&with.after);
                let mut parts = written.flat_map(|written| written.plans());
                parts.try_for_each(|part| self.check_plan(part, None))?;
                self.check_plan(&with.main, None)
            }
            Plan::CreateTable(create) | Plan::CreateView(create) | Plan::CreateSequence(create) => {
                self.check_creates(create)
            }
            Plan::CreateSource(create) => {
                self.check_creates(create)?;
                self.check_connector(&create.item)
            }
            Plan::CreateSink(sink) => self.check_connector(sink),
            Plan::CreateTableAs(create) => {
                self.check_creates(&create.create)?;
                self.check_reads(&plan.reads())
            }
            Plan::CreateMaterializedView(create) => {
                self.check_creates_in(create.item.schema)?;
                self.check_reads(&create.mir.depends_on())?;
                self.check_clusters(create.item.plan().map(|plan| plan.cluster))
            }
            Plan::CreateIndex(create) => {
                self.check_owner(Subject::Item(create.on))?;
                self.check_clusters(create.item.plan().map(|plan| plan.cluster))
            }
            // CREATE on the database was checked when it was planned.
            Plan::CreateSchema { owner, .. } => self.check_member(*owner),
            // The role becomes the owner.
            Plan::CreateDatabase { .. } => match self.may(Privileges::CREATE_DATABASE) {
                true => Ok(()),
                false => Err(PlanError::new(
                    "42501",
                    "permission denied to create database",
                )),
            },
            Plan::CreateCluster(_) => match self.may(Privileges::CREATE_CLUSTER) {
                true => Ok(()),
                false => {
                    let error = PlanError::new("42501", "permission denied to create cluster");
                    let name = &self.role.name;
                    Err(error.with_hint(format!(
                        "A superuser can GRANT CREATECLUSTER ON SYSTEM TO {name}."
                    )))
                }
            },
            Plan::AlterCluster(alter) => self.check_owner(Subject::Cluster(alter.id)),
            Plan::RenameCluster { id, .. } => self.check_owner(Subject::Cluster(*id)),
            Plan::Alter(alter) => self.check_alter(alter),
            Plan::AlterSchema { schema, .. } => {
                self.check_owner(Subject::Schema(schema.id))?;
                self.check_member(schema.owner)
            }
            Plan::AlterDatabase(database) => self.check_owner(Subject::Database(database.id)),
            Plan::AlterSequence(alter) => self.check_owner(Subject::Item(alter.item.id)),
            Plan::Replan { id, .. } | Plan::Retain { id, .. } => {
                self.check_owner(Subject::Item(*id))
            }
            Plan::CreateRetaining { create, .. } => self.check_plan(create, None),
            Plan::Truncate {
                tables, restart, ..
            } => {
                let mut tables = tables.iter();
                tables.try_for_each(|id| self.check_relation(*id, Privileges::TRUNCATE))?;
                let mut restart = restart.iter();
                restart.try_for_each(|id| self.check_owner(Subject::Item(*id)))
            }
            Plan::Comment { on, .. } => self.check_described(on),
            Plan::Lock {
                tables,
                excludes_writers,
            } => self.check_locks(tables, *excludes_writers),
            // What it copies was checked when that was looked up.
            Plan::CreateTableLike { table, .. } => self.check_creates(table),
            Plan::CopyFrom(copy) => {
                self.check_place(copy.place.as_deref())?;
                self.check_relation(copy.table, Privileges::INSERT)
            }
            Plan::CopyTo(copy) => {
                self.check_place(copy.place.as_deref())?;
                match &copy.source {
                    CopyToSource::Select(select) => self.check_reads(&select.mir.depends_on()),
                    CopyToSource::Subscribe(subscribe) => {
                        self.check_reads(&subscribe.mir.depends_on())
                    }
                    CopyToSource::Statement(plan) => self.check_plan(plan, None),
                }
            }
            Plan::Subscribe(subscribe) => self.check_reads(&subscribe.mir.depends_on()),
            Plan::Declare(declare) => match &declare.source {
                DeclareSource::Select(select) => self.check_reads(&select.mir.depends_on()),
                DeclareSource::Subscribe(subscribe) => {
                    self.check_reads(&subscribe.mir.depends_on())
                }
            },
            Plan::Explain(explain) => self.check_plan(&explain.target, None),
            Plan::Type(plan) => self.check_type(&plan.step),
            Plan::External(plan) => self.check_external(plan),
            Plan::Ingest(plan) => self.check_ingest(plan),
            Plan::Validate(connection) => {
                self.check(Subject::External(*connection), Privileges::USAGE)
            }
            // These look for themselves: what they need depends on what is said.
            Plan::Role(_) | Plan::Drop(_) => Ok(()),
            // For superusers, which was checked when they were planned.
            Plan::ChangeNode(_)
            | Plan::CreateJoinToken { .. }
            | Plan::RenewKeys(_)
            | Plan::Backup => Ok(()),
            // Planned again when the query is known.
            Plan::CreateTableFromPrepared { .. } | Plan::Prepare(_) | Plan::Execute { .. } => {
                Ok(())
            }
            // About the session itself.
            Plan::DiscardTemp(_)
            | Plan::ShowVariable { .. }
            | Plan::ShowAll
            | Plan::SetVariable { .. }
            | Plan::ResetVariable { .. }
            | Plan::SetTransaction { .. }
            | Plan::SetConstraints { .. }
            | Plan::Begin { .. }
            | Plan::Commit { .. }
            | Plan::Rollback { .. }
            | Plan::Deallocate { .. }
            | Plan::Fetch(_)
            | Plan::Close { .. }
            | Plan::Discard(_)
            | Plan::NoOp { .. }
            | Plan::Savepoint { .. }
            | Plan::ReleaseSavepoint { .. }
            | Plan::RollbackTo { .. }
            | Plan::PrepareTransaction
            | Plan::Listen { .. }
            | Plan::Unlisten { .. }
            | Plan::Notify { .. } => Ok(()),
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
    ) -> Result<(), PlanError> {
        let mut clusters = clusters.into_iter();
        clusters.try_for_each(|id| self.check(Subject::Cluster(id), Privileges::CREATE))
    }

    /// What a comment is about. Constraints and their indexes belong to a table or a domain.
    fn check_described(&self, on: &Subject) -> Result<(), PlanError> {
        let catalog = self.catalog;
        match on {
            Subject::Role(id)
                if self.may(Privileges::CREATE_ROLE)
                    && !catalog.role(*id).is_some_and(|role| role.superuser) =>
            {
                Ok(())
            }
            Subject::Role(_) | Subject::System => {
                Err(PlanError::new("42501", "must have CREATEROLE privilege"))
            }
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
            other => self.check_owner(*other),
        }
    }

    fn check_locks(&self, tables: &[GlobalId], excludes_writers: bool) -> Result<(), PlanError> {
        let enough: &[Privileges] = match excludes_writers {
            true => &[Privileges::UPDATE, Privileges::DELETE, Privileges::TRUNCATE],
            false => &[
                Privileges::SELECT,
                Privileges::INSERT,
                Privileges::UPDATE,
                Privileges::DELETE,
                Privileges::TRUNCATE,
            ],
        };
        let may_lock = |table: &Subject| {
            let mut enough = enough.iter();
            enough.any(|one| self.catalog.permits(&self.rights, table, *one))
        };
        let mut tables = tables.iter().copied().map(Subject::Item);
        match tables.find(|table| !may_lock(table)) {
            None => Ok(()),
            Some(table) => Err(denied(&name_of(self.catalog, &table))),
        }
    }

    /// A new source or sink.
    fn check_connector(&self, item: &Item) -> Result<(), PlanError> {
        self.check_creates_in(item.schema)?;
        self.check_clusters(item.cluster())?;
        let mut used = item.depends_on.iter().copied();
        used.try_for_each(|id| match self.catalog.externals.get(id) {
            // The answers of a webhook's CHECK can spell out a secret.
            Some(external) if external.as_secret().is_some() => {
                self.check_owner(Subject::External(id))
            }
            Some(_) => self.check(Subject::External(id), Privileges::USAGE),
            None => self.check_relation(id, Privileges::SELECT),
        })
    }

    fn check_ingest(&self, plan: &IngestPlan) -> Result<(), PlanError> {
        match plan.is_new {
            true => self.check_connector(&plan.source)?,
            false => self.check_owner(Subject::Item(plan.source.id))?,
        }
        match &plan.tables {
            WantedTables::All(schema) | WantedTables::Schemas(_, schema) => {
                self.check_creates_in(*schema)
            }
            WantedTables::Again(_) => Ok(()),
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

    fn check_external(&self, plan: &ExternalPlan) -> Result<(), PlanError> {
        let new = &plan.external;
        // The node connects to whatever address is given.
        if new.as_connection().is_some() && !self.rights.is_superuser {
            let message = format!("permission denied: {} needs a superuser", plan.tag);
            return Err(PlanError::new("42501", message)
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
            return Err(PlanError::new("42501", message));
        }
        if old.schema != new.schema {
            self.check_creates_in(new.schema)?;
        }
        match old.owner == new.owner {
            true => Ok(()),
            false => self.check_gives(new.schema, new.owner),
        }
    }

    fn check_type(&self, step: &TypeStep) -> Result<(), PlanError> {
        match step {
            TypeStep::Create(ty) => self.check_creates_in(ty.schema),
            TypeStep::Alter(alter) => {
                let ty = &alter.ty;
                self.check_owner(Subject::Type(ty.id))?;
                let Some(old) = self.catalog.types.get(ty.id) else {
                    return Ok(());
                };
                if old.schema != ty.schema {
                    self.check_creates_in(ty.schema)?;
                }
                match old.owner == ty.owner {
                    true => Ok(()),
                    false => self.check_gives(ty.schema, ty.owner),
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
                    match schema.is_some_and(|on| self.catalog.owns(&self.rights, &on)) {
                        true => Ok(()),
                        false => self.check_owner(Subject::Type(*id)),
                    }
                })
            }
        }
    }
}

impl StatementPlanner<'_> {
    /// # Errors
    /// 42501 if the session's role may not do what was planned.
    pub(super) fn check_rights(&self, plan: &Plan, statement: &Statement) -> Result<(), PlanError> {
        let guard = match (self.session.guard(), plan) {
            (Ok(guard), _) => guard,
            // The way out when the role of SET ROLE was dropped.
            (
                Err(_),
                Plan::SetVariable { .. }
                | Plan::ResetVariable { .. }
                | Plan::Discard(_)
                | Plan::Commit { .. }
                | Plan::Rollback { .. },
            ) => return Ok(()),
            (Err(missing), _) => return Err(missing),
        };
        match guard.is_superuser() {
            true => Ok(()),
            false => guard.check_plan(plan, Some(statement)),
        }
    }
}

fn denied(what: &str) -> PlanError {
    PlanError::new("42501", format!("permission denied for {what}"))
}

/// What messages call an object: `table t`.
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
        Subject::System => "the system".to_owned(),
    }
}

/// Whether an UPDATE or DELETE looks at the rows that it changes. PostgreSQL asks for SELECT only then.
fn reads_changed_rows(statement: &Statement) -> bool {
    match statement {
        Statement::Update(update) => {
            let Update {
                assignments,
                from,
                selection,
                returning,
                ..
            } = &**update;
            let mut assignments = assignments.iter();
            from.is_some()
                || !selection.as_ref().is_none_or(names_nothing)
                || returning.is_some()
                || !assignments.all(|set| names_nothing(&set.value))
        }
        Statement::Delete(delete) => {
            delete.using.is_some()
                || !delete.selection.as_ref().is_none_or(names_nothing)
                || delete.returning.is_some()
        }
        _ => true,
    }
}

/// Whether an expression surely reads no column.
fn names_nothing(expr: &Expr) -> bool {
    match expr {
        Expr::Value(_) | Expr::TypedString(_) | Expr::Interval(_) => true,
        Expr::Identifier(word) => word.value.eq_ignore_ascii_case("default"),
        Expr::Nested(inner)
        | Expr::UnaryOp { expr: inner, .. }
        | Expr::Cast { expr: inner, .. } => names_nothing(inner),
        Expr::BinaryOp { left, right, .. } => names_nothing(left) && names_nothing(right),
        Expr::Tuple(fields) => fields.iter().all(names_nothing),
        Expr::Function(function) => match &function.args {
            FunctionArguments::None => true,
            FunctionArguments::Subquery(_) => false,
            FunctionArguments::List(list) => list.args.iter().all(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) => names_nothing(arg),
                _ => false,
            }),
        },
        _ => false,
    }
}

/// Whether an INSERT says which key may be taken.
fn names_conflict_key(statement: &Statement) -> bool {
    let insert = match statement {
        Statement::Insert(insert) | Statement::InsertOverriding { insert, .. } => insert,
        _ => return true,
    };
    match &insert.on {
        Some(OnInsert::OnConflict(conflict)) => conflict.conflict_target.is_some(),
        _ => false,
    }
}
