//! Commands of a CLUSTER's leader to its replicas, and their responses.

use plan::Mfp;
use plan::lir::Dataflow;
use repr::{Diff, GlobalId, Row, SqlError, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The sender of a command: the incarnation of the CLUSTER's Raft group (from ENV) and the leader's
/// term in it.
///
/// A replica remembers the highest epoch that it has seen, refuses commands of lower ones, and
/// repeats its own epoch in every response.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Epoch {
    pub incarnation: u64,
    pub term: u64,
}

/// A command with its number within its epoch.
///
/// `seq` counts from 1 per epoch and replica, and continues when the leader reconnects to the
/// replica; a gap is followed by [`Command::Hello`]. A replica processes commands in that order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Numbered {
    pub epoch: Epoch,
    pub seq: u64,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// First command of an epoch and of each connection. Peeks that depend on an earlier command
    /// which never arrived are refused. The replica answers [`Response::Inventory`] and refuses
    /// older epochs from then on.
    Hello,
    /// Builds a dataflow, valid from `dataflow.as_of` on. Every input must be readable at that
    /// time, else the replica answers [`Response::DataflowFailed`]. A dataflow of the same id and
    /// hash that is running already is kept untouched.
    CreateDataflow {
        id: GlobalId,
        hash: u64,
        dataflow: Arc<Dataflow>,
    },
    /// Allows the exports of dataflow `id` to forget history before `frontier`; `None` (the empty
    /// frontier) drops the dataflow. Must not be sent before the matching grant is committed in the
    /// CLUSTER's log, nor while a replica still has to answer a peek before the frontier.
    AllowCompaction {
        id: GlobalId,
        frontier: Option<Timestamp>,
    },
    /// Ends a peek early; the replica may still answer it.
    CancelPeek { id: PeekId },
    /// The leader has sent commands for all dataflows that it wants. The replica drops those that
    /// were not named since [`Command::Hello`].
    InitializationComplete,
    /// As [`Command::AllowCompaction`], for all running dataflows but the temporary ones: each of
    /// `exceptions` gets its own frontier, and every other one gets `frontier`. Until the next
    /// [`Command::Hello`], the replica may then send [`Response::CommonFrontiers`]. Feature level 4.
    AllowCommonCompaction {
        frontier: Timestamp,
        exceptions: Vec<(GlobalId, Timestamp)>,
    },
}

/// Unique per environment and time: 64 random bits of the gateway's start and a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PeekId(pub u128);

/// One read of one arrangement at one timestamp. Answered exactly once.
///
/// A peek names the command that it depends on (`after`). A replica that has not processed that
/// command yet holds the peek until it has, or until the deadline. The peek is answered with rows
/// only if `since <= ts < upper`, checked while the trace is held.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Peek {
    pub id: PeekId,
    pub epoch: Epoch,
    pub after: u64,
    /// The export read: an index or a materialized view.
    pub target: PeekTarget,
    pub ts: Timestamp,
    /// Over the row of the arranged collection (original column order).
    pub mfp: Arc<Mfp>,
    /// Without ORDER BY: stop after this many rows.
    pub limit: Option<u64>,
    /// The answer's size limit; beyond it the answer is an error (53400).
    pub bytes_max: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeekTarget {
    pub id: GlobalId,
    /// Exactly these keys (packed in the order of the arrangement's key); `None`: all rows.
    pub keys: Option<Vec<Row>>,
}

/// Rows of an answer with their multiplicities (never negative).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PeekRows {
    pub rows: Vec<(Row, Diff)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PeekResponse {
    Rows(PeekRows),
    /// A definite SQL error: the collection holds an error at this time, or evaluation raised one.
    Error(SqlError),
    /// Not answered here; another replica or a later time may.
    Refused(Refusal),
}

/// Retryable refusals. A peek is refused for good only when every replica has refused it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    StaleEpoch,
    NotLeader,
    /// The replica does not have the export.
    UnknownId,
    /// `ts` is before the export's since.
    HoldLost,
    Stopping,
    Cancelled,
    /// Too many peeks wait already.
    Busy,
}

/// A message from a replica to the leader. Frontier reports are hints: coalesced, and losing one is
/// harmless.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// Answer to [`Command::Hello`]: what runs here. (dataflow, plan hash, since, upper)
    Inventory {
        epoch: Epoch,
        dataflows: Vec<InventoryEntry>,
    },
    /// (export, since, upper); upper `None` = complete for ever.
    Frontiers {
        epoch: Epoch,
        frontiers: Vec<(GlobalId, Timestamp, Option<Timestamp>)>,
        arrangement_bytes: u64,
    },
    /// The dataflow could not be built, or was stopped because of the memory limit (53200).
    DataflowFailed {
        epoch: Epoch,
        id: GlobalId,
        error: SqlError,
    },
    Subscribe {
        epoch: Epoch,
        id: GlobalId,
        batch: SubscribeBatch,
    },
    /// For each dataflow, the time after which its checkpoint needs the changes of its tables. It replaces
    /// the replica's earlier reports. One that is lost costs a rebuild at worst. Feature level 3.
    Checkpoints {
        epoch: Epoch,
        times: Vec<(GlobalId, Timestamp)>,
    },
    /// As [`Response::Frontiers`], without repeating the exports of idle dataflows. Each report builds
    /// on the earlier ones since [`Command::Hello`], so none may be left out. Feature level 4.
    CommonFrontiers {
        epoch: Epoch,
        frontiers: Vec<(GlobalId, Timestamp, Option<Timestamp>)>,
        /// The exports in `frontiers` that are idle from now on, until they are in `frontiers` again or
        /// their dataflow ends.
        idle: Vec<GlobalId>,
        /// The upper of all idle exports.
        tables_upper: Timestamp,
        arrangement_bytes: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryEntry {
    pub id: GlobalId,
    pub hash: u64,
    pub since: Timestamp,
    pub upper: Option<Timestamp>,
}

/// All changes of a subscribed collection with `lower <= time < upper`, sorted by time then row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubscribeBatch {
    pub lower: Timestamp,
    /// `None`: the collection will not change any more.
    pub upper: Option<Timestamp>,
    pub updates: Result<Vec<(Timestamp, Row, Diff)>, SqlError>,
}

impl SubscribeBatch {
    /// Approximate memory that it takes while it is queued.
    pub fn byte_len(&self) -> usize {
        let rows = self.updates.as_ref().map_or(&[][..], |rows| &rows[..]);
        64 + rows
            .iter()
            .map(|(_, row, _)| row.byte_len() + 32)
            .sum::<usize>()
    }

    /// Appends the batch that follows this one. Of two errors the first counts.
    pub fn append(&mut self, next: SubscribeBatch) {
        self.upper = next.upper;
        match (&mut self.updates, next.updates) {
            (Ok(updates), Ok(more)) => updates.extend(more),
            (Ok(_), Err(error)) => self.updates = Err(error),
            (Err(_), _) => {}
        }
    }
}
