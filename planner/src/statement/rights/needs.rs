//! The privileges on relations that a statement needs.
//!
//! The list is made once for a statement, whatever wraps its queries (WITH, COPY, DECLARE, EXPLAIN,
//! CREATE TABLE AS), in three steps:
//!
//! 1. While names are resolved, the planner notes each relation that a query names, and the columns
//!    that it reads and writes. So it does not matter what lowering and rewrites remove later.
//! 2. [`Needs::add_plan`] adds what the plan reads, writes and locks. A relation that nobody has
//!    noted needs the privilege on all of its columns.
//! 3. [`Needs::add_inputs`] adds what the owners of views need for the inputs of their views.
//!
//! With `v` a view of `t` that belongs to ann, `UPDATE v SET a = a + 1` needs UPDATE and SELECT on
//! `v` from the session's role, and the same on `t` from ann.
//!
//! The list is complete for its plan, so that it can be checked again against a later catalog in
//! which the views have other definitions.

use super::Columns;
use crate::plans::{
    ControlPlan, CopyToSource, DdlPlan, DeclareSource, MergeKind, Plan, QueryPlan, RowUse,
    SelectPlan, WritePlan,
};
use crate::query::mentions::Mentions;
use crate::statement::ddl::function::callers::view_mentions;
use crate::statement::definition::stored::mentions_of_query;
use crate::statement::{is_session_relation, plan_ordered_query};
use catalog::grants::Privileges;
use catalog::security::{PolicyClause, PolicyCommand};
use catalog::{Catalog, Item, ItemKind};
use plan::Mir;
use repr::{GlobalId, RoleId, SqlError};
use std::collections::{BTreeMap, BTreeSet};

/// The privileges on relations that a statement needs.
#[derive(Clone, Debug, Default)]
pub struct Needs(BTreeMap<Need, Columns>);

/// A privilege on a relation. The needs of the session's role sort first, so that it learns nothing
/// about the inputs of a view that it may not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Need {
    pub by: Holder,
    /// For EXECUTE, a function. For USAGE, an object in the schema that needs it.
    pub relation: GlobalId,
    /// One of these is enough.
    pub enough: Privileges,
    usage: AccessKind,
}

/// The role that must hold a privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    Session,
    /// The session's role, for a name in a policy or in a view with `security_invoker`. It needs no
    /// USAGE on the schema.
    Invoker,
    /// The owner of a view; `owner` once the view has been dropped.
    View {
        view: GlobalId,
        owner: RoleId,
        /// The nearest materialized view between the statement and the relation.
        maintained: Option<GlobalId>,
    },
    /// The owner of a SECURITY DEFINER function whose body is part of the plan.
    Definer {
        function: GlobalId,
        owner: RoleId,
        maintained: Option<GlobalId>,
    },
}

/// How a statement accesses a relation. For a view, this decides how its inputs are accessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AccessKind {
    LookUp,
    Read,
    Lock,
    /// The views between the statement and its table are known when it is planned.
    Write,
    /// A function reads the relation below a materialized view, as the owner of that.
    Bypass,
}

impl Holder {
    /// The role as which a view uses its inputs. Below a materialized view, the owner of that takes
    /// the place of the current user.
    fn of_inputs(catalog: &Catalog, view: &Item, maintained: Option<GlobalId>) -> Holder {
        let owned = if catalog.security_of(view.id).is_invoker {
            maintained
                .and_then(|id| catalog.item(id))
                .map(|item| &**item)
        } else {
            Some(view)
        };
        owned.map_or(Holder::Invoker, |view| Holder::View {
            view: view.id,
            owner: view.owner,
            maintained,
        })
    }

    /// The holder for a name in the body of `definer`, or else this one.
    fn or_definer(self, catalog: &Catalog, definer: Option<GlobalId>) -> Holder {
        let function = definer.and_then(|id| catalog.functions.get(id));
        function.map_or(self, |function| Holder::Definer {
            function: function.id,
            owner: function.owner,
            maintained: self.maintained(),
        })
    }

    pub fn maintained(self) -> Option<GlobalId> {
        match self {
            Holder::Session | Holder::Invoker => None,
            Holder::View { maintained, .. } | Holder::Definer { maintained, .. } => maintained,
        }
    }

    pub fn role(self, catalog: &Catalog, current_user: RoleId) -> RoleId {
        match self {
            Holder::Session | Holder::Invoker => current_user,
            Holder::View { view, owner, .. } => catalog.item(view).map_or(owner, |view| view.owner),
            Holder::Definer {
                function, owner, ..
            } => catalog.functions.get(function).map_or(owner, |of| of.owner),
        }
    }
}

impl Need {
    fn read(by: Holder, relation: GlobalId) -> Need {
        Need {
            by,
            relation,
            enough: Privileges::SELECT,
            usage: AccessKind::Read,
        }
    }

    /// The needs of a write that names its table through `views`: the session needs the privilege
    /// on the first view, and the owner of each view on the relation below.
    fn through(
        catalog: &Catalog,
        (table, views): (GlobalId, &[GlobalId]),
        enough: Privileges,
    ) -> Vec<Need> {
        let need = |by, relation| Need {
            by,
            relation,
            enough,
            usage: AccessKind::Write,
        };
        let (mut by, mut needs) = (Holder::Session, vec![]);
        for view in views.iter().filter_map(|id| catalog.item(*id)) {
            needs.push(need(by, view.id));
            by = Holder::of_inputs(catalog, view, None);
        }
        needs.push(need(by, table));
        needs
    }

    pub fn of_session(self) -> Need {
        Need {
            by: Holder::Session,
            ..self
        }
    }

    /// Whether it asks for no privilege, only that no policy applies.
    pub fn is_bypass(&self) -> bool {
        self.usage == AccessKind::Bypass
    }

    /// The conditions of policies that this use of a relation evaluates.
    pub fn policy_clauses(&self) -> &'static [PolicyClause] {
        use PolicyClause::{Using, WithCheck};
        match (self.usage, self.enough) {
            (AccessKind::LookUp | AccessKind::Lock, _) => &[],
            (_, Privileges::SELECT) => &[Using(PolicyCommand::Select)],
            (_, Privileges::INSERT) => &[WithCheck(PolicyCommand::Insert)],
            (_, Privileges::UPDATE) => &[
                Using(PolicyCommand::Update),
                WithCheck(PolicyCommand::Update),
            ],
            (_, Privileges::DELETE) => &[Using(PolicyCommand::Delete)],
            (_, _) => &[],
        }
    }
}

impl Needs {
    /// The privileges that a query of these relations needs.
    ///
    /// # Errors
    /// If the definition of a view cannot be planned.
    pub fn of_reading(
        relations: impl IntoIterator<Item = GlobalId>,
        catalog: &Catalog,
    ) -> Result<Needs, SqlError> {
        let mut needs = Needs::default();
        relations.into_iter().for_each(|id| needs.read(id));
        needs.add_inputs(catalog)?;
        Ok(needs)
    }

    /// The privileges for a read of these relations that goes on after its statement. The needs of that
    /// tell which functions it calls, and which columns it reads as which role.
    ///
    /// # Errors
    /// If the definition of a view cannot be planned.
    pub fn of_lasting_read(
        relations: &BTreeSet<GlobalId>,
        statement: &Needs,
        catalog: &Catalog,
    ) -> Result<Needs, SqlError> {
        let mut needs = Needs::default();
        let has_definer = statement.calls_with_definer().next().is_some();
        for (need, columns) in statement
            .0
            .iter()
            .filter(|(need, _)| need.by.maintained().is_none())
        {
            if matches!(need.by, Holder::Definer { .. })
                || has_definer && need.enough == Privileges::EXECUTE
            {
                needs.add(*need, columns);
            }
        }
        let of_definers = BTreeSet::from_iter(needs.relations());
        for &id in relations {
            let is_read = |by| statement.0.contains_key(&Need::read(by, id));
            if !of_definers.contains(&id) || is_read(Holder::Session) || is_read(Holder::Invoker) {
                needs.read(id);
            }
        }
        needs.add_inputs(catalog)?;
        Ok(needs.with_columns_of(statement))
    }

    /// The functions that are called, if a SECURITY DEFINER function among them reads relations.
    pub fn calls_with_definer(&self) -> impl Iterator<Item = GlobalId> {
        let own = || self.iter().filter(|need| need.by.maintained().is_none());
        let has_definer = own().any(|need| matches!(need.by, Holder::Definer { .. }));
        own()
            .filter(move |need| has_definer && need.enough == Privileges::EXECUTE)
            .map(|need| need.relation)
    }

    /// SELECT on these relations, without the needs of the views among them.
    pub(crate) fn of_inputs(relations: &BTreeSet<GlobalId>) -> Needs {
        let mut needs = Needs::default();
        relations.iter().for_each(|id| needs.read(*id));
        needs
    }

    /// The needs of the statement that would create this materialized view or index.
    pub(super) fn of_maintaining(item: &Item, catalog: &Catalog) -> Result<Needs, SqlError> {
        let mut needs = Needs::of_calls(item, catalog)?;
        for (id, definer) in inputs_of(item, catalog)? {
            let by = Holder::Session.or_definer(catalog, definer);
            needs.add(Need::read(by, id), &columns_read(item, id, catalog)?);
        }
        needs.add_inputs(catalog)?;
        Ok(needs)
    }

    /// The needs of the functions that a view calls.
    fn of_calls(view: &Item, catalog: &Catalog) -> Result<Needs, SqlError> {
        let mentions = view_mentions(catalog, view)?;
        let mut needs = Needs::of_names(&mentions, catalog);
        for relation in mentions.inlined_relations() {
            let by = Holder::Session.or_definer(catalog, relation.definer);
            needs.add(
                Need::read(by, relation.id),
                &Columns::mentioned(&mentions, relation.id),
            );
        }
        Ok(needs)
    }

    /// EXECUTE on the functions of a text, and USAGE for the names in their bodies.
    fn of_names(mentions: &Mentions, catalog: &Catalog) -> Needs {
        let mut needs = Needs::default();
        let mut add = |relation, definer, enough, usage| {
            let by = Holder::Session.or_definer(catalog, definer);
            needs.add(
                Need {
                    by,
                    relation,
                    enough,
                    usage,
                },
                &Columns::Relation,
            );
        };
        for call in &mentions.calls {
            add(call.id, call.definer, Privileges::EXECUTE, AccessKind::Read);
        }
        for &(id, definer) in &mentions.looked_up {
            add(id, definer, Privileges::USAGE, AccessKind::LookUp);
        }
        needs
    }

    /// The needs of a policy's condition, which applies to `by`.
    pub(super) fn of_condition(
        mentions: &Mentions,
        by: Holder,
        catalog: &Catalog,
    ) -> Result<Needs, SqlError> {
        let mut needs = Needs::of_names(mentions, catalog);
        for relation in mentions.relations.iter().skip(1) {
            let is_in_function = relation.place.is_empty();
            let by = if is_in_function || by == Holder::Session {
                Holder::Invoker
            } else {
                by
            };
            needs.add(
                Need::read(by, relation.id),
                &Columns::mentioned(mentions, relation.id),
            );
        }
        needs.add_inputs(catalog)?;
        Ok(needs)
    }

    pub(super) fn remove_all(&mut self, other: &Needs) {
        self.0
            .retain(|need, own| !other.0.get(need).is_some_and(|all| all.contains(own)));
    }

    /// Asks only for the columns that `statement` asks for, where that has the same need.
    #[must_use]
    pub(crate) fn with_columns_of(mut self, statement: &Needs) -> Needs {
        for (need, columns) in &mut self.0 {
            let by_invoker = Need {
                by: Holder::Invoker,
                ..*need
            };
            let noted = statement.0.get(need).or(statement.0.get(&by_invoker));
            if let (Holder::Session, Some(noted)) = (need.by, noted) {
                columns.clone_from(noted);
            }
        }
        self
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn relations(&self) -> impl Iterator<Item = GlobalId> {
        self.iter().map(|need| need.relation)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Need> {
        self.0.keys()
    }

    pub(super) fn with_columns(&self) -> impl Iterator<Item = (&Need, &Columns)> {
        self.0.iter()
    }

    pub fn extend(&mut self, other: &Needs) {
        for (need, columns) in &other.0 {
            self.add(*need, columns);
        }
    }

    fn add(&mut self, need: Need, columns: &Columns) {
        if !is_session_relation(need.relation) {
            self.0.entry(need).or_insert(Columns::ANY).add(columns);
        }
    }

    fn add_of_session(&mut self, relation: GlobalId, enough: Privileges, usage: AccessKind) {
        let need = Need {
            by: Holder::Session,
            relation,
            enough,
            usage,
        };
        self.add(need, &Columns::Relation);
    }

    pub fn read(&mut self, relation: GlobalId) {
        self.read_columns(relation, &Columns::All);
    }

    pub(crate) fn read_columns(&mut self, relation: GlobalId, columns: &Columns) {
        self.add(Need::read(Holder::Session, relation), columns);
    }

    /// Adds a column of a relation that is read already. The condition of a policy names columns
    /// of its relation without reading that.
    pub(crate) fn name_column(&mut self, relation: GlobalId, column: usize) {
        if let Some(Columns::Named(named)) = self.0.get_mut(&Need::read(Holder::Session, relation))
        {
            named.insert(column);
        }
    }

    pub(crate) fn call(&mut self, function: GlobalId) {
        self.add_of_session(function, Privileges::EXECUTE, AccessKind::Read);
    }

    /// A string body names the object, which needs USAGE on its schema.
    pub(crate) fn look_up(&mut self, object: GlobalId) {
        self.add_of_session(object, Privileges::USAGE, AccessKind::LookUp);
    }

    /// The same reads, made by a view.
    pub(crate) fn of_view(&self, catalog: &Catalog, view: &Item) -> Needs {
        self.held_by(Holder::of_inputs(catalog, view, None))
    }

    /// The same reads, made by a text whose names were looked up when it was stored.
    pub(crate) fn of_stored_text(&self) -> Needs {
        self.held_by(Holder::Invoker)
    }

    /// The same needs, of the body of a SECURITY DEFINER function.
    pub(crate) fn of_definer(&self, catalog: &Catalog, function: GlobalId) -> Needs {
        self.held_by(Holder::Session.or_definer(catalog, Some(function)))
    }

    fn held_by(&self, holder: Holder) -> Needs {
        let mut held = Needs::default();
        for (need, columns) in &self.0 {
            let by = match need.by {
                definer @ Holder::Definer { .. } => definer,
                Holder::Session | Holder::Invoker | Holder::View { .. } => holder,
            };
            held.add(Need { by, ..*need }, columns);
        }
        held
    }

    pub fn lock(&mut self, relation: GlobalId, enough: Privileges) {
        self.add_of_session(relation, enough, AccessKind::Lock);
    }

    /// A privilege on columns of the table of a statement that names it through `views`. Each view
    /// comes with the positions in the table of its columns.
    pub(crate) fn write_columns(
        &mut self,
        catalog: &Catalog,
        (table, views): (GlobalId, &[(GlobalId, Vec<usize>)]),
        privilege: Privileges,
        columns: &Columns,
    ) {
        let ids = Vec::from_iter(views.iter().map(|(id, _)| *id));
        for need in Need::through(catalog, (table, &ids), privilege) {
            match views.iter().find(|(id, _)| *id == need.relation) {
                Some((_, shown)) => self.add(need, &columns.in_view(shown)),
                None => self.add(need, columns),
            }
        }
    }

    /// A privilege on the table of a statement: on all columns, unless some have been noted.
    fn write(&mut self, catalog: &Catalog, target: (GlobalId, &[GlobalId]), privilege: Privileges) {
        for need in Need::through(catalog, target, privilege) {
            if !self.0.contains_key(&need) {
                self.add(need, &Columns::All);
            }
        }
    }

    /// Adds what a plan reads, writes and locks. `Authorizer::check_plan` has what it
    /// needs on other objects than relations.
    pub(super) fn add_plan(&mut self, plan: &Plan, catalog: &Catalog) {
        match plan {
            Plan::Query(query) => match query {
                QueryPlan::Select(select) => self.add_select(select, catalog),
                QueryPlan::Subscribe(subscribe) => self.add_query(&subscribe.mir),
                QueryPlan::CopyTo(copy) => match &copy.source {
                    CopyToSource::Select(select) => self.add_select(select, catalog),
                    CopyToSource::Subscribe(subscribe) => self.add_query(&subscribe.mir),
                    CopyToSource::Statement(plan) => self.add_plan(plan, catalog),
                },
                QueryPlan::Declare(declare) => match &declare.source {
                    DeclareSource::Select(select) => self.add_select(select, catalog),
                    DeclareSource::Subscribe(subscribe) => self.add_query(&subscribe.mir),
                },
                QueryPlan::Explain(explain) => self.add_plan(&explain.target, catalog),
            },
            Plan::Write(write) => self.add_write(write, catalog),
            Plan::Ddl(ddl) => self.add_ddl(ddl, catalog),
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
            | Plan::Admin(_)
            | Plan::NoOp { .. } => {}
        }
    }

    fn add_write(&mut self, plan: &WritePlan, catalog: &Catalog) {
        match plan {
            WritePlan::Insert(insert) => {
                let target = (insert.table, &insert.views[..]);
                self.write(catalog, target, Privileges::INSERT);
                self.add_query(&insert.rows);
                if let Some(update) = insert.on_conflict.iter().find_map(|on| on.update.as_ref()) {
                    self.write(catalog, target, Privileges::UPDATE);
                    self.add_search(&update.rows, insert.table, &insert.views);
                }
            }
            WritePlan::Update(update) => {
                self.write(catalog, (update.table, &update.views), Privileges::UPDATE);
                self.add_search(&update.rows, update.table, &update.views);
            }
            WritePlan::Delete(delete) => {
                self.write(catalog, (delete.table, &delete.views), Privileges::DELETE);
                self.add_search(&delete.rows, delete.table, &delete.views);
            }
            WritePlan::Merge(merge) => {
                for clause in &merge.clauses {
                    let privilege = match clause.kind {
                        MergeKind::Insert => Privileges::INSERT,
                        MergeKind::Update => Privileges::UPDATE,
                        MergeKind::Delete => Privileges::DELETE,
                        MergeKind::Nothing => Privileges::SELECT,
                    };
                    self.write(catalog, (merge.table, &[]), privilege);
                }
                self.add_search(&merge.rows, merge.table, &[]);
            }
            WritePlan::CopyFrom(copy) => self.write(catalog, (copy.table, &[]), Privileges::INSERT),
            WritePlan::With(with) => {
                let written = with.before.iter().chain(&with.after);
                let parts = written.flat_map(|written| written.plans());
                for part in parts.chain([&*with.main]) {
                    self.add_plan(part, catalog);
                }
            }
            WritePlan::SetConstraints { .. } => {}
        }
    }

    fn add_ddl(&mut self, plan: &DdlPlan, catalog: &Catalog) {
        match plan.traits().rows {
            RowUse::Copies(create) if create.with_data => self.add_query(&create.rows),
            RowUse::Copies(_) | RowUse::Nothing => {}
            RowUse::Maintains(query) => self.add_query(query),
            RowUse::Truncates(tables) => {
                for table in tables {
                    self.write(catalog, (*table, &[]), Privileges::TRUNCATE);
                }
            }
            // The index's dataflow computes the view, and the errors of its key quote the view's
            // rows.
            RowUse::Indexes(relation) => {
                let on = catalog.item(relation);
                if on.is_some_and(|on| {
                    matches!(on.kind, ItemKind::View(_) | ItemKind::MaterializedView(_))
                }) {
                    self.read(relation);
                }
            }
        }
    }

    fn add_select(&mut self, select: &SelectPlan, catalog: &Catalog) {
        self.add_query(&select.mir);
        let locked = select.effects.iter().filter_map(|e| e.locked_rows());
        for locked in locked.flat_map(|locked| &locked.tables) {
            self.write_columns(
                catalog,
                (locked.table, &[]),
                Privileges::UPDATE,
                &Columns::ANY,
            );
        }
    }

    fn add_query(&mut self, query: &Mir) {
        self.add_reads(query.depends_on());
    }

    fn add_reads(&mut self, mut reads: BTreeSet<GlobalId>) {
        for need in self.0.keys() {
            if !matches!(need.by, Holder::View { .. }) && need.usage == AccessKind::Read {
                reads.remove(&need.relation);
            }
        }
        for id in reads {
            self.read(id);
        }
    }

    /// A query that finds the rows to change. It reads their table and the conditions of its views
    /// even if the statement names neither.
    fn add_search(&mut self, query: &Mir, table: GlobalId, views: &[GlobalId]) {
        let mut reads = query.depends_on();
        reads.remove(&table);
        for need in self.0.keys() {
            let of_view = matches!(need.by, Holder::View { view, .. } if views.contains(&view));
            if of_view && need.usage == AccessKind::Read {
                reads.remove(&need.relation);
            }
        }
        self.add_reads(reads);
    }

    /// Adds what the views that are read or locked need, down to the tables.
    pub(crate) fn add_inputs(&mut self, catalog: &Catalog) -> Result<(), SqlError> {
        let mut waiting: Vec<Need> = self.iter().copied().collect();
        let mut seen = BTreeSet::new();
        while let Some(need) = waiting.pop() {
            let Some(view) = catalog.item(need.relation) else {
                continue;
            };
            let maintained = match (need.usage, &view.kind) {
                (AccessKind::Read, ItemKind::MaterializedView(_)) => Some(view.id),
                (AccessKind::Read | AccessKind::Lock, ItemKind::View(_)) => need.by.maintained(),
                (_, _) => continue,
            };
            let by = Holder::of_inputs(catalog, view, maintained);
            if !seen.insert((view.id, by, need.enough, need.usage)) {
                continue;
            }
            // As in PostgreSQL, the functions of a view run with the privileges of its reader.
            if maintained.is_none() && need.usage == AccessKind::Read {
                let own = Needs::of_calls(view, catalog)?;
                waiting.extend(own.iter());
                self.extend(&own);
            }
            // The rows that a definer has read are the view's only while its owner may call that function.
            if view.plan().is_some() && has_definers(catalog) {
                let mentions = view_mentions(catalog, view)?;
                let has_rows = mentions.relations.iter().any(|of| of.definer.is_some());
                let calls = mentions.calls.into_iter().filter(|_| has_rows);
                let is_definer = |id| {
                    catalog
                        .functions
                        .get(id)
                        .is_some_and(|of| of.options.is_definer)
                };
                for call in calls.filter(|call| is_definer(call.id)) {
                    let need = Need {
                        enough: Privileges::EXECUTE,
                        ..Need::read(by.or_definer(catalog, call.definer), call.id)
                    };
                    self.add(need, &Columns::Relation);
                }
            }
            let above = maintained.filter(|id| *id != view.id && catalog.properties.has_security());
            if let Some(above) = above.and_then(|id| catalog.item(id)) {
                let by = Holder::of_inputs(catalog, above, maintained);
                for relation in view_mentions(catalog, view)?.inlined_relations() {
                    let need = Need {
                        usage: AccessKind::Bypass,
                        ..Need::read(by.or_definer(catalog, relation.definer), relation.id)
                    };
                    self.add(need, &Columns::ANY);
                }
            }
            for (relation, definer) in inputs_of(view, catalog)? {
                let kind = catalog.item(relation).map(|input| &input.kind);
                let has_no_lock = matches!(kind, Some(ItemKind::MaterializedView(_)));
                if need.usage == AccessKind::Lock && has_no_lock {
                    continue;
                }
                let input = Need {
                    by: by.or_definer(catalog, definer),
                    relation,
                    ..need
                };
                let columns = match need.usage {
                    AccessKind::Lock => Columns::Relation,
                    _ => columns_read(view, relation, catalog)?,
                };
                self.add(input, &columns);
                waiting.push(input);
            }
        }
        Ok(())
    }
}

/// The relations that a view reads. The catalog does not list the system relations among them: only
/// its text tells. A materialized view has none, and a superuser may read them all. Each relation comes
/// with the SECURITY DEFINER function that reads it, if one does.
fn inputs_of(
    view: &Item,
    catalog: &Catalog,
) -> Result<BTreeSet<(GlobalId, Option<GlobalId>)>, SqlError> {
    let has_rows = |id: &GlobalId| catalog.item(*id).is_some_and(|i| i.columns().is_some());
    let mut inputs: BTreeSet<GlobalId> = view.depends_on.iter().copied().filter(has_rows).collect();
    let is_superuser = catalog.role(view.owner).is_some_and(|role| role.superuser);
    if let ItemKind::View(plain) = &view.kind
        && (!is_superuser || catalog.security_of(view.id).is_invoker)
    {
        inputs.extend(
            plan_ordered_query(catalog, view.id, &plain.query_sql, false, None)?.depends_on(),
        );
    }
    let mut readers = BTreeSet::new();
    if view.plan().is_some() && has_definers(catalog) {
        let named = view_mentions(catalog, view)?.relations.into_iter();
        readers.extend(
            named
                .filter(|of| inputs.contains(&of.id))
                .map(|of| (of.id, of.definer)),
        );
        inputs.retain(|id| readers.iter().all(|(named, _)| named != id));
    }
    readers.extend(inputs.into_iter().map(|id| (id, None)));
    Ok(readers)
}

fn has_definers(catalog: &Catalog) -> bool {
    catalog.functions.iter().any(|of| of.options.is_definer)
}

/// The columns of an input that a view reads. Only the view's text tells, so that is planned only if
/// columns of the input have privileges.
fn columns_read(view: &Item, input: GlobalId, catalog: &Catalog) -> Result<Columns, SqlError> {
    let matters = catalog.grants.columns_of(input).next().is_some();
    Ok(match view.query_sql().filter(|_| matters) {
        Some(sql) => Columns::mentioned(&mentions_of_query(catalog, view.id, sql)?, input),
        None => Columns::All,
    })
}
