//! Chooses the execution path of a one-shot query.
//!
//! All paths give the same rows, but they differ widely in cost. After the logical rewrites, the
//! first case that applies is taken:
//!
//! 1. The plan is a constant: that is the answer. If it reads no relation but is not folded, it is
//!    interpreted.
//! 2. It only maps, filters and projects one table: a lookup by a stored key, else a peek by the
//!    key of an index, else a scan. A scan that an ordered index might shorten goes on to the cases
//!    below.
//! 3. It does the same to a relation with an arrangement: a peek, by key if possible.
//! 4. It reads system relations or the catalog, is recursive, or [`Execution::Interpreter`] is set:
//!    it is interpreted with all views inlined.
//! 5. With [`Execution::Auto`], it reads only tables and no index on an expression finds its rows:
//!    it is interpreted.
//! 6. Otherwise a temporary dataflow runs in the session's CLUSTER. It cannot import from another
//!    CLUSTER, so views maintained there are inlined.
//!
//! ```text
//! SELECT * FROM t WHERE id = $1            Table, lookup by primary key
//! SELECT * FROM mv WHERE k = 1             Peek
//! SELECT k, count(*) FROM t GROUP BY k     Interpret
//! SELECT k, count(*) FROM mv GROUP BY k    Dataflow
//! ```
//!
//! An interpreted plan is run by crate `batch_executor` on the session's node. Arrangements lack a
//! transaction's uncommitted writes, so a query that must see them sets
//! [`SelectOptions::inline_materialized`].

use crate::access::catalog::{Arrangement, OptimizerCatalog, StoredRelation};
use crate::access::extract::{KeyForm, lookup_keys};
use crate::access::footprint::Footprint;
use crate::access::lookup::LookupKeys;
use crate::lower_lir::to_mfp;
use crate::mir_mfp::MirMfp;
use crate::optimize::dataflow::{ExportSpec, build};
use crate::transform::inline_views::{KeepViews, expanded_size, inline_views};
use crate::transform::pipeline::optimize_while;
use plan::guard::without_panic;
use plan::lir::{Dataflow, nests_within_limit};
use plan::mir::{ColumnOrder, Id};
use plan::{Finishing, Mfp, Mir, ScalarExpr};
use planner::mir::level::scalar_at_level;
use planner::mir::visit_scalars;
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
    /// The id a temporary dataflow is exported under.
    pub transient: GlobalId,
    /// The number of leading result rows needed, as an int8 expression without columns. Further
    /// rows are not computed in full.
    pub rows_max: Option<ScalarExpr>,
    /// Whether the statement changes the rows that it selects. A single table is then read row by
    /// row, whatever its size.
    pub changes_rows: bool,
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
    /// Queries over several tables also run in a CLUSTER, which may have more memory than a query
    /// on the gateway.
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
}

#[derive(Clone, Debug, PartialEq)]
pub enum SelectPath {
    /// The answer is known.
    Constant {
        rows: Result<Vec<(Row, Diff)>, SqlError>,
    },
    /// Optimized plan over system relations and tables, or over nothing but parameters, for crate
    /// `batch_executor`.
    Interpret { mir: Arc<Mir> },
    /// One table, read from the gateway's own storage.
    Table {
        table: GlobalId,
        shard: ShardId,
        access: TableAccess,
        mfp: Arc<Mfp>,
    },
    /// One arrangement of a CLUSTER. `mfp` is over the columns of `on`.
    Peek {
        export: GlobalId,
        on: GlobalId,
        cluster: ClusterId,
        keys: Option<LookupKeys>,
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

#[derive(Clone, Debug, PartialEq)]
pub enum TableAccess {
    /// Rows with these values in the columns of key space `space`. Such a read is checked per key
    /// in a transaction.
    Lookup {
        space: u32,
        keys: LookupKeys,
    },
    Scan,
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

fn choose(
    mir: Mir,
    finishing: Finishing,
    catalog: &dyn OptimizerCatalog,
    options: &SelectOptions,
) -> Result<SelectExec, SqlError> {
    let first = options.keep();
    let param_count = param_count(&mir);
    let mut chooser = Chooser {
        catalog,
        options,
        finishing,
        made_from: BTreeSet::new(),
        footprint: Footprint::default(),
        param_count,
    };
    let logical = chooser.logical(mir.clone(), first)?;
    if let Some(exec) = chooser.without_dataflow(logical.clone())? {
        return match &exec.path {
            SelectPath::Peek { mfp, .. } if !nests_within_limit(&**mfp) => {
                Err(SqlError::too_complex())
            }
            SelectPath::Constant { .. }
            | SelectPath::Interpret { .. }
            | SelectPath::Table { .. }
            | SelectPath::Peek { .. }
            | SelectPath::Dataflow { .. } => Ok(exec),
        };
    }
    let reads = logical.depends_on();
    if reads.iter().any(|id| catalog.is_builtin(*id))
        || options.execution == Execution::Interpreter
        || reads_catalog(&logical)
        || logical.is_recursive()
    {
        let mir = chooser.logical(mir, KeepViews::Nothing)?;
        return chooser.interpret(mir);
    }
    if options.execution == Execution::Auto && chooser.reads_tables(&logical) {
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
            SelectPath::Interpret { mir } => encode(0, &**mir).len(),
            SelectPath::Table { mfp, .. } | SelectPath::Peek { mfp, .. } => encode(0, &**mfp).len(),
            SelectPath::Dataflow { dataflow, .. } => {
                dataflow.to_bytes().map_or(0, |bytes| bytes.len())
            }
        }
    }

    /// Whether running the plan looks into the session's catalog by a function, rather than by
    /// reading a system relation.
    pub fn looks_into_catalog(&self) -> bool {
        match &self.path {
            SelectPath::Interpret { mir } => reads_catalog(mir),
            SelectPath::Constant { .. }
            | SelectPath::Table { .. }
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

impl Chooser<'_> {
    fn logical(&mut self, mir: Mir, keep: KeepViews) -> Result<Mir, SqlError> {
        let (mir, inlined) = inline_views(mir, self.catalog, keep)?;
        self.made_from.extend(inlined);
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
        SelectExec {
            path,
            finishing: Arc::new(self.finishing.clone()),
            footprint: self.footprint.clone(),
            shards,
            depends_on,
            param_count: self.param_count,
        }
    }

    /// Tries the paths that need no dataflow operators.
    fn without_dataflow(&mut self, mir: Mir) -> Result<Option<SelectExec>, SqlError> {
        if let Mir::Constant { rows, .. } = mir {
            return Ok(Some(
                self.exec(SelectPath::Constant { rows }, BTreeSet::new()),
            ));
        }
        let reads = mir.depends_on();
        if reads.is_empty() {
            return self.interpret(mir).map(Some);
        }
        if reads_catalog(&mir) {
            return Ok(None);
        }
        let (mut block, inner) = MirMfp::extract(mir);
        let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = inner
        else {
            return Ok(None);
        };
        block.normalize();
        if self.catalog.is_builtin(id) {
            return Ok(None);
        }
        let path = match self.catalog.stored(id) {
            Some(stored) => {
                // The arrangement lacks the transaction's writes, but the node can search its own
                // rows in the order of that index.
                let is_indexed = self.options.inline_materialized
                    && self.peek_by_key(id, &block, &types).is_some();
                let (path, export) = self.read_table(id, stored, block, &types);
                let scans = matches!(
                    &path,
                    SelectPath::Table {
                        access: TableAccess::Scan,
                        mfp,
                        ..
                    } if is_indexed || self.may_be_ordered(mfp)
                );
                (!scans).then_some((path, export))
            }
            None => self.peek(id, block, &types),
        };
        Ok(path.map(|(path, export)| {
            let mut exec = self.exec(path, reads);
            exec.depends_on.extend(export);
            exec
        }))
    }

    /// Whether an ordered index may avoid a full scan. That is decided when the query runs.
    fn may_be_ordered(&self, mfp: &Mfp) -> bool {
        let has_first_rows = self.options.rows_max.is_some() && !self.finishing.order_by.is_empty();
        let compares = |(_, predicate): &(usize, ScalarExpr)| {
            let ScalarExpr::Call { func, .. } = predicate else {
                return false;
            };
            ["eq", "lt", "le", "gt", "ge"]
                .iter()
                .any(|name| func.is(name))
        };
        self.options.execution == Execution::Auto
            && !self.options.changes_rows
            && (has_first_rows || mfp.predicates.iter().any(compares))
    }

    fn read_table(
        &self,
        id: GlobalId,
        stored: StoredRelation,
        block: MirMfp,
        types: &[ColumnType],
    ) -> (SelectPath, Option<GlobalId>) {
        for (space, key) in stored.keys.iter().enumerate() {
            let is_in_filter = |condition: &ScalarExpr| {
                let mut predicates = block.predicates.iter();
                predicates.any(|p| block.inlined(p).as_ref() == Some(condition))
            };
            if !key.conditions.iter().flatten().all(is_in_filter) {
                continue;
            }
            if let Some((mut keys, rest)) = lookup_keys(&block, &key.parts, types, KeyForm::Stored)
            {
                if key.conditions.is_some() {
                    keys = keys.and_true();
                }
                let access = TableAccess::Lookup {
                    space: space as u32,
                    keys,
                };
                return (
                    SelectPath::Table {
                        table: id,
                        shard: stored.shard,
                        access,
                        mfp: mfp(rest),
                    },
                    None,
                );
            }
        }
        if self.options.execution != Execution::Interpreter
            && !self.options.inline_materialized
            && let Some((path, export)) = self.peek_by_key(id, &block, types)
        {
            return (path, Some(export));
        }
        (
            SelectPath::Table {
                table: id,
                shard: stored.shard,
                access: TableAccess::Scan,
                mfp: mfp(block),
            },
            None,
        )
    }

    /// Whether the query reads only tables and needs no index that the gateway lacks, so that it
    /// can run without a dataflow.
    fn reads_tables(&self, mir: &Mir) -> bool {
        let mut reads = mir.depends_on().into_iter();
        reads.all(|id| self.catalog.stored(id).is_some() && !self.is_found_by_value(id, mir))
    }

    /// Whether an index on computed values finds rows of the table for the query.
    fn is_found_by_value(&self, id: GlobalId, mir: &Mir) -> bool {
        let is_column = |key: &ScalarExpr| matches!(key, ScalarExpr::Column(_));
        let mut computed = self.arrangements(id);
        computed.retain(|a| !a.key.iter().all(is_column));
        let mut found = false;
        if computed.is_empty() {
            return found;
        }
        mir.visit(&mut |node| {
            let (mut block, inner) = MirMfp::extract(node.clone());
            if matches!(&inner, Mir::Get { id: Id::Global(read), .. } if *read == id) {
                block.normalize();
                let types = inner.types();
                let finds = |a: &Arrangement| {
                    lookup_keys(&block, &a.key, &types, KeyForm::Arranged).is_some()
                };
                found |= computed.iter().any(finds);
            }
        });
        found
    }

    /// Arrangements that may be peeked: of the session's CLUSTER, and of the one that maintains the
    /// relation.
    fn arrangements(&self, id: GlobalId) -> Vec<Arrangement> {
        let home = self.catalog.maintained_by(id);
        let mut found = self.catalog.arrangements(id);
        found.retain(|a| a.cluster == self.options.cluster || Some(a.cluster) == home);
        found
    }

    fn peek_by_key(
        &self,
        id: GlobalId,
        block: &MirMfp,
        types: &[ColumnType],
    ) -> Option<(SelectPath, GlobalId)> {
        let mut best: Option<(usize, Arrangement, LookupKeys, MirMfp)> = None;
        for arrangement in self.arrangements(id) {
            if let Some((keys, rest)) =
                lookup_keys(block, &arrangement.key, types, KeyForm::Arranged)
                && best
                    .as_ref()
                    .is_none_or(|(longest, ..)| arrangement.key.len() > *longest)
            {
                best = Some((arrangement.key.len(), arrangement, keys, rest));
            }
        }
        let (
            _,
            Arrangement {
                export, cluster, ..
            },
            keys,
            rest,
        ) = best?;
        Some((
            SelectPath::Peek {
                export,
                on: id,
                cluster,
                keys: Some(keys),
                mfp: mfp(rest),
            },
            export,
        ))
    }

    fn peek(
        &self,
        id: GlobalId,
        block: MirMfp,
        types: &[ColumnType],
    ) -> Option<(SelectPath, Option<GlobalId>)> {
        if let Some((path, export)) = self.peek_by_key(id, &block, types) {
            return Some((path, Some(export)));
        }
        let Arrangement {
            export, cluster, ..
        } = self.arrangements(id).into_iter().next()?;
        Some((
            SelectPath::Peek {
                export,
                on: id,
                cluster,
                keys: None,
                mfp: mfp(block),
            },
            Some(export),
        ))
    }

    fn interpret(&mut self, mir: Mir) -> Result<SelectExec, SqlError> {
        let reads = mir.depends_on();
        // Without an order any rows will do: the consumer stops early.
        let mir = if self.finishing.order_by.is_empty() {
            mir
        } else {
            self.first_rows(mir)?
        };
        Ok(self.exec(SelectPath::Interpret { mir: Arc::new(mir) }, reads))
    }

    /// Pushes the row limit into the plan. Expressions that ORDER BY does not need are computed
    /// only for the remaining rows.
    ///
    /// Ties are broken by the input columns, here and in the finishing. Otherwise pagination would
    /// repeat some rows and skip others.
    fn first_rows(&mut self, mir: Mir) -> Result<Mir, SqlError> {
        let rows_max = self.options.rows_max.clone();
        let Some(mut rows_max) = rows_max.filter(|_| makes_rows(&mir)) else {
            return Ok(mir);
        };
        scalar_at_level(&mut rows_max, self.catalog.level())?;
        let (mut outputs, mir) = match mir {
            Mir::Project { input, outputs } => (outputs, *input),
            mir => ((0..mir.arity()).collect::<Vec<_>>(), mir),
        };
        let mut order_key = self.finishing.order_by.clone();
        for term in &mut order_key {
            term.column = outputs[term.column];
        }
        let (scalars, mir) = match mir {
            Mir::Map { input, scalars } if order_key.iter().all(|o| o.column < input.arity()) => {
                (scalars, *input)
            }
            mir => (vec![], mir),
        };
        let (below, answer) = (mir.arity(), outputs.len());
        let ascending = |column| ColumnOrder {
            column,
            desc: false,
            nulls_last: true,
        };
        order_key.extend((0..below).map(ascending));
        let in_answer = (answer..answer + below).map(ascending);
        self.finishing.order_by.extend(in_answer);
        // The finishing projects these tie-breaking columns away.
        outputs.extend(0..below);
        let first = Mir::TopK {
            input: Box::new(mir),
            group_key: vec![],
            order_key,
            limit: Some(rows_max),
            offset: 0,
        };
        let input = if scalars.is_empty() {
            first
        } else {
            Mir::Map {
                input: Box::new(first),
                scalars,
            }
        };
        let input = Box::new(input);
        Ok(Mir::Project { input, outputs })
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

pub fn is_row_by_row(mir: &Mir) -> bool {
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

fn mfp(block: MirMfp) -> Arc<Mfp> {
    let mut mfp = to_mfp(block);
    mfp.optimize();
    Arc::new(mfp)
}
