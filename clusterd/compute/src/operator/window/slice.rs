//! Cuts the slice of a partition that has to be computed because of a changed row.
//!
//! The *targets* of a slice get new values: the changed row, and the rows that may read it. The
//! *context* on both sides holds the rows that the targets read. [`Search`] walks back from the
//! first changed row to where the slice begins; [`Listing`] walks forward from there. A further
//! changed row that it meets extends the slice, so the slices of one time hardly overlap.
//!
//! ```text
//! sum(v) OVER (ORDER BY t ROWS 2 PRECEDING), and row 5 is new
//!
//! 1 2 [ 3 4 ( 5 6 7 ) ] 8 9          [ slice ( targets ) ]
//! ```
//!
//! Ranks and frames from UNBOUNDED PRECEDING depend on all earlier rows. For them some rows have a
//! *checkpoint*, the [`Prefix`] before the row. A slice begins at a checkpoint. Every row behind a
//! change counts as changed, until a checkpoint is equivalent to what it was: then the change has
//! no further effect on these functions.
//!
//! ```text
//! max(v) OVER (ORDER BY t), and 4 is new; | is a checkpoint
//!
//! 1 7 [| 2 ( 4 3 ) ] | 5 9           the second checkpoint is still 7
//! ```
//!
//! The rows between a target and the nearest change are the same before and after, so one walk
//! finds the readers of an inserted and of a deleted row. It needs monotonic RANGE offsets. Each
//! changed row is compared with its neighbours for that, and if it fails, all rows are computed.

use super::extent::{Margin, Side};
use super::order::Ordered;
use super::partition::{Partition, Prefixes, free, position_of, shared_bytes, start_of};
use super::values::take_step;
use super::{Shape, Strategy};
use crate::data::types::WideDiff;
use plan::guarded;
use plan::window::{self, Evaluation, PARTITION_ROWS_MAX, Prefix, partition_too_large};
use repr::{Row, RowRef, SqlError, SqlState};
use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::rc::Rc;

/// Which rows are the targets of a slice.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Coverage {
    All,
    /// Those within a rank limit.
    Head,
    /// Those around changed rows.
    Changes,
}

/// Consecutive rows of a partition.
pub(super) struct Slice {
    pub coverage: Coverage,
    /// The first target; `None`: the first row of the partition.
    pub first: Option<Rc<Ordered>>,
    /// The last target; `None`: the partition has no rows.
    pub last: Option<Rc<Ordered>>,
    /// The rows in order, each copy by itself.
    positions: Vec<Rc<Ordered>>,
    /// The positions of the targets, and of the rows between them.
    pub targets: Range<usize>,
    /// Of the rows in `positions`.
    pub heap_bytes: usize,
}

impl Slice {
    pub fn row_at(&self, position: usize) -> &Row {
        &self.positions[position].row
    }
}

impl window::Partition for Slice {
    fn count(&self) -> usize {
        self.positions.len()
    }

    fn row(&self, position: usize) -> RowRef<'_> {
        self.positions[position].row.as_ref()
    }
}

impl Drop for Slice {
    fn drop(&mut self) {
        free(std::mem::take(&mut self.positions));
    }
}

/// Where a walk is that leads away from a changed row.
enum Zone {
    /// No changed row has been met yet.
    Leading,
    /// At a changed row, or behind one that still has an effect on the prefix.
    Changed,
    Readers(Margin),
    Context(Margin),
    Outside,
}

impl Zone {
    /// Moves on to an unchanged row. `target` is the nearest target so far.
    fn pass(
        &mut self,
        shape: &Shape,
        side: Side,
        target: &Rc<Ordered>,
        row: &Rc<Ordered>,
        copies: usize,
    ) {
        if let Zone::Readers(margin) = self
            && !margin.admits(&shape.extent, row, copies)
        {
            *self = Zone::Context(Margin::context(&shape.extent, target, side));
        }
        if let Zone::Context(margin) = self
            && copies > 0
            && !margin.admits(&shape.extent, row, copies)
        {
            *self = Zone::Outside;
        }
    }

    fn has_targets(&self) -> bool {
        matches!(self, Zone::Changed | Zone::Readers(_))
    }
}

/// The walk back from the first changed row.
pub(super) struct Search {
    zone: Zone,
    first_target: Rc<Ordered>,
    /// The first row of the slice so far.
    start: Rc<Ordered>,
    /// Whether the slice can begin with the checkpoint of `start`.
    has_checkpoint: bool,
}

impl Search {
    /// `None` if no row has changed.
    pub fn new(shape: &Shape, changed: &BTreeSet<Rc<Ordered>>) -> Option<Box<Search>> {
        let first = changed.first()?;
        Some(Box::new(Search {
            zone: Zone::Readers(Margin::earlier_readers(&shape.extent, first, changed)),
            first_target: Rc::clone(first),
            start: Rc::clone(first),
            has_checkpoint: false,
        }))
    }

    /// `None` if the steps end before; `Some(None)` if the partition cannot be cut.
    pub fn run(
        &mut self,
        shape: &Shape,
        state: &Partition,
        steps: &mut usize,
    ) -> Option<Option<Box<Listing>>> {
        let Strategy::Slices(empty) = &shape.strategy else {
            return Some(None);
        };
        let mut prefix = Some(empty);
        let earlier = (Bound::Unbounded, Bound::Excluded(Rc::clone(&self.start)));
        let mut checkpoints = state.prefixes.rows(earlier).rev().peekable();
        for entry in state.rows.before(position_of(&state.rows, &self.start)) {
            let row = &shape.shared(entry.row);
            if !take_step(steps) {
                return None;
            }
            if !shape.extent.is_monotonic(row, &self.start) {
                return Some(None);
            }
            let copies = usize::try_from(entry.count.get()).unwrap_or(0);
            (self.zone).pass(shape, Side::Before, &self.first_target, row, copies);
            if self.zone.has_targets() {
                self.first_target = Rc::clone(row);
            } else if matches!(self.zone, Zone::Outside) {
                if !empty.is_needed() {
                    break;
                }
                if self.has_checkpoint {
                    prefix = state.prefixes.get(&self.start);
                    break;
                }
            }
            self.start = Rc::clone(row);
            self.has_checkpoint = checkpoints.next_if_eq(&row).is_some();
        }
        Some(prefix.map(|prefix| {
            let mut listing = Listing::new(Coverage::Changes, Some(prefix));
            listing.from = Bound::Included(Rc::clone(&self.start));
            listing.slice.first = Some(Rc::clone(&self.first_target));
            listing
        }))
    }
}

/// The walk forward over a slice. It renews the checkpoints that it passes.
pub(super) struct Listing {
    slice: Slice,
    /// The rows that have not been passed.
    from: Bound<Rc<Ordered>>,
    zone: Zone,
    /// Of the rows before the slice, if a function needs it.
    initial: Option<Prefix>,
    checkpoints: Option<Checkpoints>,
    /// Under a rank limit: the groups of peers so far.
    groups: usize,
    /// False: RANGE offsets are not monotonic, or a prefix has an error.
    is_regular: bool,
}

struct Checkpoints {
    prefix: Prefix,
    /// So many positions of the slice are in the prefix.
    pushed: usize,
    /// The position of the last checkpoint.
    last: usize,
}

impl Listing {
    /// Of a whole partition with about this many rows. It gets checkpoints if there is a prefix.
    pub fn all(empty: Option<&Prefix>, rows: usize) -> Box<Listing> {
        let mut listing = Listing::new(Coverage::All, empty);
        listing.slice.positions.reserve(rows);
        listing
    }

    pub fn head() -> Box<Listing> {
        Listing::new(Coverage::Head, None)
    }

    fn new(coverage: Coverage, prefix: Option<&Prefix>) -> Box<Listing> {
        Box::new(Listing {
            slice: Slice {
                coverage,
                first: None,
                last: None,
                positions: vec![],
                targets: 0..0,
                heap_bytes: 0,
            },
            from: Bound::Unbounded,
            zone: Zone::Leading,
            initial: prefix.cloned(),
            checkpoints: prefix.filter(|p| p.is_needed()).map(|prefix| Checkpoints {
                prefix: prefix.clone(),
                pushed: 0,
                last: 0,
            }),
            groups: 0,
            is_regular: true,
        })
    }

    pub fn coverage(&self) -> Coverage {
        self.slice.coverage
    }

    pub fn heap_bytes(&self) -> usize {
        self.slice.heap_bytes
    }

    /// False: all rows have to be listed instead.
    pub fn is_usable(&self) -> bool {
        self.is_regular || self.coverage() == Coverage::All
    }

    /// The slice, and an evaluation that begins at its first target.
    pub fn finish(&mut self, shape: &Shape) -> (Slice, Evaluation) {
        let slice = Slice {
            coverage: self.slice.coverage,
            first: self.slice.first.take(),
            last: self.slice.last.take(),
            positions: std::mem::take(&mut self.slice.positions),
            targets: self.slice.targets.clone(),
            heap_bytes: std::mem::take(&mut self.slice.heap_bytes),
        };
        let evaluation = match self.initial.take() {
            Some(prefix) => Evaluation::resume(shape.spec(), prefix, slice.targets.start),
            None => Evaluation::new(shape.spec()),
        };
        (slice, evaluation)
    }

    /// Lists the rows, and takes them out of the changed ones; false if the steps end before.
    pub fn run(
        &mut self,
        shape: &Shape,
        state: &mut Partition,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let first_checkpoint =
            |prefixes: &Prefixes, from| prefixes.rows((from, Bound::Unbounded)).next().cloned();
        let mut next_checkpoint = first_checkpoint(&state.prefixes, self.from.clone());
        for entry in state.rows.after(start_of(&state.rows, &self.from)) {
            let row = &shape.shared(entry.row);
            if !self.extend_prefix(shape, steps) || *steps == 0 {
                return Ok(false);
            }
            if let Bound::Excluded(previous) = &self.from {
                self.is_regular &= shape.extent.is_monotonic(previous, row);
            }
            if !self.is_usable() {
                break;
            }
            let copies = self.copies(shape, entry.count)?;
            *steps = steps.saturating_sub(copies.max(1));
            let has_checkpoint = next_checkpoint.as_ref() == Some(row);
            if has_checkpoint {
                next_checkpoint =
                    first_checkpoint(&state.prefixes, Bound::Excluded(Rc::clone(row)));
            }
            let is_settled =
                self.renew_checkpoint(shape, row, has_checkpoint, copies, &mut state.prefixes);
            let is_changed = match self.coverage() {
                Coverage::All => true,
                Coverage::Head => self.is_in_head(shape, row, copies),
                Coverage::Changes => state.changed.as_mut().is_some_and(|changed| {
                    changed.first() == Some(row) && changed.pop_first().is_some()
                }),
            };
            if is_changed {
                self.zone = Zone::Changed;
            } else {
                self.pass(shape, row, copies, is_settled);
            }
            if matches!(self.zone, Zone::Outside) {
                if self.coverage() == Coverage::Head {
                    state.horizon = Some(Rc::clone(row));
                }
                break;
            }
            self.push(row, copies);
        }
        if !self.is_regular {
            state.stop_tracking();
        }
        Ok(true)
    }

    fn copies(&self, shape: &Shape, count: WideDiff) -> Result<usize, SqlError> {
        let copies = usize::try_from(count.count()?).map_err(|_| {
            shape.negative_counter.note();
            SqlError::new(
                SqlState::INTERNAL_ERROR,
                "a row of a window has a negative multiplicity",
            )
        })?;
        if copies > PARTITION_ROWS_MAX - self.slice.positions.len() {
            return Err(partition_too_large());
        }
        Ok(copies)
    }

    /// Moves on to an unchanged row. `is_settled`: whether the prefix before it is what it was.
    fn pass(&mut self, shape: &Shape, row: &Rc<Ordered>, copies: usize, is_settled: bool) {
        let Some(target) = &self.slice.last else {
            return;
        };
        if matches!(self.zone, Zone::Changed) && is_settled {
            self.zone = match self.slice.coverage {
                Coverage::Head => {
                    Zone::Context(Margin::context(&shape.extent, target, Side::After))
                }
                Coverage::All | Coverage::Changes => Zone::Readers(Margin::later_readers(target)),
            };
        }
        self.zone.pass(shape, Side::After, target, row, copies);
    }

    fn push(&mut self, row: &Rc<Ordered>, copies: usize) {
        if self.slice.first.as_ref() == Some(row) {
            self.slice.targets.start = self.slice.positions.len();
        }
        if self.zone.has_targets() {
            self.slice.last = Some(Rc::clone(row));
            self.slice.targets.end = self.slice.positions.len() + copies;
        }
        self.slice.heap_bytes += shared_bytes(row) + copies.saturating_sub(1) * size_of_val(row);
        let copies = std::iter::repeat_n(row, copies).map(Rc::clone);
        self.slice.positions.extend(copies);
        self.from = Bound::Excluded(Rc::clone(row));
    }

    fn is_in_head(&mut self, shape: &Shape, row: &Ordered, copies: usize) -> bool {
        let (Strategy::Head(limit), Zone::Leading | Zone::Changed) = (&shape.strategy, &self.zone)
        else {
            return false;
        };
        if copies == 0 {
            return true;
        }
        let positions = &self.slice.positions;
        let is_peer = (positions.last()).is_some_and(|last| shape.extent.are_peers(last, row));
        self.groups += usize::from(!is_peer);
        limit.admits(positions.len() + 1, self.groups, is_peer)
    }

    /// Takes the listed rows into the prefix; false if the steps end before.
    fn extend_prefix(&mut self, shape: &Shape, steps: &mut usize) -> bool {
        let Some(Checkpoints { prefix, pushed, .. }) = &mut self.checkpoints else {
            return true;
        };
        let positions = &self.slice.positions;
        while let Some(row) = positions.get(*pushed) {
            if !take_step(steps) {
                return false;
            }
            let previous = pushed.checked_sub(1).map(|at| positions[at].row.as_ref());
            if guarded(|| prefix.push(shape.spec(), previous, row.row.as_ref())).is_err() {
                (self.is_regular, self.checkpoints) = (false, None);
                break;
            }
            *pushed += 1;
        }
        true
    }

    /// Updates, places or removes the checkpoint of the next row. Returns whether the prefix is
    /// known to be what it was.
    fn renew_checkpoint(
        &mut self,
        shape: &Shape,
        row: &Rc<Ordered>,
        has_checkpoint: bool,
        copies: usize,
        prefixes: &mut Prefixes,
    ) -> bool {
        let Some(checkpoints) = &mut self.checkpoints else {
            if has_checkpoint {
                prefixes.remove(row);
            }
            return true;
        };
        let positions = &self.slice.positions;
        let distance = positions.len() - checkpoints.last;
        let is_due = distance >= shape.checkpoint_rows;
        if !has_checkpoint && !is_due {
            return false;
        }
        let is_boundary = copies > 0
            && (positions.last()).is_none_or(|last| shape.extent.may_separate(last, row));
        let is_equivalent = |old: &Prefix| old.is_equivalent(&checkpoints.prefix, shape.spec());
        let is_settled =
            is_boundary && has_checkpoint && prefixes.get(row).is_some_and(is_equivalent);
        // One that has come close to the last is removed, or checkpoints would become ever denser.
        let is_spaced = positions.is_empty() || 2 * distance >= shape.checkpoint_rows;
        if is_boundary && is_spaced {
            checkpoints.last = positions.len();
            prefixes.insert(row, &checkpoints.prefix);
        } else if has_checkpoint {
            prefixes.remove(row);
        }
        is_settled
    }
}
