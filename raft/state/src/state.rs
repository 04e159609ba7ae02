//! The state of an environment, and how to read it.

mod apply;
mod backup;
mod clusters;
mod ddl;
mod digest;
mod holds;
mod homes;
mod init;
mod key_uses;
mod locks;
mod manifest;
mod members;
mod node_ops;
mod part_ops;
mod part_placement;
mod private;
mod prove;
mod replacement;
mod replan;
mod retention;
mod secrets;
mod sequences;
mod sessions;
mod sinks;
mod snapshot;
mod stage;
mod temporary;
mod txn;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use repr::{GlobalId, ShardId, Timestamp};
use table_engine::shard::{Batch, Layout, MergeDone, MergeJob, Shard, Thresholds};
use thiserror::Error;

use crate::audit::Audit;
use crate::command::Outcome;
use crate::lock::Notification;
use catalog::Catalog;
use catalog::session::Session;

pub use holds::{Holds, InputHold};
pub use homes::{WriterNodes, shard_rank};
pub use init::{DEFAULT_DATABASE, DEFAULT_REPLICA, DEFAULT_SCHEMA};
use key_uses::KeyUses;
pub use locks::{LOCKS_MAX, LockEntry, Locks};
pub use manifest::{COPIES, ListedPart};
pub use members::{FIRST_NODE, Members, NODES_MAX, PoolService, SYSTEM_NODE, TOKENS_MAX};
pub use part_placement::{BalanceInputs, PartPlacement};
pub use sequences::{ReservedNumbers, SequenceValue};
use sessions::Sessions;
pub use snapshot::SnapshotError;
use stage::Stages;

/// How long history stays readable without a hold. This is longer than a failover and a retry take.
pub const READ_WINDOW_US: u64 = 5_000_000;
/// Without parts, the maximum size of all rows, with `ROW_OVERHEAD_BYTES` added for each.
pub const STORED_BYTES_MAX: u64 = 4 << 30;

/// Maximum number of bytes that one transaction may stage.
pub const STAGED_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of bytes that all transactions together may have staged.
pub const STAGED_BYTES_TOTAL_MAX: u64 = 2 << 30;

/// The thresholds of all shards.
const THRESHOLDS: &Thresholds = if cfg!(test) {
    &Thresholds::SMALL
} else {
    &Thresholds::PRODUCTION
};

/// The state of ENV after a log entry.
///
/// Clones share all large parts. A clone is a consistent view for readers and for snapshots.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// 0 before the first entry.
    environment: u128,
    generation: u64,
    /// Log index of the last entry applied.
    applied: u64,
    last_ts: Timestamp,
    /// Every shard is readable from this time on, or from an earlier one if there is a lower hold
    /// or it retains history. Never decreases.
    read_floor: Timestamp,
    catalog: Arc<Catalog>,
    shards: OrdMap<ShardId, Arc<Shard>>,
    holds: Holds,
    sessions: Sessions,
    stages: Arc<Stages>,
    members: Arc<Members>,
    /// One for each sequence of the catalog.
    sequences: Arc<BTreeMap<GlobalId, SequenceValue>>,
    key_uses: KeyUses,
    locks: Arc<Locks>,
    audit: Audit,
    /// Size of the rows of all shards: packed bytes and overhead.
    stored_bytes: u64,
    /// Hash of the effects of all entries so far.
    chain: u64,
    private: private::PrivateChanges,
    manifest: manifest::Manifest,
    store: table_engine::shard::StoreHandle,
}

/// The result of applying an entry.
#[derive(Clone, Debug)]
pub struct Applied {
    /// For a batch: one per transaction, in order. For a change of nodes: one. For other commands:
    /// none, or one with the reason why nothing was changed, or a warning about a staged chunk.
    pub outcomes: Vec<Outcome>,
    pub changes: Arc<Changes>,
}

/// The changes made by an entry, for listeners.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    pub index: u64,
    /// The timestamp of the entry, if it was assigned one.
    pub ts: Option<Timestamp>,
    /// After the entry, every shard is complete below this time.
    pub upper: Timestamp,
    /// Updates, all at `ts`, in the order of the transactions. A shard occurs at least once for
    /// each transaction that wrote to it. A staged transaction adds several batches, and a row may
    /// occur in more than one of them.
    pub writes: Vec<(ShardId, Arc<Batch>)>,
    /// Further updates at `ts`: loads, and truncations of tables with parts.
    pub segments: Vec<(ShardId, table_engine::table::Segment)>,
    /// The parts that the entry has added.
    pub parts: Vec<Arc<parts::Part>>,
    /// How the rows of these shards are stored, if some do not have all columns.
    pub layouts: BTreeMap<ShardId, Layout>,
    pub catalog_changed: bool,
    /// Whether nodes, join tokens, the authorities or placements changed.
    pub nodes_changed: bool,
    /// In the order in which they happened.
    pub signals: Vec<Signal>,
}

/// An event that an entry delivers to individual sessions.
#[derive(Clone, Debug, PartialEq)]
pub enum Signal {
    /// A notification for the sessions that listen on its channel.
    Notified(Arc<Notification>),
    /// The session has got the locks that it has waited for.
    Locked(Session),
    /// The session has lost all its locks, or its waiting lock request.
    LocksLost(Session),
}

/// Why a shard cannot be read at a time. Such a read returns no rows and can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    #[error("{shard} does not exist")]
    UnknownShard { shard: ShardId },
    #[error("{shard} is readable from {since} on, not at {ts}")]
    SinceBeyondTs {
        shard: ShardId,
        since: Timestamp,
        ts: Timestamp,
    },
    #[error("tables are complete below {upper}, not at {ts}")]
    NotYet { upper: Timestamp, ts: Timestamp },
}

impl State {
    /// The state before the first entry.
    pub fn new() -> State {
        State::default()
    }

    /// Whether [`crate::Command::Init`] has been applied.
    pub fn initialized(&self) -> bool {
        self.environment != 0
    }

    pub fn environment(&self) -> u128 {
        self.environment
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Log index of the last entry applied.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The last timestamp that was assigned. A strict read of this state reads at it.
    pub fn last_ts(&self) -> Timestamp {
        self.last_ts
    }

    /// Every shard is complete below this time.
    pub fn upper(&self) -> Timestamp {
        self.last_ts + 1
    }

    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    pub fn members(&self) -> &Members {
        &self.members
    }

    pub fn holds(&self) -> &Holds {
        &self.holds
    }

    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    pub fn locks(&self) -> &Arc<Locks> {
        &self.locks
    }

    pub fn shard(&self, id: ShardId) -> Option<&Arc<Shard>> {
        self.shards.get(&id)
    }

    /// The number of rows in a shard, or 0 if there is no such shard.
    pub fn shard_rows(&self, id: ShardId) -> u64 {
        self.shard(id).map_or(0, |shard| shard.rows())
    }

    pub fn shards(&self) -> impl Iterator<Item = &Arc<Shard>> {
        self.shards.values()
    }

    /// The earliest time at which a shard can be read: `since <= t < upper`.
    pub fn since(&self, id: ShardId) -> Option<Timestamp> {
        let created = self.shards.get(&id)?.created();
        let kept = [self.holds.least(id), self.shard_retained_from(id)];
        let kept = kept.into_iter().flatten();
        Some(kept.fold(self.read_floor, Timestamp::min).max(created))
    }

    /// The shard, if it can be read at `ts`.
    ///
    /// # Errors
    /// If the shard does not exist, `ts` is before its since, or `ts` is not complete yet.
    pub fn readable(&self, id: ShardId, ts: Timestamp) -> Result<&Arc<Shard>, ReadError> {
        let shard = self
            .shards
            .get(&id)
            .ok_or(ReadError::UnknownShard { shard: id })?;
        let since = self
            .since(id)
            .ok_or(ReadError::UnknownShard { shard: id })?;
        if ts < since {
            return Err(ReadError::SinceBeyondTs {
                shard: id,
                since,
                ts,
            });
        }
        if ts >= self.upper() {
            return Err(ReadError::NotYet {
                upper: self.upper(),
                ts,
            });
        }
        Ok(shard)
    }

    /// The earliest time that transactions and statements without their own lease may read.
    pub fn read_floor(&self) -> Timestamp {
        self.read_floor
    }

    /// Size of the rows of all shards: packed bytes, and `ROW_OVERHEAD_BYTES` for each row.
    pub fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Applies an entry without a command (a membership change, or the first entry of a new
    /// leader): only the index changes.
    ///
    /// # Panics
    /// If the index does not rise.
    pub fn advance(&mut self, index: u64) {
        assert!(
            index > self.applied,
            "entry {index} applied after {}",
            self.applied
        );
        self.applied = index;
    }

    /// Merges to run outside of apply: at most one per shard, and one per session and shard for
    /// staged updates. Pass the results to [`State::install_merge`] of this state or a later one on
    /// the same node.
    pub fn merge_jobs(&self) -> Vec<MergeJob> {
        let job = |shard: &Arc<Shard>| shard.merge_job(self.since(shard.id)?);
        let shards = self.shards.values().filter_map(job);
        shards.chain(self.stages.merge_jobs()).collect()
    }

    /// Replaces the inputs of a merge with its output. Contents and hash stay the same. Returns
    /// false if the inputs no longer exist.
    pub fn install_merge(&mut self, done: &MergeDone) -> bool {
        match &done.staged_by {
            Some(session) => Arc::make_mut(&mut self.stages).install_merge(session, done),
            None => {
                let shard = self.shards.get_mut(&done.shard);
                shard.is_some_and(|shard| Arc::make_mut(shard).install(done))
            }
        }
    }
}
