//! Turns a stream of keyed updates into the batches of an arrangement.
//!
//! Updates are sorted and packed as they arrive, in *runs*. When the frontier has passed
//! them, the runs are merged in one pass. So no single step is long, and waiting updates take
//! little more memory than the batch that they become.

use crate::data::chunked_vec::ChunkedVec;
use crate::data::types::{KeyedUpdate, T};
use crate::pace::{self, Slice};
use crate::trace::RowBatch;
use crate::trace::batch::{RunMerger, SortedBatch, UpdateBuffer};
use crate::trace::footprint::Footprint;
use differential_dataflow::trace::{BatchReader, Description};
use std::cell::Cell;
use std::rc::Rc;
use timely::progress::Timestamp;
use timely::progress::frontier::Antichain;

/// With fewer waiting updates than this, consolidation is not worth the effort.
const CONSOLIDATE_MIN: usize = 1 << 16;

/// Collects updates until the frontier has passed them.
pub struct Batcher {
    /// Lower bound of the next batch.
    lower: T,
    waiting: Waiting,
    sealing: Option<Sealing>,
    /// Reports the memory of the waiting updates.
    gauge: Rc<Cell<usize>>,
    /// Set when the arrangement is no longer needed: further updates are discarded.
    dropped: Rc<Cell<bool>>,
}

/// Waiting updates. Most have the same time, so those are sorted on arrival.
#[derive(Default)]
struct Waiting {
    /// The time of the updates in `runs`, if there are any.
    time: Option<T>,
    runs: Runs,
    /// Updates of other times.
    others: Unsorted,
}

/// A batch under construction.
struct Sealing {
    /// None: the batch is the last one.
    upper: Option<T>,
    /// Updates whose times still have to be compared with `upper`.
    sifted: Unsorted,
    runs: Runs,
    merger: Option<RunMerger>,
}

#[derive(Default)]
struct Unsorted {
    updates: ChunkedVec<KeyedUpdate>,
    /// Heap bytes of the rows, without the updates themselves.
    bytes: usize,
}

/// Updates in sorted runs.
#[derive(Default)]
struct Runs {
    /// Updates that are not sorted yet.
    recent: UpdateBuffer,
    runs: Vec<SortedBatch>,
    /// Updates in `runs`.
    len: usize,
    /// The runs are merged when they hold this many updates, because some may cancel out.
    merge_at: usize,
    merger: Option<RunMerger>,
}

/// Heap bytes of the update's rows.
fn row_bytes(((key, value), _, _): &KeyedUpdate) -> usize {
    key.heap_bytes() + value.heap_bytes()
}

impl Unsorted {
    fn push(&mut self, update: KeyedUpdate) {
        self.bytes += row_bytes(&update);
        self.updates.push(update);
    }

    fn take_chunk(&mut self) -> Option<Vec<KeyedUpdate>> {
        let chunk = self.updates.take_chunk()?;
        self.bytes -= chunk.iter().map(row_bytes).sum::<usize>();
        Some(chunk)
    }

    fn heap_bytes(&self) -> usize {
        self.updates.len() * size_of::<KeyedUpdate>() + self.bytes
    }
}

impl Waiting {
    fn push(&mut self, update: KeyedUpdate) {
        if *self.time.get_or_insert(update.1) == update.1 {
            self.runs.push(&update);
        } else {
            self.others.push(update);
        }
    }

    fn earliest(&self) -> Option<T> {
        let others = self.others.updates.iter().map(|(_, time, _)| *time);
        others.chain(self.time).min()
    }
}

impl Runs {
    #[inline]
    fn push(&mut self, ((key, value), time, diff): &KeyedUpdate) {
        self.recent.push(key.as_ref(), value.as_ref(), *time, *diff);
        if self.recent.is_full() {
            self.end_run();
        }
    }

    fn end_run(&mut self) {
        if !self.recent.is_empty() {
            let run = std::mem::take(&mut self.recent).into_batch(span(0, None));
            // Empty runs would pile up: they bring no merge nearer.
            if !run.is_empty() {
                self.len += run.len();
                self.runs.push(run);
            }
        }
    }

    /// Consolidates if there are many updates; returns whether there is more to do.
    fn consolidate(&mut self, slice: &mut Slice<'_>) -> bool {
        if self.merger.is_none() && self.len > self.merge_at.max(CONSOLIDATE_MIN) {
            self.merger = Some(RunMerger::new(std::mem::take(&mut self.runs)));
        }
        while self.merger.is_some() {
            if !slice.may_continue() {
                return true;
            }
            self.merge();
        }
        false
    }

    /// Continues the merge in progress.
    fn merge(&mut self) {
        let is_done = self.merger.as_mut().is_some_and(RunMerger::work);
        let Some(merger) = self.merger.take_if(|_| is_done) else {
            return;
        };
        let before = self.len;
        let merged = merger.done(span(0, None));
        let since: usize = self.runs.iter().map(SortedBatch::len).sum();
        self.len = merged.len() + since;
        // If few updates cancelled out, wait longer before the next attempt.
        let factor = if merged.len() < before / 4 * 3 { 2 } else { 16 };
        self.merge_at = factor * merged.len();
        self.runs.push(merged);
    }

    fn heap_bytes(&self) -> usize {
        let runs: usize = self.runs.iter().map(SortedBatch::heap_bytes).sum();
        let merging = self.merger.as_ref().map_or(0, RunMerger::heap_bytes);
        runs + merging + self.recent.heap_bytes()
    }
}

/// The description of a batch from a time to a frontier.
fn span(lower: T, upper: Option<T>) -> Description<T> {
    let upper = upper.into_iter().collect();
    let since = Antichain::from_elem(T::minimum());
    Description::new(Antichain::from_elem(lower), upper, since)
}

impl Batcher {
    pub fn new(footprint: &Footprint) -> Batcher {
        Batcher {
            lower: T::minimum(),
            waiting: Waiting::default(),
            sealing: None,
            gauge: footprint.new_gauge(),
            dropped: footprint.dropped(),
        }
    }

    pub fn push(&mut self, updates: Vec<KeyedUpdate>) {
        if !self.dropped.get() {
            updates
                .into_iter()
                .for_each(|update| self.waiting.push(update));
        }
    }

    /// Consolidates if many updates wait; returns whether there is more to do.
    pub fn tidy(&mut self, slice: &mut Slice<'_>) -> bool {
        if self.dropped.get() {
            // A large merge would hold up the end of the dataflow, and need more memory.
            pace::discard([std::mem::take(&mut self.waiting)]);
            return false;
        }
        self.waiting.runs.consolidate(slice)
    }

    pub fn is_sealing(&self) -> bool {
        self.sealing.is_some()
    }

    /// Starts the batch of all updates before `upper`.
    pub fn seal(&mut self, upper: Option<T>) {
        assert!(self.sealing.is_none(), "one batch at a time");
        let is_early = |time: &mut T| upper.is_none_or(|upper| *time < upper);
        let runs = match self.waiting.time.take_if(is_early) {
            Some(_) => std::mem::take(&mut self.waiting.runs),
            None => Runs::default(),
        };
        self.sealing = Some(Sealing {
            upper,
            sifted: std::mem::take(&mut self.waiting.others),
            runs,
            merger: None,
        });
    }

    /// Skips times without updates.
    pub fn skip_to(&mut self, upper: Option<T>) {
        self.lower = upper.unwrap_or(T::MAX);
    }

    /// Continues the batch under construction; returns it when complete.
    pub fn resume_work(&mut self, slice: &mut Slice<'_>) -> Option<RowBatch> {
        let sealing = self.sealing.as_mut()?;
        if self.dropped.get() {
            pace::discard([std::mem::take(&mut self.waiting)]);
            let rest = Sealing {
                upper: sealing.upper,
                sifted: Unsorted::default(),
                runs: Runs::default(),
                merger: None,
            };
            pace::discard([std::mem::replace(sealing, rest)]);
        }
        let batch = loop {
            if !slice.may_continue() {
                return None;
            }
            if let Some(batch) = sealing.step(self.lower, &mut self.waiting) {
                break RowBatch::new(batch);
            }
        };
        self.lower = sealing.upper.unwrap_or(T::MAX);
        self.sealing = None;
        Some(batch)
    }

    /// The earliest time of the updates that are not in the batch under construction.
    pub fn earliest(&self) -> Option<T> {
        self.waiting.earliest()
    }

    /// Reports the memory in use, including `coming` updates that are still in the operator's
    /// inbox.
    pub fn report_memory(&self, coming: usize) {
        let waiting = self.waiting.runs.heap_bytes() + self.waiting.others.heap_bytes();
        let sealing = self.sealing.as_ref().map_or(0, |sealing| {
            let merging = sealing.merger.as_ref().map_or(0, RunMerger::heap_bytes);
            sealing.sifted.heap_bytes() + merging + sealing.runs.heap_bytes()
        });
        self.gauge
            .set(waiting + sealing + coming * size_of::<KeyedUpdate>());
    }
}

impl Sealing {
    /// Does one piece of work; returns the batch if that completed it.
    fn step(&mut self, lower: T, waiting: &mut Waiting) -> Option<SortedBatch> {
        if let Some(chunk) = self.sifted.take_chunk() {
            for update in chunk {
                if self.upper.is_none_or(|upper| update.1 < upper) {
                    self.runs.push(&update);
                } else {
                    waiting.push(update);
                }
            }
            return None;
        }
        if self.runs.merger.is_some() {
            self.runs.merge();
            return None;
        }
        let Some(merger) = &mut self.merger else {
            if self.runs.runs.is_empty() {
                let recent = std::mem::take(&mut self.runs.recent);
                return Some(recent.into_batch(span(lower, self.upper)));
            }
            self.runs.end_run();
            let runs = std::mem::take(&mut self.runs.runs);
            self.merger = Some(RunMerger::new(runs));
            return None;
        };
        let is_done = merger.work();
        let merged = self.merger.take_if(|_| is_done)?;
        Some(merged.done(span(lower, self.upper)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::WideDiff;
    use crate::random::Random;
    use differential_dataflow::trace::{Cursor, Navigable};
    use repr::{Datum, Row};

    /// Updates in a message.
    const CHUNK: usize = 1 << 11;

    #[test]
    fn updates_that_cancel_leave_no_run() {
        let mut runs = Runs::default();
        for diff in [WideDiff::ONE, -WideDiff::ONE] {
            runs.push(&((Row::empty(), Row::empty()), 0, diff));
        }
        runs.end_run();
        assert!(runs.runs.is_empty());
    }

    #[test]
    fn nothing_is_merged_for_a_dropped_dataflow() {
        let footprint = Footprint::default();
        let mut batcher = Batcher::new(&footprint);
        let update = |n: usize| {
            let key = Row::pack_slice(&[Datum::Int64(n as i64)]);
            ((key, Row::empty()), 0, WideDiff::ONE)
        };
        for first in (0..2 * CONSOLIDATE_MIN).step_by(CHUNK) {
            batcher.push((first..first + CHUNK).map(update).collect());
        }
        assert!(batcher.tidy(&mut Slice::of_pieces(3)), "a merge has begun");
        footprint.dropped().set(true);
        assert!(!batcher.tidy(&mut Slice::of_pieces(3)), "it is given up");
        batcher.report_memory(0);
        assert_eq!(footprint.bytes(), 0);
    }

    #[test]
    fn a_batch_has_what_came_before_its_end_however_small_the_pieces() {
        let mut numbers = Random(3);
        let mut next = |n: u64| numbers.below(n as usize) as u64;
        let one = |n: u64| Row::pack_slice(&[Datum::Int64(n as i64)]);
        // Many equal rows, hardly any equal rows, and a key without columns.
        for (keys, vals) in [(7, 9), (1 << 30, 1), (0, 1 << 20)] {
            let key = |n| if keys == 0 { Row::empty() } else { one(n) };
            let mut batcher = Batcher::new(&Footprint::default());
            let (mut lower, mut all, mut found): (T, Vec<KeyedUpdate>, Vec<KeyedUpdate>) =
                (0, vec![], vec![]);
            for round in 0..4 {
                let count = [5, 3 * CHUNK, 100 * CHUNK][next(3) as usize];
                let updates = (0..count).map(|_| {
                    let key = key(next(keys.max(1)));
                    let diff: WideDiff = (next(3) as i64 - 1).into();
                    (
                        (key, one(next(vals))),
                        lower + [0, 0, 1, 5][next(4) as usize],
                        diff,
                    )
                });
                let updates: Vec<KeyedUpdate> = updates.collect();
                all.extend(updates.iter().cloned());
                for chunk in updates.chunks(1000) {
                    batcher.push(chunk.to_vec());
                    batcher.tidy(&mut Slice::of_pieces(1));
                }
                let upper = (round < 3).then_some(lower + 1 + next(4));
                batcher.seal(upper);
                let batch = loop {
                    // Updates that arrive meanwhile belong to later batches.
                    if let Some(upper) = upper {
                        let update = ((key(next(9)), one(1)), upper + next(2), WideDiff::ONE);
                        all.push(update.clone());
                        batcher.push(vec![update]);
                    }
                    if let Some(batch) = batcher.resume_work(&mut Slice::of_pieces(1 + next(3))) {
                        break batch;
                    }
                };
                assert_eq!(batch.description(), &span(lower, upper));
                let before = found.len();
                let mut cursor = batch.cursor();
                while let Some(key) = cursor.get_key(&batch) {
                    while let Some(val) = cursor.get_val(&batch) {
                        cursor.map_times(&batch, |time, diff| {
                            found.push(((key.to_row(), val.to_row()), *time, *diff));
                        });
                        cursor.step_val(&batch);
                    }
                    cursor.step_key(&batch);
                }
                let within = |u: &KeyedUpdate| u.1 >= lower && upper.is_none_or(|end| u.1 < end);
                assert!(found[before..].iter().all(within));
                lower = upper.unwrap_or(lower);
            }
            differential_dataflow::consolidation::consolidate_updates(&mut all);
            differential_dataflow::consolidation::consolidate_updates(&mut found);
            assert!(all == found, "{} and {} updates", all.len(), found.len());
        }
    }
}
