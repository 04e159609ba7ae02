//! Merges the sorted runs of a batch, and frees them meanwhile.

use super::{Combiner, SortedBatch, SortedMerger};
use crate::data::types::T;
use crate::pace;
use differential_dataflow::trace::Description;

/// A merge of this size frees the rows of its runs as it copies them. Otherwise building a view would
/// need twice the view's memory. Smaller ones save the system calls.
const RELEASING_BYTES_MIN: usize = 64 << 20;

/// A merge in progress of batches that cover the same interval of time.
pub struct RunMerger {
    runs: Vec<SortedBatch>,
    merger: SortedMerger,
    /// The freed bytes of keys and of values, by run. Empty if the merge is small.
    released: Vec<[usize; 2]>,
}

impl RunMerger {
    pub fn new(runs: Vec<SortedBatch>) -> RunMerger {
        let bytes: usize = runs.iter().map(SortedBatch::heap_bytes).sum();
        RunMerger {
            merger: SortedMerger::new(&Vec::from_iter(&runs), 0),
            released: if bytes < RELEASING_BYTES_MIN {
                vec![]
            } else {
                vec![[0; 2]; runs.len()]
            },
            runs,
        }
    }

    /// See [`SortedMerger::combine_with`].
    pub fn combine_with(&mut self, combiner: Box<dyn Combiner>, time: T) {
        self.merger.combine_with(combiner, time);
    }

    pub fn heap_bytes(&self) -> usize {
        let runs = self.runs.iter().map(SortedBatch::heap_bytes);
        self.merger.heap_bytes() + runs.sum::<usize>()
            - self.released.iter().flatten().sum::<usize>()
    }

    /// Merges a piece; returns whether it was the last.
    pub fn work(&mut self) -> bool {
        let is_done = self.merger.work(&Vec::from_iter(&self.runs), usize::MAX);
        let runs = self.runs.iter_mut().zip(self.merger.positions());
        for ((run, at), [keys, vals]) in runs.zip(&mut self.released) {
            // SAFETY: only this merge has the run, and it reads nothing before its position.
            unsafe {
                run.keys.release_before(at.key, keys);
                run.vals.release_before(at.val, vals);
            }
        }
        is_done
    }

    pub fn done(self, description: Description<T>) -> SortedBatch {
        let mut runs = self.runs.iter().zip(self.merger.positions());
        assert!(
            runs.all(|(run, at)| at.key == run.val_ends.len()),
            "all runs have been merged"
        );
        pace::discard(self.runs);
        self.merger.done(description)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::{Update, WideDiff};
    use crate::trace::batch::buffer::UpdateBuffer;
    use differential_dataflow::trace::implementations::BatchContainer;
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
                buffer.push(Update::new(&row(n / 50), row(n).as_ref(), 0, WideDiff::ONE));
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
