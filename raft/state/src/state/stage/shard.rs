//! The updates that one attempt has staged for one shard.

use std::collections::VecDeque;
use std::sync::Arc;

use repr::{Diff, RowRef, ShardId, Timestamp};
use table_engine::shard::{Batch, Entry, KeyList, KeySpace, Shard, consolidate};

use crate::state::THRESHOLDS;
use crate::state::txn::{Sums, first_duplicate};

/// Number of rows of other commits that are checked during each of these commits.
const FOLLOW_ROWS: usize = 1024;
/// Number of rows of other commits that are checked with each new chunk.
const CHUNK_ROWS: usize = 8192;

/// Staged updates for a shard, checked as they arrive.
///
/// The updates are stored as a separate shard, all at time 0. That shard is *sound* while all its
/// keys and rows were valid against the stored rows when they arrived, and against every commit
/// since. Then nothing is left to check when the transaction commits. After a truncation, updates
/// only have to be valid among themselves. Soundness only affects speed: if the updates are not
/// sound, all of them are checked at commit, with the same result.
#[derive(Clone, Debug)]
pub(in crate::state) struct StagedShard {
    /// The shard existed when the first chunk arrived, and all rows have its number of columns, so
    /// their keys are known.
    pub(in crate::state) known: bool,
    /// The rows stored before are deleted.
    pub(in crate::state) truncate: bool,
    /// The rows are for a table with more columns than the shard has: the transaction will add
    /// them.
    grown: bool,
    pub(in crate::state) updates: Shard,
    sums: Sums,
    sound: bool,
    /// Commits to the shard that have not been checked completely, with the first unchecked row.
    behind: VecDeque<(Arc<Batch>, usize)>,
}

impl StagedShard {
    pub(in crate::state) fn new(id: ShardId, stored: Option<&Shard>) -> StagedShard {
        let unknown = || Shard::new(id, 0, [].into(), 0, THRESHOLDS);
        StagedShard {
            known: stored.is_some(),
            truncate: false,
            grown: false,
            updates: stored.map_or_else(unknown, Shard::for_staging),
            sums: Sums::default(),
            sound: stored.is_some(),
            behind: VecDeque::new(),
        }
    }

    /// Staged updates from a snapshot. They count as unchecked until [`StagedShard::check`].
    pub(in crate::state) fn restored(
        id: ShardId,
        stored: Option<&Shard>,
        known: bool,
        truncate: bool,
    ) -> StagedShard {
        let stored = stored.filter(|_| known);
        StagedShard {
            // The shard may have been dropped since the first chunk arrived.
            known: stored.is_some(),
            truncate,
            sound: false,
            ..StagedShard::new(id, stored)
        }
    }

    /// Adds the updates of one write. Returns the first key that now occurs more than once among
    /// stored and staged rows, with the number of its key space. This is only a warning, because a
    /// later chunk may delete one of the rows.
    pub(in crate::state) fn add<'a>(
        &mut self,
        stored: Option<&Shard>,
        truncate: bool,
        updates: impl Iterator<Item = (RowRef<'a>, Diff)>,
    ) -> Option<(u32, repr::Row)> {
        if truncate {
            self.forget();
        }
        let mut updates = updates.peekable();
        if let Some((first, _)) = updates.peek() {
            self.grow(first.arity());
        }
        let layout = self.updates.layout().clone();
        let mut entries: Vec<Entry<'_>> = updates
            .map(|(row, diff)| Entry::new(layout.stored(row), 0, diff))
            .collect();
        consolidate(&mut entries);
        if self.known && entries.iter().any(|entry| !self.updates.accepts(entry.row)) {
            self.lose_keys();
        }
        let keys: Vec<KeyList> = self
            .updates
            .key_spaces()
            .iter()
            .map(|space| KeyList::of(space, entries.iter().map(|entry| entry.row)))
            .collect();
        let empty = self.truncate.then(|| self.updates.without_rows());
        let stored = stored.map(|stored| empty.as_ref().unwrap_or(stored));
        // Writes to a table with parts are checked by their proof.
        let stored = stored.filter(|stored| self.known && !stored.has_parts());
        let duplicate = stored.and_then(|stored| self.duplicate(stored, &keys, &entries));
        let passes = stored.is_some_and(|stored| {
            duplicate.is_none() && entries.iter().all(|entry| self.deletable(stored, entry))
        });
        self.sound &= passes;
        self.sums.add(self.updates.id, &entries);
        let batch = Batch::from_entries(&entries, &keys);
        self.updates.push(Arc::new(batch), 0);
        duplicate
    }

    /// Handles the first rows after a truncation. If they have more columns than the shard, all
    /// others will, too.
    fn grow(&mut self, arity: usize) {
        let is_first = self.truncate && self.updates.batches().is_empty();
        if self.known && is_first && arity > self.updates.arity() {
            self.grown = true;
            self.updates.widen_staged(arity);
        }
    }

    /// Whether a node that restores the updates from a snapshot will know their keys.
    pub(in crate::state) fn stays_known(&self) -> bool {
        self.known && !self.grown
    }

    /// The table has other columns or keys now. Rows that replace all others stay valid: they are
    /// part of the change, and its proposer has checked them. All other updates are checked at
    /// commit, and can commit only if their own transaction made the change.
    pub(in crate::state) fn adapt(&mut self, stored: &Shard, spaces: &[KeySpace]) {
        let arity = stored.arity();
        let same_columns = self.updates.arity() == arity
            && self.updates.layout().stores_like(stored.layout(), arity);
        if self.truncate && self.known && same_columns {
            let layout = stored.layout().clone();
            self.updates.change(arity, layout, spaces.to_vec());
            return;
        }
        self.lose_keys();
        self.sound = false;
        self.behind.clear();
    }

    /// From now on, rows are kept as they arrive. A node that restored them from a snapshot does
    /// the same.
    fn lose_keys(&mut self) {
        self.known = false;
        self.updates.forget_staged_keys();
    }

    /// Handles a truncation: it also deletes everything staged before it.
    fn forget(&mut self) {
        self.truncate = true;
        self.sound = self.known;
        self.updates.discard_staged();
        self.sums = Sums::default();
        self.behind.clear();
    }

    fn duplicate(
        &self,
        stored: &Shard,
        keys: &[KeyList],
        entries: &[Entry<'_>],
    ) -> Option<(u32, repr::Row)> {
        keys.iter().enumerate().find_map(|(space, keys)| {
            let staged = |key: RowRef<'_>, hash| self.updates.count_key(space, key, hash);
            let key = first_duplicate(stored, space, keys, entries, staged)?;
            Some((space as u32, key.to_row()))
        })
    }

    /// Whether the shard stores enough copies of a row for all its staged deletions, including this
    /// entry.
    fn deletable(&self, stored: &Shard, entry: &Entry<'_>) -> bool {
        if entry.diff >= 0 {
            return true;
        }
        let staged = self.updates.count_row(entry.row).wrapping_add(entry.diff);
        staged >= 0 || stored.count_row(entry.row) >= staged.saturating_neg()
    }

    /// Whether commits to the shard have to be checked against the staged updates.
    pub(in crate::state) fn follows(&self) -> bool {
        self.sound
    }

    /// Handles a commit of another session, which `stored` already contains.
    pub(in crate::state) fn follow(
        &mut self,
        stored: &Shard,
        cleared: bool,
        batches: &[Arc<Batch>],
    ) {
        if self.truncate {
            // The truncation also deletes the rows that other sessions write.
            return;
        }
        self.sound &= !stored.has_parts();
        if cleared {
            // The shard is now empty, so insertions are valid and deletions are not.
            self.sound &= self.updates.batches().iter().all(|batch| batch.only_adds());
            self.behind.clear();
        }
        if self.sound {
            self.behind
                .extend(batches.iter().map(|batch| (batch.clone(), 0)));
            self.catch_up(stored, FOLLOW_ROWS);
        }
    }

    /// Checks some of the commits since the last chunk.
    pub(in crate::state) fn catch_up_some(&mut self, stored: &Shard) {
        self.catch_up(stored, CHUNK_ROWS);
    }

    fn catch_up(&mut self, stored: &Shard, mut rows_max: usize) {
        self.sound &= self.truncate || !stored.has_parts();
        while let Some((batch, next)) = self.behind.pop_front() {
            if !self.sound {
                self.behind.clear();
                return;
            }
            let end = batch.rows().min(next.saturating_add(rows_max));
            rows_max -= end - next;
            self.sound = (next..end).all(|row| self.stands(stored, &batch, row));
            if end < batch.rows() {
                self.behind.push_front((batch, end));
                return;
            }
        }
    }

    /// Whether the staged updates are still valid after one row of a commit.
    fn stands(&self, stored: &Shard, commit: &Batch, row: usize) -> bool {
        let (row, diff) = (commit.row(row), commit.count_at(row, Timestamp::MAX));
        if diff < 0 {
            let staged = self.updates.count_row(row);
            return staged >= 0 || stored.count_row(row) >= staged.saturating_neg();
        }
        let keys = self.updates.key_spaces().iter().enumerate();
        keys.filter_map(|(space, keys)| Some((space, keys.key(row)?)))
            .all(|(space, key)| {
                let hash = table_engine::shard::hash_row_key(key.as_ref());
                let staged = self.updates.count_key(space, key.as_ref(), hash);
                staged <= 0 || staged + stored.count_key(space, key.as_ref(), hash) <= 1
            })
    }

    /// The batches to add to the shard at `ts`, and their sums. `None` if the updates are not sound
    /// and have to be checked.
    pub(in crate::state) fn linked(
        mut self,
        stored: &Shard,
        ts: Timestamp,
    ) -> Option<(Vec<Arc<Batch>>, Sums)> {
        self.catch_up(stored, usize::MAX);
        self.sound.then(|| self.batches_at(ts))
    }

    pub(in crate::state) fn batches_at(&self, ts: Timestamp) -> (Vec<Arc<Batch>>, Sums) {
        let batches = self.updates.batches().iter();
        (
            batches.map(|batch| Arc::new(batch.at_time(ts))).collect(),
            self.sums,
        )
    }

    /// Packed bytes of the rows.
    pub(in crate::state) fn row_bytes(&self) -> u64 {
        let batches = self.updates.batches().iter();
        batches.map(|batch| batch.row_bytes() as u64).sum()
    }

    /// All updates.
    pub(in crate::state) fn iter(&self) -> impl Iterator<Item = (RowRef<'_>, Diff)> {
        let batches = self.updates.batches().iter();
        batches.flat_map(|batch| batch.iter().map(|(row, _, diff)| (row, diff)))
    }

    /// Checks all updates from a snapshot, like chunks when they arrive.
    pub(in crate::state) fn check(&mut self, stored: Option<&Shard>) {
        let rows = |batch: &Arc<Batch>| 0..batch.rows();
        for batch in self.updates.batches() {
            for (row, _, diff) in batch.iter() {
                self.sums.add(self.updates.id, &[Entry::new(row, 0, diff)]);
            }
        }
        let empty = self.updates.without_rows();
        let stored = if self.truncate { Some(&empty) } else { stored };
        let stands = |stored: &Shard| {
            let mut batches = self.updates.batches().iter();
            batches.all(|batch| rows(batch).all(|row| self.stands(stored, batch, row)))
        };
        self.sound = self.known
            && stored
                .filter(|stored| !stored.has_parts())
                .is_some_and(stands);
    }

    /// Adds a batch from a snapshot.
    pub(in crate::state) fn put(&mut self, batch: Batch) {
        self.updates
            .append((batch.updates() > 0).then(|| Arc::new(batch)));
    }
}
