//! A transaction's own writes on top of a committed shard.
//!
//! The writes are batches after those of the committed shard, and are never merged with them. To
//! move them onto a later version of the shard takes copies of pointers, however many they are.

use repr::{RowRef, Timestamp};

use super::Shard;

/// The committed shard below a transaction's writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommittedBase {
    /// So many batches are its own.
    pub(super) batches: usize,
    last_write: Timestamp,
    rows: u64,
    bytes: u64,
    content: u64,
    /// The transaction has truncated the table, so it sees no committed rows.
    is_hidden: bool,
}

impl Shard {
    /// Called before each write to a private copy.
    pub(crate) fn begin_overlay(&mut self, truncates: bool) {
        let base = self.base.get_or_insert(CommittedBase {
            batches: self.batches.len(),
            last_write: self.last_write,
            rows: self.rows,
            bytes: self.bytes,
            content: self.content,
            is_hidden: false,
        });
        base.is_hidden |= truncates;
    }

    /// Whether both have the same columns and keys, and store rows alike.
    pub fn is_defined_like(&self, other: &Shard) -> bool {
        self.arity == other.arity && self.layout == other.layout && self.spaces == other.spaces
    }

    /// The last commit that this private copy contains.
    fn last_commit(&self) -> Timestamp {
        self.base.map_or(self.last_write, |base| base.last_write)
    }

    /// This private copy with the commits of `newer`. Its own writes count as made at `ts`.
    ///
    /// `None` if they no longer apply: a row that they delete is gone, or a key that they insert is
    /// taken, in a key space that `is_checked`.
    pub(crate) fn rebased(
        &self,
        newer: &Shard,
        ts: Timestamp,
        is_checked: impl Fn(usize) -> bool,
    ) -> Option<Shard> {
        if self.last_commit() == newer.last_write {
            return Some(self.clone());
        }
        if !self.is_defined_like(newer) {
            return None;
        }
        let Some(old) = self.base else {
            return Some(newer.clone());
        };
        if old.is_hidden {
            return Some(Shard {
                last_write: ts,
                ..self.clone()
            });
        }
        let own = &self.batches[old.batches..];
        let mut shard = newer.clone();
        shard.begin_overlay(false);
        shard.batches.extend_from_slice(own);
        shard.last_write = ts;
        shard.rows = (newer.rows + self.rows).checked_sub(old.rows)?;
        shard.bytes = (newer.bytes + self.bytes).checked_sub(old.bytes)?;
        shard.content = (newer.content.wrapping_add(self.content)).wrapping_sub(old.content);

        // Only a row or a key that both sides have written can be wrong, so one side is enough.
        let is_valid = |row: RowRef<'_>| shard.is_valid_at(row, &is_checked);
        let own_rows: usize = own.iter().map(|batch| batch.rows()).sum();
        let others = || newer.entries_after(old.last_write);
        let applies = if others().nth(own_rows).is_none() {
            others().all(|entry| is_valid(entry.row))
        } else {
            (own.iter()).all(|batch| (0..batch.rows()).all(|row| is_valid(batch.row(row))))
        };
        applies.then_some(shard)
    }

    /// Whether the row was not deleted more often than inserted, and its keys are unique.
    fn is_valid_at(&self, row: RowRef<'_>, is_checked: impl Fn(usize) -> bool) -> bool {
        let spaces = (0..self.spaces.len()).filter(|space| is_checked(*space));
        let mut keys = spaces.filter_map(|space| Some((space, self.spaces[space].key(row)?)));
        self.count_row(row) >= 0
            && keys.all(|(space, key)| self.count_key(space, key.as_ref(), key.hash64()) <= 1)
    }
}
