//! The state of a transaction's savepoints. The statements are in
//! `executor::transaction::savepoint`.
//!
//! A savepoint holds the state that a rollback restores: pointers to the scratch state and to the
//! settings, and the lengths of lists that only grow. Writes after a savepoint are kept apart from
//! earlier writes: a rollback drops the later part, a release joins the two. So the cost of a
//! savepoint does not depend on what the transaction has done, and nothing is sent to ENV. A block
//! sends its writes to the log only at COMMIT, also those that `executor::transaction::stage` sends
//! in chunks, so undone writes never get there.
//!
//! **A rollback does not undo what the client knows.** It has read rows, it was told that a key is
//! free or taken, or that a table does not exist, and this may decide what it writes later. The
//! transaction is serializable only if all of this is still true when it commits. So these remain
//! until the transaction ends:
//! - The reads of statements that were undone or have failed (`Transaction::reads`).
//! - The keys of rows whose INSERT or UPDATE was undone or has failed. A row that is committed
//!   needs no such check, because S refuses duplicates. For other rows the keys count as read.
//! - What undone and failed statements have used of the catalog (`Transaction::reads` and
//!   `CatalogChanges::history`). If the catalog has changed before COMMIT, `frontend::run::replay`
//!   plans these statements again, too.
//!
//! A transaction whose writes are all undone has nothing to commit and nothing to check: all its
//! answers were true at its read point.

use crate::settings::SavedSettings;
use crate::transaction::reads::{Read, ReadScope};
use crate::transaction::references::Modes;
use crate::transaction::sequences::OwnSequences;
use crate::transaction::{ShardWrites, Snapshot, Transaction, TransactionBlock, WritesByShard};
use repr::error::Result;
use repr::{Diff, GlobalId, Row, ShardId, SqlError, SqlState};
use state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The name of the server's own savepoints. Clients cannot name it, because it is no identifier.
pub const INTERNAL_SAVEPOINT: &str = "";
/// If more rows than this are undone or refused at a time, the whole table counts as read instead
/// of their keys.
const KEYS_MAX: usize = 1_000;

/// Approximate memory of a savepoint, without the pointers to tables in its scratch state.
const SAVEPOINT_BYTES: usize = 1_024;
/// The same for each object of the catalog, which may be a table.
const OBJECT_BYTES: usize = 24;

/// The open savepoints of a transaction block.
#[derive(Default)]
pub struct Savepoints {
    /// The oldest first. Several may have the same name.
    open: Vec<Savepoint>,
    /// Number of savepoints that the block has set so far.
    count: u64,
    were_rolled_back: bool,
}

struct Savepoint {
    name: String,
    /// The block's first savepoint has number 1.
    number: u64,
    read_only: bool,
    /// Whether a rollback to this savepoint or to an older one lets the transaction write.
    can_write: bool,
    settings: SavedSettings,
    constraints: Modes,
    catalog: OwnCatalog,
    /// Number of steps in the transaction's history.
    steps: usize,
    /// The writes between the previous savepoint and this one.
    writes: WritesByShard,
    /// Whether anything was written before this savepoint.
    has_writes: bool,
    claims: usize,
    key_uses: usize,
    /// Under `read committed`: the tables that DDL had read before the savepoint.
    tables_read: BTreeSet<ShardId>,
    write_bytes: usize,
    /// How many notifications, and LISTEN and UNLISTEN statements there were before it.
    notifications: (usize, usize),
    deferred_events: usize,
    /// Approximate memory of this savepoint and all older ones.
    bytes: usize,
}

/// The parts of a block that a rollback to a savepoint keeps, because the client knows of them. The
/// client has seen nothing of a speculation that fails, so they are taken back as well.
pub struct BlockMark {
    savepoint: u64,
    reads: ReadScope,
    has_read_point: bool,
    were_rolled_back: bool,
}

impl BlockMark {
    pub fn position(&self, savepoints: &Savepoints) -> usize {
        savepoints.position(self.savepoint)
    }
}

/// The catalog and the tables as a transaction sees them between two of its statements.
#[derive(Clone)]
pub struct OwnCatalog {
    scratch: Option<Arc<State>>,
    /// Number of catalog operations so far.
    pub(super) ops: usize,
    unreadable: Arc<BTreeSet<GlobalId>>,
    sequences: OwnSequences,
}

impl Savepoints {
    /// Whether the block can be continued after an error.
    pub fn are_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Number of savepoints that the block has set so far. A cursor or portal remembers it: a
    /// rollback to a savepoint with this or a lower number closes what was opened after it.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the block has run ROLLBACK TO.
    pub(super) fn were_rolled_back(&self) -> bool {
        self.were_rolled_back
    }

    /// The number of the newest open savepoint.
    pub fn newest(&self) -> Option<u64> {
        self.open.last().map(|savepoint| savepoint.number)
    }

    /// Whether anything was written before the newest savepoint.
    pub fn have_writes(&self) -> bool {
        self.open.last().is_some_and(|newest| newest.has_writes)
    }

    /// Whether a rollback may bring the transaction back to a mode in which it can write.
    pub fn can_write(&self) -> bool {
        self.open.last().is_some_and(|newest| newest.can_write)
    }

    /// Whether the transaction was read-only before its oldest savepoint; `now` if it has none.
    pub fn began_read_only(&self, now: bool) -> bool {
        self.open.first().map_or(now, |oldest| oldest.read_only)
    }

    /// Whether the transaction was read-only when it set the savepoint at this position.
    pub fn was_read_only(&self, at: usize) -> bool {
        self.open[at].read_only
    }

    /// The size of the writes before the newest savepoint.
    pub(super) fn write_bytes(&self) -> usize {
        self.open.last().map_or(0, |newest| newest.write_bytes)
    }

    /// Approximate memory that the savepoints hold.
    pub fn bytes(&self) -> usize {
        self.open.last().map_or(0, |newest| newest.bytes)
    }

    /// The position of the open savepoint with this number.
    pub fn position(&self, number: u64) -> usize {
        self.open.partition_point(|open| open.number < number)
    }

    /// The position of the newest savepoint with this name.
    pub fn find(&self, name: &str) -> Result<usize> {
        let found = self.open.iter().rposition(|s| s.name == name);
        found.ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_SAVEPOINT_SPECIFICATION,
                format!("savepoint \"{name}\" does not exist"),
            )
        })
    }
}

impl Transaction {
    pub fn own_catalog(&self) -> OwnCatalog {
        OwnCatalog {
            scratch: self.snapshot.scratch().cloned(),
            ops: self.catalog_changes.ops().len(),
            unreadable: Arc::clone(self.catalog_changes.unreadable()),
            sequences: self.sequences.clone(),
        }
    }

    pub fn restore_catalog(&mut self, saved: OwnCatalog) {
        let OwnCatalog {
            scratch,
            ops,
            unreadable,
            sequences,
        } = saved;
        self.snapshot.restore_scratch(scratch);
        let catalog = self.snapshot.scratch().map(|state| state.catalog());
        self.sequences
            .undo(sequences, catalog.map(|catalog| &**catalog));
        self.catalog_changes.truncate(ops, unreadable);
    }

    /// Savepoints exist only between BEGIN and COMMIT.
    pub fn check_block(&self, statement: &str) -> Result<()> {
        match self.status.block() {
            TransactionBlock::Explicit => Ok(()),
            TransactionBlock::Auto | TransactionBlock::Implicit => Err(SqlError::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                format!("{statement} can only be used in transaction blocks"),
            )),
        }
    }

    /// Approximate memory of the next savepoint. After a write it holds a scratch state of its own.
    pub fn savepoint_bytes(&self, settings: &SavedSettings) -> usize {
        let newest = self.savepoints.open.last();
        let settings = newest.map_or(0, |newest| settings.bytes_beside(&newest.settings));
        let shared = newest.and_then(|newest| newest.catalog.scratch.as_ref());
        let is_own = |scratch: &&Arc<_>| !shared.is_some_and(|shared| Arc::ptr_eq(shared, scratch));
        let scratch = self.snapshot.scratch().filter(is_own);
        let objects = scratch.map_or(0, |scratch| scratch.catalog().items.len());
        SAVEPOINT_BYTES + settings + objects * OBJECT_BYTES
    }

    /// Returns its number.
    pub fn set_savepoint(&mut self, name: &str, settings: SavedSettings) -> u64 {
        let bytes = self.savepoints.bytes() + self.savepoint_bytes(&settings);
        let has_writes = self.savepoints.have_writes() || !self.writes.by_shard().is_empty();
        self.savepoints.count += 1;
        self.savepoints.open.push(Savepoint {
            name: name.to_owned(),
            number: self.savepoints.count,
            read_only: self.status.is_read_only(),
            can_write: !self.status.is_read_only() || self.savepoints.can_write(),
            settings,
            constraints: self.references.modes().clone(),
            catalog: self.own_catalog(),
            steps: self.catalog_changes.history().count(),
            writes: self.writes.set_aside(),
            claims: self.writes.claims().len(),
            key_uses: self.references.use_count(),
            tables_read: self
                .reads
                .scanned()
                .take_while(|_| self.status.is_read_committed())
                .copied()
                .collect(),
            has_writes,
            write_bytes: self.writes.bytes(),
            notifications: (self.notifications.count(), self.listening.len()),
            deferred_events: self.deferred_events.count(),
            bytes,
        });
        self.savepoints.count
    }

    /// Removes the savepoint at this position and all later ones, and keeps what was done since.
    pub fn release(&mut self, at: usize) {
        let mut released = self.savepoints.open.split_off(at).into_iter();
        let Some(first) = released.next() else {
            return;
        };
        let last = self.writes.set_aside();
        self.writes.put_back(first.writes);
        for later in released.map(|savepoint| savepoint.writes).chain([last]) {
            self.join_writes(later);
        }
    }

    /// Adds writes that come after the ones in `writes`.
    fn join_writes(&mut self, later: WritesByShard) {
        for (shard, later) in later {
            if later.truncate {
                self.forget_writes(shard);
            }
            self.writes.join(shard, later);
        }
    }

    /// Marks the state of the block at the savepoint that it has just set.
    pub fn mark(&mut self) -> BlockMark {
        BlockMark {
            savepoint: self.savepoints.count,
            reads: self.reads.open_scope(),
            has_read_point: self.snapshot.read_point().is_some(),
            were_rolled_back: self.savepoints.were_rolled_back,
        }
    }

    /// Whether the savepoint of the mark can be released without any other.
    pub fn is_newest(&self, mark: &BlockMark) -> bool {
        self.savepoints.newest() == Some(mark.savepoint)
    }

    /// Releases the savepoint of the mark, and keeps all that was done since.
    pub fn keep_since(&mut self, mark: BlockMark) {
        self.release(mark.position(&self.savepoints));
        let reads = self.reads.close_scope(mark.reads);
        self.reads.add(reads);
        self.shrink();
    }

    /// Completes a rollback to the savepoint of the mark, and releases it.
    pub fn forget_since(&mut self, mark: BlockMark) {
        self.forget_savepoint(mark.position(&self.savepoints), mark.were_rolled_back);
        drop(self.reads.close_scope(mark.reads));
        if !mark.has_read_point {
            self.snapshot = Snapshot::default();
            self.status.set_read_committed(false);
        }
    }

    /// Releases a savepoint after a rollback to it of which the client knows nothing.
    pub(super) fn forget_savepoint(&mut self, at: usize, were_rolled_back: bool) {
        let savepoint = &self.savepoints.open[at];
        self.references.forget_uses(savepoint.key_uses);
        self.catalog_changes.history_mut().truncate(savepoint.steps);
        self.release(at);
        self.savepoints.were_rolled_back = were_rolled_back;
    }

    /// Ends all savepoints at COMMIT.
    pub fn end_savepoints(&mut self) {
        self.release(0);
        self.forget_dropped();
    }

    /// Undoes what was done since the savepoint at this position, which remains. Returns its number
    /// and settings.
    pub fn undo(&mut self, at: usize) -> (u64, SavedSettings) {
        self.savepoints.were_rolled_back = true;
        let undone = self.savepoints.open.split_off(at + 1).into_iter();
        let last = self.writes.set_aside();
        for (shard, writes) in undone.flat_map(|later| later.writes).chain(last) {
            self.remember_written_keys(shard, &writes);
        }
        let savepoint = &self.savepoints.open[at];
        let catalog = savepoint.catalog.clone();
        self.references.undo(savepoint.constraints.clone());
        if self.status.is_read_committed() {
            // The locks on these keys and tables end now, and the level does not check reads.
            self.references.forget_uses(savepoint.key_uses);
            self.reads.keep_only_tables(&savepoint.tables_read);
        }
        let restored = (savepoint.number, savepoint.settings.clone());
        self.catalog_changes
            .history_mut()
            .undo(savepoint.steps, &catalog);
        // Undone DDL has told the client which names were free or taken.
        if self.catalog_changes.ops().len() > catalog.ops {
            self.reads.record(Read::Catalog);
        }
        self.writes.set_bytes(savepoint.write_bytes);
        self.writes.truncate_claims(savepoint.claims);
        let (sent, listening) = savepoint.notifications;
        self.notifications.truncate(sent);
        self.listening.truncate(listening);
        if !fault_injection::Bug::RollbackKeepsEvents.is_active() {
            self.deferred_events
                .undo(savepoint.number, savepoint.deferred_events);
        }
        self.status.set_read_only(savepoint.read_only);
        self.restore_catalog(catalog);
        self.current.set_copied(None);
        self.current.take_events();
        self.status.recover();
        restored
    }

    /// The rows that were written to a table since it was last truncated, whatever savepoints lie
    /// between them.
    pub fn rows_added_to(&self, shard: ShardId) -> impl Iterator<Item = &Row> {
        let earlier = self.savepoints.open.iter().map(|open| &open.writes);
        let all = earlier.chain([self.writes.by_shard()]);
        let mut parts: Vec<&ShardWrites> = all.filter_map(|writes| writes.get(&shard)).collect();
        let first = parts.iter().rposition(|part| part.truncate);
        let parts = parts.split_off(first.unwrap_or(0));
        let updates = parts.into_iter().flat_map(|part| &part.updates);
        updates.filter(|(_, diff)| *diff > 0).map(|(row, _)| row)
    }

    /// The net changes of a table, as the running statement sees them. `None` if there are more than
    /// `rows_max` updates, or if they do not describe the table.
    pub fn changes_of(&self, shard: ShardId, rows_max: usize) -> Option<Vec<(Row, Diff)>> {
        let earlier = self.savepoints.open.iter().map(|open| &open.writes);
        let all = earlier.chain([self.writes.by_shard()]);
        let all = all.filter_map(|writes| writes.get(&shard));
        let is_described = self.current.frozen().is_none()
            && self.current.pending().is_none()
            && all
                .clone()
                .all(|of| !of.truncate && of.loads.is_empty() && of.unapplied == 0)
            && all.clone().map(|of| of.updates.len()).sum::<usize>() <= rows_max;
        let updates = all.flat_map(|writes| &writes.updates).cloned();
        is_described.then(|| super::writes::consolidate(updates.collect()))
    }

    /// Discards the writes to a table since the last savepoint, because the table was truncated.
    pub fn forget_writes(&mut self, shard: ShardId) {
        if let Some(gone) = self.writes.remove(shard) {
            self.remember_written_keys(shard, &gone);
        }
    }

    fn remember_written_keys(&mut self, shard: ShardId, writes: &ShardWrites) {
        self.remember_keys(shard, &writes.updates);
        if !writes.loads.is_empty() {
            self.remember_all_keys(shard);
        }
    }

    /// As [`Transaction::remember_keys`], for those of a load.
    pub fn remember_all_keys(&mut self, shard: ShardId) {
        let existing = self.snapshot.shard_at_point(shard);
        if self.records_reads() && existing.is_some_and(|table| !table.key_spaces().is_empty()) {
            self.reads.record(Read::Table(shard));
        }
    }

    /// Records what the client has learned from updates that will not be committed: whether their
    /// keys were free.
    pub fn remember_keys(&mut self, shard: ShardId, updates: &[(Row, Diff)]) {
        // Nobody else can have written to a table that this transaction has created.
        let Some(existing) = self.snapshot.shard_at_point(shard) else {
            return;
        };
        let added = updates.iter().filter(|(_, diff)| *diff > 0);
        let spaces = existing.key_spaces();
        if !self.records_reads() || spaces.is_empty() || added.clone().next().is_none() {
            return;
        }
        // If the transaction has changed the table's definition, the rows may have other columns.
        let now = self.snapshot.scratch().and_then(|state| state.shard(shard));
        let same_keys = now.is_some_and(|now| now.key_spaces() == spaces);
        if !same_keys || updates.len() > KEYS_MAX {
            self.reads.record(Read::Table(shard));
            return;
        }
        for (space, keys) in spaces.iter().enumerate() {
            let keys = added.clone().filter_map(|(row, _)| keys.key(row.as_ref()));
            let space = space as u32;
            keys.for_each(|key| self.reads.record(Read::Key { shard, space, key }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;
    use repr::Datum;

    const TABLE: ShardId = ShardId(1);

    fn insert(txn: &mut Transaction, n: i32) {
        let row = Row::pack_slice(&[Datum::Int32(n)]);
        txn.add_updates(TABLE, vec![(row, 1)], false);
    }

    fn written(txn: &Transaction) -> usize {
        txn.writes
            .by_shard()
            .get(&TABLE)
            .map_or(0, |w| w.updates.len())
    }

    #[test]
    fn released_savepoints_leave_nothing_behind() {
        let settings = Settings::new("me").save();
        let mut txn = Transaction::new(TransactionBlock::Explicit, false);
        txn.set_savepoint("outer", settings.clone());
        let bytes = txn.savepoints.bytes();
        for n in 0..100_000 {
            txn.set_savepoint("s", settings.clone());
            insert(&mut txn, n);
            txn.release(1);
        }
        assert_eq!(txn.savepoints.open.len(), 1);
        assert_eq!(txn.savepoints.bytes(), bytes);
        assert_eq!(
            (txn.catalog_changes.history().count(), written(&txn)),
            (0, 100_000)
        );
        txn.undo(0);
        assert_eq!((txn.writes.bytes(), txn.has_effects()), (0, false));
    }

    #[test]
    fn open_savepoints_are_joined_at_commit() {
        let settings = Settings::new("me").save();
        let mut txn = Transaction::new(TransactionBlock::Explicit, false);
        let mut bytes = vec![];
        for n in 0..100_000 {
            insert(&mut txn, n);
            txn.set_savepoint("s", settings.clone());
            bytes.push(txn.writes.bytes());
        }
        assert!(txn.has_effects());
        txn.undo(49_999);
        assert_eq!(txn.writes.bytes(), bytes[49_999]);
        txn.end_savepoints();
        assert_eq!(written(&txn), 50_000);
        assert!(!txn.savepoints.are_open());
    }

    #[test]
    fn a_truncation_replaces_only_what_was_written_before_it() {
        let settings = Settings::new("me").save();
        let mut txn = Transaction::new(TransactionBlock::Explicit, false);
        insert(&mut txn, 1);
        txn.set_savepoint("s", settings);
        txn.add_updates(TABLE, vec![], true);
        insert(&mut txn, 2);
        txn.release(0);
        insert(&mut txn, 3);
        assert_eq!(written(&txn), 2);
        assert!(txn.writes.by_shard()[&TABLE].truncate);
    }
}
