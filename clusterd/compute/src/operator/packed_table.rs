//! A hash table of packed entries, found by the bytes of their rows.
//!
//! Its buckets are packed lists without spare capacity, so it takes little more memory than its
//! entries. It grows and shrinks by one bucket at a time (linear hashing), so no change takes long.
//!
//! ```text
//! buckets   low bits of the hashes in each
//! 2         0    1
//! 3         00   1    10
//! 4         00   01   10   11
//! ```

use crate::data::packed::{
    COUNTS_MAX, CountMask, Entry, List, ListBuilder, PackedList, is_same, selected,
};
use crate::data::shape::key_hash;
use crate::data::types::WideDiff;
use crate::pace;
use repr::RowRef;
use smallvec::{SmallVec, smallvec};

/// Buckets per allocation, so that growing never copies all of them.
const CHUNK_BUCKETS: usize = 256;

/// It grows when the average bucket has `BUCKET_BYTES`, and shrinks at a quarter of that.
pub struct PackedTable<const BUCKET_BYTES: usize> {
    chunks: SmallVec<[Vec<PackedList>; 1]>,
    /// At least one.
    buckets: usize,
    entries: usize,
    /// Heap bytes of the buckets.
    bytes: usize,
}

/// A row's entry, if it has one, between the others of its bucket.
struct BucketLookup<'a> {
    entry: Option<Entry<'a>>,
    at: usize,
    before: List<'a>,
    after: List<'a>,
}

/// A bucket's new contents, valid until the table changes.
struct Edit {
    at: usize,
    bucket: PackedList,
    had_entry: bool,
    has_entry: bool,
}

impl BucketLookup<'_> {
    /// The edit that gives the row this entry, or none.
    fn replaced_by(&self, entry: Option<Entry<'_>>) -> Edit {
        Edit {
            at: self.at,
            bucket: PackedList::join(self.before, entry, self.after),
            had_entry: self.entry.is_some(),
            has_entry: entry.is_some(),
        }
    }
}

/// The bucket from which this one is split off.
fn parent(bucket: usize) -> usize {
    bucket - (1 << bucket.ilog2())
}

impl<const BUCKET_BYTES: usize> PackedTable<BUCKET_BYTES> {
    pub fn new() -> Self {
        PackedTable {
            chunks: smallvec![vec![PackedList::default()]],
            buckets: 1,
            entries: 0,
            bytes: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries == 0
    }

    pub fn heap_bytes(&self) -> usize {
        let buckets = self.chunks[0].capacity() + (self.chunks.len() - 1) * CHUNK_BUCKETS;
        let chunks = if self.chunks.spilled() {
            self.chunks.capacity() * size_of::<Vec<PackedList>>()
        } else {
            0
        };
        self.bytes + buckets * size_of::<PackedList>() + chunks
    }

    /// `hash`: the row's [`key_hash`].
    fn find(&self, hash: u64, row: RowRef<'_>) -> BucketLookup<'_> {
        let at = self.bucket_of(hash);
        let bucket = self.bucket(at);
        bucket.prefetch();
        let mut after = bucket;
        loop {
            let (from, entry) = (after, after.next());
            if entry.is_none_or(|entry| is_same(entry.row, row)) {
                return BucketLookup {
                    entry,
                    at,
                    before: bucket.before(from),
                    after,
                };
            }
        }
    }

    fn apply(&mut self, edit: Edit) {
        self.entries = self.entries + usize::from(edit.has_entry) - usize::from(edit.had_entry);
        self.replace(edit.at, edit.bucket);
        while self.bytes > self.buckets * BUCKET_BYTES && self.entries > self.buckets {
            self.grow();
        }
        while self.buckets > 1 && self.bytes < self.buckets * BUCKET_BYTES / 4 {
            self.shrink();
        }
    }

    /// Changes some of the counts of a row, and calls `changed` with the index and the old value of
    /// each. The row is removed when all are zero. Count 0 is that of its entry; the others, up to
    /// the last that is not zero, are those of children with empty rows.
    #[inline]
    pub fn add(
        &mut self,
        row: RowRef<'_>,
        which: CountMask,
        diff: WideDiff,
        mut changed: impl FnMut(usize, WideDiff),
    ) {
        let hash = key_hash(row);
        let bucket = self.bucket_mut(self.bucket_of(hash));
        let left = bucket.add_in_place(row, which, diff, &mut changed);
        if left != 0 {
            self.add_by_copy(hash, row, left, diff, &mut changed);
        }
    }

    fn add_by_copy(
        &mut self,
        hash: u64,
        row: RowRef<'_>,
        which: CountMask,
        diff: WideDiff,
        changed: &mut dyn FnMut(usize, WideDiff),
    ) {
        let found = self.find(hash, row);
        let mut counts = [WideDiff::ZERO; COUNTS_MAX];
        if let Some(entry) = found.entry {
            counts[0] = entry.count;
            for (count, child) in counts[1..].iter_mut().zip(entry.children) {
                *count = child.count;
            }
        }
        for index in selected(which) {
            changed(index, counts[index]);
            counts[index] += diff;
        }
        let last = counts.iter().rposition(|count| *count != WideDiff::ZERO);
        let others = &counts[1..last.unwrap_or(0) + 1];
        let mut children = ListBuilder::with_capacity(4 * others.len());
        for count in others {
            children.push(Entry::new(RowRef::default(), *count));
        }
        let edit = found.replaced_by(last.map(|_| Entry {
            row,
            count: counts[0],
            children: children.list(),
        }));
        self.apply(edit);
    }

    fn bucket_of(&self, hash: u64) -> usize {
        // The lowest bits may have selected the worker.
        let at = (hash >> 24) as usize & (self.buckets.next_power_of_two() - 1);
        if at < self.buckets { at } else { parent(at) }
    }

    fn bucket(&self, at: usize) -> List<'_> {
        self.chunks[at / CHUNK_BUCKETS][at % CHUNK_BUCKETS].list()
    }

    fn bucket_mut(&mut self, at: usize) -> &mut PackedList {
        &mut self.chunks[at / CHUNK_BUCKETS][at % CHUNK_BUCKETS]
    }

    fn replace(&mut self, at: usize, new: PackedList) -> PackedList {
        self.bytes += new.heap_bytes();
        let old = std::mem::replace(self.bucket_mut(at), new);
        self.bytes -= old.heap_bytes();
        old
    }

    fn grow(&mut self) {
        let new = self.buckets;
        self.buckets += 1;
        if new.is_multiple_of(CHUNK_BUCKETS) {
            self.chunks.push(Vec::with_capacity(CHUNK_BUCKETS));
        }
        self.chunks[new / CHUNK_BUCKETS].push(PackedList::default());
        let old = self.bucket(parent(new));
        let mut staying = ListBuilder::with_capacity(old.byte_len());
        let mut moving = ListBuilder::with_capacity(old.byte_len());
        for entry in old {
            if self.bucket_of(key_hash(entry.row)) == new {
                moving.push(entry);
            } else {
                staying.push(entry);
            }
        }
        self.replace(parent(new), staying.list().into());
        self.replace(new, moving.list().into());
    }

    fn shrink(&mut self) {
        let last = self.buckets - 1;
        let moved = self.replace(last, PackedList::default());
        let both = PackedList::join(self.bucket(parent(last)), None, moved.list());
        self.replace(parent(last), both);
        self.buckets = last;
        self.chunks[last / CHUNK_BUCKETS].pop();
        if last.is_multiple_of(CHUNK_BUCKETS) {
            self.chunks.pop();
        }
    }
}

impl<const BUCKET_BYTES: usize> Drop for PackedTable<BUCKET_BYTES> {
    fn drop(&mut self) {
        if self.chunks.len() > 1 {
            pace::discard(std::mem::take(&mut self.chunks).into_iter().flatten());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use repr::{Datum, Row};

    #[test]
    fn the_counts_of_a_row_are_independent() {
        let mut random = Random(1);
        let mut table = PackedTable::<48>::new();
        let mut model = [[0i64; COUNTS_MAX]; 200];
        let mut add = |counts: &mut [i64; COUNTS_MAX], n: usize, which: CountMask, diff: i64| {
            let text = "x".repeat(n);
            let row = Row::pack_slice(&[Datum::String(&text)]);
            let mut seen = 0;
            table.add(row.as_ref(), which, diff.into(), |index, before| {
                assert_eq!(before, counts[index].into());
                counts[index] += diff;
                seen += 1 << index;
            });
            assert_eq!(seen, u32::from(which));
        };
        for _ in 0..10_000 {
            let (n, which) = (
                random.below(model.len()),
                (random.below(256) & random.below(256)) as CountMask,
            );
            let diff = [1, 1, -1, -1, 0, 63, -63, 9_000, -9_000][random.below(9)];
            add(&mut model[n], n, which, diff);
        }
        for (n, counts) in model.iter_mut().enumerate() {
            for index in (n..n + COUNTS_MAX).map(|index| index % COUNTS_MAX) {
                let diff = -counts[index];
                add(counts, n, 1 << index, diff);
            }
        }
        assert_eq!((table.entries, table.buckets, table.bytes), (0, 1, 0));
    }

    #[test]
    fn counts_are_kept_while_the_table_grows_and_shrinks() {
        const ROWS: i64 = 6_000;
        let mut table = PackedTable::<48>::new();
        let mut before = 0i64;
        // Counts of the same length and of another, of one byte and of several.
        for count in [1, 2, -64, 64, 8_191, -8_000, 1 << 40, 1 << 39, 3, 0] {
            for n in 0..ROWS {
                let row = Row::pack_slice(&[Datum::Int64(n)]);
                let mut found = vec![];
                let diff = WideDiff::from(count - before);
                table.add(row.as_ref(), 1, diff, |_, count| found.push(count));
                assert_eq!(found, [WideDiff::from(before)]);
            }
            assert_eq!(table.chunks.len() > 2, count != 0);
            before = count;
        }
        assert_eq!((table.entries, table.buckets, table.bytes), (0, 1, 0));
    }
}
