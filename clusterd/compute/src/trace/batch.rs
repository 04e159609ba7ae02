//! Batches of an arrangement: sorted by key, value and time, packed tightly. Keys are in SQL order
//! (see `key`), and values in the order of their packed bytes.

mod buffer;
mod builder;
mod filter;
mod merge;
mod positions;
mod runs;
mod shared;
mod sort;

use crate::data::key::KeyRef;
use crate::data::rows::{Ends, KeyContainer, PrefixedBytes, RowContainer, trim};
use crate::data::types::{T, WideDiff};
use crate::trace::BatchReader;
pub use buffer::UpdateBuffer;
#[cfg(test)]
pub use buffer::batch_of;
pub use builder::{BatchBuilder, span};
use differential_dataflow::consolidation::consolidate;
use differential_dataflow::trace::implementations::BatchContainer;
use differential_dataflow::trace::{Cursor, Description};
use filter::KeyFilter;
pub use filter::KeyHash;
pub use merge::{Combiner, NewCombiner, SortedMerger};
use repr::{Row, RowRef};
pub use runs::RunMerger;
pub use shared::RowBatch;
use std::sync::atomic::{AtomicUsize, Ordering};

/// An immutable, sorted list of updates.
pub struct SortedBatch {
    pub keys: KeyContainer,
    /// End of each key's values.
    val_ends: Ends,
    pub vals: RowContainer,
    updates: Updates,
    description: Description<T>,
    /// About how many values readers have passed over because their updates cancel out.
    skipped: AtomicUsize,
    /// Only the result of a merge has one, if its inputs have had many `lookups`.
    filter: Option<KeyFilter>,
    /// The number of keys for which operators have searched the batch (see `located_keys`).
    lookups: AtomicUsize,
}

/// A time and a difference.
const UPDATE_BYTES: usize = size_of::<(T, WideDiff)>();

/// Times and differences, one run per value.
#[derive(Default)]
struct Updates {
    /// End of each value's run. An empty run stands for one update, equal to the last one before.
    ends: Ends,
    times: Vec<T>,
    diffs: Vec<WideDiff>,
    /// Number of updates, including those that are not stored because they repeat the one before.
    count: usize,
    /// How many of them have a negative difference.
    retractions: usize,
}

impl Updates {
    fn heap_bytes(&self) -> usize {
        self.ends.heap_bytes() + UPDATE_BYTES * self.times.len()
    }

    #[inline]
    fn bounds(&self, val: usize) -> (usize, usize) {
        let (start, end) = self.ends.bounds(val);
        if start == end {
            (start - 1, end)
        } else {
            (start, end)
        }
    }

    /// Adds a value with one update.
    #[inline(always)]
    fn push_single(&mut self, time: T, diff: WideDiff) {
        self.count += 1;
        self.retractions += usize::from(!diff.is_present());
        if self.times.last() != Some(&time) || self.diffs.last() != Some(&diff) {
            self.times.push(time);
            self.diffs.push(diff);
        }
        self.ends.push(self.times.len());
    }

    /// Adds so many values, each with this one update.
    #[inline]
    fn push_equal(&mut self, values: usize, time: T, diff: WideDiff) {
        if let Some(repeats) = values.checked_sub(1) {
            self.push_single(time, diff);
            self.count += repeats;
            self.retractions += repeats * usize::from(!diff.is_present());
            self.ends.push_empty(repeats);
        }
    }

    /// Adds these values of another batch, with times advanced to `since`. If one has several updates,
    /// which might cancel out, it adds nothing and returns false.
    fn extend_singles(&mut self, other: &Updates, vals: std::ops::Range<usize>, since: T) -> bool {
        let (start, end) = other.bounds(vals.start);
        if end - start == 1 && other.ends.start(vals.end) == end {
            self.push_equal(
                vals.len(),
                other.times[start].max(since),
                other.diffs[start],
            );
            return true;
        }
        if vals
            .clone()
            .map(|val| other.ends.bounds(val))
            .any(|(start, end)| end > start + 1)
        {
            return false;
        }
        for val in vals {
            let update = other.ends.start(val + 1) - 1;
            self.push_single(other.times[update].max(since), other.diffs[update]);
        }
        true
    }

    /// Adds a value with these updates; false if they cancel out.
    fn push(&mut self, stash: &mut Vec<(T, WideDiff)>) -> bool {
        if stash.len() > 1 {
            consolidate(stash);
        }
        match stash.as_slice() {
            [] => return false,
            [(time, diff)] => self.push_single(*time, *diff),
            several => {
                self.count += several.len();
                self.retractions += several.iter().filter(|(_, d)| !d.is_present()).count();
                self.times.extend(several.iter().map(|(t, _)| *t));
                self.diffs.extend(several.iter().map(|(_, d)| *d));
                self.ends.push(self.times.len());
            }
        }
        stash.clear();
        true
    }
}

/// The columns of a batch under construction.
#[derive(Default)]
struct Parts {
    keys: KeyContainer,
    val_ends: Ends,
    vals: RowContainer,
    updates: Updates,
    filter: Option<KeyFilter>,
}

impl SortedBatch {
    /// Number and bytes of a key's values.
    pub fn values_of(&self, key: KeyRef<'_>) -> (usize, usize) {
        let at = (self.keys).search(0..self.keys.len(), PrefixedBytes::new(key.as_bytes()));
        if self.keys.get(at) != Some(key) {
            return (0, 0);
        }
        let (start, end) = self.val_ends.bounds(at);
        (end - start, self.vals.bytes_of(start..end))
    }
}

/// The size of a batch.
#[derive(Clone, Copy, Default)]
struct Extent {
    keys: usize,
    key_bytes: usize,
    vals: usize,
    val_bytes: usize,
    /// Pairs of time and difference.
    updates: usize,
}

impl Extent {
    fn of(batch: &SortedBatch) -> Extent {
        Extent {
            keys: batch.keys.len(),
            key_bytes: batch.keys.bytes(),
            vals: batch.vals.len(),
            val_bytes: batch.vals.bytes(),
            // Neighbouring equal updates share a pair; after a merge, other updates may separate
            // them.
            updates: batch.updates.count,
        }
    }

    fn and(self, other: Extent) -> Extent {
        Extent {
            keys: self.keys + other.keys,
            key_bytes: self.key_bytes + other.key_bytes,
            vals: self.vals + other.vals,
            val_bytes: self.val_bytes + other.val_bytes,
            updates: self.updates + other.updates,
        }
    }
}

/// The column allocations that a new batch still needs. A large allocation takes the system
/// milliseconds, so columns are allocated one at a time.
struct PendingColumns {
    extent: Extent,
    /// The next column to allocate.
    next: usize,
}

impl PendingColumns {
    /// Small batches get all their memory at once.
    fn new(extent: Extent, parts: &mut Parts) -> PendingColumns {
        const AT_ONCE: usize = 1 << 20;
        let mut wanted = PendingColumns { extent, next: 0 };
        let bytes = extent.key_bytes + extent.val_bytes + UPDATE_BYTES * extent.updates;
        while bytes < AT_ONCE && wanted.get(parts) {}
        wanted
    }

    /// Allocates the next column; false if all are allocated.
    fn get(&mut self, parts: &mut Parts) -> bool {
        let Extent {
            keys,
            key_bytes,
            vals,
            val_bytes,
            updates,
        } = self.extent;
        match self.next {
            0 => parts.keys.reserve_bytes(key_bytes),
            1 => parts.keys.reserve_rows(keys, key_bytes),
            2 => parts.val_ends = Ends::with_capacity(keys, vals),
            3 => parts.vals.reserve_bytes(val_bytes),
            4 => parts.vals.reserve_rows(vals, val_bytes),
            5 => parts.updates.ends = Ends::with_capacity(vals, updates),
            6 => parts.updates.times.reserve_exact(updates),
            7 => parts.updates.diffs.reserve_exact(updates),
            _ => return false,
        }
        self.next += 1;
        true
    }
}

impl Parts {
    fn trim(&mut self) {
        self.keys.trim();
        self.val_ends.trim();
        self.vals.trim();
        self.updates.ends.trim();
    }

    fn heap_bytes(&self) -> usize {
        let rows = self.keys.heap_bytes() + self.vals.heap_bytes();
        let filter = self.filter.as_ref().map_or(0, KeyFilter::heap_bytes);
        rows + self.val_ends.heap_bytes() + self.updates.heap_bytes() + filter
    }
}

impl SortedBatch {
    /// Bytes that the batch occupies.
    pub fn heap_bytes(&self) -> usize {
        let rows = self.keys.heap_bytes() + self.vals.heap_bytes();
        let filter = self.filter.as_ref().map_or(0, KeyFilter::heap_bytes);
        rows + self.val_ends.heap_bytes() + self.updates.heap_bytes() + filter
    }

    fn new(parts: Parts, description: Description<T>) -> Self {
        let Parts {
            keys,
            val_ends,
            vals,
            mut updates,
            filter,
        } = parts;
        trim(&mut updates.times);
        trim(&mut updates.diffs);
        assert_eq!(keys.len(), val_ends.len(), "every key has values");
        assert_eq!(vals.len(), updates.ends.len(), "every value has updates");
        // A filter is sized for the keys of a merge's inputs, of which few may be left.
        let filter = filter.filter(|filter| filter.heap_bytes() < keys.heap_bytes());
        SortedBatch {
            keys,
            val_ends,
            vals,
            updates,
            description,
            skipped: AtomicUsize::new(0),
            filter,
            lookups: AtomicUsize::new(0),
        }
    }

    pub fn note_skipped(&self, values: usize) {
        self.skipped.fetch_add(values, Ordering::Relaxed);
    }

    pub fn skipped(&self) -> usize {
        self.skipped.load(Ordering::Relaxed)
    }

    /// Counts searches for so many keys.
    pub fn note_lookups(&self, keys: usize) {
        self.lookups.fetch_add(keys, Ordering::Relaxed);
    }

    fn lookups(&self) -> usize {
        self.lookups.load(Ordering::Relaxed)
    }

    pub fn filter(&self) -> Option<&KeyFilter> {
        self.filter.as_ref()
    }
}

impl BatchReader for SortedBatch {
    fn len(&self) -> usize {
        self.updates.count
    }

    fn description(&self) -> &Description<T> {
        &self.description
    }
}

/// A position in a batch.
pub struct SortedCursor {
    key: usize,
    val: usize,
}

impl SortedCursor {
    pub fn key_index(&self) -> usize {
        self.key
    }
}

impl Cursor for SortedCursor {
    type Storage = RowBatch;
    type Key<'a> = KeyRef<'a>;
    type ValOwn = Row;
    type Val<'a> = RowRef<'a>;
    type Time = T;
    type TimeGat<'a> = &'a T;
    type Diff = WideDiff;
    type DiffGat<'a> = &'a WideDiff;
    type KeyContainer = KeyContainer;
    type ValContainer = RowContainer;
    type TimeContainer = Vec<T>;
    type DiffContainer = Vec<WideDiff>;

    #[inline]
    fn key_valid(&self, batch: &RowBatch) -> bool {
        self.key < batch.keys.len()
    }

    #[inline]
    fn val_valid(&self, batch: &RowBatch) -> bool {
        self.key_valid(batch) && self.val < batch.val_ends.start(self.key + 1)
    }

    #[inline]
    fn key<'a>(&self, batch: &'a RowBatch) -> KeyRef<'a> {
        batch.keys.index(self.key)
    }

    #[inline]
    fn val<'a>(&self, batch: &'a RowBatch) -> RowRef<'a> {
        batch.vals.index(self.val)
    }

    #[inline]
    fn get_key<'a>(&self, batch: &'a RowBatch) -> Option<KeyRef<'a>> {
        self.key_valid(batch).then(|| self.key(batch))
    }

    #[inline]
    fn get_val<'a>(&self, batch: &'a RowBatch) -> Option<RowRef<'a>> {
        self.val_valid(batch).then(|| self.val(batch))
    }

    #[inline]
    fn map_times<L: FnMut(&T, &WideDiff)>(&mut self, batch: &RowBatch, mut logic: L) {
        let (start, end) = batch.updates.bounds(self.val);
        for i in start..end {
            logic(&batch.updates.times[i], &batch.updates.diffs[i]);
        }
    }

    #[inline]
    fn step_key(&mut self, batch: &RowBatch) {
        self.key = (self.key + 1).min(batch.keys.len());
        self.rewind_vals(batch);
    }

    #[inline]
    fn seek_key(&mut self, batch: &RowBatch, key: KeyRef<'_>) {
        self.key = (batch.keys).seek(
            self.key..batch.keys.len(),
            PrefixedBytes::new(key.as_bytes()),
        );
        self.rewind_vals(batch);
    }

    #[inline]
    fn step_val(&mut self, batch: &RowBatch) {
        self.val = (self.val + 1).min(batch.val_ends.start(self.key + 1));
    }

    #[inline]
    fn seek_val(&mut self, batch: &RowBatch, val: RowRef<'_>) {
        // When several batches are read together, some may be exhausted.
        if self.key_valid(batch) {
            let end = batch.val_ends.start(self.key + 1);
            self.val = batch
                .vals
                .seek(self.val..end, PrefixedBytes::new(val.as_bytes()));
        }
    }

    fn rewind_keys(&mut self, batch: &RowBatch) {
        self.key = 0;
        self.rewind_vals(batch);
    }

    #[inline]
    fn rewind_vals(&mut self, batch: &RowBatch) {
        if self.key_valid(batch) {
            self.val = batch.val_ends.start(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::KeyedUpdate;
    use crate::random::Random;
    use differential_dataflow::consolidation::consolidate_updates;
    use differential_dataflow::trace::Navigable;
    use differential_dataflow::trace::cursor::cursor_list;
    use repr::Datum;

    /// The result, and the number of pieces.
    fn merge(batches: &[RowBatch], since: T, piece: usize) -> (RowBatch, usize) {
        let inputs = Vec::from_iter(batches.iter().map(|batch| &**batch));
        let mut merger = SortedMerger::new(&inputs, since);
        let pieces = (0..).take_while(|_| !merger.work(&inputs, piece)).count();
        (RowBatch::new(merger.done(span(0, None))), pieces)
    }

    /// The updates in the order of their packed rows.
    fn contents(batch: &RowBatch) -> Vec<KeyedUpdate> {
        let mut cursor = batch.cursor();
        let mut out = vec![];
        let mut previous = None;
        while let Some(key) = cursor.get_key(batch) {
            assert!(previous.replace(key) < Some(key), "the keys ascend");
            while let Some(val) = cursor.get_val(batch) {
                cursor.map_times(batch, |t, d| {
                    out.push(((key.to_row(), val.to_row()), *t, *d))
                });
                cursor.step_val(batch);
            }
            cursor.step_key(batch);
        }
        // The sort is stable, so the order within a key is still that of the batch.
        out.sort_by(|a, b| a.0.0.cmp(&b.0.0));
        out
    }

    /// Rows that differ before, at and after the ends of the digits by which they are sorted.
    #[test]
    fn a_batch_is_the_consolidated_sum_of_its_updates() {
        let texts = (0..32).flat_map(|len| ["\0", "a"].map(|last| "x".repeat(len) + last));
        let texts: Vec<String> = texts.collect();
        let rows = texts.iter().map(|text| Datum::String(text));
        let rows: Vec<Row> = rows.chain([Datum::Null]).map(|d| Row::pack([d])).collect();
        for count in [0, 1, 2, 10, 8000] {
            let update = |n: usize| {
                let (key, val) = (n * 7 % rows.len(), n * 11 % 61);
                let diff = WideDiff::from((n % 4) as i64 - 1);
                (
                    (rows[key].clone(), rows[val].clone()),
                    (n % 3 / 2) as T,
                    diff,
                )
            };
            let mut updates: Vec<KeyedUpdate> = (0..count).map(update).collect();
            let batch = batch_of(&updates, 0, 2);
            consolidate_updates(&mut updates);
            assert!(contents(&batch) == updates, "{count} updates");
        }
    }

    #[test]
    fn values_are_sought_where_another_batch_has_ended() {
        let row = |n: i64| Row::pack_slice(&[Datum::Int64(n)]);
        let update = |key: i64, val: i64, time: T| ((row(key), row(val)), time, WideDiff::ONE);
        let first = batch_of(&[update(1, 1, 0)], 0, 1);
        let second = batch_of(&[update(2, 1, 1), update(2, 5, 1)], 1, 2);
        let (mut cursor, batches) = cursor_list(vec![first, second]);
        cursor.seek_key(&batches, KeyRef::encode(row(2).as_ref(), &mut vec![]));
        cursor.seek_val(&batches, row(3).as_ref());
        assert_eq!(cursor.get_val(&batches), Some(row(5).as_ref()));
    }

    /// A key with more values than are merged in one piece, between other keys, in either batch or
    /// in both.
    #[test]
    fn a_key_with_many_values_is_merged_in_pieces() {
        let row = |n: i64| Row::pack_slice(&[Datum::Int64(n)]);
        let many = |key: i64, from: i64, time: T| -> Vec<KeyedUpdate> {
            let values = from..from + 3000;
            let mut updates: Vec<KeyedUpdate> = values
                .map(|n| ((row(key), row(n)), time, WideDiff::ONE))
                .collect();
            updates.push(((row(0), row(time as i64)), time, WideDiff::ONE));
            updates.push(((row(9), row(1)), time, WideDiff::ONE));
            updates
        };
        for (first, second) in [
            (many(5, 0, 0), many(5, 1000, 4)),
            (many(5, 0, 0), many(7, 0, 4)),
            (many(5, 0, 0), vec![]),
            (vec![], many(5, 0, 4)),
        ] {
            let (merged, pieces) =
                merge(&[batch_of(&first, 0, 4), batch_of(&second, 4, 8)], 0, 100);
            assert!(pieces > 20, "{pieces} pieces");
            let mut expected = [first, second].concat();
            consolidate_updates(&mut expected);
            assert!(contents(&merged) == expected);
        }
    }

    #[test]
    fn a_merge_is_the_consolidated_sum_at_the_frontier() {
        let mut numbers = Random(11);
        let mut next = |n: u64| numbers.below(n as usize) as u64;
        for round in 0..200 {
            let (keys, vals) = (1 + next(40), 1 + next(3));
            let mut random = |lower: T| -> Vec<KeyedUpdate> {
                let count = next(120);
                let one = |n: u64| Row::pack_slice(&[Datum::Int64(n as i64 * 37)]);
                (0..count)
                    .map(|_| {
                        (
                            (one(next(keys)), one(next(vals))),
                            lower + next(4),
                            (next(3) as i64 - 1).into(),
                        )
                    })
                    .collect()
            };
            let inputs = Vec::from_iter((0..round % 7).map(|n| random(n % 2 * 4)));
            let since = 3 * (round % 3);
            let batches = Vec::from_iter(inputs.iter().map(|updates| batch_of(updates, 0, 8)));
            let (merged, _) = merge(&batches, since, 1 + round as usize % 20);
            let mut expected: Vec<KeyedUpdate> = inputs
                .into_iter()
                .flatten()
                .map(|(row, t, d)| (row, t.max(since), d))
                .collect();
            consolidate_updates(&mut expected);

            assert_eq!(merged.len(), expected.len());
            assert_eq!(contents(&merged), expected, "round {round}");
        }
    }
}
