//! One stage of a delta join: each change of a stream is joined with an arrangement as of the
//! change's own time.
//!
//! A change waits until the arrangement is complete for its time, is matched, and is then
//! forgotten. Later changes of the arrangement produce nothing here: the path of that input
//! produces their matches. So a half join is not a join by itself, and is correct only as a part of
//! a delta join (see `join`). The arrangement's compaction is held back so that updates before a
//! waiting change remain distinguishable from those that it must not see.
//!
//! ```text
//! arrangement:  (k, x) at 3, (k, y) at 5, (k, z) at 7
//! change:       (k, a) at 5
//!
//! Ties::Included:  (k, a, x) and (k, a, y) at 5
//! Ties::Excluded:  (k, a, x) at 5
//! ```
//!
//! Changes that are due together are consolidated before their lookups. The stream has only the
//! columns that the view needs, so the two halves of an update of another column cancel.

use super::arrange::Arrangement;
use super::row_mfp::{ApplyToUpdate, RowMfp};
use super::sorted_input::SortedInput;
use crate::data::types::*;
use crate::operator::channel::{self, KeyedRows};
use crate::operator::outputs::{Capabilities, Changes, Outputs};
use crate::pace::{SchedulerHandle, Slice, Stall};
use crate::trace::batch::SortedCursor;
use crate::trace::batcher::Batcher;
use crate::trace::chunks::ChunkPairs;
use crate::trace::cursor::MergingCursor;
use crate::trace::footprint::Footprint;
use crate::trace::resources::Resources;
use crate::trace::{RowBatch, RowTrace, batches_of};
use differential_dataflow::trace::{Cursor, Navigable, TraceReader};
use repr::RowPacker;
use std::rc::Rc;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::progress::frontier::AntichainRef;

/// Which of the arrangement's updates a change at time `t` is joined with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ties {
    /// Updates at times up to and including `t`.
    Included,
    /// Updates at times before `t`.
    Excluded,
}

impl Ties {
    #[inline]
    fn sees(self, theirs: T, ours: T) -> bool {
        match self {
            Ties::Included => theirs <= ours,
            Ties::Excluded => theirs < ours,
        }
    }

    /// The first time whose changes are joined with an update at `theirs`.
    fn first_to_see(self, theirs: T) -> T {
        match self {
            Ties::Included => theirs,
            Ties::Excluded => theirs.saturating_add(1),
        }
    }

    /// The time up to which the arrangement may be compacted while changes from `time` on are still
    /// to be joined.
    fn hold(self, time: T) -> T {
        match self {
            Ties::Included => time,
            Ties::Excluded => time.saturating_sub(1),
        }
    }
}

/// Matches per activation, even within a key, so that downstream operators can consume them.
const MATCHES_PER_ACTIVATION: usize = 1 << 16;
/// Changes and matches processed between two clock checks.
const PIECE: usize = 1 << 9;
/// Bytes of output that count as one match.
const BYTES_PER_MATCH: usize = 256;

/// Joins each change of the stream with the arrangement. `closure` is applied to (key, rest of the
/// stream's row, rest of the row looked up).
///
/// Relies on the total order of time: an output has the time of the stream's change.
pub fn half_join<'s>(
    stream: KeyedRows<'s>,
    lookup: &Arrangement<'s>,
    ties: Ties,
    closure: RowMfp,
    as_of: T,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Option<Rows<'s>>) {
    let (scope, can_fail) = (stream[0].scope(), closure.can_fail());
    let mut builder = OperatorBuilder::new(name.to_owned(), scope);
    let address = builder.operator_info().address;
    let mut input = channel::new_input(&mut builder, stream);
    let mut batches = builder.new_input(lookup.arranged.stream.clone(), channel::local());
    let (mut outputs, rows, errs) = Outputs::new(&mut builder);
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let resources = Resources::new(footprint, scope, &address);
    let mut join = HalfJoin {
        input: SortedInput::new(Batcher::new(&resources)),
        trace: Some(lookup.arranged.trace.clone()),
        as_of,
        current: None,
        matching: Matching {
            ties,
            closure,
            advance: lookup.advance,
            key: RowPacker::new(),
        },
        resources,
    };
    builder.build(move |_| {
        move |frontiers| {
            batches.for_each(|_, batches| batches.clear());
            join.input.inbox().receive(&mut input);
            let (coming, complete_to) = (frontiers[0].frontier(), frontiers[1].frontier());
            let progress = join.resume_work(
                complete_to.first().copied(),
                &mut scheduler.begin(),
                &mut outputs,
            );
            scheduler.end(progress == Err(Stall::OutOfTime));
            join.input.account_memory();
            join.allow_compaction(coming, complete_to);
        }
    });
    (rows, can_fail.then_some(errs))
}

struct HalfJoin {
    input: SortedInput,
    /// `None` when no more changes will come.
    trace: Option<RowTrace>,
    as_of: T,
    /// The changes that are being joined, with the batches that the trace had when they became due.
    current: Option<(Capabilities, ChunkPairs, Option<Walk>)>,
    matching: Matching,
    resources: Resources,
}

impl HalfJoin {
    /// The arrangement is complete before `complete_to`.
    fn resume_work(
        &mut self,
        complete_to: Option<T>,
        slice: &mut Slice<'_>,
        outputs: &mut Outputs,
    ) -> Result<(), Stall> {
        if self.resources.is_dropped() {
            self.input.discard();
            (self.current, self.trace) = (None, None);
            return Ok(());
        }
        let ties = self.matching.ties;
        // The arrangement has no update before `as_of`.
        self.input.sort(ties.first_to_see(self.as_of), slice)?;
        let mut matches = 0;
        while matches < MATCHES_PER_ACTIVATION {
            match &mut self.current {
                None => {
                    let upper = complete_to.map(|time| ties.first_to_see(time));
                    let Some((mut capability, first, batch)) =
                        self.input.next_batch(upper, slice)?
                    else {
                        return Ok(());
                    };
                    // Matching can take long, and reads of earlier times must not wait for it.
                    capability.downgrade(&first);
                    let trace = self.trace.as_ref().expect("it is kept while changes wait");
                    let pairs = ChunkPairs::new([vec![batch], batches_of(trace)], &self.resources);
                    self.current = Some((capability, pairs, None));
                }
                Some((capability, _, Some(walk))) if !walk.is_done() => {
                    slice.next_piece()?;
                    let mut out = Changes::default();
                    matches += walk.resume_work(&mut self.matching, &mut out);
                    outputs.send(capability, out);
                }
                Some((_, pairs, walk)) => match pairs.next_pair()? {
                    Some(pair) => *walk = Some(Walk::new(pair)),
                    None => self.current = None,
                },
            }
        }
        Err(Stall::OutOfTime)
    }

    fn allow_compaction(&mut self, coming: AntichainRef<'_, T>, complete_to: AntichainRef<'_, T>) {
        let earliest = coming.iter().copied().chain(self.input.earliest()).min();
        match earliest.zip(self.trace.as_mut()) {
            Some((time, trace)) => {
                let hold = self.matching.ties.hold(time.max(self.as_of));
                trace.set_logical_compaction(AntichainRef::new(&[hold]));
                trace.set_physical_compaction(complete_to);
            }
            None => self.trace = None,
        }
    }
}

/// How changes are joined.
struct Matching {
    ties: Ties,
    closure: RowMfp,
    advance: T,
    /// The columns of the key that is being matched.
    key: RowPacker,
}

/// The rest of a join of a chunk of changes with a chunk of the arrangement.
struct Walk {
    changes: RowBatch,
    change: SortedCursor,
    batches: Vec<RowBatch>,
    cursor: MergingCursor,
    /// Whether both cursors are at the same key.
    is_at_key: bool,
    /// The times and differences of the current change that are still to be joined, the next one last.
    updates: Vec<(T, WideDiff)>,
}

impl Walk {
    fn new([mut changes, batches]: [Vec<RowBatch>; 2]) -> Walk {
        let changes = changes
            .pop()
            .expect("the chunks of one batch are single batches");
        let mut cursor = MergingCursor::new(&batches);
        cursor.open_next(&batches);
        Walk {
            change: changes.cursor(),
            changes,
            batches,
            cursor,
            is_at_key: false,
            updates: vec![],
        }
    }

    fn is_done(&self) -> bool {
        !self.change.key_valid(&self.changes) || !self.cursor.has_values()
    }

    /// Produces some matches; returns their approximate number.
    fn resume_work(&mut self, matching: &mut Matching, out: &mut Changes) -> usize {
        let mut effort = 0;
        while effort < PIECE && !out.ends_piece() && !self.is_done() {
            effort += 1;
            let Walk {
                changes,
                change,
                batches,
                cursor,
                is_at_key,
                updates,
            } = self;
            if !*is_at_key {
                let key = change.key(changes);
                if cursor.key(batches) < Some(key) {
                    cursor.open_listed(batches, &changes.keys, change.key_index());
                }
                match cursor.key(batches) {
                    Some(found) if found == key => {
                        key.decode(&mut matching.key);
                        *is_at_key = true;
                    }
                    Some(later) => change.seek_key(changes, later),
                    None => {}
                }
                continue;
            }
            if updates.is_empty() {
                change.map_times(changes, |time, diff| updates.push((*time, *diff)));
            }
            effort += self.match_value(matching, out);
            self.step();
        }
        effort
    }

    /// Joins the current update with the next value; returns the effort for a wide row.
    fn match_value(&mut self, matching: &mut Matching, out: &mut Changes) -> usize {
        let ((time, diff), mut sum) = (self.updates[self.updates.len() - 1], WideDiff::ZERO);
        let value = self.cursor.take_value(&self.batches, |_, theirs, count| {
            if matching.ties.sees(theirs.max(matching.advance), time) {
                sum += count;
            }
        });
        if sum == WideDiff::ZERO {
            return 0;
        }
        let parts = [
            matching.key.as_row_ref(),
            self.change.val(&self.changes),
            value,
        ];
        matching.closure.apply(&parts, time, sum * diff, out) / BYTES_PER_MATCH
    }

    /// After the last value of the arrangement's key, moves to the next update, change or key.
    fn step(&mut self) {
        if self.cursor.has_values() {
            return;
        }
        self.cursor.rewind_values(&self.batches);
        self.updates.pop();
        if self.updates.is_empty() {
            self.change.step_val(&self.changes);
            if !self.change.val_valid(&self.changes) {
                self.change.step_key(&self.changes);
                self.is_at_key = false;
            }
        }
    }
}
