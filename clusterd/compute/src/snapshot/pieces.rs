//! Divides a snapshot among threads, and takes samples of it.
//!
//! The stored values are numbered worker by worker, and within a worker in merged order. Several
//! batches may store the same row, and its updates must be added up by one thread. So a row belongs
//! to the range that contains the last of its numbers.
//!
//! ```text
//! batches:  a b d        numbers:  0 1 2 3 4        0..2 shows a
//!           b c                    a b b c d        2..5 shows b, c and d
//! ```

use super::layout::RowBuilder;
use super::merge::Run;
use super::{ShortList, Snapshot};
use crate::data::types::WideDiff;
use crate::trace::batch::SortedBatch;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::{Diff, RowRef, SqlError};
use std::ops::Range;

/// 2^64 divided by the golden ratio. Its multiples are spread evenly, and have no period.
const GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;

impl Snapshot {
    /// The number of pieces for [`Snapshot::scan_pieces`]. Each has one row at most. A snapshot
    /// that [is on disk](Snapshot::is_on_disk) cannot be divided.
    pub fn piece_count(&self) -> usize {
        self.batches().map(|batch| batch.vals.len()).sum()
    }

    /// Shows the rows of some pieces. Disjoint ranges that cover all pieces show each row once.
    ///
    /// # Errors
    /// See [`Snapshot`].
    pub fn scan_pieces(
        &self,
        numbers: Range<usize>,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<(), SqlError> {
        assert!(!self.is_on_disk(), "only batches in memory have pieces");
        let mut first = 0;
        for worker in self.workers.iter() {
            let batches: ShortList<_> = worker.in_memory(self.ts).collect();
            let end = first + batches.iter().map(|batch| batch.vals.len()).sum::<usize>();
            let own = numbers.start.max(first)..numbers.end.min(end);
            if !own.is_empty() {
                let [from, to] = [own.start, own.end].map(|number| cut(&batches, number - first));
                let run = |(at, batch)| Run::of_values(batch, from[at]..to[at]);
                let runs = batches.iter().copied().enumerate().filter_map(run);
                if !self.show(runs, false, &|| true, &mut see)? {
                    break;
                }
            }
            first = end;
        }
        Ok(())
    }

    /// Shows about this many rows from all over the snapshot, or fewer if many of the stored rows
    /// have been deleted. Rows whose multiplicity would fail a scan are left out.
    pub fn sample(&self, rows: usize, mut see: impl FnMut(RowRef<'_>, Diff)) {
        /// The most stored values that are tried for each row of the sample.
        const TRIES_PER_ROW_MAX: usize = 4;
        if self.is_on_disk() {
            return self.sample_from_disk(rows, &mut see);
        }
        let stored = self.piece_count();
        let stored_per_row = stored as f64 / self.rows().max(1) as f64;
        let tries = (rows as f64 * stored_per_row.min(TRIES_PER_ROW_MAX as f64)) as usize;
        let mut numbers = spread(tries.min(stored), stored).peekable();
        let mut builder = RowBuilder::new(self.layout());
        let mut first = 0;
        for worker in self.workers.iter() {
            let batches: ShortList<_> = worker.in_memory(self.ts).collect();
            for (at, batch) in batches.iter().enumerate() {
                let end = first + batch.vals.len();
                while let Some(number) = numbers.next_if(|number| *number < end) {
                    let value = number - first;
                    if let Some(count) = self.count_if_first(&batches, at, value) {
                        builder.set_key(batch.keys.index(batch.key_of(value)));
                        see(builder.row(batch.vals.index(value)), count);
                    }
                }
                first = end;
            }
        }
    }

    /// The multiplicity of a value of the batch `at`, if it is positive and no earlier batch has the
    /// row. So every row has the same chance to be in a sample.
    fn count_if_first(&self, batches: &[&SortedBatch], at: usize, value: usize) -> Option<Diff> {
        let pair = batches[at].pair(value);
        if batches[..at]
            .iter()
            .any(|batch| !batch.locate(pair).is_empty())
        {
            return None;
        }
        let mut count: WideDiff = batches[at].count_at(value, self.ts);
        for batch in &batches[at + 1..] {
            (batch.locate(pair)).for_each(|value| count += batch.count_at(value, self.ts));
        }
        count.count().ok().filter(|count| *count > 0)
    }
}

/// One number from each of `count` equal parts of `0..end`. Its place in the part varies, because
/// rows may repeat a pattern.
fn spread(count: usize, end: usize) -> impl Iterator<Item = usize> {
    let start_of = move |part: usize| (part as u128 * end as u128 / count as u128) as usize;
    (0..count).map(move |part| {
        let (start, end) = (start_of(part), start_of(part + 1));
        let fraction = u128::from((part as u64).wrapping_mul(GOLDEN_RATIO));
        start + ((fraction * (end - start) as u128) >> u64::BITS) as usize
    })
}

/// For each batch, how many of its values belong to the rows whose numbers are all below `number`.
///
/// It is a binary search in all batches at once: each round halves the widest of the windows that
/// contain the result, and narrows the others by the same row.
fn cut(batches: &[&SortedBatch], number: usize) -> ShortList<usize> {
    let mut windows: ShortList<Range<usize>> =
        batches.iter().map(|batch| 0..batch.vals.len()).collect();
    loop {
        let widest = windows
            .iter()
            .zip(batches)
            .max_by_key(|(window, _)| window.len());
        let Some((window, batch)) = widest.filter(|(window, _)| !window.is_empty()) else {
            return windows.iter().map(|window| window.start).collect();
        };
        let pivot = batch.pair(window.start.midpoint(window.end));
        let places: ShortList<_> = batches.iter().map(|batch| batch.locate(pivot)).collect();
        let is_before = places.iter().map(|place| place.end).sum::<usize>() <= number;
        for (window, place) in windows.iter_mut().zip(places) {
            if is_before {
                window.start = place.end;
            } else {
                window.end = place.start;
            }
        }
    }
}
