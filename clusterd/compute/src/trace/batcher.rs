//! Turns a stream of keyed updates into the batches of an arrangement.
//!
//! Updates are sorted and packed as they arrive, in *runs*. When the frontier has passed
//! them, the runs are merged in one pass. So no single step is long, and waiting updates take
//! little more memory than the batch that they become.
//!
//! When memory is short, runs move to disk, and so does their batch. If updates arrive faster than they
//! are written, the dataflow is paused.

mod runs;

use super::TraceBatch;
use super::batch::{NewCombiner, UpdateBuffer, span};
use super::budget::{Account, PauseGuard, Usage};
use super::resources::Resources;
use crate::data::types::{T, Update, Updates};
use crate::pace::{self, Slice, Stall};
use runs::Runs;
use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;

/// A time with this many updates gets runs of its own.
const SORTED_TIME_UPDATES: usize = 1 << 10;
const LARGE_TIME_BYTES: usize = 1 << 20;

/// Collects updates until the frontier has passed them.
pub struct Batcher {
    /// Lower bound of the next batch.
    lower: T,
    waiting: Waiting,
    sealing: Option<Sealing>,
    combiner: Option<NewCombiner>,
    account: Rc<Account>,
    pause: Option<PauseGuard>,
    resources: Resources,
}

/// Waiting updates. Most have one of a few times, so those are sorted on arrival.
#[derive(Default)]
struct Waiting {
    /// Ordered by time.
    sorted: Vec<(T, Runs)>,
    /// Updates of other times, and their number at each.
    others: UpdateBuffer,
    counts: BTreeMap<T, usize>,
}

/// A batch under construction.
#[derive(Default)]
struct Sealing {
    /// None: the batch is the last one.
    upper: Option<T>,
    /// Updates whose times still have to be compared with `upper`.
    sifted: UpdateBuffer,
    /// Runs that are still to be appended to `runs`.
    further: Vec<Runs>,
    runs: Runs,
}

impl Waiting {
    fn push(&mut self, update: Update<'_>) {
        match self.runs_at(update.time, 1) {
            Some(runs) => runs.push(update),
            None => self.others.push(update),
        }
    }

    fn append(&mut self, updates: Updates) {
        match updates
            .only_time()
            .map(|time| self.runs_at(time, updates.len()))
        {
            Some(Some(runs)) => runs.push_message(updates),
            Some(None) => updates.iter().for_each(|update| self.others.push(update)),
            None => updates.iter().for_each(|update| self.push(update)),
        }
    }

    /// The runs for so many updates at a time. `None`: they have been counted among the others.
    #[inline]
    fn runs_at(&mut self, time: T, updates: usize) -> Option<&mut Runs> {
        let at = self.sorted.partition_point(|(other, _)| *other < time);
        if self.sorted.get(at).is_none_or(|(other, _)| *other != time) {
            if !self.sorted.is_empty() {
                let count = self.counts.entry(time).or_default();
                *count += updates;
                if *count < SORTED_TIME_UPDATES {
                    return None;
                }
            }
            self.sorted.insert(at, (time, Runs::default()));
        }
        Some(&mut self.sorted[at].1)
    }

    fn runs(&mut self) -> impl Iterator<Item = &mut Runs> {
        self.sorted.iter_mut().map(|(_, runs)| runs)
    }
}

impl Batcher {
    pub fn new(resources: &Resources) -> Batcher {
        Batcher {
            lower: 0,
            waiting: Waiting::default(),
            sealing: None,
            account: resources.new_account(),
            pause: None,
            combiner: None,
            resources: resources.clone(),
        }
    }

    /// Has many waiting values of one key combined into one.
    pub fn with_combiner(self, combiner: Option<NewCombiner>) -> Batcher {
        Batcher { combiner, ..self }
    }

    /// The updates of a dropped dataflow are discarded.
    pub fn append(&mut self, updates: Updates) {
        if !self.resources.is_dropped() {
            self.waiting.append(updates);
        }
    }

    pub fn push(&mut self, update: Update<'_>) {
        self.waiting.push(update);
    }

    /// Consolidates if many updates wait.
    pub fn tidy(&mut self, slice: &mut Slice<'_>) -> Result<(), Stall> {
        self.discard_if_dropped();
        let mut sorted = self.waiting.sorted.iter_mut();
        sorted.try_for_each(|(time, runs)| runs.consolidate(*time, self.combiner, slice))
    }

    /// A large merge would hold up the end of the dataflow, and need more memory.
    fn discard_if_dropped(&mut self) {
        if self.resources.is_dropped() {
            let upper = self.sealing.as_ref().map(|sealing| sealing.upper);
            pace::discard([(take(&mut self.waiting), self.sealing.take())]);
            self.sealing = upper.map(|upper| Sealing {
                upper,
                ..Sealing::default()
            });
        }
    }

    /// The upper of the last batch, or of the one under construction.
    pub fn upper(&self) -> T {
        self.sealing
            .as_ref()
            .map_or(self.lower, |sealing| sealing.upper.unwrap_or(T::MAX))
    }

    pub fn is_sealing(&self) -> bool {
        self.sealing.is_some()
    }

    /// Starts the batch of all updates before `upper`.
    pub fn seal(&mut self, upper: Option<T>) {
        assert!(self.sealing.is_none(), "one batch at a time");
        let Waiting {
            sorted,
            others,
            counts,
        } = &mut self.waiting;
        let early = sorted.partition_point(|(time, _)| upper.is_none_or(|upper| *time < upper));
        let mut early = sorted.drain(..early).map(|(_, runs)| runs);
        counts.clear();
        self.sealing = Some(Sealing {
            upper,
            sifted: take(others),
            runs: early.next().unwrap_or_default(),
            further: early.collect(),
        });
    }

    /// Skips times without updates.
    pub fn skip_to(&mut self, upper: Option<T>) {
        self.lower = upper.unwrap_or(T::MAX);
    }

    /// Continues the batch under construction until it is complete.
    pub fn resume_work(&mut self, slice: &mut Slice<'_>) -> Result<TraceBatch, Stall> {
        self.discard_if_dropped();
        let sealing = self.sealing.as_mut().expect("a batch has been started");
        while !sealing.sifted.is_empty() {
            slice.next_piece()?;
            for update in sealing.sifted.pop().unwrap_or_default().iter() {
                if sealing.upper.is_none_or(|upper| update.time < upper) {
                    sealing.runs.push(update);
                } else {
                    self.waiting.push(update);
                }
            }
        }
        while let Some(further) = sealing.further.last_mut() {
            sealing.runs.append(further, slice)?;
            sealing.further.pop();
        }
        let description = span(self.lower, sealing.upper);
        let batch = sealing.runs.finish(description, &self.resources, slice)?;
        self.lower = sealing.upper.unwrap_or(T::MAX);
        self.sealing = None;
        Ok(batch)
    }

    /// The earliest time of the waiting updates. It is known only while no batch is under construction.
    pub fn earliest(&self) -> Option<T> {
        let sorted = self.waiting.sorted.first().map(|(time, _)| time);
        sorted
            .into_iter()
            .chain(self.waiting.counts.keys().next())
            .min()
            .copied()
    }

    /// The first time after this one whose updates are large, or on disk.
    pub fn large_time_after(&self, after: T) -> Option<T> {
        let is_large =
            |runs: &Runs| runs.has_spilled() || runs.usage().memory_bytes > LARGE_TIME_BYTES;
        let mut sorted = self.waiting.sorted.iter();
        sorted.find_map(|(time, runs)| (*time > after && is_large(runs)).then_some(*time))
    }

    /// Moves runs to disk if memory is short, and reports the memory in use, including `coming` bytes
    /// that are still in the operator's inbox. It must end every activation of the operator.
    pub fn account_memory(&mut self, coming: usize) {
        self.discard_if_dropped();
        self.waiting.runs().for_each(Runs::collect_writes);
        self.account.set(self.usage(coming));
        let is_due = self.account.take_eviction()
            || self.account.usage().evictable_bytes > self.account.run_bytes()
                && (self.account.is_short() || self.waiting.runs().any(|runs| runs.has_spilled()));
        let is_congested = is_due
            && self
                .waiting
                .runs()
                .any(|runs| runs.usage().writing_bytes > 0);
        if is_congested {
            self.pause = self.pause.take().or_else(|| self.resources.pause());
            // Another request would only activate the operator in vain.
            self.account.set(Usage {
                evictable_bytes: 0,
                ..self.account.usage()
            });
            return;
        }
        self.pause = None;
        if is_due {
            let in_memory = self
                .waiting
                .runs()
                .filter(|runs| runs.usage().evictable_bytes > 0);
            in_memory.for_each(|runs| runs.spill(&self.resources));
            self.account.set(self.usage(coming));
        }
    }

    fn usage(&self, coming: usize) -> Usage {
        let mut total = Usage {
            memory_bytes: coming,
            ..Usage::default()
        };
        let mut add =
            |unsorted: &UpdateBuffer, runs: &mut dyn Iterator<Item = &Runs>, is_evictable| {
                total.memory_bytes += unsorted.heap_bytes();
                for usage in runs.map(Runs::usage) {
                    total.memory_bytes += usage.memory_bytes;
                    total.evictable_bytes += if is_evictable {
                        usage.evictable_bytes
                    } else {
                        0
                    };
                    total.writing_bytes += usage.writing_bytes;
                    total.disk_bytes += usage.disk_bytes;
                }
            };
        add(
            &self.waiting.others,
            &mut self.waiting.sorted.iter().map(|(_, runs)| runs),
            true,
        );
        if let Some(sealing) = &self.sealing {
            add(
                &sealing.sifted,
                &mut sealing.further.iter().chain([&sealing.runs]),
                false,
            );
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::runs::CONSOLIDATE_MIN;
    use super::*;
    use crate::data::types::{KeyedUpdate, WideDiff};
    use crate::random::Random;
    use crate::trace::BatchReader;
    use crate::trace::footprint::Footprint;
    use differential_dataflow::trace::{Cursor, Navigable};
    use repr::{Datum, Row};

    /// Updates in a message.
    const CHUNK: usize = 1 << 11;

    fn message(updates: &[KeyedUpdate]) -> Updates {
        updates
            .iter()
            .map(|((key, value), time, diff)| Update::new(key, value.as_ref(), *time, *diff))
            .collect()
    }

    #[test]
    fn nothing_is_merged_for_a_dropped_dataflow() {
        let footprint = Footprint::default();
        let mut batcher = Batcher::new(&Resources::in_memory(&footprint));
        let update = |n: usize| {
            let key = Row::pack_slice(&[Datum::Int64(n as i64)]);
            ((key, Row::empty()), 0, WideDiff::ONE)
        };
        for first in (0..2 * CONSOLIDATE_MIN).step_by(CHUNK) {
            batcher.append(message(&Vec::from_iter((first..first + CHUNK).map(update))));
        }
        assert!(
            batcher.tidy(&mut Slice::of_pieces(3)).is_err(),
            "a merge has begun"
        );
        footprint.dropped().set(true);
        assert!(
            batcher.tidy(&mut Slice::of_pieces(3)).is_ok(),
            "it is given up"
        );
        batcher.account_memory(0);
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
            let mut batcher = Batcher::new(&Resources::in_memory(&Footprint::default()));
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
                    batcher.append(message(chunk));
                    let _ = batcher.tidy(&mut Slice::of_pieces(1));
                }
                let upper = (round < 3).then_some(lower + 1 + next(4));
                batcher.seal(upper);
                let batch = loop {
                    // Updates that arrive meanwhile belong to later batches.
                    if let Some(upper) = upper {
                        let update = ((key(next(9)), one(1)), upper + next(2), WideDiff::ONE);
                        all.push(update.clone());
                        batcher.append(message(&[update]));
                    }
                    if let Ok(TraceBatch::Memory(batch)) =
                        batcher.resume_work(&mut Slice::of_pieces(1 + next(3)))
                    {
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
