//! Log commands about parts. All of them are proposed from feature level 2 on.

use std::collections::{BTreeMap, BTreeSet};

use catalog::session::Gateway;
use parts::{PartId, Run};
use repr::{NodeId, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use table_engine::shard::{Forest, TreeKey};

use crate::Outcome;

/// For each new part, the nodes on whose disks it is durable.
pub type Holders = BTreeMap<PartId, BTreeSet<NodeId>>;

/// None of these changes the content of a table, and repeating one does no harm. The outcome is
/// `Committed`, `Stale` if its inputs have changed, or `Invalid`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartOp {
    /// Freezes the tail for a flush.
    Seal { shard: ShardId },
    /// Replaces the batches that the entry `sealed_at` has sealed.
    Flush {
        shard: ShardId,
        sealed_at: u64,
        forest: Forest,
        holders: Holders,
    },
    /// Replaces the runs with these fingerprints.
    Merge {
        shard: ShardId,
        tree: TreeKey,
        inputs: Vec<u64>,
        outputs: Vec<Run>,
        holders: Holders,
    },
    /// From now on the table has trees with these keys: those that were `built` from the runs of rows
    /// with the fingerprints `inputs`, and others that it has already.
    SetTrees {
        shard: ShardId,
        keys: Vec<TreeKey>,
        inputs: Vec<u64>,
        built: Forest,
        holders: Holders,
    },
    /// Drops the truncated generations that no one can read any more.
    DropGenerations { shard: ShardId },
    /// The node has made copies.
    AddCopies {
        gateway: Gateway,
        parts: Vec<PartId>,
    },
    /// The node gives up its copies, as far as all nodes that should have one do.
    DropCopies {
        gateway: Gateway,
        parts: Vec<PartId>,
    },
    /// No later entry may name a part that this process has numbered below `below`, except the `open`
    /// ones. Only then may a file that no entry has named be deleted.
    Abandon {
        gateway: Gateway,
        below: u64,
        open: BTreeSet<u64>,
    },
    /// Proposed by ENV's leader.
    SetPolicy(CopyPolicy),
    /// The node is short of disk space since before it wrote this part; `None`: no longer.
    SetFull {
        gateway: Gateway,
        since: Option<PartId>,
    },
}

/// Decides, with the members, which nodes should have a part.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CopyPolicy {
    /// Nodes that have been silent for so long that their copies are replaced.
    pub absent: BTreeSet<NodeId>,
    /// The smallest tables, up to this size in total, are on all nodes.
    pub everywhere_bytes: u64,
    /// For these parts, these nodes come before those that hashing chooses.
    pub overrides: BTreeMap<PartId, Vec<NodeId>>,
}

/// The result of a gateway's check of a transaction's writes against all rows of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proof {
    pub shard: ShardId,
    pub at: Timestamp,
    /// A refusal goes through the log, because the gateway may lag, and an earlier attempt may have
    /// committed.
    pub refusal: Option<Outcome>,
}

/// Writes that are in parts already. They come after the transaction's truncation, if it has one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Load {
    pub shard: ShardId,
    pub forest: Forest,
    pub holders: Holders,
}
