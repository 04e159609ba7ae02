//! The state of a transaction: its snapshot, its own writes, and the conditions for its commit.
//!
//! Each part of that state is a type with private fields. The methods of [`Transaction`] are those
//! that involve several parts. The steps that involve other nodes are in `executor::transaction`.

pub(crate) mod attempt;
mod catalog_changes;
mod current;
mod snapshot;
mod status;
mod writes;

pub mod claims;
pub mod copied_keys;
pub mod delete_positions;
pub mod events;
pub mod exclusion;
pub mod failure;
pub mod history;
pub mod notifications;
pub mod pending;
pub mod reads;
pub mod references;
pub mod round;
pub mod row_access;
pub mod savepoint;
pub mod sequences;

use crate::adapter::read_point::ReadPoint;
use events::DeferredEvents;

use notifications::{Listening, Notifications};
use reads::{Read, ReadSet};
use references::References;
use repr::{GlobalId, ShardId};
use savepoint::Savepoints;
use sequences::OwnSequences;
use state::command::Check;

pub use catalog_changes::CatalogChanges;
pub use current::{CurrentStatement, Queued};
pub use snapshot::{PastSnapshot, Snapshot};
pub use status::{
    BlockStatus, TransactionBlock, controls_transaction, failed_transaction, is_end_of_transaction,
};
pub use writes::{
    ROW_BYTES, ShardWrites, Writes, WritesByShard, bytes_of, consolidate, gap, sort_by_row,
};

/// State of a session's current transaction.
pub struct Transaction {
    status: BlockStatus,
    snapshot: Snapshot,
    writes: Writes,
    catalog_changes: CatalogChanges,
    reads: ReadSet,
    references: References,
    sequences: OwnSequences,
    notifications: Notifications,
    /// LISTEN and UNLISTEN statements, in order.
    listening: Vec<Listening>,
    deferred_events: DeferredEvents,
    savepoints: Savepoints,
    current: CurrentStatement,
}

impl Transaction {
    pub fn new(block: TransactionBlock, read_only: bool) -> Self {
        Transaction {
            status: BlockStatus::new(block, read_only),
            snapshot: Snapshot::default(),
            writes: Writes::default(),
            catalog_changes: CatalogChanges::default(),
            reads: ReadSet::default(),
            references: References::default(),
            sequences: OwnSequences::default(),
            notifications: Notifications::default(),
            listening: vec![],
            deferred_events: DeferredEvents::default(),
            savepoints: Savepoints::default(),
            current: CurrentStatement::default(),
        }
    }

    /// Between statements: whether there is no transaction, or it has failed and has no savepoint.
    pub fn has_ended(&self) -> bool {
        self.status.is_single() || self.status.has_failed() && !self.savepoints.are_open()
    }

    pub fn has_effects(&self) -> bool {
        !self.writes.by_shard().is_empty()
            || self.savepoints.have_writes()
            || !self.catalog_changes.ops().is_empty()
    }

    /// Whether the transaction has written or may still write. Then its reads are checked at
    /// commit.
    pub fn may_write(&self) -> bool {
        !self.status.is_read_only() || self.has_effects() || self.savepoints.can_write()
    }

    /// Whether the next statement that reads has to ask for a read point.
    pub fn needs_read_point(&self) -> bool {
        self.snapshot.read_point().is_none() || self.status.is_read_committed()
    }

    /// Whether the running statement records the rows that it reads.
    pub fn records_reads(&self) -> bool {
        !self.status.is_read_committed() || self.current.is_speculative()
    }

    /// Makes the commit depend on something that a statement has learned.
    pub fn read(&mut self, read: Read) {
        self.reads.record(read);
    }

    pub fn read_tables(&mut self, tables: impl IntoIterator<Item = ShardId>) {
        tables
            .into_iter()
            .for_each(|shard| self.read(Read::Table(shard)));
    }

    pub fn read_catalog_if(&mut self, has_read: bool) {
        if has_read {
            self.read(Read::Catalog);
        }
    }

    /// Makes the commit depend on the version of an object at the read point. Objects that this
    /// transaction has created need no such check.
    pub fn rely_on(&mut self, point: &ReadPoint, id: GlobalId) {
        // S compares the versions before it applies this transaction's own DDL.
        if let Some(found) = point.state.catalog().item(id) {
            self.read(Read::Definition {
                id: found.id,
                version: found.version,
            });
        }
    }

    /// The conditions for the commit. A transaction without a read point has none.
    pub fn checks(&self) -> Vec<Check> {
        let Some(point) = self.snapshot.read_point() else {
            return vec![];
        };

        let existed = |shard: &ShardId| point.state.shard(*shard).is_some();
        let references = self.references.checks(existed);
        let checks_catalog = self.depends_on_catalog() || self.snapshot.has_unconfirmed_catalog();
        let catalog = checks_catalog.then(|| Check::CatalogUnchanged {
            version: self.catalog_version(),
        });
        let numbers = self.sequences.checks();
        self.reads
            .checks(point)
            .chain(self.reads.unsettled_checks(point))
            .chain(references)
            .chain(catalog)
            .chain(numbers)
            .collect()
    }

    pub fn status(&self) -> &BlockStatus {
        &self.status
    }

    pub fn status_mut(&mut self) -> &mut BlockStatus {
        &mut self.status
    }

    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    pub fn snapshot_mut(&mut self) -> &mut Snapshot {
        &mut self.snapshot
    }

    pub fn writes(&self) -> &Writes {
        &self.writes
    }

    pub fn writes_mut(&mut self) -> &mut Writes {
        &mut self.writes
    }

    pub fn catalog_changes(&self) -> &CatalogChanges {
        &self.catalog_changes
    }

    pub fn catalog_changes_mut(&mut self) -> &mut CatalogChanges {
        &mut self.catalog_changes
    }

    pub fn current(&self) -> &CurrentStatement {
        &self.current
    }

    pub fn current_mut(&mut self) -> &mut CurrentStatement {
        &mut self.current
    }

    pub fn reads(&self) -> &ReadSet {
        &self.reads
    }

    pub fn reads_mut(&mut self) -> &mut ReadSet {
        &mut self.reads
    }

    pub fn references(&self) -> &References {
        &self.references
    }

    pub fn references_mut(&mut self) -> &mut References {
        &mut self.references
    }

    pub fn sequences(&self) -> &OwnSequences {
        &self.sequences
    }

    pub fn sequences_mut(&mut self) -> &mut OwnSequences {
        &mut self.sequences
    }

    pub fn notifications(&self) -> &Notifications {
        &self.notifications
    }

    pub fn notifications_mut(&mut self) -> &mut Notifications {
        &mut self.notifications
    }

    /// Removes all reads, for a transaction that only sends notifications.
    pub fn forget_reads(&mut self) {
        self.reads = ReadSet::default();
    }

    pub fn deferred_events(&self) -> &DeferredEvents {
        &self.deferred_events
    }

    pub fn deferred_events_mut(&mut self) -> &mut DeferredEvents {
        &mut self.deferred_events
    }

    pub fn savepoints(&self) -> &Savepoints {
        &self.savepoints
    }

    pub fn add_listening(&mut self, change: Listening) {
        self.listening.push(change);
    }

    pub fn take_listening(&mut self) -> Vec<Listening> {
        std::mem::take(&mut self.listening)
    }
}
