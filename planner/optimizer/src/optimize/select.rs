//! Chooses the execution path of a one-shot query.
//!
//! All paths give the same rows, but they differ widely in cost. After the logical rewrites, the
//! first case that applies is taken:
//!
//! 1. The plan is a constant: that is the answer.
//! 2. It looks up whole keys of one relation: in a table's storage, or by a peek of an arrangement.
//! 3. It reads system relations or the catalog, or [`Execution::Interpreter`] is set: it is
//!    interpreted with all views inlined.
//! 4. With [`Execution::Auto`], it is interpreted over tables and arrangements.
//! 5. Otherwise a temporary dataflow runs in the session's CLUSTER. It cannot import from another
//!    CLUSTER, so views maintained there are inlined. A recursion is interpreted as in case 3.
//!
//! ```text
//! SELECT * FROM t WHERE id = $1              Lookup
//! SELECT * FROM mv WHERE k = 1               Peek
//! SELECT * FROM mv ORDER BY k LIMIT 10       Batch
//! SELECT k, count(*) FROM t GROUP BY k       Batch
//! ```
//!
//! An interpreted plan is run by crate `batch_executor` on the session's node, which chooses among
//! the indexes of [`QueryInputs`] each time. Arrangements lack a transaction's uncommitted writes, so
//! a query that must see them sets [`SelectOptions::inline_materialized`].

use super::RunHistory;
use crate::access::catalog::{Arrangement, OptimizerCatalog, StoredRelation};
use crate::access::extract::{KeyForm, lookup_keys};
use crate::access::footprint::Footprint;
use crate::access::lookup::LookupKeys;
use crate::lower_lir::to_mfp;
use crate::mir_mfp::MirMfp;
use crate::optimize::dataflow::{ExportSpec, build};
use crate::optimize::inputs::{QueryInputs, query_inputs};
use crate::optimize::row_limit::push_limit;
use crate::transform::inline_views::{KeepViews, expanded_size, inline_views};
use crate::transform::pipeline::optimize_while;
use plan::guard::without_panic;
use plan::lir::{Dataflow, nests_within_limit};
use plan::mir::Id;
use plan::{Finishing, Mfp, Mir, ScalarExpr};
use planner::mir::level::scalar_at_level;
use planner::mir::visit_scalars;
use planner::statement::is_session_relation;
use planner::statement::stages::Stage;
use repr::codec::encode;
use repr::{ClusterId, ColumnType, Diff, GlobalId, Row, ShardId, SqlError};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Options that constrain the choice of a query's execution path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectOptions {
    /// The session's CLUSTER: where a temporary dataflow would run, and whose indexes are
    /// preferred.
    pub cluster: ClusterId,
    pub execution: Execution,
    /// Reads materialized views through their definitions down to tables: for transactions that
    /// must see their own writes.
    pub inline_materialized: bool,
    /// The query has AS OF. A recursion then computes its views, whose tables may have more history.
    pub reads_past: bool,
    /// The id a temporary dataflow is exported under.
    pub transient: GlobalId,
    /// The number of leading result rows needed, as an int8 expression without columns. Further
    /// rows are not computed in full.
    pub rows_max: Option<ScalarExpr>,
}

impl SelectOptions {
    /// The views that the first attempt reads without inlining them.
    fn keep(&self) -> KeepViews {
        if self.inline_materialized || self.execution == Execution::Interpreter {
            KeepViews::Nothing
        } else {
            KeepViews::Everything {
                cluster: self.cluster,
            }
        }
    }
}

/// The number of operators after views are inlined. The time of [`optimize_select`] grows with it.
pub fn select_size(mir: &Mir, catalog: &dyn OptimizerCatalog, options: &SelectOptions) -> usize {
    expanded_size(mir, catalog, options.keep())
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Execution {
    #[default]
    Auto,
    /// Joins and groups run in a CLUSTER, which may have more memory than a query on the gateway.
    Dataflow,
    /// No CLUSTER: everything from tables, row by row. Materialized views and views are inlined.
    Interpreter,
}

/// An optimized query: where its rows come from and what remains to be done with them.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectExec {
    pub path: SelectPath,
    /// Applies to the rows that `path` gives.
    pub finishing: Arc<Finishing>,
    /// Base shards that the answer depends on, transitively, for conflict checks.
    pub shards: BTreeSet<ShardId>,
    /// The rows of `shards` that the answer depends on.
    pub footprint: Footprint,
    /// All objects that the plan reads or was made from: views, tables, indexes.
    pub depends_on: BTreeSet<GlobalId>,
    /// How many parameters must be bound.
    pub param_count: usize,
    /// They run first, and `path` reads their rows. `depends_on` includes their objects.
    pub stages: Vec<Stage<SelectExec>>,
    /// Whether `path` needs the results of routines that only read.
    pub reads_routines: bool,
    pub history: RunHistory,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SelectPath {
    /// The answer is known.
    Constant {
        rows: Result<Vec<(Row, Diff)>, SqlError>,
    },
    /// An optimized plan for crate `batch_executor`.
    Batch {
        mir: Arc<Mir>,
        inputs: Arc<QueryInputs>,
    },
    /// The rows of a table that have these values in the columns of key space `space`. Such a read is
    /// checked per key in a transaction.
    Lookup {
        table: GlobalId,
        shard: ShardId,
        space: u32,
        keys: LookupKeys,
        mfp: Arc<Mfp>,
    },
    /// Whole keys of one arrangement of a CLUSTER. `mfp` is over the columns of `on`.
    Peek {
        export: GlobalId,
        on: GlobalId,
        cluster: ClusterId,
        keys: LookupKeys,
        mfp: Arc<Mfp>,
    },
    /// A temporary dataflow with one export.
    Dataflow {
        dataflow: Arc<Dataflow>,
        /// Lookups in the dataflow whose keys depend on parameters.
        lookups: Arc<Vec<LookupKeys>>,
        export: GlobalId,
        arity: usize,
        cluster: ClusterId,
    },
}

/// Optimizes a query and chooses how it is executed.
///
/// # Errors
/// If a view's definition cannot be planned, or the query cannot be run at all.
pub fn optimize_select(
    mir: Mir,
    finishing: Finishing,
    catalog: &dyn OptimizerCatalog,
    options: &SelectOptions,
) -> Result<SelectExec, SqlError> {
    without_panic(|| choose(mir, finishing, catalog, options))
}

/// Optimizes a query for crate `batch_executor`, even if it is a constant or a lookup. `None` if it
/// needs more than tables and arrangements.
///
/// # Errors
/// As [`optimize_select`].
pub fn optimize_interpreted(
    mir: Mir,
    catalog: &dyn OptimizerCatalog,
    options: &SelectOptions,
) -> Result<Option<SelectExec>, SqlError> {
    without_panic(|| {
        let mut chooser = Chooser::new(Finishing::trivial(mir.arity()), catalog, options);
        let logical = chooser.logical(mir, options.keep())?;
        let has_rows = logical
            .depends_on()
            .into_iter()
            .all(|id| chooser.has_rows(id));
        (has_rows && !reads_catalog(&logical))
            .then(|| chooser.interpret(logical))
            .transpose()
    })
}

/// Optimizes a query for crate `batch_executor` that reads a transaction's changes of tables beside
/// views. `None` if it needs other relations of the system.
pub(crate) fn optimize_over_changes(
    mir: Mir,
    finishing: Finishing,
    catalog: &dyn OptimizerCatalog,
    options: &SelectOptions,
) -> Result<Option<SelectExec>, SqlError> {
    let mut chooser = Chooser::new(finishing, catalog, options);
    let logical = chooser.logical(mir, options.keep())?;
    let mut reads = logical.depends_on().into_iter();
    if !reads.all(|id| chooser.has_rows(id) || is_session_relation(id)) {
        return Ok(None);
    }
    let mut exec = chooser.interpret(logical)?;
    exec.depends_on.retain(|id| !is_session_relation(*id));
    Ok(Some(exec))
}

fn choose(
    mir: Mir,
    finishing: Finishing,
    catalog: &dyn OptimizerCatalog,
    options: &SelectOptions,
) -> Result<SelectExec, SqlError> {
    let first = options.keep();
    let mut chooser = Chooser::new(finishing, catalog, options);
    let logical = chooser.logical(mir.clone(), first)?;
    if let Some(exec) = chooser.without_operators(logical.clone())? {
        return Ok(exec);
    }
    let reads = logical.depends_on();
    if reads.is_empty() {
        return chooser.interpret(logical);
    }

    let reads_arrangements = (options.execution == Execution::Auto || is_row_by_row(&logical))
        && reads.iter().all(|id| chooser.has_rows(*id));
    if reads.iter().any(|id| catalog.is_builtin(*id))
        || options.execution == Execution::Interpreter
        || reads_catalog(&logical)
        || logical.is_recursive() && (options.reads_past || !reads_arrangements)
    {
        let mir = chooser.logical(mir, KeepViews::Nothing)?;
        return chooser.interpret(mir);
    }
    if reads_arrangements {
        return chooser.interpret(logical);
    }
    let elsewhere = reads.iter().any(|id| {
        catalog
            .maintained_by(*id)
            .is_some_and(|cluster| cluster != options.cluster)
    });
    let mir = if elsewhere {
        chooser.logical(
            mir,
            KeepViews::In {
                cluster: options.cluster,
            },
        )?
    } else {
        logical
    };
    chooser.dataflow(mir)
}

/// The number of parameters up to the last one that occurs.
fn param_count(mir: &Mir) -> usize {
    let mut count = 0;
    mir.visit(&mut |node| {
        visit_scalars(node, &mut |root| {
            root.visit(&mut |e| {
                if let ScalarExpr::Param(n, _) = e {
                    count = count.max(n + 1);
                }
            });
        });
    });
    count
}

/// Whether a function looks into the session's catalog, which only the interpreter has.
fn reads_catalog(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        found |= matches!(node, Mir::FlatMap { func, .. } if func.reads_catalog());
        visit_scalars(node, &mut |root| found |= looks_into_catalog(root));
    });
    found
}

fn reads_routines(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| visit_scalars(node, &mut |root| found |= calls_routine(root)));
    found
}

/// Whether the session has to run a routine for the expression.
pub fn calls_routine(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |e| {
        found |= matches!(e, ScalarExpr::Call { func, .. } if func.calls_routine())
    });
    found
}

/// Whether evaluating the expression looks into the session's catalog.
pub fn looks_into_catalog(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |e| {
        found |= matches!(e, ScalarExpr::Call { func, .. } if func.def().reads_catalog);
    });
    found
}

impl SelectExec {
    /// Approximate size of the plan, including rows that come from constant folding.
    pub fn bytes(&self) -> usize {
        match &self.path {
            SelectPath::Constant { rows } => {
                let rows = rows.iter().flatten();
                rows.map(|(row, _)| row.byte_len() + size_of::<Row>()).sum()
            }
            SelectPath::Batch { mir, .. } => encode(0, &**mir).len(),
            SelectPath::Lookup { mfp, .. } | SelectPath::Peek { mfp, .. } => {
                encode(0, &**mfp).len()
            }
            SelectPath::Dataflow { dataflow, .. } => {
                dataflow.to_bytes().map_or(0, |bytes| bytes.len())
            }
        }
    }

    /// The arrangements that the plan reads by itself, without a dataflow.
    pub fn arrangements(&self) -> Vec<(GlobalId, ClusterId)> {
        match &self.path {
            SelectPath::Batch { inputs, .. } => {
                let all = inputs.values().flat_map(|input| &input.arrangements);
                all.map(|of| (of.export, of.cluster)).collect()
            }
            SelectPath::Peek {
                export, cluster, ..
            } => vec![(*export, *cluster)],
            SelectPath::Constant { .. }
            | SelectPath::Lookup { .. }
            | SelectPath::Dataflow { .. } => {
                vec![]
            }
        }
    }

    /// The table and the plan of a query that only filters and maps the rows of that table, and does
    /// not look up whole keys.
    pub fn filtered_table(&self) -> Option<(ShardId, &Mir)> {
        let SelectPath::Batch { mir, inputs } = &self.path else {
            return None;
        };
        let input = inputs
            .values()
            .next()
            .filter(|_| is_row_by_row(mir) && !self.calls_routines())?;
        let stored = input.stored.as_ref()?;
        input.arrangements.is_empty().then_some((stored.shard, mir))
    }

    /// Whether running the plan looks into the session's catalog by a function, rather than by
    /// reading a system relation.
    pub fn looks_into_catalog(&self) -> bool {
        let of_stage = |stage: &Stage<SelectExec>| {
            stage.input.looks_into_catalog() || stage.steps.exprs().any(looks_into_catalog)
        };
        self.stages.iter().any(of_stage) || self.path_looks_into_catalog()
    }

    /// Whether the session has to run routines for the query's rows.
    pub fn calls_routines(&self) -> bool {
        self.reads_routines || !self.stages.is_empty()
    }

    fn path_looks_into_catalog(&self) -> bool {
        match &self.path {
            SelectPath::Batch { mir, .. } => reads_catalog(mir),
            SelectPath::Constant { .. }
            | SelectPath::Lookup { .. }
            | SelectPath::Peek { .. }
            | SelectPath::Dataflow { .. } => false,
        }
    }
}

struct Chooser<'a> {
    catalog: &'a dyn OptimizerCatalog,
    options: &'a SelectOptions,
    finishing: Finishing,
    /// The relations in the query and in its views.
    made_from: BTreeSet<GlobalId>,
    /// The footprint of the last logical plan.
    footprint: Footprint,
    param_count: usize,
}

impl<'a> Chooser<'a> {
    fn new(
        finishing: Finishing,
        catalog: &'a dyn OptimizerCatalog,
        options: &'a SelectOptions,
    ) -> Self {
        Chooser {
            catalog,
            options,
            finishing,
            made_from: BTreeSet::new(),
            footprint: Footprint::default(),
            param_count: 0,
        }
    }

    fn has_rows(&self, id: GlobalId) -> bool {
        self.catalog.stored(id).is_some() || !self.arrangements(id).is_empty()
    }

    fn logical(&mut self, mir: Mir, keep: KeepViews) -> Result<Mir, SqlError> {
        let (mir, inlined) = inline_views(mir, self.catalog, keep)?;
        self.made_from.extend(inlined);
        // Views have parameters if they read settings.
        self.param_count = param_count(&mir);
        // The answer also depends on a table that is not read because its constraints tell the
        // answer.
        let named = mir.depends_on().into_iter();
        self.made_from.extend(named.filter(|id| id.is_user()));
        let mir = optimize_while(mir, || self.catalog.check())?;
        self.footprint = Footprint::of(&mir);
        Ok(mir)
    }

    fn exec(&self, path: SelectPath, reads: BTreeSet<GlobalId>) -> SelectExec {
        let shards = reads
            .iter()
            .flat_map(|id| self.catalog.shards(*id))
            .collect();
        let mut depends_on = reads;
        depends_on.extend(&self.made_from);
        let mut exec = SelectExec {
            history: RunHistory::default(),
            stages: vec![],
            reads_routines: matches!(&path, SelectPath::Batch { mir, .. } if reads_routines(mir)),
            path,
            finishing: Arc::new(self.finishing.clone()),
            footprint: self.footprint.clone(),
            shards,
            depends_on,
            param_count: self.param_count,
        };
        let arrangements = exec.arrangements();
        exec.depends_on
            .extend(arrangements.iter().map(|(export, _)| export));
        exec
    }

    /// Tries the paths that need no operators: a constant, and lookups of whole keys.
    fn without_operators(&self, mir: Mir) -> Result<Option<SelectExec>, SqlError> {
        if let Mir::Constant { rows, .. } = mir {
            return Ok(Some(
                self.exec(SelectPath::Constant { rows }, BTreeSet::new()),
            ));
        }
        if !is_row_by_row(&mir) || reads_catalog(&mir) {
            return Ok(None);
        }
        let (mut block, inner) = MirMfp::extract(mir);
        let Mir::Get {
            id: Id::Global(id),
            types,
            keys,
        } = inner
        else {
            return Ok(None);
        };
        block.normalize();
        let stored = self.catalog.stored(id);
        let path = stored.and_then(|stored| look_up(id, &stored, &block, &types));
        let Some(path) = path.or_else(|| self.peek(id, &block, &types, &keys)) else {
            return Ok(None);
        };
        if matches!(&path, SelectPath::Peek { mfp, .. } if !nests_within_limit(&**mfp)) {
            return Err(SqlError::too_complex());
        }
        Ok(Some(self.exec(path, BTreeSet::from([id]))))
    }

    /// Arrangements that may be read: of the session's CLUSTER, and of the one that maintains the
    /// relation.
    fn arrangements(&self, id: GlobalId) -> Vec<Arrangement> {
        if self.options.keep() == KeepViews::Nothing || self.catalog.is_builtin(id) {
            return vec![];
        }
        let home = self.catalog.maintained_by(id);
        let mut found = self.catalog.arrangements(id);
        found.retain(|a| a.cluster == self.options.cluster || Some(a.cluster) == home);
        found
    }

    /// A peek by the longest key that the block gives values for. `unique` are the relation's unique
    /// keys.
    fn peek(
        &self,
        id: GlobalId,
        block: &MirMfp,
        types: &[ColumnType],
        unique: &[Vec<usize>],
    ) -> Option<SelectPath> {
        let arrangements = self.arrangements(id);
        let found = arrangements.iter().rev().filter_map(|arrangement| {
            let (keys, rest) = lookup_keys(block, &arrangement.key, types, KeyForm::Arranged)?;
            Some((arrangement, keys, rest))
        });
        let (arrangement, keys, rest) = found.max_by_key(|(of, ..)| of.key.len())?;
        let is_in_key = |column: &usize| arrangement.key.contains(&ScalarExpr::Column(*column));
        let is_unique = unique.iter().any(|key| key.iter().all(is_in_key));
        // A key may have many rows. If an order or another index might spare most of them, the
        // choice is left to each execution.
        let has_first_rows = self.options.rows_max.is_some() && !self.finishing.order_by.is_empty();
        if !is_unique && (has_first_rows || self.has_index_for(id, &rest, &arrangements)) {
            return None;
        }
        Some(SelectPath::Peek {
            export: arrangement.export,
            on: id,
            cluster: arrangement.cluster,
            keys,
            mfp: mfp(rest),
        })
    }

    /// Whether a predicate of the block reads an indexed column.
    fn has_index_for(&self, id: GlobalId, block: &MirMfp, arrangements: &[Arrangement]) -> bool {
        let predicates = block.predicates.iter().filter_map(|p| block.inlined(p));
        let read: BTreeSet<usize> = predicates.flat_map(|p| p.support()).collect();
        if read.is_empty() {
            return false;
        }
        let constraints = self.catalog.stored(id).into_iter().flat_map(|of| of.keys);
        // A view without a unique key is arranged by most of its columns.
        let own_key = |of: &Arrangement| if of.export == id { 1 } else { of.key.len() };
        let arranged = arrangements.iter();
        let arranged = arranged.flat_map(|of| of.key.iter().take(own_key(of)).cloned());
        let parts = constraints.flat_map(|key| key.parts).chain(arranged);
        let of_table = self.catalog.table_indexes(id).into_iter();
        let mut indexed =
            (parts.flat_map(|part| part.support())).chain(of_table.flat_map(|of| of.columns));
        indexed.any(|column| read.contains(&column))
    }

    fn interpret(&mut self, mir: Mir) -> Result<SelectExec, SqlError> {
        let reads = mir.depends_on();
        // Without an order any rows will do: the consumer stops early.
        let mir = if self.finishing.order_by.is_empty() {
            mir
        } else {
            self.first_rows(mir)?
        };
        let arrangements = |id| {
            // A view cannot be read without any arrangement, so the first one is waited for.
            let mut found = self.arrangements(id);
            let first = found.first().map(|of| of.export);
            found.retain(|of| Some(of.export) == first || self.catalog.is_built(of.export));
            found
        };
        let inputs = Arc::new(query_inputs(&mir, self.catalog, &arrangements));
        let mir = Arc::new(mir);
        Ok(self.exec(SelectPath::Batch { mir, inputs }, reads))
    }

    /// Pushes the row limit into the plan, if there is one.
    fn first_rows(&mut self, mir: Mir) -> Result<Mir, SqlError> {
        let rows_max = self.options.rows_max.clone();
        let Some(mut rows_max) = rows_max.filter(|_| makes_rows(&mir)) else {
            return Ok(mir);
        };
        scalar_at_level(&mut rows_max, self.catalog.level())?;
        Ok(push_limit(mir, &mut self.finishing, rows_max))
    }

    fn dataflow(&mut self, mir: Mir) -> Result<SelectExec, SqlError> {
        let reads = mir.depends_on();
        let mir = self.first_rows(mir)?;
        let (export, cluster) = (self.options.transient, self.options.cluster);
        let spec = ExportSpec::Transient {
            id: export,
            types: mir.types(),
        };
        let (arity, keys) = (mir.arity(), mir.keys());
        let built = build("query".to_owned(), mir, &spec, self.catalog, cluster, keys)?;
        let mut exec = self.exec(
            SelectPath::Dataflow {
                dataflow: Arc::new(built.dataflow),
                lookups: Arc::new(built.late),
                export,
                arity,
                cluster,
            },
            reads,
        );
        exec.depends_on.extend(built.depends_on);
        Ok(exec)
    }
}

/// A lookup by the first constraint for whose whole key the block gives values.
fn look_up(
    table: GlobalId,
    stored: &StoredRelation,
    block: &MirMfp,
    types: &[ColumnType],
) -> Option<SelectPath> {
    let is_in_filter = |condition: &ScalarExpr| {
        let mut predicates = block.predicates.iter();
        predicates.any(|p| block.inlined(p).as_ref() == Some(condition))
    };
    stored.keys.iter().enumerate().find_map(|(space, key)| {
        if !key.conditions.iter().flatten().all(is_in_filter) {
            return None;
        }
        let (keys, rest) = lookup_keys(block, &key.parts, types, KeyForm::Stored)?;
        Some(SelectPath::Lookup {
            table,
            shard: stored.shard,
            space: space as u32,
            keys: match key.conditions {
                Some(_) => keys.and_true(),
                None => keys,
            },
            mfp: mfp(rest),
        })
    })
}

/// Whether the plan can have more rows than are written in it.
fn makes_rows(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        found |= !matches!(
            node,
            Mir::Constant { .. }
                | Mir::Map { .. }
                | Mir::Filter { .. }
                | Mir::Project { .. }
                | Mir::Union { .. }
        );
    });
    found
}

/// The plan as one MFP over the one relation that it reads; `None` if it has other operators.
pub fn row_by_row(mir: &Mir) -> Option<Arc<Mfp>> {
    is_row_by_row(mir).then(|| {
        let (mut block, _) = MirMfp::extract(mir.clone());
        block.normalize();
        mfp(block)
    })
}

fn is_row_by_row(mir: &Mir) -> bool {
    match mir {
        Mir::Project { input, .. } | Mir::Map { input, .. } | Mir::Filter { input, .. } => {
            is_row_by_row(input)
        }
        other => matches!(
            other,
            Mir::Get {
                id: Id::Global(_),
                ..
            }
        ),
    }
}

pub(super) fn mfp(block: MirMfp) -> Arc<Mfp> {
    let mut mfp = to_mfp(block);
    mfp.optimize();
    Arc::new(mfp)
}
