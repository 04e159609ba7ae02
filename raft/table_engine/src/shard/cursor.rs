//! Reading a shard in row order across its batches.

use std::sync::Arc;

use repr::{Diff, RowRef, Timestamp};

use super::batch::{Batch, prefix};

/// Iterates over the distinct rows of several batches in order. It owns the data that it reads, so
/// the shard may change in the meantime.
///
/// This is a k-way merge with a binary heap, so a row costs the logarithm of the number of batches.
pub struct Cursor {
    batches: Vec<Arc<Batch>>,
    /// The next row of each batch that has one. No head is less than its parent.
    heap: Vec<Head>,
    /// Where the batches have the current row.
    current: Vec<Place>,
}

/// A row of one of a cursor's batches.
#[derive(Clone, Copy)]
pub struct Place {
    batch: u32,
    row: u32,
}

#[derive(Clone, Copy)]
struct Head {
    /// Decides most comparisons without reading the row.
    prefix: u64,
    place: Place,
}

impl Cursor {
    pub fn new(batches: impl Iterator<Item = Arc<Batch>>) -> Cursor {
        let mut cursor = Cursor {
            batches: batches.collect(),
            heap: vec![],
            current: vec![],
        };
        cursor.start(|_| 0);
        cursor
    }

    /// Skips all rows whose bytes are less than `first`.
    pub fn seek(&mut self, first: &[u8]) {
        self.start(|batch| batch.first_from(first));
    }

    /// Continues in each batch with the row that has this number.
    fn start(&mut self, first: impl Fn(&Batch) -> usize) {
        let heads = (0..).zip(&self.batches).filter_map(|(number, batch)| {
            self.head(Place {
                batch: number,
                row: first(batch) as u32,
            })
        });
        self.heap = heads.collect();
        for at in (0..self.heap.len() / 2).rev() {
            self.sift_down(at);
        }
    }

    /// `None` at the end of the batch.
    #[inline]
    fn head(&self, place: Place) -> Option<Head> {
        ((place.row as usize) < self.batch(place).rows()).then(|| Head {
            prefix: prefix(self.row_at(place)),
            place,
        })
    }

    #[inline]
    fn is_less(&self, a: Head, b: Head) -> bool {
        if a.prefix == b.prefix {
            self.row_at(a.place) < self.row_at(b.place)
        } else {
            a.prefix < b.prefix
        }
    }

    #[inline]
    fn sift_down(&mut self, mut at: usize) {
        while 2 * at + 1 < self.heap.len() {
            let mut child = 2 * at + 1;
            if let Some(right) = self.heap.get(child + 1) {
                child += usize::from(self.is_less(*right, self.heap[child]));
            }
            if !self.is_less(self.heap[child], self.heap[at]) {
                return;
            }
            self.heap.swap(at, child);
            at = child;
        }
    }

    /// Moves to the next distinct row. Returns false at the end.
    #[inline]
    fn advance(&mut self) -> bool {
        self.current.clear();
        let Some(&least) = self.heap.first() else {
            return false;
        };
        loop {
            let place = self.heap[0].place;
            self.current.push(place);
            let row = place.row + 1;
            match self.head(Place { row, ..place }) {
                Some(next) => self.heap[0] = next,
                None => _ = self.heap.swap_remove(0),
            }
            self.sift_down(0);
            let is_greater = |next: &Head| self.is_less(least, *next);
            if self.heap.first().is_none_or(is_greater) {
                return true;
            }
        }
    }

    #[inline]
    fn batch(&self, place: Place) -> &Batch {
        &self.batches[place.batch as usize]
    }

    /// Where the row that was returned last is.
    #[inline]
    pub fn place(&self) -> Place {
        self.current[0]
    }

    /// A row that this cursor has returned, however far it has moved since.
    #[inline]
    pub fn row_at(&self, place: Place) -> RowRef<'_> {
        self.batch(place).row(place.row as usize)
    }

    #[inline]
    fn row(&self) -> RowRef<'_> {
        self.row_at(self.place())
    }

    /// The next row that occurs at `ts`, and its count.
    #[inline]
    pub(crate) fn next_at(&mut self, ts: Timestamp) -> Option<(RowRef<'_>, Diff)> {
        while self.advance() {
            let count = |place: &Place| self.batch(*place).count_at(place.row as usize, ts);
            let diff = self.current.iter().map(count).fold(0, Diff::wrapping_add);
            if diff != 0 {
                return Some((self.row(), diff));
            }
        }
        None
    }

    /// The next row that has updates, and these updates, consolidated and sorted by time. Times
    /// before `since` are replaced by `since`.
    pub fn next_updates(
        &mut self,
        since: Timestamp,
        out: &mut Vec<(Timestamp, Diff)>,
    ) -> Option<RowRef<'_>> {
        loop {
            if !self.step(since, out) {
                return None;
            }
            if !out.is_empty() {
                return Some(self.row());
            }
        }
    }

    /// The next row and its updates, consolidated; there may be none. Times before `since` are
    /// replaced by `since`.
    pub fn step_updates(
        &mut self,
        since: Timestamp,
        out: &mut Vec<(Timestamp, Diff)>,
    ) -> Option<RowRef<'_>> {
        self.step(since, out).then(|| self.row())
    }

    fn step(&mut self, since: Timestamp, out: &mut Vec<(Timestamp, Diff)>) -> bool {
        out.clear();
        if !self.advance() {
            return false;
        }
        for place in &self.current {
            let updates = self.batch(*place).updates_of(place.row as usize);
            updates.for_each(|(time, diff)| out.push((time.max(since), diff)));
        }
        if !matches!(out[..], [(_, diff)] if diff != 0) {
            parts::consolidate(out);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use repr::{Datum, Row};

    use super::*;
    use crate::shard::BatchBuilder;

    /// Rows with the same remainder have the same prefix.
    fn row(number: i32) -> Row {
        let first = Datum::Int32(number % 5);
        Row::pack_slice(&[first, Datum::String("the same"), Datum::Int32(number)])
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 64,
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn many_batches_are_read_as_their_sum(
            batches in vec(btree_map((0..60).prop_map(row), -1..=1i64, 0..20), 0..40),
            first in (0..60).prop_map(row),
        ) {
            let mut sums: BTreeMap<Row, Diff> = BTreeMap::new();
            let mut cursor = Cursor::new(batches.iter().map(|updates| {
                let mut builder = BatchBuilder::default();
                for (row, diff) in updates.iter().filter(|(_, diff)| **diff != 0) {
                    builder.push(row.as_ref(), 1, *diff);
                    *sums.entry(row.clone()).or_default() += diff;
                }
                Arc::new(builder.finish(&[]))
            }));
            cursor.seek(first.as_bytes());
            let mut found = vec![];
            while let Some((row, diff)) = cursor.next_at(1) {
                found.push((row.to_row(), diff));
            }
            sums.retain(|row, diff| *row >= first && *diff != 0);
            prop_assert_eq!(found, Vec::from_iter(sums));
        }
    }
}
