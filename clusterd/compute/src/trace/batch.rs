//! Batches of an arrangement: sorted by key, value and time, packed tightly. Keys are in SQL order
//! (see `key`), and values in the order of their packed bytes.
//!
//! Merges copy long runs: where several keys of one batch lie between two keys of the other, their
//! bytes are copied at once, and only times and differences are processed one by one.

mod buffer;
mod builder;
mod positions;
mod runs;
mod shared;

use crate::data::key::KeyRef;
use crate::data::rows::{Ends, KeyContainer, PrefixedBytes, RowContainer, trim};
use crate::data::types::{T, WideDiff};
pub use buffer::UpdateBuffer;
#[cfg(test)]
pub use buffer::batch_of;
pub use builder::{BatchBuilder, span};
use differential_dataflow::consolidation::consolidate;
use differential_dataflow::trace::implementations::BatchContainer;
use differential_dataflow::trace::{BatchReader, Cursor, Description};
use repr::{Row, RowRef};
pub use runs::{Combiner, NewCombiner, RunMerger, at_once};
pub use shared::RowBatch;
use std::cmp::Ordering;
use timely::PartialOrder;
use timely::progress::frontier::AntichainRef;

/// An immutable, sorted list of updates.
pub struct SortedBatch {
    pub keys: KeyContainer,
    /// End of each key's values.
    val_ends: Ends,
    pub vals: RowContainer,
    updates: Updates,
    description: Description<T>,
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

    /// The update that each of these values has as its only one, if they all have the same.
    #[inline(always)]
    fn shared_by(&self, vals: std::ops::Range<usize>) -> Option<(T, WideDiff)> {
        let (start, end) = self.bounds(vals.start);
        let is_shared = end - start == 1 && self.ends.start(vals.end) == end;
        is_shared.then(|| (self.times[start], self.diffs[start]))
    }

    /// Adds one value or more, each with this update.
    #[inline]
    fn push_shared(&mut self, vals: usize, time: T, diff: WideDiff) {
        self.push_single(time, diff);
        self.count += vals - 1;
        self.retractions += (vals - 1) * usize::from(!diff.is_present());
        self.ends.push_empty(vals - 1);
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
        rows + self.val_ends.heap_bytes() + self.updates.heap_bytes()
    }
}

impl SortedBatch {
    /// Bytes that the batch occupies.
    pub fn heap_bytes(&self) -> usize {
        let rows = self.keys.heap_bytes() + self.vals.heap_bytes();
        rows + self.val_ends.heap_bytes() + self.updates.heap_bytes()
    }

    /// Whether the key has too many values to copy in one piece.
    fn has_large_key(&self, key: usize) -> bool {
        let (start, end) = self.val_ends.bounds(key);
        end - start > VALUES_AT_ONCE
    }

    fn new(parts: Parts, description: Description<T>) -> Self {
        let Parts {
            keys,
            val_ends,
            vals,
            mut updates,
        } = parts;
        trim(&mut updates.times);
        trim(&mut updates.diffs);
        assert_eq!(keys.len(), val_ends.len(), "every key has values");
        assert_eq!(vals.len(), updates.ends.len(), "every value has updates");
        SortedBatch {
            keys,
            val_ends,
            vals,
            updates,
            description,
        }
    }
}

impl BatchReader for SortedBatch {
    type Time = T;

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

/// A merge of two batches in progress.
pub struct SortedMerger {
    /// Keys already merged from each batch.
    at: [usize; 2],
    /// The next key, if only some of its values have been merged.
    within: Option<Within>,
    parts: Parts,
    /// Allocations for `parts` that are still to be made.
    wanted: PendingColumns,
    description: Description<T>,
    /// Earlier times are advanced to this one.
    since: T,
    stash: Vec<(T, WideDiff)>,
}

/// A key that is merged value by value.
struct Within {
    /// Which batches contain the key.
    in_first: bool,
    in_second: bool,
    /// The next value in each batch, and the end of the key's values there.
    at: [usize; 2],
    end: [usize; 2],
    /// Number of values in the output before this key.
    vals_before: usize,
}

/// A key with more values than this is copied in several pieces.
const VALUES_AT_ONCE: usize = 1 << 10;

impl SortedMerger {
    /// Merges about `fuel` updates, and takes them off it. If any fuel is left, the merge is complete.
    pub fn work(&mut self, first: &RowBatch, second: &RowBatch, fuel: &mut isize) {
        if self.wanted.get(&mut self.parts) {
            // An allocation is enough work for this call.
            *fuel = 0;
            return;
        }
        let mut left = *fuel;
        // A key that is partly merged counts as not merged.
        while left > 0 && (self.at[0] < first.keys.len() || self.at[1] < second.keys.len()) {
            left -= self.merge_some(first, second, left);
        }
        *fuel = left;
    }

    pub fn done(self) -> RowBatch {
        RowBatch::new(SortedBatch::new(self.parts, self.description))
    }

    /// Merges two adjacent batches.
    pub fn across(
        first: &SortedBatch,
        second: &SortedBatch,
        compaction_frontier: AntichainRef<'_, T>,
    ) -> Self {
        use differential_dataflow::lattice::Lattice;
        assert!(
            PartialOrder::less_equal(first.upper(), second.lower()),
            "the second batch is later"
        );
        let since = first
            .description
            .since()
            .join(second.description.since())
            .join(&compaction_frontier.to_owned());
        // An empty frontier: times need not be distinguished any more.
        let since_time = since.first().copied().unwrap_or(T::MAX);
        let mut parts = Parts::default();
        let extent = Extent::of(first).and(Extent::of(second));
        SortedMerger {
            at: [0, 0],
            within: None,
            wanted: PendingColumns::new(extent, &mut parts),
            parts,
            description: Description::new(first.lower().clone(), second.upper().clone(), since),
            since: since_time,
            stash: vec![],
        }
    }

    pub fn heap_bytes(&self) -> usize {
        self.parts.heap_bytes()
    }

    /// Merges a run of keys of one batch, or some values of a key; returns the approximate number
    /// of updates.
    fn merge_some(&mut self, first: &SortedBatch, second: &SortedBatch, fuel: isize) -> isize {
        if let Some(within) = self.within.take() {
            return self.merge_key(first, second, within, fuel);
        }
        let [a, b] = self.at;
        let in_first = (a < first.keys.len()).then(|| first.keys.prefixed(a));
        let in_second = (b < second.keys.len()).then(|| second.keys.prefixed(b));
        let order = match (in_first, in_second) {
            (Some(in_first), Some(in_second)) => in_first.compare(in_second),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let run_end = |batch: &SortedBatch, start: usize, before: Option<PrefixedBytes<'_>>| {
            let end = batch.keys.len().min(start + VALUES_AT_ONCE);
            before.map_or(end, |key| batch.keys.seek(start + 1..end, key))
        };
        if order == Ordering::Less && !first.has_large_key(a) {
            return self.copy_run(first, 0, run_end(first, a, in_second), fuel);
        }
        if order == Ordering::Greater && !second.has_large_key(b) {
            return self.copy_run(second, 1, run_end(second, b, in_first), fuel);
        }
        let values = |batch: &SortedBatch, takes_part: bool, key: usize| {
            if takes_part {
                batch.val_ends.bounds(key)
            } else {
                (0, 0)
            }
        };
        let (a, a_end) = values(first, order.is_le(), a);
        let (b, b_end) = values(second, order.is_ge(), b);
        let within = Within {
            in_first: order.is_le(),
            in_second: order.is_ge(),
            at: [a, b],
            end: [a_end, b_end],
            vals_before: self.parts.vals.len(),
        };
        self.merge_key(first, second, within, fuel)
    }

    /// Copies keys of one batch up to `end`, or until the fuel is used up.
    fn copy_run(&mut self, source: &SortedBatch, side: usize, end: usize, fuel: isize) -> isize {
        let start = self.at[side];
        let before = self.parts.updates.count;
        let fuel = fuel.max(1) as usize;
        let vals = source.val_ends.start(start)..source.val_ends.start(end);
        if vals.len() <= fuel
            && let Some((time, diff)) = source.updates.shared_by(vals.clone())
        {
            (self.parts.updates).push_shared(vals.len(), time.max(self.since), diff);
            self.copy_rows(source, start, end);
            self.at[side] = end;
            return 1 + vals.len() as isize;
        }
        let (mut copied, mut next) = (start, start);
        while next < end && self.parts.updates.count - before < fuel {
            let key = next;
            let (val_start, val_end) = source.val_ends.bounds(key);
            if val_end - val_start > VALUES_AT_ONCE {
                break;
            }
            next += 1;
            if self.has_only_singles(source, val_start, val_end) {
                for val in val_start..val_end {
                    let (update, _) = source.updates.bounds(val);
                    self.parts.updates.push_single(
                        source.updates.times[update].max(self.since),
                        source.updates.diffs[update],
                    );
                }
            } else {
                // Some values may cancel out: first copy the run before this key as it is.
                self.copy_rows(source, copied, key);
                copied = key + 1;
                self.copy_key(source, key);
            }
        }
        self.copy_rows(source, copied, next);
        self.at[side] = next;
        1 + (self.parts.updates.count - before) as isize
    }

    #[inline]
    fn has_only_singles(&self, source: &SortedBatch, val_start: usize, val_end: usize) -> bool {
        (val_start..val_end).all(|val| {
            let (start, end) = source.updates.bounds(val);
            end - start == 1
        })
    }

    /// Copies the bytes of keys and values whose updates have already been added.
    fn copy_rows(&mut self, source: &SortedBatch, start: usize, end: usize) {
        if start < end {
            let at = self.parts.vals.len();
            self.parts.keys.extend_from(&source.keys, start..end);
            self.parts.vals.extend_from(
                &source.vals,
                source.val_ends.start(start)..source.val_ends.start(end),
            );
            self.parts
                .val_ends
                .extend_from(&source.val_ends, start..end, at);
        }
    }

    fn stash(&mut self, source: &SortedBatch, val: usize) {
        let (start, end) = source.updates.bounds(val);
        for i in start..end {
            self.stash.push((
                source.updates.times[i].max(self.since),
                source.updates.diffs[i],
            ));
        }
    }

    fn push_stashed(&mut self, val: RowRef<'_>) {
        if self.parts.updates.push(&mut self.stash) {
            self.parts.vals.push_ref(val);
        }
    }

    fn end_key(&mut self, key: KeyRef<'_>, vals_before: usize) {
        if self.parts.vals.len() > vals_before {
            self.parts.keys.push_ref(key);
            self.parts.val_ends.push(self.parts.vals.len());
        }
    }

    /// Copies one key whose updates may cancel out.
    fn copy_key(&mut self, source: &SortedBatch, key: usize) {
        let before = self.parts.vals.len();
        let (start, end) = source.val_ends.bounds(key);
        for val in start..end {
            self.stash(source, val);
            self.push_stashed(source.vals.index(val));
        }
        self.end_key(source.keys.index(key), before);
    }

    /// Merges the values of a key until the fuel is used up.
    fn merge_key(
        &mut self,
        first: &SortedBatch,
        second: &SortedBatch,
        within: Within,
        fuel: isize,
    ) -> isize {
        let Within {
            in_first,
            in_second,
            at: [mut a, mut b],
            end: [a_end, b_end],
            vals_before,
        } = within;
        let mut effort = 1;
        while a < a_end || b < b_end {
            if effort > fuel {
                let at = [a, b];
                self.within = Some(Within { at, ..within });
                return effort;
            }
            let order = match (a < a_end, b < b_end) {
                (true, true) => first.vals.prefixed(a).compare(second.vals.prefixed(b)),
                (true, false) => Ordering::Less,
                (false, _) => Ordering::Greater,
            };
            let val = if order.is_le() {
                first.vals.index(a)
            } else {
                second.vals.index(b)
            };
            let (source, at) = if order.is_le() {
                (first, &mut a)
            } else {
                (second, &mut b)
            };
            if order.is_ne()
                && let Some((time, diff)) = source.updates.shared_by(*at..*at + 1)
            {
                self.parts.updates.push_single(time.max(self.since), diff);
                self.parts.vals.push_ref(val);
                *at += 1;
                effort += 1;
                continue;
            }
            if order.is_le() {
                self.stash(first, a);
                a += 1;
            }
            if order.is_ge() {
                self.stash(second, b);
                b += 1;
            }
            effort += self.stash.len() as isize;
            self.push_stashed(val);
        }
        let key = if in_first {
            first.keys.index(self.at[0])
        } else {
            second.keys.index(self.at[1])
        };
        self.end_key(key, vals_before);
        self.at[0] += usize::from(in_first);
        self.at[1] += usize::from(in_second);
        effort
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
    use timely::progress::Antichain;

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
            let values = from..from + 3 * VALUES_AT_ONCE as i64;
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
            let (a, b) = (batch_of(&first, 0, 4), batch_of(&second, 4, 8));
            let mut merger = SortedMerger::across(&a, &b, Antichain::from_elem(0).borrow());
            let (mut fuel, mut pieces) = (0, 0);
            while fuel <= 0 {
                fuel = 100;
                merger.work(&a, &b, &mut fuel);
                pieces += 1;
            }
            assert!(pieces > 20, "{pieces} pieces");
            let mut expected = [first, second].concat();
            consolidate_updates(&mut expected);
            assert!(contents(&merger.done()) == expected);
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
            let (first, second) = (random(0), random(4));
            let since = 3 * (round % 3);
            let (a, b) = (batch_of(&first, 0, 4), batch_of(&second, 4, 8));
            let frontier = Antichain::from_elem(since);
            let mut merger = SortedMerger::across(&a, &b, frontier.borrow());
            let mut fuel = 0;
            while fuel <= 0 {
                fuel = 7;
                merger.work(&a, &b, &mut fuel);
            }
            let mut expected: Vec<KeyedUpdate> = first
                .into_iter()
                .chain(second)
                .map(|(row, t, d)| (row, t.max(since), d))
                .collect();
            consolidate_updates(&mut expected);
            let merged = merger.done();
            assert_eq!(merged.len(), expected.len());
            assert_eq!(contents(&merged), expected, "round {round}");
        }
    }
}
