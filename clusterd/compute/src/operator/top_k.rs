//! Top-k: the first rows of each group in a given order.
//!
//! A group keeps all its rows, sorted, with their multiplicities: when a row of the output is
//! deleted, any other may have to take its place. When a time is complete, each group that changed
//! skips `offset` rows, takes `limit` rows, and emits the difference from its last output. Rows
//! that are equal in the plan's order are ordered by their bytes. So the output depends only on the
//! group's contents, and is the same on every replica.
//!
//! ```text
//! ORDER BY v LIMIT 2
//!
//! time  input       rows       output
//! 1     +4 +6 +9    4 6 9      +4 +6
//! 2     +1          1 4 6 9    +1 -6
//! 3     -4          1 6 9      -4 +6
//! ```
//!
//! The limit is evaluated over the group's key, so it must not refer to other columns. The operator
//! selects rows; it does not order its output. A change takes time in proportion to
//! `offset + limit`, or to the whole group if there is no limit, and each group is on one worker.

use crate::data::packed::{Entry, ListBuilder, PackedList, difference};
use crate::data::types::*;
use crate::operator::arrange::split_rows;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::ok_err::Changes;
use crate::operator::sorted_rows::SortedRows;
use crate::trace::footprint::Footprint;
use plan::lir::{KeyValPermutation, TopKPlan};
use plan::mir::ColumnOrder;
use plan::scalar::EvalCtx;
use plan::{ScalarExpr, guarded};
use repr::{Datum, Diff, Row, RowArena, RowRef, SqlError, SqlState};
use std::cmp::Ordering;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;

/// The first rows per group, and the errors of the limit.
pub fn top_k<'s>(
    rows: Rows<'s>,
    plan: &TopKPlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Vec<Rows<'s>>) {
    if keeps_all(plan) {
        return (rows, vec![]);
    }
    let (keyed, split_errs) = split_rows(rows, &split(plan), false, name);
    let (oks, errs) = maintain(keyed, logic(plan), footprint, name);
    (oks, vec![split_errs, errs])
}

/// How rows become the updates of [`logic`].
pub fn split(plan: &TopKPlan) -> KeyValPermutation {
    let key: Vec<ScalarExpr> = plan
        .group_key
        .iter()
        .map(|c| ScalarExpr::Column(*c))
        .collect();
    // The value is the whole row, because that is the output.
    KeyValPermutation {
        key,
        value: (0..plan.arity).collect(),
        permutation: (0..plan.arity).map(|c| c + plan.group_key.len()).collect(),
    }
}

/// Its updates have the group's key, and the whole row.
pub fn logic(plan: &TopKPlan) -> impl GroupLogic + use<> {
    TopK {
        order: plan.order_key.clone(),
        limit: plan.limit.clone(),
        offset: plan.offset,
        ctx: EvalCtx::default(),
        output: ListBuilder::default(),
    }
}

pub fn keeps_all(plan: &TopKPlan) -> bool {
    plan.limit.is_none() && plan.offset == 0
}

/// How many rows of its group a change reads at most; `None` if the limit is not a constant.
pub fn rows_read(plan: &TopKPlan) -> Option<u64> {
    match plan.limit.as_ref().map(ScalarExpr::as_literal) {
        _ if keeps_all(plan) => Some(0),
        Some(None) => None,
        Some(Some(Datum::Int64(limit))) => Some(plan.offset.saturating_add(limit.max(0) as u64)),
        Some(Some(_)) | None => Some(u64::MAX),
    }
}

struct TopK {
    order: Vec<ColumnOrder>,
    limit: Option<ScalarExpr>,
    offset: u64,
    ctx: EvalCtx,
    /// The output of the group that is being emitted.
    output: ListBuilder,
}

#[derive(Default)]
struct Group {
    rows: SortedRows,
    /// The output last emitted: rows with multiplicities, in order.
    output: PackedList,
    error: Option<SqlError>,
}

/// A row that compares in the plan's order; ties are broken by its bytes.
pub struct Ordered {
    pub row: Row,
    pub order: Rc<[ColumnOrder]>,
}

impl Ord for Ordered {
    fn cmp(&self, other: &Self) -> Ordering {
        compare_rows(&self.order, self.row.as_ref(), other.row.as_ref())
    }
}

/// The order of [`Ordered`].
pub fn compare_rows(order: &[ColumnOrder], left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    for term in order {
        let by_column = compare(from_column(left, term), from_column(right, term), term);
        if by_column != Ordering::Equal {
            return by_column;
        }
    }
    if fault_injection::is("h25") {
        by_chance(left).cmp(&by_chance(right))
    } else {
        left.cmp(&right)
    }
}

/// How other rows compare with this one in the order of [`Ordered`], for a search. The column that
/// decides most comparisons is found only once.
pub fn compare_with(order: &[ColumnOrder], row: RowRef<'_>) -> impl Fn(RowRef<'_>) -> Ordering {
    let first = order.first().map(|term| (term, from_column(row, term)));
    move |other| match first {
        Some((term, column)) => compare(from_column(other, term), column, term)
            .then_with(|| compare_rows(&order[1..], other, row)),
        None => compare_rows(order, other, row),
    }
}

/// Planted bug `h25`: an order that differs between workers.
fn by_chance(row: RowRef<'_>) -> u64 {
    thread_local! {
        static ORDER: RandomState = RandomState::new();
    }
    ORDER.with(|order| order.hash_one(row.as_bytes()))
}

/// The row from the term's column on.
#[inline]
fn from_column<'a>(row: RowRef<'a>, term: &ColumnOrder) -> RowRef<'a> {
    let mut columns = row.iter();
    columns.skip_n(term.column);
    columns.remainder()
}

/// Compares the first columns in the term's direction.
#[inline]
fn compare(left: RowRef<'_>, right: RowRef<'_>, term: &ColumnOrder) -> Ordering {
    // As a datum, NULL is the greatest.
    let is_reversed = if left.starts_with_null() || right.starts_with_null() {
        !term.nulls_last
    } else {
        term.desc
    };
    let ascending = left.cmp_first_column(right);
    if is_reversed {
        ascending.reverse()
    } else {
        ascending
    }
}

impl PartialOrd for Ordered {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ordered {
    fn eq(&self, other: &Self) -> bool {
        self.row == other.row
    }
}

impl Eq for Ordered {}

impl TopK {
    /// Maximum number of output rows; `None`: no limit.
    fn limit(&self, key: &Row) -> Result<Option<u64>, SqlError> {
        let Some(expr) = &self.limit else {
            return Ok(None);
        };
        let arena = RowArena::new();
        let limit = match expr.as_literal() {
            Some(limit) => limit,
            None => guarded(|| expr.eval(&self.ctx, &key.unpack(), &arena))?,
        };
        match limit {
            Datum::Null => Ok(None),
            datum => match u64::try_from(datum.unwrap_int64()) {
                Ok(limit) => Ok(Some(limit)),
                Err(_) => Err(SqlError::new(
                    SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                    "LIMIT must not be negative",
                )),
            },
        }
    }

    /// Appends the first rows of a group to `self.output`.
    fn select(&mut self, key: &Row, rows: &SortedRows) -> Result<(), SqlError> {
        if rows.is_empty() {
            return Ok(());
        }
        let mut skip = self.offset;
        let mut left = self.limit(key)?;
        for Entry { row, count, .. } in rows.iter() {
            if left == Some(0) {
                break;
            }
            let mut count = u64::try_from(count.count()?).map_err(|_| {
                SqlError::internal("a row to be limited has a negative multiplicity")
            })?;
            let skipped = count.min(skip);
            skip -= skipped;
            count -= skipped;
            if let Some(left) = &mut left {
                count = count.min(*left);
                *left -= count;
            }
            if count > 0 {
                self.output.push(Entry::new(row, (count as Diff).into()));
            }
        }
        Ok(())
    }
}

impl GroupLogic for TopK {
    type State = Group;

    fn apply_row(&mut self, state: &mut Group, row: RowRef<'_>, diff: WideDiff) {
        (state.rows).add(row, diff, &compare_with(&self.order, row));
    }

    fn emit(&mut self, key: &Row, state: &mut Group, time: T, out: &mut Changes) {
        self.output.clear();
        let error = self.select(key, &state.rows).err();
        if error.is_some() {
            self.output.clear();
        }
        if self.output.list() != state.output.list() {
            for (row, diff) in difference(state.output.list(), self.output.list()) {
                out.oks.push((row.to_row(), time, diff));
            }
            state.output = self.output.list().into();
        }
        if error != state.error {
            if let Some(old) = &state.error {
                out.push_err(old, time, -WideDiff::ONE);
            }
            if let Some(new) = &error {
                out.push_err(new, time, WideDiff::ONE);
            }
            state.error = error;
        }
    }

    fn heap_bytes(state: &Group) -> usize {
        state.rows.heap_bytes() + state.output.heap_bytes()
    }

    fn kept_bytes(&self) -> usize {
        self.output.heap_bytes()
    }

    fn is_removable(state: &Group) -> bool {
        state.rows.is_empty()
    }
}
