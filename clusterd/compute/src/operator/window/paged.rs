//! Partitions that do not fit in memory.
//!
//! Such a partition keeps neither its rows nor their values, but only an *outline*: where each page of some
//! hundred rows begins, which rows around it its values depend on, and a checkpoint for the rows before those
//! (`outline.rs`). A change marks the pages that read it. A *sweep* then computes these pages twice from the
//! trace, without the changes and with them, and emits the difference (`sweep.rs`). So the trace must have the
//! rows in the order of the window.
//!
//! ```text
//! max(v) OVER (ORDER BY t), and 4 is new; each page shows its checkpoint
//!
//! [-: 1 7 2] [7: 3 5 1] [7: 6 9 2]       old: 3 5 1 get 7 7 7
//! [-: 1 7 2] [7: 3 4 5 1] [7: 6 9 2]     new: 3 4 5 1 get 7 7 7 7, and the next checkpoint stays
//! ```
//!
//! A partition becomes paged when it outgrows its share of the budget, or when the cache must free memory. Its
//! outline is empty at first, so the first sweep covers all rows. A sweep gives up where an ordinary partition
//! would compute all its rows, as at an error. The partition then returns to memory (`reload.rs`).

mod bounds;
mod excerpt;
mod outline;
mod reload;
mod sweep;
#[cfg(test)]
mod tests;

use super::extent::Extent;
use super::order::Ordered;
use super::partition::Partition;
use super::{Shape, Strategy, Windows, spec, totals};
use crate::data::ordered::OrderKey;
use crate::data::types::{T, WideDiff};
use crate::operator::groups::{GroupLogic, StoredRows};
use crate::operator::outputs::Changes;
use crate::pace::Stall;
use bounds::{BoundedRows, Bounds};
use outline::Outline;
use plan::lir::WindowPlan;
use plan::window::{PARTITION_ROWS_MAX, Prefix};
use reload::Reload;
use repr::{Diff, Row, RowRef};
use sweep::Sweep;

/// A page has up to twice as many rows, unless its frames are wider. Copies of a row count, but stay in one page.
const PAGE_ROWS: usize = 512;
/// A smaller partition is loaded about as quickly as a page is computed twice.
const PAGED_ROWS_MIN: usize = if cfg!(test) { 4 } else { 4 * PAGE_ROWS };
/// The memory that a row needs for its values, and while all rows are computed.
const COMPUTED_ROW_BYTES: usize = 100;

/// Whether the partitions of a window may be paged: no function needs all their rows.
pub(super) fn applies(plan: &WindowPlan) -> bool {
    let extent = Extent::new(plan);
    let are_all_peers = plan.order_key.is_empty() && extent.has_peers();
    !totals::applies(plan)
        && Prefix::new(spec(plan)).is_some()
        && extent.is_limited()
        && !are_all_peers
}

pub(super) struct PagedWindows {
    windows: Windows,
    paged_shape: PagedShape,
    /// Returns the size from which a partition is paged.
    bytes_max: Box<dyn Fn() -> usize>,
}

/// The properties that all paged partitions of a window share, beside their [`Shape`].
struct PagedShape {
    /// This extent includes the frames of sliding functions, which the shape's leaves out.
    extent: Extent,
    /// The prefix of no row.
    empty: Prefix,
    page_rows: usize,
}

pub(super) enum State {
    InMemory(Partition),
    Paged(Box<PagedPartition>),
    Reloading(Box<Reload>),
    /// In memory until the cause is gone for which a sweep has given up.
    Pinned(Partition),
}

pub(super) struct PagedPartition {
    outline: Outline,
    bounds: Bounds,
    /// The sum of the counts of all rows.
    copies: WideDiff,
    /// Set while changes are being emitted.
    sweep: Option<Sweep>,
}

/// The reason for which a sweep returns before its end.
enum Interruption {
    OutOfSteps,
    Stall(Stall),
    /// The partition may have an error, or cannot be computed page by page.
    Irregularity,
}

impl From<Stall> for Interruption {
    fn from(stall: Stall) -> Interruption {
        Interruption::Stall(stall)
    }
}

impl Default for State {
    fn default() -> State {
        State::InMemory(Partition::default())
    }
}

impl State {
    /// The partition and its number of copies, if it is in memory and may leave it.
    fn pageable(&self) -> Option<(&Partition, Diff)> {
        let State::InMemory(partition) = self else {
            return None;
        };
        let may_leave = partition.size() >= PAGED_ROWS_MIN && partition.error.is_none();
        Some((
            partition,
            partition.ordinary_copies().filter(|_| may_leave)?,
        ))
    }

    /// Drops the rows of a large partition. Changes that have not been emitted are found by the first sweep.
    fn page(&mut self) {
        if let Some((_, copies)) = self.pageable() {
            *self = State::Paged(Box::new(PagedPartition {
                outline: Outline::default(),
                bounds: Bounds::default(),
                copies: copies.into(),
                sweep: None,
            }));
        }
    }
}

impl PagedWindows {
    /// For a plan to which this [`applies`].
    pub fn new(windows: Windows, bytes_max: impl Fn() -> usize + 'static) -> PagedWindows {
        let plan = &windows.shape.plan;
        PagedWindows {
            paged_shape: PagedShape {
                extent: Extent::new(plan),
                empty: Prefix::new(spec(plan)).expect("the window can be paged"),
                page_rows: PAGE_ROWS,
            },
            windows,
            bytes_max: Box::new(bytes_max),
        }
    }

    fn sweep(
        &mut self,
        paged: &mut PagedPartition,
        rows: &dyn StoredRows,
        (time, out): (T, &mut Changes),
        steps: &mut usize,
    ) -> Result<(), Interruption> {
        if paged.copies.get() > PARTITION_ROWS_MAX as i128 {
            return Err(Interruption::Irregularity);
        }
        let sweep = paged.sweep.get_or_insert_with(Sweep::default);
        let bounds = &paged.bounds;
        let rows = BoundedRows { rows, bounds };
        sweep.run(&mut paged.outline, &mut self.work(&rows, time, out, steps))?;
        paged.bounds.tighten(std::mem::take(sweep).found_bounds());
        paged.sweep = None;
        Ok(())
    }

    /// Whether an emitted partition has nothing at which a sweep would give up.
    fn is_regular(&self, partition: &Partition) -> bool {
        match self.windows.shape.strategy {
            // Offsets beyond the limit have not been compared.
            Strategy::Head(_) => {
                partition.error.is_none()
                    && partition.is_ordinary()
                    && !self.paged_shape.extent.has_reaches()
            }
            // Changes are tracked only while there is no error, and RANGE offsets are monotonic.
            Strategy::Slices(_) | Strategy::Totals | Strategy::All => partition.changed.is_some(),
        }
    }

    fn work<'a>(
        &'a mut self,
        rows: &'a dyn StoredRows,
        time: T,
        out: &'a mut Changes,
        steps: &'a mut usize,
    ) -> WorkPiece<'a> {
        WorkPiece {
            windows: &mut self.windows,
            paged_shape: &self.paged_shape,
            rows,
            time,
            out,
            steps,
        }
    }
}

/// The arguments of one piece of work on a paged partition.
struct WorkPiece<'a> {
    windows: &'a mut Windows,
    paged_shape: &'a PagedShape,
    rows: &'a dyn StoredRows,
    time: T,
    out: &'a mut Changes,
    steps: &'a mut usize,
}

impl WorkPiece<'_> {
    fn shape(&self) -> &Shape {
        &self.windows.shape
    }

    fn take_step(&mut self) -> Result<(), Interruption> {
        *self.steps = self.steps.checked_sub(1).ok_or(Interruption::OutOfSteps)?;
        Ok(())
    }
}

/// A row as the trace has it (see `presorting`).
fn stored_row(row: &Ordered) -> Row {
    if row.order.is_empty() {
        return row.row.clone();
    }
    let mut key = OrderKey::default();
    key.begin(0);
    for term in &*row.order {
        key.push(&row.row.column(term.column), term.desc, term.nulls_last);
    }
    key.finish_row(row.row.as_ref())
}

impl GroupLogic for PagedWindows {
    type State = State;

    fn apply_row(&mut self, state: &mut State, row: RowRef<'_>, diff: WideDiff) {
        match state {
            State::InMemory(partition) => {
                self.windows.apply_row(partition, row, diff);
                let size = partition.size();
                if size >= PAGED_ROWS_MIN
                    && partition.rows.heap_bytes() + size * COMPUTED_ROW_BYTES > (self.bytes_max)()
                {
                    state.page();
                }
            }
            State::Paged(paged) => {
                paged.copies += diff;
                paged.bounds.include(row);
                let shared = || self.windows.shape.shared(self.windows.payload(row));
                paged.outline.note_change(shared);
            }
            State::Pinned(partition) => self.windows.apply_row(partition, row, diff),
            State::Reloading(_) => unreachable!("a reload ends before the next change"),
        }
    }

    fn settle(&mut self, _: &Row, state: &mut State) -> bool {
        matches!(state, State::Paged(_))
    }

    fn emit_stored(
        &mut self,
        state: &mut State,
        rows: &dyn StoredRows,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> Result<bool, Stall> {
        loop {
            let progress = match state {
                State::InMemory(_) | State::Pinned(_) => return Ok(true),
                State::Paged(paged) => self.sweep(paged, rows, (time, out), steps),
                State::Reloading(reload) => reload
                    .run(&mut self.work(rows, time, out, steps))
                    .map(|partition| *state = State::Pinned(partition)),
            };
            match (progress, &mut *state) {
                (Ok(()), _) => return Ok(true),
                (Err(Interruption::OutOfSteps), _) => return Ok(false),
                (Err(Interruption::Stall(stall)), _) => return Err(stall),
                (Err(Interruption::Irregularity), State::Paged(paged)) => {
                    let undo = paged.sweep.take().and_then(Sweep::undo);
                    *state = State::Reloading(Box::new(Reload::new(undo)));
                }
                (Err(Interruption::Irregularity), _) => {
                    unreachable!("these rows have been computed before")
                }
            }
        }
    }

    fn emit(&mut self, key: &Row, state: &mut State, time: T, out: &mut Changes) {
        self.emit_part(key, state, time, out, &mut usize::MAX.clone());
    }

    fn emit_part(
        &mut self,
        key: &Row,
        state: &mut State,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        let (State::InMemory(partition) | State::Pinned(partition)) = state else {
            return true;
        };
        let is_done = self.windows.emit_part(key, partition, time, out, steps);
        if is_done
            && let State::Pinned(partition) = state
            && self.is_regular(partition)
        {
            *state = State::InMemory(std::mem::take(partition));
        }
        is_done
    }

    fn unload(state: &mut State) {
        state.page();
    }

    fn unloadable_bytes(state: &State) -> usize {
        state
            .pageable()
            .map_or(0, |(partition, _)| partition.heap_bytes())
    }

    fn eviction_cost(state: &State) -> usize {
        match state {
            State::Paged(paged) => paged.copies.get() as usize * COMPUTED_ROW_BYTES,
            State::InMemory(_) | State::Reloading(_) | State::Pinned(_) => Self::heap_bytes(state),
        }
    }

    fn heap_bytes(state: &State) -> usize {
        match state {
            State::InMemory(partition) | State::Pinned(partition) => partition.heap_bytes(),
            State::Paged(paged) => {
                let sweep = paged.sweep.as_ref().map_or(0, Sweep::heap_bytes);
                size_of::<PagedPartition>()
                    + paged.outline.heap_bytes()
                    + paged.bounds.heap_bytes()
                    + sweep
            }
            State::Reloading(reload) => reload.heap_bytes(),
        }
    }

    fn is_removable(state: &State) -> bool {
        match state {
            State::InMemory(partition) | State::Pinned(partition) => partition.rows.is_empty(),
            State::Paged(paged) => paged.copies == WideDiff::ZERO,
            State::Reloading(_) => false,
        }
    }
}
