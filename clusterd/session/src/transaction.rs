//! The state of a transaction: its snapshot, its own writes, and the conditions for its commit.
//!
//! Each submodule has one part of that state, with the methods that change it. The steps that
//! involve other nodes are in `executor::transaction`.

pub(crate) mod attempt;
mod catalog_changes;
mod snapshot;
mod status;
mod writes;

pub mod claims;
pub mod copied_keys;
pub mod failure;
pub mod history;
mod load;
pub mod notifications;
pub mod pending;
pub mod reads;
pub mod references;
pub mod round;
pub mod row_access;
pub mod savepoint;
pub mod sequences;

use crate::adapter::read_point::ReadPoint;

use claims::Claim;
use copied_keys::CopiedKeys;
use history::Steps;
use notifications::{Listening, Notifications};
use pending::Pending;
use plan::memory::Reservation;
use reads::{Read, ReadSet};
use references::References;
use repr::{Diff, GlobalId, Row, ShardId};
use savepoint::Savepoints;
use sequences::OwnSequences;
use state::State;
use state::command::{CatalogOp, Check};
use status::Status;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::ast::SnapshotId;

pub use status::{
    Queued, TransactionBlock, controls_transaction, failed_transaction, is_end_of_transaction,
};
pub use writes::{ROW_BYTES, ShardWrites, bytes_of, consolidate, gap, sort_by_row};

/// State of a session's current transaction.
pub struct Transaction {
    status: Status,
    read_only: bool,
    /// Whether the current statement writes. Then its reads must be recorded even in autocommit
    /// mode.
    writing: bool,
    queued: Queued,
    /// Whether the last attempt failed because this node's state was too old.
    behind: bool,
    /// Set by the first statement that reads.
    read_point: Option<ReadPoint>,
    /// Whether the transaction has left its first read point.
    has_moved: bool,
    has_older_catalog: bool,
    /// The sources for which it has waited under `real_time_recency`.
    recent_sources: BTreeSet<repr::GlobalId>,
    /// Each statement gets a new read point, and what queries read is not checked at commit.
    read_committed: bool,
    /// Whether this is a single statement that runs again if its commit is refused.
    is_retried: bool,
    /// The state at the read point with this transaction's own DDL and writes applied. If present,
    /// its statements read this state.
    scratch: Option<Arc<State>>,
    catalog_ops: Vec<CatalogOp>,

    /// The block's statements, with the objects of the catalog that each has used.
    history: Steps,
    /// While a statement is planned again with the newest catalog: the operations of its first run.
    replaying: Option<Vec<CatalogOp>>,
    /// The catalog version at which `catalog_ops` were planned, if it is not that of the read
    /// point.
    planned_at: Option<u64>,
    /// Views and indexes created in this transaction. They can be read only after COMMIT, which
    /// starts their dataflows.
    unreadable: Arc<BTreeSet<GlobalId>>,
    /// The writes since the newest savepoint. Each savepoint keeps the writes before it.
    writes: BTreeMap<ShardId, ShardWrites>,
    /// The size of all writes that are in memory.
    write_bytes: usize,
    savepoints: Savepoints,
    /// The memory that `writes` and `scratch` take.
    memory: Option<Reservation>,
    /// Set by the transaction's first load.
    loads: Option<load::LoadState>,
    /// The origin of the keys that a COPY FROM is writing, for error messages.
    copied: Option<CopiedKeys>,
    reads: ReadSet,
    /// Writes that the transaction has not locked yet.
    claims: Vec<Claim>,

    sequences: OwnSequences,
    notifications: Notifications,
    /// LISTEN and UNLISTEN statements, in order.
    listening: Vec<Listening>,
    /// Relations whose rows the running statement has computed: see
    /// [`planner::statement::is_session_relation`].
    given: BTreeMap<GlobalId, Arc<Vec<(Row, Diff)>>>,
    /// The changes of a WITH statement that is running. None of its parts sees them.
    pending: Option<Pending>,
    references: References,
    /// Snapshots that other sessions may import until the transaction ends.
    exported: Vec<SnapshotId>,
    /// Start time of the block; `None` outside of a block.
    started: Option<repr::PgTimestamp>,
    /// Number of statements run so far.
    statements: u64,
    /// The statements are those of one query string or of DO, so others are known to follow the
    /// first.
    is_script: bool,
}

impl Transaction {
    pub fn new(block: TransactionBlock, read_only: bool) -> Self {
        Transaction {
            status: Status::new(block),
            read_only,
            writing: false,

            queued: Queued::No,
            behind: false,
            read_point: None,
            scratch: None,
            read_committed: false,
            is_retried: false,
            has_moved: false,
            has_older_catalog: false,
            recent_sources: BTreeSet::new(),
            claims: vec![],

            catalog_ops: vec![],
            history: Steps::default(),
            replaying: None,
            planned_at: None,
            unreadable: Arc::default(),
            writes: BTreeMap::new(),
            write_bytes: 0,
            savepoints: Savepoints::default(),
            memory: None,

            loads: None,
            copied: None,
            reads: ReadSet::default(),
            sequences: OwnSequences::default(),
            notifications: Notifications::default(),
            listening: vec![],
            given: BTreeMap::new(),
            pending: None,
            references: References::default(),

            exported: vec![],
            started: None,
            statements: 0,
            is_script: false,
        }
    }

    pub fn has_effects(&self) -> bool {
        !self.writes.is_empty() || self.savepoints.have_writes() || !self.catalog_ops.is_empty()
    }

    /// Whether the transaction has written or may still write. Then its reads are checked at
    /// commit.
    pub fn may_write(&self) -> bool {
        !self.read_only || self.has_effects() || self.savepoints.can_write()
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
        let Some(point) = &self.read_point else {
            return vec![];
        };

        let existed = |shard: &ShardId| point.state.shard(*shard).is_some();
        let references = self.references.checks(existed);
        let catalog = self.depends_on_catalog().then(|| Check::CatalogUnchanged {
            version: self.catalog_version(),
        });
        let numbers = self.sequences.checks();
        self.reads
            .checks(point)
            .chain(references)
            .chain(catalog)
            .chain(numbers)
            .collect()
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

    pub fn savepoints(&self) -> &Savepoints {
        &self.savepoints
    }

    pub fn add_listening(&mut self, change: Listening) {
        self.listening.push(change);
    }

    pub fn take_listening(&mut self) -> Vec<Listening> {
        std::mem::take(&mut self.listening)
    }

    /// The rows of a relation that the running statement has computed.
    pub fn computed_rows(&self, relation: GlobalId) -> Option<&Arc<Vec<(Row, Diff)>>> {
        self.given.get(&relation)
    }

    pub fn set_computed_rows(&mut self, relation: GlobalId, rows: Vec<(Row, Diff)>) {
        self.given.insert(relation, Arc::new(rows));
    }

    pub fn forget_computed_rows(&mut self, relation: GlobalId) {
        self.given.remove(&relation);
    }

    /// Holds back all writes until [`Transaction::end_parts`], so that the parts of a WITH
    /// statement do not see each other's changes.
    pub fn begin_parts(&mut self) {
        self.pending = Some(Pending::default());
    }

    /// Returns the changes of all parts.
    pub fn end_parts(&mut self) -> Pending {
        self.given.clear();
        self.pending.take().unwrap_or_default()
    }

    pub fn pending(&self) -> Option<&Pending> {
        self.pending.as_ref()
    }

    pub fn pending_mut(&mut self) -> Option<&mut Pending> {
        self.pending.as_mut()
    }

    pub fn copied(&self) -> Option<&CopiedKeys> {
        self.copied.as_ref()
    }

    pub fn set_copied(&mut self, keys: Option<CopiedKeys>) {
        self.copied = keys;
    }
}
