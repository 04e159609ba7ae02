//! Aggregates over the whole partition that a change leaves as they are.
//!
//! All rows have the same values then, and only the changed rows have to be emitted. An aggregate
//! stays if the deleted rows have the same aggregate as the inserted ones, as after an update of
//! another column. `min` and `max` also stay if the best value is neither deleted nor beaten.
//!
//! ```text
//! max(v) OVER ()     rows 3 9, input +5     output +(5, 9)
//! ```
//!
//! This needs aggregates that follow from the aggregates of any two parts. Sums of floats do not.

use super::extent::is_whole;
use super::partition::{Partition, emit_values, position_of};
use crate::data::packed::Entry;
use crate::data::types::*;
use crate::operator::outputs::Changes;
use plan::agg::AggregateFunc;
use plan::lir::WindowPlan;
use plan::window::{Bound, Exclude, FrameUnits, Operand};
use plan::{WindowExpr, WindowFunc, guarded};
use repr::{Datum, Diff, Row, RowArena, RowPacker, SqlError};
use std::collections::BTreeSet;

/// The most changed rows that are examined: that is done in one piece.
const CHANGES_MAX: usize = 256;

/// Whether all functions are such aggregates.
pub(super) fn applies(plan: &WindowPlan) -> bool {
    use AggregateFunc::*;
    plan.functions.iter().all(|WindowExpr { func, frame, .. }| {
        let has_all_peers = frame.units != FrameUnits::Rows
            && frame.exclude == Exclude::NoOthers
            && [&frame.start, &frame.end]
                .iter()
                .all(|bound| matches!(bound, Bound::Unbounded | Bound::CurrentRow));
        let is_decomposable = matches!(
            func,
            WindowFunc::Aggregate(Count | SumInt | SumInt8 | Min(_) | Max(_) | BoolAnd | BoolOr)
                | WindowFunc::Aggregate(SumNumeric { scale: Some(_) })
                | WindowFunc::Aggregate(SumDecimal { scale: Some(_) })
        );
        is_decomposable && (is_whole(frame) || (plan.order_key.is_empty() && has_all_peers))
    })
}

/// Emits the changed rows if the aggregates are known to stay. Otherwise does nothing and returns
/// false.
pub(super) fn keep(
    plan: &WindowPlan,
    state: &mut Partition,
    packer: &mut RowPacker,
    time: T,
    out: &mut Changes,
) -> bool {
    let Some(totals) = unchanged_totals(plan, state) else {
        return false;
    };
    for row in state.changed.replace(BTreeSet::new()).unwrap_or_default() {
        let at = position_of(&state.rows, &row);
        state.rows.rewrite(at, &mut |entry, now| {
            if entry.row != row.row.as_ref() {
                return false;
            }
            if entry.count != WideDiff::ZERO {
                now.push(Entry::new(totals.as_ref(), entry.count));
            }
            emit_values(entry, now.list(), packer, time, out);
            true
        });
    }
    true
}

fn unchanged_totals(plan: &WindowPlan, state: &Partition) -> Option<Row> {
    let changed = state.changed.as_ref()?;
    if changed.len() > CHANGES_MAX {
        return None;
    }
    // Only new rows have no values.
    let totals = state
        .rows
        .iter()
        .find_map(|entry| entry.children.first())?
        .row;
    let mut diffs = vec![];
    for row in changed {
        let entry = state.rows.after(position_of(&state.rows, row)).next();
        let entry = entry.filter(|entry| entry.row == row.row.as_ref())?;
        let diff = (entry.children).fold(entry.count, |diff, values| diff + -values.count);
        diffs.push((&row.row, diff.count().ok()?));
    }
    let mut functions = plan.functions.iter().zip(totals.iter());
    let all_stay =
        functions.all(|(expr, total)| matches!(guarded(|| stays(expr, total, &diffs)), Ok(true)));
    all_stay.then(|| totals.to_row())
}

fn stays(expr: &WindowExpr, total: Datum<'_>, diffs: &[(&Row, Diff)]) -> Result<bool, SqlError> {
    let (WindowFunc::Aggregate(func), Some(argument)) = (&expr.func, expr.args.first()) else {
        return Ok(false);
    };
    let arena = RowArena::new();
    let aggregate = |sign: Diff| {
        let rows = diffs.iter().filter(|(_, diff)| diff.signum() == sign);
        let values = rows.map(|(row, diff)| match argument {
            Operand::Column(c) => (row.column(*c), diff.abs()),
            Operand::Constant(value, _) => (value.column(0), diff.abs()),
        });
        func.eval(values, &arena)
    };
    let (deleted, inserted) = (aggregate(-1)?, aggregate(1)?);
    if are_identical(deleted, inserted) {
        return Ok(true);
    }
    if !matches!(func, AggregateFunc::Min(_) | AggregateFunc::Max(_)) {
        return Ok(false);
    }
    let best = func.eval([(total, 1), (inserted, 1)].into_iter(), &arena)?;
    Ok(are_identical(best, total) && !are_identical(deleted, total))
}

fn are_identical(left: Datum<'_>, right: Datum<'_>) -> bool {
    Row::pack_slice(&[left]) == Row::pack_slice(&[right])
}
