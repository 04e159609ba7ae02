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

use crate::data::packed::{Entry, List, ListBuilder, consolidated};
use crate::data::types::WideDiff;
use crate::operator::packed_table::PackedTable;
use repr::RowRef;

/// Maximum number of settled rows and pending changes of a group. Each copy counts.
const GROUP_ROWS_MAX: u128 = 16;
/// Maximum bytes of its key and rows. Beyond that, the fixed cost of a state matters little.
const GROUP_BYTES_MAX: usize = 768;
/// The average size of buckets at which the table grows.
const BUCKET_BYTES: usize = 192;
/// A larger bucket takes no more rows. Only keys that were chosen for equal hashes get there.
const BUCKET_BYTES_MAX: usize = 16 << 10;

/// Each group is an entry: its key, the number of its settled rows, and as children these rows
/// followed by the pending changes.
pub struct SmallGroups {
    table: PackedTable<BUCKET_BYTES>,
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

fn group_of(entry: Entry<'_>) -> SmallGroup<'_> {
    let (settled, pending) = entry.children.split_at(entry.count.get() as usize);
    SmallGroup { settled, pending }
}

impl SmallGroups {
    pub fn new() -> SmallGroups {
        SmallGroups {
            table: PackedTable::new(),
            scratch: ListBuilder::default(),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        self.table.heap_bytes()
    }

    pub fn get(&self, hash: u64, key: RowRef<'_>) -> Option<SmallGroup<'_>> {
        self.table.find(hash, key).entry.map(group_of)
    }

    /// Adds a pending change to a group, which may be new.
    pub fn push(&mut self, hash: u64, key: RowRef<'_>, change: Entry<'_>) -> Pushed {
        let found = self.table.find(hash, key);
        let group = found.entry.unwrap_or(Entry::new(key, WideDiff::ZERO));
        let copies_of = |row: Entry<'_>| row.count.get().unsigned_abs().max(1);
        let (mut rows, mut copies) = (0, copies_of(change));
        for row in group.children {
            rows += 1;
            copies += copies_of(row);
        }
        if copies > GROUP_ROWS_MAX
            || group.byte_len() + change.byte_len() > GROUP_BYTES_MAX
            || found.bucket_bytes > BUCKET_BYTES_MAX
        {
            return Pushed::Refused;
        }
        let pushed = if rows == group.count.get() {
            Pushed::First
        } else {
            Pushed::Further
        };
        self.scratch.clear();
        self.scratch.extend(group.children);
        self.scratch.push(change);
        let children = self.scratch.list();
        let edit = found.replaced_by(Some(Entry { children, ..group }));
        self.table.apply(edit);
        pushed
    }

    /// Merges the pending changes of a group into its settled rows. It is removed if none is left.
    pub fn settle(&mut self, hash: u64, key: RowRef<'_>) {
        let found = self.table.find(hash, key);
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
        let edit = found.replaced_by(group);
        self.table.apply(edit);
    }

    pub fn remove(&mut self, hash: u64, key: RowRef<'_>) {
        let found = self.table.find(hash, key);
        if found.entry.is_some() {
            let edit = found.replaced_by(None);
            self.table.apply(edit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::shape::key_hash;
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
            for n in 0..GROUPS {
                let (key, value) = (row(n), row(-n));
                let key = key.as_ref();
                let group = table.get(key_hash(key), key).unwrap();
                assert!(group.pending.first() == Some(Entry::new(value.as_ref(), diff)));
                assert_eq!(group.settled.is_empty(), diff == WideDiff::ONE);
                table.settle(key_hash(key), key);
            }
        }
        assert!(table.table.is_empty());
    }
}
