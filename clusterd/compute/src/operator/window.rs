//! Window functions: the rows whose values may have changed are computed again, and the differences
//! are emitted.
//!
//! A partition keeps its rows, sorted, and for each row the values that were last emitted. A window
//! function depends only on the rows of its partition, so other partitions are not affected. Rows
//! that are equal in the plan's order are ordered by their bytes, so every replica computes the
//! same values.
//!
//! ```text
//! row_number() OVER (ORDER BY v)
//!
//! time  input      rows        output
//! 1     +10 +30    10 30       +(10, 1) +(30, 2)
//! 2     +20        10 20 30    +(20, 2) -(30, 2) +(30, 3)
//! ```
//!
//! What is computed of a partition is one of these:
//!
//! * A slice around each changed row (`slice.rs`), if the functions read a limited distance
//!   (`extent.rs`) and at most a summary of the rows before that. Aggregates over RANGE frames read
//!   only the rows by which their frames differ (`sliding.rs`).
//! * Its first rows, if the consumer keeps only those up to some rank (`rank_limit.rs`).
//! * Nothing, if all functions aggregate the whole partition and stay as they are (`totals.rs`).
//! * All rows: for other functions, at the first load, when a large share of the rows has changed,
//!   and when one of the other ways meets an error. So errors do not depend on the history.
//!
//! A partition may have millions of rows. So it is computed in parts, between which other operators
//! run: first the rows of a slice are listed, then each gets its values. If that fails, or the
//! partition has more than `PARTITION_ROWS_MAX` rows, all its output is retracted and an error is
//! emitted instead.
//!
//! A partition that does not fit in memory is computed from the trace, page by page (`paged.rs`).

mod extent;
mod lookahead;
mod order;
mod paged;
mod partition;
mod rank_limit;
mod slice;
mod sliding;
#[cfg(test)]
mod tests;
mod totals;
mod values;

use crate::data::ordered;
use crate::data::types::*;
use crate::operator::channel::KeyedRows;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::keying::Keying;
use crate::operator::outputs::Changes;
use crate::operator::presorting::{presorted, sorted};
use crate::operator::reduce::compose;
use crate::trace::footprint::{Footprint, NegativeCounter};
use extent::Extent;
use order::Ordered;
use paged::PagedWindows;
use partition::{Partition, Prefixes, Span, free};
use plan::lir::WindowPlan;
use plan::mir::ColumnOrder;
use plan::window::{Prefix, Spec};
use plan::{Mfp, ScalarExpr, WindowFunc};
use rank_limit::RankLimit;
use repr::{Row, RowPacker, RowRef, SqlError};
use slice::{Coverage, Listing, Search};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;
use values::Computation;

/// Derives the input of [`window`] from the output of an MFP.
pub fn keying(input: &Mfp, plan: &WindowPlan) -> Keying {
    let columns = plan.partition_key.iter().copied().chain(0..plan.arity);
    let mfp = compose(input, &Vec::from_iter(columns.map(ScalarExpr::Column)));
    match &plan.order_key[..] {
        [] => Keying::split(&mfp, plan.partition_key.len(), false),
        order if paged::applies(plan) => sorted(mfp, plan.partition_key.len(), order),
        order => presorted(mfp, plan.partition_key.len(), order),
    }
}

/// The number of changes of a window's trace within the current state version (see `checkpoint`).
pub fn revision_of_traces(plan: &WindowPlan) -> u64 {
    u64::from(!plan.order_key.is_empty() && paged::applies(plan))
}

/// The rows with the functions' values, and errors. Rows that the MFP `above` drops may be missing.
pub fn window<'s>(
    keyed: KeyedRows<'s>,
    plan: &WindowPlan,
    above: Option<&Mfp>,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let logic = Windows {
        is_presorted: !plan.order_key.is_empty(),
        ..Windows::new(plan, above, footprint.negative_counter())
    };
    if paged::applies(plan) {
        let logic = PagedWindows::new(logic, footprint.group_bytes_max());
        return maintain(keyed, logic, footprint, name);
    }
    maintain(keyed, logic, footprint, name)
}

/// For a loop, which keeps the partitions itself.
pub fn logic(plan: &WindowPlan, footprint: &Footprint) -> impl GroupLogic + use<> {
    Windows::new(plan, None, footprint.negative_counter())
}

/// Whether a change may compute all rows of its partition again, although few rows of the result
/// change: for the functions themselves, or for values of which a filter above keeps few.
pub fn computes_all_rows(plan: &WindowPlan, above: Option<&Mfp>) -> bool {
    let tested = above.map(|mfp| mfp.clone().project([]).demand());
    let tested = tested.into_iter().flatten();
    let mut tested =
        tested.filter_map(|column| plan.functions.get(column.checked_sub(plan.arity)?));
    let ranks = [
        WindowFunc::RowNumber,
        WindowFunc::Rank,
        WindowFunc::DenseRank,
    ];
    let windows = Windows::new(plan, above, NegativeCounter::default());
    match windows.shape.strategy {
        Strategy::All => true,
        Strategy::Totals => tested.next().is_some(),
        Strategy::Slices(_) => tested.any(|expr| ranks.contains(&expr.func)),
        Strategy::Head(_) => false,
    }
}

/// Rows between two checkpoints. A change of a running aggregate looks at about as many.
const CHECKPOINT_ROWS: usize = 32;
/// If more than one in this many rows have changed, all rows cost less than the slices.
const ROWS_PER_CHANGE_MIN: usize = 32;

struct Windows {
    shape: Shape,
    /// Whether rows arrive with order keys.
    is_presorted: bool,
    packer: RowPacker,
}

/// What is the same for all partitions.
struct Shape {
    plan: WindowPlan,
    order: Rc<[ColumnOrder]>,
    extent: Extent,
    strategy: Strategy,
    /// The numbers of the functions that a slice takes from the partition's frames.
    sliding: Vec<usize>,
    checkpoint_rows: usize,
    rows_per_change_min: usize,
    negative_counter: NegativeCounter,
}

/// How a partition follows a few changes.
enum Strategy {
    /// With the prefix of no row.
    Slices(Prefix),
    Head(RankLimit),
    Totals,
    All,
}

/// The state of computing a partition.
enum Phase {
    Searching(Box<Search>),
    Listing(Box<Listing>),
    Computing(Box<Computation>),
    /// These rows lose their values: because of an error, or because they are beyond a rank limit.
    Retracting(Span, Option<SqlError>),
    /// With the error that the partition has instead of values.
    Done(Option<SqlError>),
}

impl Phase {
    fn heap_bytes(&self) -> usize {
        match self {
            Phase::Listing(listing) => listing.heap_bytes(),
            Phase::Computing(work) => work.heap_bytes(),
            Phase::Searching(_) | Phase::Retracting(..) | Phase::Done(_) => 0,
        }
    }
}

impl Shape {
    fn ordered(&self, row: Row) -> Ordered {
        let order = Rc::clone(&self.order);
        Ordered { row, order }
    }

    /// A copy of a packed row that outlasts changes of the partition.
    fn shared(&self, row: RowRef<'_>) -> Rc<Ordered> {
        Rc::new(self.ordered(row.to_row()))
    }

    fn spec(&self) -> Spec<'_> {
        spec(&self.plan)
    }
}

fn spec(plan: &WindowPlan) -> Spec<'_> {
    Spec {
        order_key: &plan.order_key,
        functions: &plan.functions,
    }
}

impl Windows {
    fn new(plan: &WindowPlan, above: Option<&Mfp>, negative_counter: NegativeCounter) -> Windows {
        let mut extent = Extent::new(plan);
        let strategy = if let Some(limit) = above.and_then(|mfp| RankLimit::new(plan, mfp)) {
            Strategy::Head(limit)
        } else if totals::applies(plan) {
            Strategy::Totals
        } else {
            let prefix = Prefix::new(spec(plan)).filter(|_| extent.is_limited());
            prefix.map_or(Strategy::All, Strategy::Slices)
        };
        let mut sliding = vec![];
        if matches!(strategy, Strategy::Slices(_)) {
            let numbers = 0..plan.functions.len();
            sliding.extend(numbers.filter(|n| sliding::applies(&plan.functions[*n])));
            extent.omit_context(plan, &sliding);
        }
        Windows {
            shape: Shape {
                plan: plan.clone(),
                order: plan.order_key.clone().into(),
                extent,
                strategy,
                sliding,
                checkpoint_rows: CHECKPOINT_ROWS,
                rows_per_change_min: ROWS_PER_CHANGE_MIN,
                negative_counter,
            },
            is_presorted: false,
            packer: RowPacker::new(),
        }
    }

    /// A row of the trace without its order key.
    fn payload<'a>(&self, row: RowRef<'a>) -> RowRef<'a> {
        if self.is_presorted {
            ordered::payload(row)
        } else {
            row
        }
    }

    fn begin(&mut self, state: &mut Partition, time: T, out: &mut Changes) -> Phase {
        if !state.is_ordinary() {
            return self.all_rows(state);
        }
        match &self.shape.strategy {
            Strategy::Slices(_) => self.next_slice(state),
            Strategy::Head(_) if state.horizon.is_some() => Phase::Done(None),
            Strategy::Head(_) => Phase::Listing(Listing::head()),
            Strategy::Totals => {
                if totals::keep(&self.shape.plan, state, &mut self.packer, time, out) {
                    Phase::Done(None)
                } else {
                    self.all_rows(state)
                }
            }
            Strategy::All => self.all_rows(state),
        }
    }

    fn next_slice(&self, state: &mut Partition) -> Phase {
        match &state.changed {
            None => self.all_rows(state),
            Some(changed) => {
                Search::new(&self.shape, changed).map_or(Phase::Done(None), Phase::Searching)
            }
        }
    }

    /// Starts over. What has been emitted so far is known, so it is corrected where it was wrong.
    fn all_rows(&self, state: &mut Partition) -> Phase {
        state.stop_tracking();
        let is_large = state.rows.len() >= self.shape.rows_per_change_min;
        let (is_tracked, prefix) = match &self.shape.strategy {
            Strategy::Slices(prefix) if is_large => (true, Some(prefix)),
            Strategy::Totals => (is_large, None),
            Strategy::Slices(_) | Strategy::Head(_) | Strategy::All => (false, None),
        };
        state.changed = is_tracked.then(BTreeSet::new);
        Phase::Listing(Listing::all(prefix, state.rows.len()))
    }

    /// Works on a phase, and returns the next one; `None` if the steps end before.
    fn advance(
        &mut self,
        state: &mut Partition,
        phase: &mut Phase,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> Option<Phase> {
        let (shape, packer) = (&self.shape, &mut self.packer);
        Some(match phase {
            Phase::Searching(search) => match search.run(shape, state, steps)? {
                Some(listing) => Phase::Listing(listing),
                None => self.all_rows(state),
            },
            Phase::Listing(listing) => match listing.run(shape, state, steps) {
                Ok(false) => return None,
                Ok(true) if listing.is_usable() => {
                    Phase::Computing(Computation::new(shape, listing.finish(shape)))
                }
                Ok(true) => self.all_rows(state),
                Err(error) => self.failed(state, listing.coverage(), error),
            },
            Phase::Computing(work) => match work.run(shape, state, packer, time, out, steps) {
                Ok(false) => return None,
                Ok(true) => self.computed(state, work),
                Err(error) => self.failed(state, work.slice.coverage, error),
            },
            Phase::Retracting(rest, error) => {
                if !values::retract(shape, &mut state.rows, rest, packer, time, out, steps) {
                    return None;
                }
                Phase::Done(error.take())
            }
            Phase::Done(error) => Phase::Done(error.take()),
        })
    }

    fn computed(&self, state: &mut Partition, work: &Computation) -> Phase {
        let last = &work.slice.last;
        let before = state.last_emitted.take();
        if matches!(self.shape.strategy, Strategy::Head(_)) {
            state.last_emitted.clone_from(last);
        }
        match work.slice.coverage {
            Coverage::All => Phase::Done(None),
            Coverage::Changes => self.next_slice(state),
            Coverage::Head if before <= *last => Phase::Done(None),
            Coverage::Head => {
                let start = last.clone().map_or(Bound::Unbounded, Bound::Excluded);
                let end = before.map_or(Bound::Unbounded, Bound::Included);
                Phase::Retracting((start, end), None)
            }
        }
    }

    fn failed(&self, state: &mut Partition, coverage: Coverage, error: SqlError) -> Phase {
        match coverage {
            Coverage::Changes | Coverage::Head => self.all_rows(state),
            Coverage::All => {
                state.stop_tracking();
                state.last_emitted = None;
                state.prefixes = Prefixes::default();
                Phase::Retracting((Bound::Unbounded, Bound::Unbounded), Some(error))
            }
        }
    }
}

impl GroupLogic for Windows {
    type State = Partition;

    // Under a rank limit, a loaded state may have emitted other rows beyond the limit than the
    // original one. That does no harm, because the consumer drops them.
    fn apply_row(&mut self, state: &mut Partition, row: RowRef<'_>, diff: WideDiff) {
        let row = self.payload(row).to_row();
        let may_fail =
            matches!(&self.shape.strategy, Strategy::Head(limit) if limit.may_overflow(&row));
        let row = self.shape.ordered(row);
        state.frames.update(&self.shape, &row, diff);
        state.update(row, diff, may_fail);
        let changes_max = state.rows.len() / self.shape.rows_per_change_min;
        if let Some(changed) = state.changed.take_if(|rows| rows.len() > changes_max) {
            free(changed);
        }
    }

    fn emit(&mut self, key: &Row, state: &mut Partition, time: T, out: &mut Changes) {
        self.emit_part(key, state, time, out, &mut usize::MAX.clone());
    }

    fn emit_part(
        &mut self,
        _: &Row,
        state: &mut Partition,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        let mut phase = match state.work.take() {
            Some(phase) => *phase,
            None => {
                let before = out.oks.len();
                let phase = self.begin(state, time, out);
                *steps = steps.saturating_sub(1 + out.oks.len() - before);
                phase
            }
        };
        let error = loop {
            match self.advance(state, &mut phase, time, out, steps) {
                Some(Phase::Done(error)) => break error,
                Some(next) => phase = next,
                None => {
                    state.work = Some(Box::new(phase));
                    return false;
                }
            }
        };
        if error != state.error {
            if let Some(old) = &state.error {
                out.push_err(old, time, -WideDiff::ONE);
            }
            if let Some(new) = &error {
                out.push_err(new, time, WideDiff::ONE);
            }
            state.error = error;
        }
        true
    }

    fn heap_bytes(state: &Partition) -> usize {
        state.heap_bytes()
    }

    fn is_removable(state: &Partition) -> bool {
        state.rows.is_empty()
    }
}
