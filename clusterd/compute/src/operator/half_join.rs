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

use super::exchange::Exchange;
use crate::data::key::{Key, KeyRef};
use crate::data::shape::key_hash;
use crate::data::types::*;
use crate::operator::arrange::Arrangement;
use crate::operator::inbox::Inbox;
use crate::operator::ok_err::{Changes, demux};
use crate::operator::row_mfp::RowMfp;
use crate::pace::{self, SchedulerHandle};
use differential_dataflow::consolidation::consolidate_updates;
use differential_dataflow::trace::{Cursor, TraceReader};
use repr::{Row, RowPacker, RowRef};
use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};
use std::rc::Rc;
use timely::container::NoopBuilder;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::Operator;
use timely::progress::frontier::Antichain;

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

    /// Whether the arrangement is complete for changes at `time`, given its frontier.
    fn complete(self, frontier: Option<T>, time: T) -> bool {
        match (self, frontier) {
            (_, None) => true,
            (Ties::Included, Some(frontier)) => time < frontier,
            (Ties::Excluded, Some(frontier)) => time <= frontier,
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
const PIECE: usize = 1 << 8;
/// Number of changes sorted together.
const CHUNK: usize = 1 << 10;
/// Bytes of output that count as one match.
const BYTES_PER_MATCH: usize = 256;

/// A change of the stream. Its key is encoded, so that changes sort as the arrangement does.
type Change = ((Key, Row), T, WideDiff);

/// Changes that wait until the arrangement is complete at their time.
#[derive(Default)]
struct Waiting(BTreeMap<T, Changed>);

/// Changes of one time.
#[derive(Default)]
struct Changed {
    /// Each is sorted and consolidated.
    chunks: Vec<Chunk>,
    recent: Vec<Change>,
}

impl Changed {
    fn push(&mut self, update: Change) {
        self.recent.push(update);
        if self.recent.len() >= CHUNK {
            self.end_chunk();
        }
    }

    fn end_chunk(&mut self) {
        let mut chunk = std::mem::take(&mut self.recent);
        consolidate_updates(&mut chunk);
        if !chunk.is_empty() {
            self.chunks.push(Chunk(chunk.into_iter()));
        }
    }
}

impl Waiting {
    fn earliest(&self) -> Option<T> {
        self.0.first_key_value().map(|(time, _)| *time)
    }

    fn take_due(&mut self, is_complete: impl Fn(T) -> bool) -> Ready {
        let mut due = vec![];
        while let Some(entry) = self.0.first_entry()
            && is_complete(*entry.key())
        {
            let mut changed = entry.remove();
            changed.end_chunk();
            due.append(&mut changed.chunks);
        }
        Ready {
            chunks: due.into(),
            first: None,
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let changed = std::mem::take(&mut self.0).into_values();
        pace::discard(changed.flat_map(|changed| changed.chunks));
    }
}

/// Changes ordered by key, because an arrangement is read fastest sequentially.
#[derive(Default)]
struct Ready {
    chunks: BinaryHeap<Chunk>,
    /// The next change, if it has been taken from the chunks.
    first: Option<Change>,
}

/// Never empty.
struct Chunk(std::vec::IntoIter<Change>);

impl Chunk {
    fn first(&self) -> &Change {
        &self.0.as_slice()[0]
    }
}

/// Reversed, because the heap's top is the greatest and must be the chunk with the least change.
impl Ord for Chunk {
    fn cmp(&self, other: &Self) -> Ordering {
        let ((ours, our_time, _), (theirs, their_time, _)) = (self.first(), other.first());
        (theirs, their_time).cmp(&(ours, our_time))
    }
}

impl PartialOrd for Chunk {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Chunk {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Chunk {}

impl Ready {
    fn is_empty(&self) -> bool {
        self.first.is_none() && self.chunks.is_empty()
    }

    /// The next change, with the sum of its diffs in all chunks, which may be zero.
    fn first(&mut self) -> Option<&Change> {
        if self.first.is_none() {
            let (row, time, mut diff) = self.pop()?;
            let is_same = |next: &Change| next.1 == time && next.0 == row;
            while self.chunks.peek().map(Chunk::first).is_some_and(is_same)
                && let Some((_, _, more)) = self.pop()
            {
                diff += more;
            }
            self.first = Some((row, time, diff));
        }
        self.first.as_ref()
    }

    /// Drops the change that `first` has returned.
    fn step(&mut self) {
        self.first = None;
    }

    fn pop(&mut self) -> Option<Change> {
        let mut chunk = self.chunks.peek_mut()?;
        if chunk.0.len() > 1 {
            chunk.0.next()
        } else {
            PeekMut::pop(chunk).0.next()
        }
    }
}

/// Joins each change of the stream with the arrangement. `closure` is applied to (key, rest of the
/// stream's row, rest of the row looked up).
///
/// Relies on the total order of time: an output has the time of the stream's change. When `dropped`
/// is set, waiting changes are discarded.
pub fn half_join<'s>(
    stream: KeyedRows<'s>,
    lookup: &Arrangement<'s>,
    ties: Ties,
    closure: RowMfp,
    as_of: T,
    dropped: Rc<Cell<bool>>,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let mut trace = Some(lookup.arranged.trace.clone());
    let mut matching = Matching {
        ties,
        closure,
        advance: lookup.advance,
        resume: None,
        key: RowPacker::new(),
    };
    let exchange = Exchange(|update: &KeyedUpdate| key_hash(update.0.0.as_ref()));
    let scope = stream.scope();
    let changes = stream.binary_frontier::<_, NoopBuilder<Changes>, _, _, _, _>(
        lookup.arranged.stream.clone(),
        exchange,
        Pipeline,
        name,
        move |capability, info| {
            drop(capability);
            let scheduler =
                SchedulerHandle::new(&info.address, scope.activator_for(Rc::clone(&info.address)));
            let mut inbox = Inbox::default();
            let mut waiting = Waiting::default();
            let mut ready = Ready::default();
            let mut scratch = vec![];
            let mut held: Option<Capability<T>> = None;
            move |(input, input_frontier), (batches, trace_frontier), output| {
                batches.for_each(|_, batches| batches.clear());
                inbox.receive(input);
                if dropped.get() {
                    (waiting, ready, matching.resume) = Default::default();
                    (held, trace) = (None, None);
                }
                let Some(trace_ref) = trace.as_mut() else {
                    inbox.clear();
                    scheduler.end(false);
                    return;
                };
                let complete_to = trace_frontier.frontier().first().copied();
                let mut ship = |out: &mut Changes, held: &Option<Capability<T>>| {
                    if !out.is_empty() {
                        let capability = held.as_ref().expect("held while changes wait");
                        output.session_with_builder(capability).give_container(out);
                        *out = Changes::default();
                    }
                };
                let mut out = Changes::default();
                let mut cursor = None;
                let mut matches = 0;
                let mut slice = scheduler.begin();
                let is_behind = loop {
                    if matches >= MATCHES_PER_ACTIVATION || !slice.may_continue() {
                        break true;
                    }
                    if let Some((capability, updates)) = inbox.next() {
                        if held.as_ref().is_none_or(|h| capability.time() < h.time()) {
                            held = Some(capability.retain(0));
                        }
                        for ((key, rest), time, diff) in updates {
                            let change = ((Key::new(key.as_ref(), &mut scratch), rest), time, diff);
                            waiting.0.entry(time).or_default().push(change);
                        }
                        continue;
                    }
                    if ready.is_empty() {
                        ready = waiting.take_due(|time| ties.complete(complete_to, time));
                        if ready.is_empty() {
                            break false;
                        }
                        // The next chunks start again at the lowest key.
                        cursor = None;
                    }
                    let (cursor, storage) = cursor.get_or_insert_with(|| trace_ref.cursor());
                    matches += matching.resume_work(&mut ready, cursor, storage, &mut out);
                    if out.is_full() {
                        ship(&mut out, &held);
                    }
                };
                ship(&mut out, &held);
                scheduler.end(is_behind);
                if is_behind {
                    return;
                }
                // The capability must cover waiting changes and those at or after the input's
                // frontier.
                let waits = waiting.earliest();
                match waits {
                    Some(time) => {
                        let capability = held.as_mut().expect("held while changes wait");
                        let time = time.max(*capability.time());
                        capability.downgrade(&time);
                    }
                    None => held = None,
                }
                let coming = input_frontier.frontier().first().copied();
                match [waits, coming].into_iter().flatten().min() {
                    Some(time) => {
                        let hold = Antichain::from_elem(ties.hold(time.max(as_of)));
                        trace_ref.set_logical_compaction(hold.borrow());
                        trace_ref.set_physical_compaction(trace_frontier.frontier());
                    }
                    None => trace = None,
                }
            }
        },
    );
    demux(changes, name)
}

/// How changes are joined.
struct Matching {
    ties: Ties,
    closure: RowMfp,
    advance: T,
    /// Where to resume within the next change: the next value to join it with.
    resume: Option<Row>,
    /// The columns of the key that is being matched.
    key: RowPacker,
}

impl Matching {
    /// Produces some matches; returns their approximate number.
    fn resume_work<C>(
        &mut self,
        ready: &mut Ready,
        cursor: &mut C,
        storage: &C::Storage,
        out: &mut Changes,
    ) -> usize
    where
        C: for<'a> Cursor<
                Key<'a> = KeyRef<'a>,
                Val<'a> = RowRef<'a>,
                TimeGat<'a> = &'a T,
                DiffGat<'a> = &'a WideDiff,
            >,
    {
        let mut effort = 0;
        while let Some(((key, rest), time, diff)) = ready.first()
            && effort < PIECE
            && !out.ends_piece()
        {
            effort += 1;
            let (time, diff) = (*time, *diff);
            if diff == WideDiff::ZERO {
                ready.step();
                continue;
            }
            cursor.seek_key(storage, key.as_ref());
            if cursor.get_key(storage) != Some(key.as_ref()) {
                self.resume = None;
                ready.step();
                continue;
            }
            let key = key.as_ref().decode(&mut self.key);
            cursor.rewind_vals(storage);
            if let Some(value) = self.resume.take() {
                cursor.seek_val(storage, value.as_ref());
            }
            while let Some(value) = cursor.get_val(storage) {
                if effort >= PIECE || out.ends_piece() {
                    self.resume = Some(value.to_row());
                    break;
                }
                effort += 1;
                let mut sum = WideDiff::ZERO;
                cursor.map_times(storage, |t, d| {
                    if self.ties.sees((*t).max(self.advance), time) {
                        sum += *d;
                    }
                });
                if sum != WideDiff::ZERO {
                    let before = out.oks.len();
                    let parts = [key, rest.as_ref(), value];
                    self.closure.apply(&parts, time, sum * diff, out);
                    if let Some((row, _, _)) = out.oks.get(before) {
                        effort += row.byte_len() / BYTES_PER_MATCH;
                    }
                }
                cursor.step_val(storage);
            }
            if self.resume.is_none() {
                ready.step();
            }
        }
        effort
    }
}
