//! Groups of a few rows, kept as their packed input instead of a state.
//!
//! A state has a fixed cost of some hundred bytes, many times the size of a single row. But it is a
//! function of the group's rows, so a small group needs none between its changes: the state is
//! built again from the *settled* rows, whose output has been emitted, and takes the *pending*
//! changes.
//!
//! ```text
//! time  input     settled   pending
//! 1     +a +b               +a +b
//!       emitted   a b
//! 2     -a +c     a b       -a +c
//!       emitted   b c
//! ```
//!
//! A change costs as much as the whole group, so there are limits. A group that exceeds them gets a
//! state, and keeps it until it is empty.
//!
//! The groups are in a hash table whose buckets are packed lists. It grows and shrinks by one
//! bucket at a time (linear hashing), so no change takes long.

use super::bits_of;
use crate::pace;
use crate::packed::{Entry, List, ListBuilder, PackedList, consolidated};
use crate::render::arrange::key_hash;
use crate::types::WideDiff;
use repr::RowRef;

/// Maximum number of settled rows and pending changes of a group. Each copy counts.
const GROUP_ROWS_MAX: u128 = 16;
/// Maximum bytes of its key and rows. Beyond that, the fixed cost of a state matters little.
const GROUP_BYTES_MAX: usize = 768;
/// The average size of buckets at which the table grows. It shrinks at a quarter of that.
const BUCKET_BYTES: usize = 192;
/// A larger bucket takes no more rows. Only keys that were chosen for equal hashes get there.
const BUCKET_BYTES_MAX: usize = 16 << 10;
/// Buckets per allocation, so that growing never copies all of them.
const CHUNK_BUCKETS: usize = 256;

/// Each group is an entry: its key, the number of its settled rows, and as children these rows
/// followed by the pending changes.
pub struct SmallGroups {
    chunks: Vec<Vec<PackedList>>,
    /// At least one.
    buckets: usize,
    groups: usize,
    /// Heap bytes of the buckets.
    bytes: usize,
    scratch: ListBuilder,
}

#[derive(Clone, Copy, Default)]
pub struct SmallGroup<'a> {
    pub settled: List<'a>,
    pub pending: List<'a>,
}

/// What [`SmallGroups::push`] did with a change.
pub enum Pushed {
    /// It is the first pending change of its group.
    First,
    Further,
    /// Nothing: the group would not be small any more.
    Refused,
}

/// A group's entry, if it has one, between the others of its bucket.
struct Found<'a> {
    before: List<'a>,
    entry: Option<Entry<'a>>,
    after: List<'a>,
}

fn find<'a>(bucket: &'a PackedList, key: RowRef<'_>) -> Found<'a> {
    let mut after = bucket.list();
    loop {
        let (from, entry) = (after, after.next());
        if entry.is_none_or(|entry| entry.row == key) {
            let before = bucket.list().before(from);
            return Found {
                before,
                entry,
                after,
            };
        }
    }
}

fn group_of(entry: Entry<'_>) -> SmallGroup<'_> {
    let (settled, pending) = entry.children.split_at(entry.count.get() as usize);
    SmallGroup { settled, pending }
}

/// The bucket from which this one is split off.
fn parent(bucket: usize) -> usize {
    bucket - (1 << bucket.ilog2())
}

impl SmallGroups {
    pub fn new() -> SmallGroups {
        SmallGroups {
            chunks: vec![vec![PackedList::default()]],
            buckets: 1,
            groups: 0,
            bytes: 0,
            scratch: ListBuilder::default(),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        self.bytes + self.buckets * size_of::<PackedList>()
    }

    pub fn get(&self, hash: u64, key: RowRef<'_>) -> Option<SmallGroup<'_>> {
        let bucket = bucket(&self.chunks, self.bucket_of(hash));
        find(bucket, key).entry.map(group_of)
    }

    /// Adds a pending change to a group, which may be new.
    pub fn push(&mut self, hash: u64, key: RowRef<'_>, change: Entry<'_>) -> Pushed {
        let at = self.bucket_of(hash);
        let bucket = bucket(&self.chunks, at);
        let found = find(bucket, key);
        let group = found.entry.unwrap_or(Entry::new(key, WideDiff::ZERO));
        let copies = group.children.chain([change]);
        let copies = copies.map(|row| row.count.get().unsigned_abs().max(1));
        if copies.sum::<u128>() > GROUP_ROWS_MAX
            || group.byte_len() + change.byte_len() > GROUP_BYTES_MAX
            || bucket.heap_bytes() > BUCKET_BYTES_MAX
        {
            return Pushed::Refused;
        }
        let pushed = if group_of(group).pending.is_empty() {
            Pushed::First
        } else {
            Pushed::Further
        };
        self.scratch.clear();
        self.scratch.extend(group.children);
        self.scratch.push(change);
        let children = self.scratch.list();
        let bucket = PackedList::join(found.before, Some(Entry { children, ..group }), found.after);
        self.groups += usize::from(found.entry.is_none());
        self.replace(at, bucket);
        self.resize();
        pushed
    }

    /// Merges the pending changes of a group into its settled rows. It is removed if none is left.
    pub fn settle(&mut self, hash: u64, key: RowRef<'_>) {
        let at = self.bucket_of(hash);
        let found = find(bucket(&self.chunks, at), key);
        let Some(group) = found.entry else {
            return;
        };
        let rows = consolidated(group.children.map(|row| (row.row, row.count)).collect());
        let count = WideDiff::from(rows.len() as i64);
        self.scratch.clear();
        for (row, count) in rows {
            self.scratch.push(Entry::new(row, count));
        }
        let children = self.scratch.list();
        let group = (!children.is_empty()).then_some(Entry {
            row: key,
            count,
            children,
        });
        let bucket = PackedList::join(found.before, group, found.after);
        self.groups -= usize::from(group.is_none());
        self.replace(at, bucket);
        self.resize();
    }

    pub fn remove(&mut self, hash: u64, key: RowRef<'_>) {
        let at = self.bucket_of(hash);
        let found = find(bucket(&self.chunks, at), key);
        if found.entry.is_some() {
            let bucket = PackedList::join(found.before, None, found.after);
            self.groups -= 1;
            self.replace(at, bucket);
            self.resize();
        }
    }

    fn bucket_of(&self, hash: u64) -> usize {
        let at = bits_of(hash) & (self.buckets.next_power_of_two() - 1);
        if at < self.buckets { at } else { parent(at) }
    }

    fn replace(&mut self, at: usize, new: PackedList) -> PackedList {
        self.bytes += new.heap_bytes();
        let bucket = &mut self.chunks[at / CHUNK_BUCKETS][at % CHUNK_BUCKETS];
        self.bytes -= bucket.heap_bytes();
        std::mem::replace(bucket, new)
    }

    fn resize(&mut self) {
        while self.bytes > self.buckets * BUCKET_BYTES && self.groups > self.buckets {
            self.grow();
        }
        while self.buckets > 1 && self.bytes < self.buckets * BUCKET_BYTES / 4 {
            self.shrink();
        }
    }

    fn grow(&mut self) {
        let new = self.buckets;
        self.buckets += 1;
        if new.is_multiple_of(CHUNK_BUCKETS) {
            self.chunks.push(Vec::with_capacity(CHUNK_BUCKETS));
        }
        self.chunks[new / CHUNK_BUCKETS].push(PackedList::default());
        let old = self.replace(parent(new), PackedList::default());
        for at in [parent(new), new] {
            self.scratch.clear();
            for group in old.list() {
                if self.bucket_of(key_hash(group.row)) == at {
                    self.scratch.push(group);
                }
            }
            self.replace(at, self.scratch.list().into());
        }
    }

    fn shrink(&mut self) {
        let last = self.buckets - 1;
        let moved = self.replace(last, PackedList::default());
        let both = PackedList::join(
            bucket(&self.chunks, parent(last)).list(),
            None,
            moved.list(),
        );
        self.replace(parent(last), both);
        self.buckets = last;
        self.chunks[last / CHUNK_BUCKETS].pop();
        self.chunks.pop_if(|chunk| chunk.is_empty());
    }
}

fn bucket(chunks: &[Vec<PackedList>], at: usize) -> &PackedList {
    &chunks[at / CHUNK_BUCKETS][at % CHUNK_BUCKETS]
}

impl Drop for SmallGroups {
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
    fn groups_are_found_while_the_table_grows_and_shrinks() {
        const GROUPS: i64 = 6_000;
        let mut table = SmallGroups::new();
        let row = |n: i64| Row::pack_slice(&[Datum::Int64(n), Datum::String("some text")]);
        for diff in [WideDiff::ONE, -WideDiff::ONE] {
            for n in 0..GROUPS {
                let (key, value) = (row(n), row(-n));
                let (key, change) = (key.as_ref(), Entry::new(value.as_ref(), diff));
                assert!(matches!(
                    table.push(key_hash(key), key, change),
                    Pushed::First
                ));
            }
            assert!(table.chunks.len() > 2);
            for n in 0..GROUPS {
                let (key, value) = (row(n), row(-n));
                let key = key.as_ref();
                let group = table.get(key_hash(key), key).unwrap();
                assert!(group.pending.first() == Some(Entry::new(value.as_ref(), diff)));
                assert_eq!(group.settled.is_empty(), diff == WideDiff::ONE);
                table.settle(key_hash(key), key);
            }
        }
        assert_eq!((table.groups, table.buckets, table.bytes), (0, 1, 0));
    }
}
