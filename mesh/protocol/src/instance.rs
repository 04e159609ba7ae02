//! The messages that the processes of one replica send each other, on the exchange lane. Sent from
//! feature level 2 on, and encoded like the messages of [`cluster`](crate::cluster).
//!
//! An *instance* is one life of a replica's timely cluster. It starts like this:
//!
//! ```text
//! process 0                        every other process
//! opens a stream: Invitation  -->  halts an older instance
//!                             <--  Accepted
//! without a checkpoint: Copy  -->  copies its share from another replica
//!                             <--  Accepted, again
//! when all have: Connect      -->  opens a stream to each lower process: ExchangeCall
//!                             <--  Connected
//! when all are: Order, ...    -->
//! ```
//!
//! An instance ends when any of these streams does. Everything after the answer to the invitation
//! passes only between equal builds, and so may change freely.

use crate::checkpoints::{CheckpointId, CheckpointSummary, CopyCall};
use crate::compute::Numbered;
use repr::{ClusterId, GlobalId, NodeId, ReplicaId, ShardId, SqlError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Identifies an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceId {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    /// Grows as long as the node of process 0 runs.
    pub attempt: u64,
    /// Random: distinguishes the attempts of different starts of that node.
    pub nonce: u64,
}

/// Opens a stream of [`Kind::INSTANCE`](crate::Kind::INSTANCE), which carries [`ToProcess`] and
/// [`FromProcess`].
///
/// A process accepts if it knows this placement, runs this build, and has not seen a later start of
/// the sender or a later attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    pub instance: InstanceId,
    /// By process number.
    pub nodes: Vec<NodeId>,
    /// Per process.
    pub workers: u32,
    /// Hash of the executable.
    pub build: u64,
}

/// Opens a stream of [`Kind::EXCHANGE`](crate::Kind::EXCHANGE), which carries timely's bytes in both
/// directions. An empty frame is a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExchangeCall {
    pub instance: InstanceId,
}

/// To process 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromProcess {
    Declined {
        reason: String,
    },
    Accepted {
        /// Dataflows that ran out of memory on this node, or were being built when it ended.
        suspects: Vec<GlobalId>,
        /// The checkpoints that the process can resume from.
        checkpoints: BTreeMap<CheckpointId, CheckpointSummary>,
    },
    Connected,
    /// The process's share of a checkpoint is durable, or will never be.
    Written {
        id: CheckpointId,
        is_durable: bool,
    },
}

/// From process 0. `applied` is the index of ENV's log on its node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToProcess {
    /// The node has the receiver's share of a checkpoint.
    Copy(NodeId, CopyCall),
    /// With the checkpoint that all resume from.
    Connect(Option<CheckpointId>),
    /// The receiver removes all other checkpoints.
    Keep(Option<CheckpointId>),
    /// A dataflow is built only when the receiver has applied as much: it needs the same tables.
    Order { order: ProcessOrder, applied: u64 },
    /// Lets the receiver see whether it lags.
    Heartbeat { applied: u64 },
}

/// All processes get the same sequence of these, and nothing else decides which dataflows they
/// build: timely numbers its channels in that order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProcessOrder {
    Command {
        numbered: Numbered,
        policy: BuildPolicy,
        /// Process 0 fills these in.
        splits: Splits,
        /// Whether the dataflow resumes, or why not, if the checkpoint has it.
        resume: Option<Result<(), String>>,
    },
    Fail(DataflowFailure),
    /// Captures the traces of these dataflows, each with its number in timely. A capture in progress is
    /// given up.
    Capture(CheckpointId, Vec<(GlobalId, usize)>),
}

/// For each table of a new dataflow, the bounds between the ranges of rows that its workers read.
pub type Splits = BTreeMap<ShardId, table_engine::shard::RowSplits>;

/// Whether and when a dataflow is built.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildPolicy {
    /// Concurrently with all others.
    Free,
    /// When all others are complete, one at a time: it ran out of memory before, or was being built
    /// when the process ended.
    Last,
    /// Not at all.
    Refused(SqlError),
}

/// One process cannot continue a dataflow, so all drop it and those that read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataflowFailure {
    pub id: GlobalId,
    /// The dataflow's number in timely. A later dataflow with the same id is not affected.
    pub dataflow: u64,
    pub error: SqlError,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::encode;

    /// Nodes of different builds exchange these.
    #[test]
    fn golden_bytes() {
        let instance = InstanceId {
            cluster: ClusterId(7),
            replica: ReplicaId(8),
            attempt: 2,
            nonce: 3,
        };
        let invitation = Invitation {
            instance,
            nodes: vec![NodeId(4), NodeId(5)],
            workers: 6,
            build: 9,
        };
        assert_eq!(encode(&invitation), [1, 7, 8, 2, 3, 2, 4, 5, 6, 9]);
        let reason = "x".to_owned();
        assert_eq!(encode(&FromProcess::Declined { reason }), [1, 0, 1, b'x']);
    }
}
