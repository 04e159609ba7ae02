//! The demand for first rows: LIMIT, EXISTS, `min` and `max` need only some rows of their input.
//!
//! The operator asks for a superset of those rows, and then works on it as it would on the whole
//! input. What produces the superset depends on the input:
//!
//! | input | method |
//! |---|---|
//! | a stored relation | an index that has the order: `ordered` |
//! | a remote relation | a top-k on the nodes that have it |
//! | a join, with a group for each row of one input | the same index for each row: `probe` |
//! | joins that add no rows, without groups | an index that has the order, and lookups: `nested_loop` |
//! | anything else, without groups | growing pages of the relation that gives the order: `paging` |

use super::access::{Access, LocalPath, Path, Stored};
use super::expressions::{conditions, over_input};
use super::ordered::{OrderedAccess, is_fixed};
use super::pipeline::{Pipeline, PipelineDriver, Step};
use super::restriction::Restriction;
use super::spill::spool::Spool;
use super::{AccessPlanner, Next, PathChoice, Query, Span};
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::{ColumnOrder, Mir};
use plan::scalar::ScalarExpr;
use repr::{Datum, GlobalId, RowRef, SqlError, SqlType};

/// Smaller relations are read whole: an index in memory would first have to be sorted.
const SMALL_ROWS: u64 = 256;
/// With [`PathChoice::Narrowest`], so many rows are sorted rather than read from an index whose range
/// would have the new rows of all keys.
const NARROW_ROWS: u64 = 2_000;

/// One term of an order.
#[derive(Clone, Debug)]
pub(super) struct Term {
    pub expr: ScalarExpr,
    pub desc: bool,
    pub nulls_last: bool,
}

impl Term {
    pub fn of(order: &ColumnOrder) -> Term {
        Term {
            expr: ScalarExpr::Column(order.column),
            desc: order.desc,
            nulls_last: order.nulls_last,
        }
    }

    pub fn with(&self, expr: ScalarExpr) -> Term {
        Term { expr, ..*self }
    }

    /// The same direction for a column.
    pub fn on(&self, column: usize) -> ColumnOrder {
        ColumnOrder {
            column,
            desc: self.desc,
            nulls_last: self.nulls_last,
        }
    }
}

/// The rows that an operator needs of its input: the first ones of each group.
#[derive(Clone, Debug)]
pub(super) struct FirstRows {
    pub group: Vec<ScalarExpr>,
    pub order: Vec<Term>,
    pub rows: u64,
    /// Whether it matters which of the rows are taken that the order does not tell apart.
    pub with_ties: bool,
}

impl FirstRows {
    /// The same demand with other expressions. The order ends before the first term that has none.
    pub fn map(&self, map: &dyn Fn(&ScalarExpr) -> Option<ScalarExpr>) -> Option<FirstRows> {
        let order = self.order.iter();
        let order = order.map_while(|term| Some(term.with(map(&term.expr)?)));
        let order: Vec<Term> = order.collect();
        Some(FirstRows {
            group: self.group.iter().map(map).collect::<Option<_>>()?,
            with_ties: self.with_ties || order.len() < self.order.len(),
            order,
            rows: self.rows,
        })
    }

    /// The demand on the rows of a relation, from that on the output of a block with these conditions.
    pub fn over_relation(&self, block: &Mfp, conditions: &[ScalarExpr]) -> Option<FirstRows> {
        let mut first = self.map(&|e| over_input(block, e))?;
        first.order.retain(|term| !is_fixed(&term.expr, conditions));
        Some(first)
    }

    /// A top-k that keeps these rows. The demand must be over plain columns.
    fn as_top_k(&self, input: Mir) -> Option<Mir> {
        let order = self.order.iter();
        let order = order.map(|term| Some(term.on(term.expr.as_column()?)));
        let group = self.group.iter().map(ScalarExpr::as_column);
        let rows = Datum::Int64(self.rows.try_into().ok()?);
        Some(Mir::TopK {
            input: Box::new(input),
            group_key: group.collect::<Option<_>>()?,
            order_key: order.collect::<Option<_>>()?,
            limit: Some(ScalarExpr::literal(rows, SqlType::Int64)),
            offset: 0,
        })
    }
}

impl<'q> Query<'q> {
    /// A superset of the first rows that come out of a block over `base`. Both `first` and `only`
    /// are over the output of the block. `None`: there is no cheaper way than to compute all rows.
    ///
    /// Of the ties in a remote relation, only those are kept that a top-k keeps.
    pub fn first_rows(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        only: &Restriction,
        first: &FirstRows,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        if first.group.is_empty() && first.order.is_empty() && !first.with_ties {
            return self.any_rows(base, block, only, first.rows).map(Some);
        }
        if let Some(stored) = Stored::of(base) {
            return self.first_stored(stored, only.filter(block.clone()), first);
        }
        if !first.group.is_empty() {
            return self.probe_first(base, block, only, first);
        }
        match self.first_by_nested_loop(base, block, only, first)? {
            None => self.first_by_pages(base, block, only, first),
            rows => Ok(rows),
        }
    }

    fn first_stored(
        &mut self,
        stored: Stored<'q>,
        block: Mfp,
        first: &FirstRows,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let conditions = conditions(&block);
        let unordered = self.planner.access(stored, &conditions)?;
        let over_relation = first.over_relation(&block, &conditions);
        let mut ordered = match &over_relation {
            Some(first) => {
                self.planner
                    .ordered_if_cheaper(stored, &conditions, first, &unordered)?
            }
            None => None,
        };
        ordered
            .iter_mut()
            .for_each(|of| of.access.select_columns(&block));
        let chosen = ordered.as_ref().map_or(&unordered, |of| &of.access);
        if let Path::Remote(index) = chosen.path {
            let plan = block.into_mir(stored.get.clone());
            let top = first.as_top_k(plan);
            let rows = top.map(|top| self.fetch(stored.id, index, top, None, chosen.rows));
            return rows.transpose();
        }
        let Some((ordered, (by, _))) = ordered.as_ref().and_then(|of| Some((of, of.local()?)))
        else {
            return Ok(None);
        };

        // The estimate may be wrong, because the rows that pass the filter may all be at the far end.
        // So the index is given up when it has cost as much as the other path.
        let rows_max = match self.env.paths == PathChoice::Indexes {
            true => u64::MAX,
            false => {
                (unordered.cost / self.planner.row_cost(stored.id, by)).max(ordered.access.rows)
            }
        };
        let step = Step::Block(MfpPlan::with_ctx(block, self.env.ctx.clone()));
        self.read_first(stored.id, ordered, &[step], rows_max)
    }

    /// Reads an index on this node until the wanted rows have passed the steps, which must add no rows.
    /// `None` if that takes more work than `rows_max`.
    pub fn read_first(
        &mut self,
        id: GlobalId,
        ordered: &OrderedAccess<'q, '_>,
        steps: &[Step<'q>],
        rows_max: u64,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let Some((by, spans)) = ordered.local() else {
            return Ok(None);
        };
        self.note_access(id, &ordered.access);
        let rows = self.within_work(rows_max, |query| {
            let (mut driver, mut rows) = (
                PipelineDriver::new(query.runner, steps),
                Spool::new(&query.memory),
            );
            let mut take = |row: RowRef<'_>, diff| {
                let mut passed = None;
                driver.take_counted(row, diff, &mut |row, diff| {
                    rows.push(row, diff)?;
                    Ok(*passed.insert(Next::More))
                })?;
                Ok(passed)
            };
            (ordered.fit).read(&ordered.index, by, spans, query.runner, &mut take)?;
            rows.finish()
        })?;
        Ok(rows.map(|rows| rows.into_pipeline()))
    }

    /// So many rows of a plan, or all if it has fewer.
    fn any_rows(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        only: &Restriction,
        wanted: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        let all = self.build_for_any_rows(base, block.clone(), only, wanted)?;
        let all = self.ensure_consolidated(all)?;
        let (mut rows, mut count) = (Spool::new(&self.memory), 0u64);
        self.run(&all, &mut |row, diff| {
            rows.push(row, diff)?;
            count = count.saturating_add(diff.unsigned_abs());
            Ok(if count < wanted {
                Next::More
            } else {
                Next::Enough
            })
        })?;
        Ok(rows.finish()?.into_pipeline())
    }
}

impl<'q> AccessPlanner<'q> {
    /// The index that gives the first rows, unless the other path costs less.
    pub fn ordered_if_cheaper<'f>(
        &self,
        stored: Stored<'q>,
        conditions: &[ScalarExpr],
        first: &'f FirstRows,
        other: &Access<'q>,
    ) -> Result<Option<OrderedAccess<'q, 'f>>, SqlError> {
        let is_small = self.env.relations.size(stored.id)? < SMALL_ROWS;
        let is_narrowest = self.env.paths == PathChoice::Narrowest;
        // Either path is cheap in a small table, but a scan would make the block depend on all rows.
        let is_forced = self.env.paths == PathChoice::Indexes
            || is_small && self.env.relations.records_visits()
            || is_narrowest && matches!(other.path, Path::Scan);
        if is_small && !is_forced && !is_narrowest {
            return Ok(None);
        }
        let ordered = self.ordered_access(stored, conditions, first, other.matching)?;
        let is_wider = |ordered: &OrderedAccess<'_, '_>| {
            let has_keys = |spans: &[Span]| spans.iter().all(|span| span.fixed() > 0);
            let is_keyed = match &other.path {
                Path::Local(LocalPath::Spans(of)) => has_keys(&of.spans),
                Path::Local(LocalPath::Union(_)) => true,
                Path::Local(LocalPath::Search { .. }) | Path::Scan | Path::Remote(_) => false,
            };
            is_keyed
                && other.rows <= NARROW_ROWS
                && ordered.local().is_some_and(|(_, spans)| !has_keys(spans))
        };
        Ok(ordered.filter(|of| {
            is_forced || of.access.cost <= other.cost && !(is_narrowest && is_wider(of))
        }))
    }
}
