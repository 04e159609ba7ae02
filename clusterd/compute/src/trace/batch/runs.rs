//! Merges many sorted batches into one in a single pass, a piece at a time.

use super::{Extent, Parts, PendingColumns, SortedBatch};
use crate::data::key::KeyRef;
use crate::data::types::{T, WideDiff};
use crate::pace;
use differential_dataflow::trace::implementations::BatchContainer;
use differential_dataflow::trace::{BatchReader, Description};
use repr::{Row, RowRef};
use std::cmp::Ordering;

/// How many values to copy between two clock checks, given the number and bytes of all
/// values.
pub fn at_once(values: usize, bytes: usize) -> usize {
    const VALUES: usize = 1 << 9;
    const BYTES: usize = 1 << 16;
    let bytes_each = bytes / values.max(1) + 1;
    (BYTES / bytes_each).clamp(1, VALUES)
}

/// A merge of this size frees the rows of its runs as it copies them. Otherwise building a view would
/// need twice the view's memory. Smaller ones save the system calls.
const RELEASING_BYTES_MIN: usize = 64 << 20;

/// Replaces the values that a key has at one time by a single value with the same effect.
pub trait Combiner {
    fn add(&mut self, value: RowRef<'_>, diff: WideDiff);

    /// The value for all that were added since the last call; `None` if they have no effect.
    fn finish(&mut self) -> Option<Row>;
}

pub type NewCombiner = fn() -> Box<dyn Combiner>;

/// A merge in progress of batches that cover the same interval of time.
pub struct RunMerger {
    runs: Vec<SortedBatch>,
    /// A heap of the runs, ordered by their next value, least first.
    heads: Vec<Head>,
    parts: Parts,
    /// Allocations for `parts` that are still to be made.
    wanted: PendingColumns,
    /// The value whose times and differences are being collected.
    current: Option<Head>,
    /// Number of values in the output before the current key.
    vals_before: usize,
    stash: Vec<(T, WideDiff)>,
    /// Number of values merged per piece.
    piece: usize,
    /// The freed bytes of keys and of values, by run. Empty if the merge is small.
    released: Vec<[usize; 2]>,
    /// With the time that all updates have.
    combiner: Option<(Box<dyn Combiner>, T)>,
}

/// The next value of a run.
#[derive(Clone, Copy)]
struct Head {
    /// The first bytes of key and value: enough for most comparisons.
    prefix: u64,
    run: usize,
    key: usize,
    val: usize,
}

impl Head {
    fn at(runs: &[SortedBatch], run: usize, key: usize, val: usize) -> Head {
        let batch = &runs[run];
        Head {
            prefix: prefix(batch.keys.index(key), batch.vals.index(val)),
            run,
            key,
            val,
        }
    }

    fn next(self, runs: &[SortedBatch]) -> Option<Head> {
        let batch = &runs[self.run];
        let val = self.val + 1;
        let key = self.key + usize::from(val == batch.val_ends.start(self.key + 1));
        (val < batch.vals.len()).then(|| Head::at(runs, self.run, key, val))
    }

    fn key(self, runs: &[SortedBatch]) -> KeyRef<'_> {
        runs[self.run].keys.index(self.key)
    }

    fn val(self, runs: &[SortedBatch]) -> RowRef<'_> {
        runs[self.run].vals.index(self.val)
    }

    fn cmp(self, other: Head, runs: &[SortedBatch]) -> Ordering {
        self.prefix.cmp(&other.prefix).then_with(|| {
            let keys = self.key(runs).cmp(&other.key(runs));
            keys.then_with(|| self.val(runs).cmp(&other.val(runs)))
        })
    }
}

/// The first eight bytes of key and value. The value's bytes may follow a shorter key directly: no
/// key of an arrangement is a prefix of another, because the encoding of a datum marks its end.
fn prefix(key: KeyRef<'_>, val: RowRef<'_>) -> u64 {
    let (key, val) = (key.as_bytes(), val.as_bytes());
    if let Some(first) = key.first_chunk::<8>() {
        return u64::from_be_bytes(*first);
    }
    let mut first = [0; 8];
    let from_val = val.len().min(8 - key.len());
    first[..key.len()].copy_from_slice(key);
    first[key.len()..key.len() + from_val].copy_from_slice(&val[..from_val]);
    u64::from_be_bytes(first)
}

impl RunMerger {
    pub fn new(runs: Vec<SortedBatch>) -> RunMerger {
        let bytes = runs.iter().map(SortedBatch::heap_bytes).sum();
        let extents = runs.iter().map(Extent::of);
        let extent = extents.fold(Extent::default(), Extent::and);
        let mut parts = Parts::default();
        let mut merger = RunMerger {
            wanted: PendingColumns::new(extent, &mut parts),
            parts,
            heads: vec![],
            combiner: None,
            current: None,
            vals_before: 0,
            stash: vec![],
            piece: at_once(extent.vals, bytes),
            released: if bytes < RELEASING_BYTES_MIN {
                vec![]
            } else {
                vec![[0; 2]; runs.len()]
            },
            runs,
        };
        let full = (0..merger.runs.len()).filter(|run| !merger.runs[*run].is_empty());
        merger.heads = full.map(|run| Head::at(&merger.runs, run, 0, 0)).collect();
        for at in (0..merger.heads.len() / 2).rev() {
            merger.sink(at);
        }
        merger
    }

    /// All updates must have this time.
    pub fn combine_with(&mut self, combiner: Box<dyn Combiner>, time: T) {
        self.combiner = Some((combiner, time));
    }

    pub fn heap_bytes(&self) -> usize {
        let runs = self.runs.iter().map(SortedBatch::heap_bytes);
        self.parts.heap_bytes() + runs.sum::<usize>()
            - self.released.iter().flatten().sum::<usize>()
    }

    /// Restores the heap order for the head at this index.
    fn sink(&mut self, mut at: usize) {
        loop {
            let child = 2 * at + 1;
            let Some(first) = self.heads.get(child) else {
                return;
            };
            let second = self.heads.get(child + 1);
            let is_second = second.is_some_and(|second| second.cmp(*first, &self.runs).is_lt());
            let least = child + usize::from(is_second);
            if self.heads[at].cmp(self.heads[least], &self.runs).is_le() {
                return;
            }
            self.heads.swap(at, least);
            at = least;
        }
    }

    /// Merges a piece; returns whether it was the last.
    pub fn work(&mut self) -> bool {
        if self.wanted.get(&mut self.parts) {
            return false;
        }
        for _ in 0..self.piece {
            let Some(head) = self.heads.first().copied() else {
                self.end_val();
                self.end_key();
                self.current = None;
                return true;
            };
            self.advance_to_head(head);
            self.release_before(head);
            let batch = &self.runs[head.run];
            let (start, end) = batch.updates.bounds(head.val);
            let times = batch.updates.times[start..end].iter().copied();
            let diffs = batch.updates.diffs[start..end].iter().copied();
            self.stash.extend(times.zip(diffs));
            match head.next(&self.runs) {
                Some(next) => self.heads[0] = next,
                None => drop(self.heads.swap_remove(0)),
            }
            self.sink(0);
        }
        false
    }

    #[inline]
    fn release_before(&mut self, head: Head) {
        if let Some([keys, vals]) = self.released.get_mut(head.run) {
            let run = &mut self.runs[head.run];
            // SAFETY: only this merge has the run. Its heads move forward, and `current` is this head
            // or one of another run.
            unsafe {
                run.keys.release_before(head.key, keys);
                run.vals.release_before(head.val, vals);
            }
        }
    }

    /// Finishes the previous value and key if `head` has a different one.
    fn advance_to_head(&mut self, head: Head) {
        if let Some(current) = self.current {
            let same_key = current.key(&self.runs) == head.key(&self.runs);
            if same_key && current.val(&self.runs) == head.val(&self.runs) {
                return;
            }
            self.end_val();
            if !same_key {
                self.end_key();
            }
        }
        self.current = Some(head);
    }

    fn end_val(&mut self) {
        let Some(value) = self.current.map(|current| current.val(&self.runs)) else {
            return;
        };
        if let Some((combiner, _)) = &mut self.combiner {
            self.stash
                .drain(..)
                .for_each(|(_, diff)| combiner.add(value, diff));
        } else if self.parts.updates.push(&mut self.stash) {
            self.parts.vals.push_ref(value);
        }
    }

    fn end_key(&mut self) {
        if let Some((combiner, time)) = &mut self.combiner
            && let Some(value) = combiner.finish()
        {
            self.parts.updates.push_single(*time, WideDiff::ONE);
            self.parts.vals.push_own(&value);
        }
        if let Some(current) = self.current
            && self.parts.vals.len() > self.vals_before
        {
            self.parts.keys.push_ref(current.key(&self.runs));
            self.parts.val_ends.push(self.parts.vals.len());
            self.vals_before = self.parts.vals.len();
        }
    }

    pub fn done(self, description: Description<T>) -> SortedBatch {
        assert!(self.heads.is_empty(), "all runs have been merged");
        pace::discard(self.runs);
        SortedBatch::new(self.parts, description)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::batch::buffer::UpdateBuffer;
    use repr::{Datum, Row};
    use timely::progress::Antichain;

    #[test]
    fn a_large_merge_frees_its_runs_and_keeps_all_rows() {
        const ROWS: usize = 2000;
        let all_times = || {
            Description::new(
                Antichain::from_elem(0),
                Antichain::new(),
                Antichain::from_elem(0),
            )
        };
        let row = |n: usize| Row::pack_slice(&[Datum::String(&format!("{n:05}").repeat(4000))]);
        let run = |first| {
            let mut buffer = UpdateBuffer::default();
            for n in (first..ROWS).step_by(160) {
                buffer.push(row(n / 50).as_ref(), row(n).as_ref(), 0, WideDiff::ONE);
            }
            buffer.into_batch(all_times())
        };
        // Each row is in two runs.
        let mut merger = RunMerger::new((0..160).chain(0..160).map(run).collect());
        let before = merger.heap_bytes();
        while !merger.work() {
            assert!(merger.heap_bytes() < before / 10 * 11);
        }
        let merged = merger.done(all_times());
        assert!((0..ROWS).all(|n| merged.vals.index(n) == row(n).as_ref()));
        assert!((0..ROWS / 50).all(|n| merged.keys.index(n).to_row() == row(n)));
    }
}
