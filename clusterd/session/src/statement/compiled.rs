//! Optimized plans with parameters, which can be executed repeatedly.

use super::session_params::SessionParams;
use crate::statement::cost::{SMALL_ROWS, is_small};
use crate::statement::values_row::ValuesRow;
use crate::statement::view_plans::ViewPlans;
use optimizer::optimize::{SelectExec, SelectPath, calls_routine, looks_into_catalog};
use plan::mfp::MfpPlan;
use plan::mir::{ColumnOrder, Id};
use plan::{Mfp, Mir, ScalarExpr};
use planner::Plan;
use planner::plans::CheckedRows;
use planner::plans::{
    AsOfPlan, ControlPlan, DdlPlan, Effect, MergeClausePlan, Returning, SelectPlan,
};
use planner::routine::trigger::TableTriggers;
use planner::statement::CHECKED_ROWS;
use planner::statement::{PAIRS, RandomDefault, RowRules, RowSteps, SequenceCalls, WRITTEN_ROWS};
use repr::SqlError;
use repr::{GlobalId, RelationDesc};
use std::collections::BTreeSet;
use std::sync::Arc;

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
    /// See [`Compiled::session_params`].
    pub session_params: Option<Arc<SessionParams>>,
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
    /// The recursion ends when the main query has as many rows as it wants.
    pub is_cut: bool,
}

impl CompiledPart {
    fn queries(&self) -> impl Iterator<Item = &Compiled> {
        let step = self.recursion.iter().map(|recursion| &recursion.step);
        std::iter::once(&self.query).chain(step)
    }
}

impl CompiledWith {
    pub fn new(
        before: Vec<CompiledPart>,
        main: Compiled,
        after: Vec<CompiledPart>,
    ) -> CompiledWith {
        let mut with = CompiledWith {
            before,
            main,
            after,
            tables: vec![],
            session_params: None,
        };
        let tables = with.parts().flat_map(|part| match part {
            Compiled::Dml(dml) => std::slice::from_ref(&dml.table),
            Compiled::With(with) => &with.tables[..],
            Compiled::Select(_) | Compiled::Plan(_) => &[],
        });
        let tables: BTreeSet<GlobalId> = tables.copied().collect();
        with.tables = tables.into_iter().collect();
        with
    }

    /// The name of the command: that of the main query, unless this only computes RETURNING.
    pub fn tag(&self) -> &'static str {
        match &self.before[..] {
            [write] if write.returned == WRITTEN_ROWS => write.query.tag(),
            _ => self.main.tag(),
        }
    }

    /// Whether any part of the statement writes to a table.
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
    pub view_plans: ViewPlans,
    pub limit: Option<ScalarExpr>,
    pub offset: Option<ScalarExpr>,
    pub as_of: Option<AsOfPlan>,
    /// With AS OF: the time decides which indexes can be read. With a locking clause: the query may
    /// be planned again for the rows that it has returned.
    pub unoptimized: Option<Box<SelectPlan>>,
    pub effects: Vec<Effect>,
    pub desc: Arc<RelationDesc>,
    /// See [`Compiled::session_params`].
    pub session_params: Option<Arc<SessionParams>>,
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
    /// Returns the new rows (INSERT), old and new rows side by side (UPDATE), the old rows
    /// (DELETE), or all of that with the number of a clause (MERGE).
    pub exec: SelectExec,
    /// A shorter way to the result of `exec`, for an INSERT of one row.
    pub values_row: Option<ValuesRow>,
    /// The order in which an INSERT writes its rows, by columns after those of the table.
    pub order_by: Vec<ColumnOrder>,
    /// Defaults that are still missing in the rows of an INSERT.
    pub drawn: Vec<RandomDefault>,
    /// Values that call functions of sequences, which are missing, too.
    pub sequences: Option<SequenceCalls>,
    /// The rules that new rows pass before they are written.
    pub rules: Arc<RowRules>,
    pub checks: Vec<CompiledCheck>,
    pub triggers: Option<Arc<TableTriggers>>,
    pub conflict: Option<CompiledConflict>,
    /// The clauses of a MERGE.
    pub clauses: Vec<MergeClausePlan>,
    pub returning: Option<Returning>,
    /// Whether the statement changes values that foreign keys or EXCLUDE constraints depend on.
    pub links: bool,
    /// Whether it may add keys to an EXCLUDE constraint.
    pub has_exclusions: bool,
    /// This part finds the rows that it changes by keys of rows that an earlier part of the
    /// statement has locked.
    pub finds_locked: bool,
    /// Whether its rows depend on `mz_now()`.
    pub reads_time: bool,
    /// The first of the [`RANDOM_PARAMS`], if `exec` takes them. They follow those of the client.
    pub random_params: Option<usize>,
    /// See [`Compiled::session_params`].
    pub session_params: Option<Arc<SessionParams>>,
}

/// The number of parameters that keep the plan of a write with random values reusable.
pub const RANDOM_PARAMS: usize = 2;

/// See [`planner::plans::PolicyCheck`].
#[derive(Debug)]
pub struct CompiledCheck {
    pub rows: CheckedRows,
    pub violations: SelectExec,
    /// The same for one row at a time, if the policies have no subqueries.
    pub block: Option<Arc<Mfp>>,
    pub errors: Vec<SqlError>,
}

impl CompiledCheck {
    pub fn new(rows: CheckedRows, violations: SelectExec, errors: Vec<SqlError>) -> CompiledCheck {
        CompiledCheck {
            rows,
            block: block_over(&violations, CHECKED_ROWS).map(Arc::new),
            violations,
            errors,
        }
    }
}

/// The query as a block over each row of the relation, if it is one.
fn block_over(exec: &SelectExec, relation: GlobalId) -> Option<Mfp> {
    let SelectPath::Batch { mir, .. } = &exec.path else {
        return None;
    };
    let (block, base) = Mfp::extract_from(mir);
    let is_over = matches!(base, Mir::Get { id: Id::Global(id), .. } if *id == relation);
    (is_over && !exec.looks_into_catalog() && !exec.calls_routines()).then_some(block)
}

/// ON CONFLICT.
#[derive(Debug)]
pub struct CompiledConflict {
    /// The key spaces of the table that decide whether a row is there already.
    pub arbiters: Vec<u32>,
    /// The indexes of the EXCLUDE constraints that decide as well.
    pub exclusions: Vec<GlobalId>,
    /// `None`: DO NOTHING.
    pub update: Option<UpdatedRows>,
    /// Values of DO UPDATE that call functions of sequences, which its query leaves out.
    pub sequences: Option<SequenceCalls>,
}

/// How DO UPDATE computes the new versions of stored rows.
#[derive(Debug)]
pub enum UpdatedRows {
    /// From one pair of rows at a time. Returns the new row.
    Block(Arc<Mfp>),
    /// By a query over [`PAIRS`], because it has subqueries or calls sequences.
    Query(Box<SelectExec>),
}

impl UpdatedRows {
    pub fn new(exec: SelectExec) -> UpdatedRows {
        let Some(mut block) = block_over(&exec, PAIRS) else {
            return UpdatedRows::Query(Box::new(exec));
        };
        // The number of the pair, by which a query's rows are recognized.
        block.projection.pop();
        block.optimize();
        UpdatedRows::Block(Arc::new(block))
    }

    pub fn query(&self) -> Option<&SelectExec> {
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

    /// Whether the session runs routines for the statement's new rows.
    pub fn calls_routines(&self) -> bool {
        let updated = self.conflict.as_ref().and_then(|on| on.sequences.as_ref());
        let mut values = self
            .sequences
            .iter()
            .chain(updated)
            .flat_map(SequenceCalls::exprs);
        self.exec.calls_routines()
            || values.any(calls_routine)
            || self.triggers.as_ref().is_some_and(|of| of.call_by_row())
    }

    /// Whether the rows of an INSERT come from no relation. It may still look up their keys.
    pub fn reads_no_relation(&self) -> bool {
        self.kind == DmlKind::Insert
            && self.exec.shards.is_empty()
            && self.exec.depends_on.is_empty()
            && !self.exec.calls_routines()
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

    /// The parameters that come from settings and from `now()`. Only a whole statement has them, for
    /// all its parts.
    pub fn session_params(&self) -> Option<&Arc<SessionParams>> {
        match self {
            Compiled::Select(select) => select.session_params.as_ref(),
            Compiled::Dml(dml) => dml.session_params.as_ref(),
            Compiled::With(with) => with.session_params.as_ref(),
            Compiled::Plan(_) => None,
        }
    }

    /// The command tag of a query or DML statement.
    pub fn tag(&self) -> &'static str {
        match self {
            Compiled::Select(_) | Compiled::Plan(_) => "SELECT",
            Compiled::Dml(dml) => dml.kind.name(),
            Compiled::With(with) => with.tag(),
        }
    }

    /// Approximate size of the plan of a query or DML statement.
    pub fn bytes(&self) -> usize {
        let of_others = match self {
            Compiled::Dml(dml) => dml
                .checks
                .iter()
                .map(|check| &check.violations)
                .chain(dml.update_query())
                .map(SelectExec::bytes)
                .sum(),
            Compiled::With(with) => with.parts().map(Compiled::bytes).sum(),
            Compiled::Select(select) => select.view_plans.bytes(),
            Compiled::Plan(_) => 0,
        };
        self.exec().map_or(0, SelectExec::bytes) + of_others
    }

    pub fn exec(&self) -> Option<&SelectExec> {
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
            Compiled::Dml(dml)
                if dml
                    .checks
                    .iter()
                    .any(|check| check.violations.looks_into_catalog()) =>
            {
                return true;
            }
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
        let triggers = match self {
            Compiled::Dml(dml) => dml.triggers.as_deref(),
            Compiled::With(_) | Compiled::Plan(_) | Compiled::Select(_) => None,
        };
        let rules = rules.into_iter().flat_map(RowRules::exprs);
        let mut rules = rules.chain(triggers.into_iter().flat_map(TableTriggers::exprs));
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
        let (effects, dml) = match self {
            Compiled::Select(select) => (select.effects.as_slice(), None),
            Compiled::Dml(dml) => (&[][..], Some(dml)),
            Compiled::With(_) | Compiled::Plan(_) => (&[][..], None),
        };
        let written = dml.and_then(|dml| dml.sequences.as_ref());
        let updated = dml.and_then(|dml| dml.conflict.as_ref()?.sequences.as_ref());
        let answered = effects.iter().filter_map(|effect| match effect {
            Effect::Sequences(calls) => Some(calls),
            Effect::Sleep(_)
            | Effect::SetConfig { .. }
            | Effect::ExportSnapshot
            | Effect::Lock(_)
            | Effect::Steps(_)
            | Effect::Call { .. } => None,
        });
        answered.chain(written).chain(updated)
    }

    /// The steps that the session runs on each row of a query.
    pub(super) fn row_steps(&self) -> Option<&RowSteps> {
        match self {
            Compiled::Select(select) => select.effects.iter().find_map(Effect::row_steps),
            Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => None,
        }
    }

    /// Whether `test` holds for one of the queries that the statement runs.
    pub fn any_query(&self, test: &mut dyn FnMut(&SelectExec) -> bool) -> bool {
        match self {
            Compiled::Select(select) => any_stage(&select.exec, test),
            Compiled::Dml(dml) => {
                let checks = dml.checks.iter().map(|check| &check.violations);
                [&dml.exec]
                    .into_iter()
                    .chain(dml.update_query())
                    .chain(checks)
                    .any(|exec| any_stage(exec, test))
            }
            Compiled::With(with) => with.parts().any(|part| part.any_query(test)),
            Compiled::Plan(_) => false,
        }
    }

    /// Whether this is a write that depends only on rows of one table, which is read on this node.
    pub fn is_small_write(&self) -> bool {
        match self {
            Compiled::Dml(dml)
                if dml
                    .checks
                    .iter()
                    .any(|check| !check.violations.depends_on.is_empty()) =>
            {
                false
            }
            Compiled::Dml(dml) if dml.conflict.is_some() => {
                let has_few_rows = match &dml.exec.path {
                    SelectPath::Constant { rows } => {
                        rows.as_ref().is_ok_and(|rows| rows.len() <= SMALL_ROWS)
                    }
                    SelectPath::Batch { mir, .. } => is_small(mir),
                    SelectPath::Lookup { .. }
                    | SelectPath::Peek { .. }
                    | SelectPath::Dataflow { .. } => false,
                };
                !dml.links && has_few_rows && dml.reads_no_relation()
            }
            Compiled::Dml(dml) => {
                let is_lookup = matches!(dml.exec.path, SelectPath::Lookup { .. });
                !dml.links && (is_lookup || dml.exec.filtered_table().is_some())
            }
            Compiled::Select(_) | Compiled::With(_) | Compiled::Plan(_) => false,
        }
    }

    /// Whether this is an INSERT that reads no rows, or only those that have the keys of its own.
    /// It needs no read point, because its commit checks everything that it relies on. For the
    /// catalog, see [`Prepared::is_blind_insert`].
    ///
    /// [`Prepared::is_blind_insert`]: super::prepared::Prepared::is_blind_insert
    pub fn is_blind_insert(&self) -> bool {
        match self {
            Compiled::Dml(d) => {
                !d.reads_time
                    && d.reads_no_relation()
                    && matches!(
                        d.exec.path,
                        SelectPath::Constant { .. } | SelectPath::Batch { .. }
                    )
            }
            Compiled::Select(_) | Compiled::With(_) | Compiled::Plan(_) => false,
        }
    }
}

fn any_stage(exec: &SelectExec, test: &mut dyn FnMut(&SelectExec) -> bool) -> bool {
    test(exec) || exec.stages.iter().any(|stage| test(&stage.input))
}

/// The MFP that was compiled last for reading a table, and what it was compiled from.
pub struct CachedMfp {
    pub mfp: Arc<Mfp>,
    /// The version of the settings that text formats depend on.
    pub derived_at: Option<u64>,
    pub plan: Arc<MfpPlan>,
}
