//! Messages about the checkpoints of replicas. They are sent from feature level 3 on.

use repr::{GlobalId, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Random. All processes of a replica have the same one for their shares of a checkpoint, and copies keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CheckpointId(pub u64);

/// For each dataflow in one process's share of a checkpoint: the time from which its exports can be read,
/// or why it cannot resume.
pub type CheckpointSummary = BTreeMap<GlobalId, Result<Timestamp, String>>;

/// Asks for the node's share of a checkpoint of this replica.
///
/// The first message is the manifest, if there is one. The caller then sends the ids of the parts that it
/// lacks, and gets their bytes. The replica keeps the checkpoint, and its hold on the tables, until some
/// time after the stream has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCall {
    pub replica: ReplicaId,
    /// `None`: the oldest that the node has.
    pub id: Option<CheckpointId>,
}
