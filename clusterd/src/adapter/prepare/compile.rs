//! Compiles a parsed statement into an optimized plan with parameters, which can be executed
//! repeatedly.

use crate::adapter::run::introspection::Watched;
use crate::adapter::run::query::cost::{SMALL_ROWS, has_costly_constants, is_small};
use crate::adapter::session::numbers::{CURRENT, SessionNumbers};
use crate::adapter::session::registry::CancelHandle;
use catalog::Catalog;
use optimizer::optimize::{
    CatalogOracle, Definitions, Execution, SelectExec, SelectOptions, SelectPath,
    looks_into_catalog, optimize_select, reads_time, select_size,
};
use plan::mir::{ColumnOrder, Id};
use plan::scalar::{SECOND_DRAW, Unmaterializable};
use plan::{Finishing, Mfp, Mir, ScalarExpr};
use planner::plans::{
    AsOfPlan, ConflictPlan, ControlPlan, DdlPlan, Effect, MergeClausePlan, QueryPlan,
    RecursionPlan, Returning, SelectPlan, WritePlan, WrittenPlan,
};
use planner::statement::{DrawnDefault, PAIRS, RowRules, RowSteps, SequenceCalls, is_given};
use planner::{Plan, SessionView};
use repr::error::Result;
use repr::{ColumnType, Datum, GlobalId, RelationDesc, Row, ShardId, SqlError, SqlType, Timestamp};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Queries with more operators are optimized in `block_in_place`. Optimizing them takes about a
/// millisecond or more, compared to which its overhead is small.
const INLINE_NODES: usize = 50;

/// A statement that is ready to be executed. Statements other than queries and DML are not
/// optimized.
#[derive(Clone, Debug)]
pub enum Compiled {
    Select(Arc<CompiledSelect>),
    Dml(Arc<CompiledDml>),
    With(Arc<CompiledWith>),
    Plan(Arc<Plan>),
}

/// A statement with data-modifying WITH queries.
#[derive(Debug)]
pub struct CompiledWith {
    pub before: Vec<CompiledPart>,
    /// A query or a DML statement.
    pub main: Compiled,
    pub after: Vec<CompiledPart>,
    /// The tables to which it writes.
    pub tables: Vec<GlobalId>,
}

/// A data-modifying WITH query, or one that locks rows.
#[derive(Debug)]
pub struct CompiledPart {
    /// The relation as which other parts read the rows that it returns.
    pub returned: GlobalId,
    /// A DML statement or a query.
    pub query: Compiled,
    pub recursion: Option<CompiledRecursion>,
}

/// The rest of a WITH query that names itself. `query` gives the rows that it begins with.
#[derive(Debug)]
pub struct CompiledRecursion {
    /// Reads the rows found last, and finds the next ones.
    pub step: Compiled,
    /// It ends when the main query has as many rows as it wants.
    pub is_cut: bool,
}

impl CompiledPart {
    fn queries(&self) -> impl Iterator<Item = &Compiled> {
        let step = self.recursion.iter().map(|recursion| &recursion.step);
        std::iter::once(&self.query).chain(step)
    }
}

impl CompiledWith {
    fn new(before: Vec<CompiledPart>, main: Compiled, after: Vec<CompiledPart>) -> CompiledWith {
        let mut with = CompiledWith {
            before,
            main,
            after,
            tables: vec![],
        };
        let tables = with.parts().filter_map(|part| match part {
            Compiled::Dml(dml) => Some(dml.table),
            Compiled::Select(_) | Compiled::With(_) | Compiled::Plan(_) => None,
        });
        let tables: BTreeSet<GlobalId> = tables.collect();
        with.tables = tables.into_iter().collect();
        with
    }

    /// Whether it has more than queries.
    pub fn changes_rows(&self) -> bool {
        !self.tables.is_empty()
    }

    pub fn parts(&self) -> impl Iterator<Item = &Compiled> {
        let before = self.before.iter().flat_map(CompiledPart::queries);
        let after = self.after.iter().flat_map(CompiledPart::queries);
        before.chain([&self.main]).chain(after)
    }
}

#[derive(Debug)]
pub struct CompiledSelect {
    pub exec: SelectExec,
    pub limit: Option<ScalarExpr>,
    pub offset: Option<ScalarExpr>,
    pub as_of: Option<AsOfPlan>,
    /// With AS OF: the time decides which indexes can be read.
    pub unoptimized: Option<Box<SelectPlan>>,
    pub effects: Vec<Effect>,
    pub desc: Arc<RelationDesc>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DmlKind {
    Insert,
    Update,
    Delete,
    Merge,
}

#[derive(Debug)]
pub struct CompiledDml {
    pub kind: DmlKind,
    pub table: GlobalId,
    /// Returns the new rows (INSERT), old and new rows side by side (UPDATE), the old rows (DELETE),
    /// or all of that with the number of a clause (MERGE).
    pub exec: SelectExec,
    /// The order in which an INSERT writes its rows, by columns after those of the table.
    pub order_by: Vec<ColumnOrder>,
    /// Defaults that are still missing in the rows of an INSERT.
    pub drawn: Vec<DrawnDefault>,
    /// Values that call functions of sequences, which are missing, too.
    pub sequences: Option<SequenceCalls>,
    /// What new rows pass before they are written.
    pub rules: Arc<RowRules>,
    pub conflict: Option<CompiledConflict>,
    /// The clauses of a MERGE.
    pub clauses: Vec<MergeClausePlan>,
    pub returning: Option<Returning>,
    /// Whether it changes what foreign keys depend on.
    pub links: bool,
    /// It finds the rows that it changes by keys of rows that an earlier part of the statement has
    /// locked.
    pub finds_locked: bool,
    /// Whether its rows depend on `mz_now()`.
    reads_time: bool,
}

/// ON CONFLICT.
#[derive(Debug)]
pub struct CompiledConflict {
    /// The key spaces of the table that decide whether a row is there already.
    pub arbiters: Vec<u32>,
    /// `None`: DO NOTHING.
    pub update: Option<UpdatedRows>,
}

/// How DO UPDATE computes the new versions of stored rows.
#[derive(Debug)]
pub enum UpdatedRows {
    /// From one pair of rows at a time. Returns the new row.
    Block(Arc<Mfp>),
    /// By a query over [`PAIRS`], because it has subqueries.
    Query(SelectExec),
}

impl UpdatedRows {
    fn new(exec: SelectExec) -> UpdatedRows {
        if let SelectPath::Interpret { mir } = &exec.path
            && !exec.looks_into_catalog()
        {
            let (mut block, base) = Mfp::extract_from(mir);
            if matches!(base, Mir::Get { id: Id::Global(id), .. } if *id == PAIRS) {
                // The number of the pair, by which a query's rows are recognized.
                block.projection.pop();
                block.optimize();
                return UpdatedRows::Block(Arc::new(block));
            }
        }
        UpdatedRows::Query(exec)
    }

    fn query(&self) -> Option<&SelectExec> {
        match self {
            UpdatedRows::Block(_) => None,
            UpdatedRows::Query(query) => Some(query),
        }
    }
}

impl CompiledDml {
    /// The query of DO UPDATE, if it has one.
    pub fn update_query(&self) -> Option<&SelectExec> {
        self.conflict.as_ref()?.update.as_ref()?.query()
    }

    /// Whether the rows of an INSERT come from no relation. It may still look up their keys.
    fn reads_no_relation(&self) -> bool {
        self.kind == DmlKind::Insert
            && self.exec.shards.is_empty()
            && self.exec.depends_on.is_empty()
            && self.update_query().is_none()
    }
}

impl DmlKind {
    /// The name of the command.
    pub fn name(self) -> &'static str {
        match self {
            DmlKind::Insert => "INSERT",
            DmlKind::Update => "UPDATE",
            DmlKind::Delete => "DELETE",
            DmlKind::Merge => "MERGE",
        }
    }
}

impl Compiled {
    /// The plan of a statement that has no query to compile.
    pub fn plan(&self) -> Option<&Plan> {
        match self {
            Compiled::Plan(plan) => Some(plan),
            Compiled::Select(_) | Compiled::Dml(_) | Compiled::With(_) => None,
        }
    }

    /// The command tag of a query or DML statement.
    pub fn tag(&self) -> &'static str {
        match self {
            Compiled::Select(_) | Compiled::Plan(_) => "SELECT",
            Compiled::Dml(dml) => dml.kind.name(),
            Compiled::With(with) => with.main.tag(),
        }
    }

    /// Approximate size of the plan of a query or DML statement.
    pub fn bytes(&self) -> usize {
        let of_update = match self {
            Compiled::Dml(dml) => dml.update_query().map_or(0, SelectExec::bytes),
            Compiled::With(with) => with.parts().map(Compiled::bytes).sum(),
            Compiled::Select(_) | Compiled::Plan(_) => 0,
        };
        self.exec().map_or(0, SelectExec::bytes) + of_update
    }

    fn exec(&self) -> Option<&SelectExec> {
        match self {
            Compiled::Select(s) => Some(&s.exec),
            Compiled::Dml(d) => Some(&d.exec),
            Compiled::With(_) | Compiled::Plan(_) => None,
        }
    }

    /// Whether the statement calls functions that look up names in the session's catalog.
    pub fn looks_into_catalog(&self) -> bool {
        let values = match self {
            Compiled::With(with) => return with.parts().any(Compiled::looks_into_catalog),
            Compiled::Dml(dml) => dml.returning.as_ref().map_or(&[][..], |r| &r.exprs),
            Compiled::Plan(plan) => match &**plan {
                Plan::Control(ControlPlan::Execute { args, .. })
                | Plan::Ddl(DdlPlan::CreateTableFromPrepared { args, .. }) => args.as_slice(),
                _ => &[],
            },
            Compiled::Select(_) => &[],
        };
        let of_clauses = |dml: &CompiledDml| {
            let mut drawn = dml.clauses.iter().flat_map(|clause| &clause.drawn);
            drawn.any(|d| looks_into_catalog(&d.value))
        };
        let drawn = match self {
            Compiled::Dml(dml) if of_clauses(dml) => return true,
            Compiled::Dml(dml) => dml.drawn.as_slice(),
            Compiled::With(_) | Compiled::Plan(_) | Compiled::Select(_) => &[],
        };
        let of_update = match self {
            Compiled::Dml(dml) => dml.update_query(),
            Compiled::With(_) | Compiled::Plan(_) | Compiled::Select(_) => None,
        };
        let rules = match self {
            Compiled::Dml(dml) => Some(&*dml.rules),
            Compiled::With(_) | Compiled::Plan(_) | Compiled::Select(_) => None,
        };
        let mut rules = rules.into_iter().flat_map(RowRules::exprs);
        let steps = self.row_steps().into_iter().flat_map(RowSteps::exprs);
        let called = self.sequence_calls().flat_map(SequenceCalls::exprs);
        let mut called = called.chain(steps);
        let mut queries = self.exec().into_iter().chain(of_update);
        queries.any(SelectExec::looks_into_catalog)
            || rules.any(looks_into_catalog)
            || called.any(looks_into_catalog)
            || values.iter().any(looks_into_catalog)
            || drawn.iter().any(|d| looks_into_catalog(&d.value))
    }

    /// The calls of `nextval` and the like, which the session evaluates for each row.
    pub fn sequence_calls(&self) -> impl Iterator<Item = &SequenceCalls> {
        let (effects, written) = match self {
            Compiled::Select(select) => (select.effects.as_slice(), None),
            Compiled::Dml(dml) => (&[][..], dml.sequences.as_ref()),
            Compiled::With(_) | Compiled::Plan(_) => (&[][..], None),
        };
        let answered = effects.iter().filter_map(|effect| match effect {
            Effect::Sequences(calls) => Some(calls),
            Effect::Sleep(_)
            | Effect::SetConfig { .. }
            | Effect::ExportSnapshot
            | Effect::Lock(_)
            | Effect::Steps(_) => None,
        });
        answered.chain(written)
    }

    /// What the session does with each row of a query.
    fn row_steps(&self) -> Option<&RowSteps> {
        match self {
            Compiled::Select(select) => select.effects.iter().find_map(Effect::row_steps),
            Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => None,
        }
    }

    /// The shards of the tables that the statement reads.
    pub fn shards(&self) -> Option<&BTreeSet<ShardId>> {
        self.exec().map(|e| &e.shards)
    }

    /// Whether the plan sees a transaction's own writes. Plans that are computed on this node do.
    pub fn overlays_writes(&self) -> bool {
        match self.exec().map(|e| &e.path) {
            Some(
                SelectPath::Constant { .. }
                | SelectPath::Table { .. }
                | SelectPath::Interpret { .. },
            )
            | None => true,
            Some(SelectPath::Peek { .. } | SelectPath::Dataflow { .. }) => false,
        }
    }

    /// Whether this is a write that depends only on rows of one table, which is read on this node.
    pub fn is_small_write(&self) -> bool {
        match self {
            Compiled::Dml(dml) if dml.conflict.is_some() => {
                let has_few_rows = match &dml.exec.path {
                    SelectPath::Constant { rows } => {
                        rows.as_ref().is_ok_and(|rows| rows.len() <= SMALL_ROWS)
                    }
                    SelectPath::Interpret { mir } => is_small(mir),
                    SelectPath::Table { .. }
                    | SelectPath::Peek { .. }
                    | SelectPath::Dataflow { .. } => false,
                };
                !dml.links && has_few_rows && dml.reads_no_relation()
            }
            Compiled::Dml(dml) => !dml.links && matches!(dml.exec.path, SelectPath::Table { .. }),
            Compiled::Select(_) | Compiled::With(_) | Compiled::Plan(_) => false,
        }
    }

    /// Whether this is an INSERT that reads no rows, or only those that have the keys of its own. It
    /// needs no read point, because its commit checks everything that it relies on. For the catalog,
    /// see [`Prepared::is_blind_insert`].
    ///
    /// [`Prepared::is_blind_insert`]: super::statements::Prepared::is_blind_insert
    pub fn is_blind_insert(&self) -> bool {
        match self {
            Compiled::Dml(d) => {
                !d.reads_time
                    && d.reads_no_relation()
                    && matches!(
                        d.exec.path,
                        SelectPath::Constant { .. } | SelectPath::Interpret { .. }
                    )
            }
            Compiled::Select(_) | Compiled::With(_) | Compiled::Plan(_) => false,
        }
    }
}

/// Values that are constant during a statement, such as `now()`. They replace the calls in its
/// plan. `mz_now()` is not among them: it is the time of the read, which AS OF can set.
pub struct StatementValues<'a> {
    pub view: &'a SessionView<'a>,
    /// Arrangements that the transaction has created. No replica has them before it commits.
    pub hidden: &'a BTreeSet<GlobalId>,
    /// The indexes that are ready to be read.
    pub built: &'a BTreeSet<GlobalId>,
    /// Microseconds since 2000-01-01, for `now()`.
    pub now: repr::PgTimestamp,
    /// A random number, for `random()`.
    pub drawn: [u64; 2],
    /// Records whether values came from the catalog.
    pub(crate) watched: &'a Watched,
    /// For `currval` and `lastval`.
    pub(crate) numbers: &'a SessionNumbers,
    /// Cancels the planning when nobody waits for it any more.
    pub(crate) cancel: &'a CancelHandle,
}

/// Distinguishes a plan to be shared from a plan for a transaction that must see its own writes.
#[derive(Clone, Copy, Debug)]
pub struct CompileOptions {
    pub execution: Execution,
    pub inline_materialized: bool,
    pub transient: GlobalId,
}

/// The queries of views and the keys of indexes, planned from the SQL in the catalog.
#[derive(Default)]
pub struct ViewDefinitions<'a> {
    /// The values of the statement that reads the views. Dataflows that are maintained need none.
    values: Option<&'a StatementValues<'a>>,
    /// Whether one of the values is valid only for this statement.
    volatile: Cell<bool>,
    /// Whether the views are read at times at which the catalog's constraints may not hold.
    any_time: bool,
}

impl<'a> ViewDefinitions<'a> {
    pub fn of(values: &'a StatementValues<'a>, any_time: bool) -> Self {
        ViewDefinitions {
            values: Some(values),
            any_time,
            volatile: Cell::new(false),
        }
    }
}

impl Definitions for ViewDefinitions<'_> {
    fn query(&self, catalog: &Catalog, id: GlobalId, sql: &str) -> Result<Arc<Mir>, SqlError> {
        let mut mir = planner::statement::plan_ordered_query(catalog, id, sql, self.any_time)?;
        if let Some(values) = self.values {
            self.volatile
                .set(values.put_into(&mut mir) | self.volatile.get());
        }
        Ok(Arc::new(mir))
    }

    fn index_key(
        &self,
        catalog: &Catalog,
        on: GlobalId,
        sql: &str,
    ) -> Result<ScalarExpr, SqlError> {
        planner::statement::plan_stored_expr(catalog, on, sql)
    }
}

/// Compiles a plan. The flag tells whether it contains values that are valid only for this
/// statement: then it must not be cached.
pub fn compile(
    plan: Plan,
    values: &StatementValues<'_>,
    options: CompileOptions,
) -> Result<(Compiled, bool)> {
    let mut compiler = Compiler {
        values,
        options,
        skipped: BTreeSet::new(),
        any_time: false,
        volatile: false,
    };
    let compiled = compiler.compile(plan)?;
    Ok((compiled, compiler.volatile))
}

/// Compiles a query over tables into a temporary dataflow.
pub fn compile_dataflow(
    mir: Mir,
    values: &StatementValues<'_>,
    transient: GlobalId,
) -> Result<SelectExec> {
    let options = CompileOptions {
        execution: Execution::Dataflow,
        inline_materialized: false,
        transient,
    };
    let mut compiler = Compiler {
        values,
        options,
        skipped: BTreeSet::new(),
        any_time: false,
        volatile: false,
    };
    let finishing = Finishing::trivial(mir.arity());
    let exec = compiler.select(mir, finishing, None, false)?;
    Ok(exec)
}

/// Compiles a query that must not read some indexes.
pub fn compile_without(
    plan: &SelectPlan,
    skipped: &BTreeSet<GlobalId>,
    values: &StatementValues<'_>,
    options: CompileOptions,
) -> Result<Compiled> {
    let mut compiler = Compiler {
        values,
        options,
        skipped: skipped.clone(),
        any_time: false,
        volatile: false,
    };
    compiler.compile(Plan::Query(QueryPlan::Select(plan.clone())))
}

struct Compiler<'a> {
    values: &'a StatementValues<'a>,
    options: CompileOptions,
    /// Indexes that the plan must not read.
    skipped: BTreeSet<GlobalId>,
    /// The statement has AS OF.
    any_time: bool,
    volatile: bool,
}

impl Compiler<'_> {
    fn compile(&mut self, plan: Plan) -> Result<Compiled> {
        Ok(match plan {
            Plan::Query(QueryPlan::Select(mut select)) => {
                self.resolve_exprs(select.limit.iter_mut().chain(select.offset.iter_mut()));
                self.resolve_exprs(select.as_of.iter_mut().map(|a| &mut a.time));
                for effect in &mut select.effects {
                    match effect {
                        Effect::Sleep(e) => self.resolve(e),
                        Effect::SetConfig { .. } | Effect::ExportSnapshot | Effect::Lock(_) => {}
                        Effect::Sequences(calls) => self.resolve_exprs(calls.exprs_mut()),
                        Effect::Steps(steps) => self.resolve_exprs(steps.exprs_mut()),
                    }
                }
                let rows_max = select.rows_max();
                self.any_time |= select.as_of.is_some();
                let unoptimized = select.as_of.is_some().then(|| Box::new(select.clone()));
                let exec = self.select(select.mir, select.finishing, rows_max, false)?;
                Compiled::Select(Arc::new(CompiledSelect {
                    exec,
                    limit: select.limit,
                    offset: select.offset,
                    as_of: select.as_of,
                    unoptimized,
                    effects: select.effects,
                    desc: Arc::new(select.desc),
                }))
            }
            Plan::Write(WritePlan::Insert(mut p)) => {
                self.resolve_exprs(p.drawn.iter_mut().map(|d| &mut d.value));
                let sequences = self.called(p.sequences);
                let mut dml = self.dml(DmlKind::Insert, p.table, p.rows, p.rules, p.returning)?;
                let drawn = p.drawn.iter().map(|d| &d.value);
                let called = sequences.iter().flat_map(SequenceCalls::exprs);
                dml.reads_time |= drawn.chain(called).any(ScalarExpr::contains_mz_now);
                dml.order_by = p.order_by;
                dml.drawn = p.drawn;
                dml.links = self.has_foreign_keys(p.table);
                dml.sequences = sequences;
                dml.exec.depends_on.extend(p.views);
                if let Some(conflict) = p.on_conflict {
                    dml.links |= self.is_referenced(p.table);
                    self.on_conflict(&mut dml, conflict)?;
                }
                Compiled::Dml(Arc::new(dml))
            }
            Plan::Write(WritePlan::Update(p)) => {
                let sequences = self.called(p.sequences);
                let rules = &self.values.view.catalog.rules;
                let links = rules.link_columns(p.table, |column| {
                    p.assigned.contains(&column) || p.rules.generated().any(|c| c == column)
                });
                let mut dml = self.dml(DmlKind::Update, p.table, p.rows, p.rules, p.returning)?;
                dml.exec.depends_on.extend(p.views);
                Compiled::Dml(Arc::new(CompiledDml {
                    sequences,
                    links,
                    finds_locked: p.finds_locked,
                    ..dml
                }))
            }
            Plan::Write(WritePlan::Delete(p)) => {
                let links = self.is_referenced(p.table);
                let none = RowRules::default();
                let mut dml = self.dml(DmlKind::Delete, p.table, p.rows, none, p.returning)?;
                dml.exec.depends_on.extend(p.views);
                Compiled::Dml(Arc::new(CompiledDml {
                    links,
                    finds_locked: p.finds_locked,
                    ..dml
                }))
            }
            Plan::Write(WritePlan::Merge(mut p)) => {
                let drawn = p.clauses.iter_mut().flat_map(|clause| &mut clause.drawn);
                self.resolve_exprs(drawn.map(|d| &mut d.value));
                let sequences = self.called(p.sequences);
                let mut dml = self.dml(DmlKind::Merge, p.table, p.rows, p.rules, None)?;
                let called = sequences.iter();
                dml.reads_time |= called
                    .flat_map(SequenceCalls::exprs)
                    .any(ScalarExpr::contains_mz_now);
                dml.sequences = sequences;
                dml.clauses = p.clauses;
                dml.links = self.has_foreign_keys(p.table) || self.is_referenced(p.table);
                Compiled::Dml(Arc::new(dml))
            }
            Plan::Write(WritePlan::With(plan)) => {
                let before = self.parts(plan.before)?;
                let main = self.compile(*plan.main)?;
                let after = self.parts(plan.after)?;
                Compiled::With(Arc::new(CompiledWith::new(before, main, after)))
            }
            other => Compiled::Plan(Arc::new(other)),
        })
    }

    fn has_foreign_keys(&self, table: GlobalId) -> bool {
        let rules = &self.values.view.catalog.rules;
        rules.foreign_keys(table).next().is_some()
    }

    fn is_referenced(&self, table: GlobalId) -> bool {
        let rules = &self.values.view.catalog.rules;
        rules.references_to(table).next().is_some()
    }

    fn called(&mut self, mut calls: Option<SequenceCalls>) -> Option<SequenceCalls> {
        self.resolve_exprs(calls.iter_mut().flat_map(SequenceCalls::exprs_mut));
        calls
    }

    fn parts(&mut self, written: Vec<WrittenPlan>) -> Result<Vec<CompiledPart>> {
        let part = |written: WrittenPlan| {
            let query = self.compile(written.plan)?;
            let recursion = match written.recursion {
                Some(RecursionPlan { step, is_cut }) => Some(CompiledRecursion {
                    step: self.compile(step)?,
                    is_cut,
                }),
                None => None,
            };
            Ok(CompiledPart {
                returned: written.returned,
                query,
                recursion,
            })
        };
        written.into_iter().map(part).collect()
    }

    fn dml(
        &mut self,
        kind: DmlKind,
        table: GlobalId,
        rows: Mir,
        mut rules: RowRules,
        mut returning: Option<Returning>,
    ) -> Result<CompiledDml> {
        self.resolve_exprs(rules.exprs_mut());
        self.resolve_exprs(returning.iter_mut().flat_map(|r| r.exprs.iter_mut()));
        let reads_time = reads_time(&rows);
        let finishing = Finishing::trivial(rows.arity());
        let exec = self.select(rows, finishing, None, true)?;
        Ok(CompiledDml {
            kind,
            table,
            exec,
            order_by: vec![],
            drawn: vec![],
            sequences: None,
            rules: Arc::new(rules),
            conflict: None,
            clauses: vec![],
            returning,
            links: false,
            finds_locked: false,
            reads_time,
        })
    }

    fn on_conflict(&mut self, dml: &mut CompiledDml, plan: ConflictPlan) -> Result<()> {
        let mut update = None;
        if let Some(plan) = plan.update {
            dml.reads_time |= reads_time(&plan.rows);
            let finishing = Finishing::trivial(plan.rows.arity());
            let exec = self.select(plan.rows, finishing, None, true)?;
            update = Some(UpdatedRows::new(exec));
        }
        dml.conflict = Some(CompiledConflict {
            arbiters: plan.arbiters.into_iter().map(|key| key as u32).collect(),
            update,
        });
        Ok(())
    }

    /// Optimizes a query. Also returns the relations that it names.
    fn select(
        &mut self,
        mut mir: Mir,
        finishing: Finishing,
        rows_max: Option<ScalarExpr>,
        changes_rows: bool,
    ) -> Result<SelectExec> {
        self.volatile |= self.values.put_into(&mut mir);
        // Views that this transaction has created have no dataflow yet. If they are read through
        // other views, the statement is refused when it runs.
        let reads = mir.depends_on();
        if reads.iter().any(|id| self.values.hidden.contains(id)) {
            return Err(unreadable_yet());
        }
        let view = self.values.view;
        let cluster = view.cluster(None).map(|c| c.id);
        let definitions = ViewDefinitions::of(self.values, self.any_time);
        let mut oracle = CatalogOracle::new(view.catalog, &definitions);
        oracle.hidden.clone_from(self.values.hidden);
        oracle.built = Some(self.values.built);
        oracle.skipped.clone_from(&self.skipped);
        let check = plan_check(self.values.cancel);
        oracle.check = &check;
        let options = SelectOptions {
            // The session's CLUSTER may have been dropped: only statements that need it fail.
            cluster: cluster.as_ref().copied().unwrap_or(repr::ClusterId(0)),
            execution: self.options.execution,
            inline_materialized: self.options.inline_materialized,
            transient: self.options.transient,
            rows_max,
            changes_rows,
        };
        let long =
            has_costly_constants(&mir) || select_size(&mir, &oracle, &options) > INLINE_NODES;
        let optimize = || optimize_select(mir, finishing, &oracle, &options);
        let mut exec = match long {
            true => host::turn::block_in_place(optimize)?,
            false => optimize()?,
        };
        // The session itself has their rows.
        exec.depends_on.retain(|id| !is_given(*id));
        // If the evaluation of a constant was cancelled, the plan has an error in its place.
        self.values.cancel.check()?;
        self.volatile |= definitions.volatile.get();
        match (&exec.path, cluster) {
            (SelectPath::Dataflow { .. }, Err(error)) => Err(error.into()),
            _ => Ok(exec),
        }
    }

    fn resolve_exprs<'e>(&mut self, exprs: impl Iterator<Item = &'e mut ScalarExpr>) {
        exprs.for_each(|e| self.resolve(e));
    }

    fn resolve(&mut self, expr: &mut ScalarExpr) {
        self.volatile |= self.values.put_into_scalar(expr);
    }
}

impl StatementValues<'_> {
    /// Puts the values into a plan. Returns whether one of them is valid only for this statement.
    pub fn put_into(&self, mir: &mut Mir) -> bool {
        let mut volatile = false;
        mir.visit_mut_post(&mut |node| {
            planner::mir::visit_scalars_mut(node, &mut |e| {
                volatile |= self.put_into_scalar(e);
            });
        });
        volatile
    }

    /// The same for an expression.
    pub fn put_into_scalar(&self, expr: &mut ScalarExpr) -> bool {
        let mut volatile = false;
        expr.visit_mut_post(&mut |e| {
            if let ScalarExpr::Unmaterializable(value) = e
                && *value != Unmaterializable::MzNow
            {
                volatile |= matches!(
                    value,
                    Unmaterializable::Now
                        | Unmaterializable::BackendPid
                        | Unmaterializable::Random { .. }
                        | Unmaterializable::Setting(_)
                        | Unmaterializable::SequenceNumber { .. }
                );
                *e = self.literal(value);
            }
        });
        volatile
    }

    fn literal(&self, value: &Unmaterializable) -> ScalarExpr {
        let name = |text: &str| ScalarExpr::literal(Datum::String(text), SqlType::Name);
        match value {
            Unmaterializable::MzNow => ScalarExpr::Unmaterializable(value.clone()),
            Unmaterializable::Now => {
                ScalarExpr::literal(Datum::TimestampTz(self.now), SqlType::TimestampTz(None))
            }
            Unmaterializable::CurrentDatabase => name(self.view.database),
            Unmaterializable::CurrentUser => name(self.view.current_user),
            Unmaterializable::SessionUser => name(self.view.session_user),
            Unmaterializable::CurrentSchema => {
                self.watched.note();
                match self.view.current_schema() {
                    Some(schema) => name(schema),
                    None => ScalarExpr::null(SqlType::Name),
                }
            }
            Unmaterializable::CurrentSchemas { include_implicit } => {
                self.watched.note();
                let names = self.view.current_schemas(*include_implicit);
                let mut packer = repr::RowPacker::new();
                let datums: Vec<Datum<'_>> = names.iter().map(|n| Datum::String(n)).collect();
                packer.push_list(&datums);
                let ty = SqlType::Array(Box::new(SqlType::Name));
                ScalarExpr::Literal(Ok(packer.finish_row()), ColumnType::new(ty, false))
            }
            Unmaterializable::Version => {
                ScalarExpr::literal(Datum::String(self.view.version), SqlType::Text)
            }
            Unmaterializable::BackendPid => {
                ScalarExpr::literal(Datum::Int32(self.view.backend_pid), SqlType::Int32)
            }
            Unmaterializable::Random { call } => {
                let drawn = self.drawn[usize::from(call & SECOND_DRAW != 0)];
                let drawn = drawn.wrapping_add(u64::from(*call)) as i64;
                ScalarExpr::literal(Datum::Int64(drawn), SqlType::Int64)
            }
            Unmaterializable::Setting(name) => match self.view.settings.get(name) {
                Some(value) => ScalarExpr::literal(Datum::String(&value), SqlType::Text),
                None => ScalarExpr::null(SqlType::Text),
            },
            Unmaterializable::SequenceNumber { sequence } => {
                let catalog = self.view.catalog;
                let named = sequence.map(|oid| GlobalId(u64::from(oid)));
                let allowed = match named.or(self.numbers.last_sequence()) {
                    Some(id) => (self.view.guard()).and_then(|guard| guard.check_any(id, CURRENT)),
                    None => Ok(()),
                };
                let number = match (allowed, named) {
                    (Err(error), _) => Err(error.into_brief()),
                    (Ok(()), Some(id)) => self.numbers.current(id, catalog),
                    (Ok(()), None) => self.numbers.last(catalog),
                };
                let number = number.map(|number| Row::pack_slice(&[Datum::Int64(number)]));
                ScalarExpr::Literal(number, ColumnType::new(SqlType::Int64, false))
            }
        }
    }
}

/// Lets the optimizer check whether the statement was cancelled.
pub(crate) fn plan_check(cancel: &CancelHandle) -> impl Fn() -> Result<(), SqlError> {
    || cancel.check()
}

/// The error (0A000) for reading a view in the transaction that creates it.
pub(crate) fn unreadable_yet() -> SqlError {
    SqlError::unsupported(
        "reading a view in the transaction that creates it",
        "COMMIT first; the view's dataflow is started by the commit.",
    )
}

/// Evaluates an expression without columns. `time` is the value of `mz_now()`.
pub fn evaluate_constant<T>(
    expr: &ScalarExpr,
    params: &[(Row, SqlType)],
    time: Timestamp,
    ctx: &plan::scalar::EvalCtx,
    read: impl FnOnce(Datum<'_>) -> Result<T>,
) -> Result<T> {
    let mut bound = expr.clone();
    bound.bind(params);
    bound.fix_time(time);
    let arena = repr::RowArena::new();
    let datum = plan::guarded(|| bound.eval(ctx, &[], &arena)).map_err(SqlError::from)?;
    read(datum)
}
