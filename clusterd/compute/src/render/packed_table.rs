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

use crate::pace;
use crate::packed::{Entry, List, ListBuilder, PackedList};
use crate::render::arrange::key_hash;
use crate::types::WideDiff;
use repr::RowRef;

/// Buckets per allocation, so that growing never copies all of them.
const CHUNK_BUCKETS: usize = 256;

/// It grows when the average bucket has `BUCKET_BYTES`, and shrinks at a quarter of that.
pub struct PackedTable<const BUCKET_BYTES: usize> {
    chunks: Vec<Vec<PackedList>>,
    /// At least one.
    buckets: usize,
    entries: usize,
    /// Heap bytes of the buckets.
    bytes: usize,
}

/// A row's entry, if it has one, between the others of its bucket.
pub struct BucketLookup<'a> {
    pub entry: Option<Entry<'a>>,
    pub bucket_bytes: usize,
    at: usize,
    before: List<'a>,
    after: List<'a>,
}

/// A bucket's new contents, valid until the table changes.
pub struct Edit {
    at: usize,
    bucket: PackedList,
    had_entry: bool,
    has_entry: bool,
}

impl BucketLookup<'_> {
    /// The edit that gives the row this entry, or none.
    pub fn replaced_by(&self, entry: Option<Entry<'_>>) -> Edit {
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
            chunks: vec![vec![PackedList::default()]],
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
        let chunks = self.chunks.capacity() * size_of::<Vec<PackedList>>();
        self.bytes + buckets * size_of::<PackedList>() + chunks
    }

    /// `hash`: the row's [`key_hash`].
    pub fn find(&self, hash: u64, row: RowRef<'_>) -> BucketLookup<'_> {
        let at = self.bucket_of(hash);
        let bucket = self.bucket(at);
        let mut after = bucket;
        loop {
            let (from, entry) = (after, after.next());
            if entry.is_none_or(|entry| entry.row == row) {
                return BucketLookup {
                    entry,
                    bucket_bytes: bucket.byte_len(),
                    at,
                    before: bucket.before(from),
                    after,
                };
            }
        }
    }

    pub fn apply(&mut self, edit: Edit) {
        self.entries = self.entries + usize::from(edit.has_entry) - usize::from(edit.had_entry);
        self.replace(edit.at, edit.bucket);
        while self.bytes > self.buckets * BUCKET_BYTES && self.entries > self.buckets {
            self.grow();
        }
        while self.buckets > 1 && self.bytes < self.buckets * BUCKET_BYTES / 4 {
            self.shrink();
        }
    }

    /// Changes the count of a row without children, and returns the count before. At zero the row
    /// is removed.
    pub fn add(&mut self, row: RowRef<'_>, diff: WideDiff) -> WideDiff {
        let hash = key_hash(row);
        let at = self.bucket_of(hash);
        if let Some(before) = self.bucket_mut(at).add_in_place(row, diff) {
            return before;
        }
        let found = self.find(hash, row);
        let before = found.entry.map_or(WideDiff::ZERO, |entry| entry.count);
        let after = before + diff;
        let edit = found.replaced_by((after != WideDiff::ZERO).then_some(Entry::new(row, after)));
        self.apply(edit);
        before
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
        self.chunks.pop_if(|chunk| chunk.is_empty());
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
    use repr::{Datum, Row};

    #[test]
    fn counts_are_kept_while_the_table_grows_and_shrinks() {
        const ROWS: i64 = 6_000;
        let mut table = PackedTable::<48>::new();
        let mut before = 0i64;
        // Counts of the same length and of another, of one byte and of several.
        for count in [1, 2, -64, 64, 8_191, -8_000, 1 << 40, 1 << 39, 3, 0] {
            for n in 0..ROWS {
                let row = Row::pack_slice(&[Datum::Int64(n)]);
                let found = table.add(row.as_ref(), WideDiff::from(count - before));
                assert_eq!(found, WideDiff::from(before));
            }
            assert_eq!(table.chunks.len() > 2, count != 0);
            before = count;
        }
        assert_eq!((table.entries, table.buckets, table.bytes), (0, 1, 0));
    }
}
