//! A transaction's own writes on top of a committed shard.
//!
//! The writes are batches after those of the committed shard, and are never merged with them.
//! Moving the writes onto a later version of the shard copies only pointers, whatever their size.

use repr::{RowRef, SqlError, Timestamp};

use self::RebaseError::Conflict;
use super::Shard;
use super::{Forest, StoreHandle, TreeKey};
use crate::table::{DerivedRuns, ForestWriter, Validation, conform};

/// Why a transaction's writes cannot be moved onto a later state.
#[derive(Debug)]
pub enum RebaseError {
    /// The writes conflict with the commits in between.
    Conflict,
    /// A part cannot be read or written.
    Storage(SqlError),
}

impl From<SqlError> for RebaseError {
    fn from(error: SqlError) -> RebaseError {
        RebaseError::Storage(error)
    }
}

/// The committed shard below a transaction's writes.
#[derive(Clone, Debug)]
pub(crate) struct CommittedBase {
    /// Number of leading batches that belong to the committed shard.
    pub(super) batches: usize,
    last_write: Timestamp,
    rows: u64,
    bytes: u64,
    content: u64,
    /// The transaction has truncated the table, so it sees no committed rows.
    is_hidden: bool,
    /// The transaction's writes that are in parts.
    pub(super) loads: Vec<Forest>,
}

impl CommittedBase {
    pub(super) fn without_batches(self) -> CommittedBase {
        CommittedBase {
            batches: 0,
            loads: vec![],
            ..self
        }
    }
}

impl Shard {
    /// Called before each write to a private copy.
    pub fn begin_overlay(&mut self, truncates: bool) {
        let base = self.base.get_or_insert(CommittedBase {
            batches: self.batches.len(),
            last_write: self.last_write,
            rows: self.rows,
            bytes: self.bytes,
            content: self.content,
            is_hidden: false,
            loads: vec![],
        });
        base.is_hidden |= truncates;
    }

    /// Whether both have the same columns and keys, and store rows alike.
    pub fn is_defined_like(&self, other: &Shard) -> bool {
        self.arity == other.arity && self.layout == other.layout && self.spaces == other.spaces
    }

    /// The last commit that this private copy contains.
    fn last_commit(&self) -> Timestamp {
        self.base
            .as_ref()
            .map_or(self.last_write, |base| base.last_write)
    }

    /// This private copy with the commits of `newer`. Its own writes count as made at `ts`.
    ///
    /// The writes conflict if a row that they delete is gone, or a key that they insert is taken in
    /// one of `spaces`.
    pub fn rebased(
        &self,
        newer: &Shard,
        ts: Timestamp,
        spaces: Vec<usize>,
        store: &StoreHandle,
    ) -> Result<Shard, RebaseError> {
        if self.last_commit() == newer.last_write {
            return Ok(self.clone());
        }
        if !self.is_defined_like(newer) {
            return Err(Conflict);
        }
        let Some(old) = &self.base else {
            return Ok(newer.clone());
        };
        if old.is_hidden {
            return Ok(Shard {
                last_write: ts,
                ..self.clone()
            });
        }
        let own = &self.batches[old.batches..];
        let mut shard = newer.clone();
        shard.begin_overlay(false);
        shard.batches.extend_from_slice(own);
        shard.last_write = ts;
        shard.rows = (newer.rows + self.rows)
            .checked_sub(old.rows)
            .ok_or(Conflict)?;
        shard.bytes = (newer.bytes + self.bytes)
            .checked_sub(old.bytes)
            .ok_or(Conflict)?;
        shard.content = (newer.content.wrapping_add(self.content)).wrapping_sub(old.content);

        if newer.stored.is_some() || !old.loads.is_empty() {
            let mut writes = Shard {
                batches: own.to_vec(),
                ..newer.without_rows()
            };
            for load in &old.loads {
                let keys = if shard.has_parts() {
                    shard.forest().keys()
                } else {
                    load.keys()
                };
                let load = conform(store.get()?, load, &keys, &DerivedRuns::default())?;
                shard.add_load(&load, ts, store);
                writes.add_load(&load, ts, store);
            }
            let refusal = Validation {
                table: newer,
                writes: &writes,
                spaces,
            }
            .since(old.last_write)?;
            return refusal.is_none().then_some(shard).ok_or(Conflict);
        }
        // Only a row or a key that both sides have written can be wrong, so one side is enough.
        let is_valid = |row: RowRef<'_>| shard.is_valid_at(row, &spaces);
        let own_rows: usize = own.iter().map(|batch| batch.rows()).sum();
        let others = || newer.entries_after(old.last_write);
        let applies = if others().nth(own_rows).is_none() {
            others().all(|entry| is_valid(entry.row))
        } else {
            (own.iter()).all(|batch| (0..batch.rows()).all(|row| is_valid(batch.row(row))))
        };
        applies.then_some(shard).ok_or(Conflict)
    }

    /// Moves the transaction's own batches into parts.
    pub fn flush_overlay(
        &mut self,
        keys: &[TreeKey],
        ts: Timestamp,
        store: &StoreHandle,
    ) -> parts::Result<()> {
        let Some(base) = &self.base else {
            return Ok(());
        };
        let (first, mut writer) = (base.batches, ForestWriter::new(store.get()?, keys));
        for batch in &self.batches[first..] {
            batch
                .iter()
                .try_for_each(|(row, _, diff)| writer.push(row, 0, diff))?;
        }
        self.add_load(&writer.finish()?, ts, store);
        self.batches.truncate(first);
        Ok(())
    }

    /// Whether the row was not deleted more often than inserted, and its keys are unique.
    fn is_valid_at(&self, row: RowRef<'_>, spaces: &[usize]) -> bool {
        let spaces = spaces.iter().copied();
        let mut keys = spaces.filter_map(|space| Some((space, self.spaces[space].key(row)?)));
        self.count_row(row) >= 0
            && keys.all(|(space, key)| self.count_key(space, key.as_ref(), key.hash64()) <= 1)
    }
}
