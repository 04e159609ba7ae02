//! Inputs and outputs of the controller.

use crate::desired::DesiredChanges;
use crate::frontiers::ExportFrontier;
use crate::grant_table::Grants;
use plan::lir::Dataflow;
use protocol::compute::{Epoch, Numbered, PeekId, Response, SubscribeBatch};
use repr::{GlobalId, ReplicaId, ShardId, SqlError, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An input of the controller.
#[derive(Clone, Debug)]
pub enum Event {
    /// This node leads the group, and all entries committed before have been reported.
    BecameLeader {
        epoch: Epoch,
    },
    /// Must be reported before any grant committed by a later leader: this controller does not know
    /// which replicas that leader has to wait for.
    LostLeadership,
    /// How the dataflows that the catalog requires on this CLUSTER have changed.
    CatalogChanged {
        changes: DesiredChanges,
    },
    /// A control lane to the replica is open. Commands sent on it arrive in order.
    ReplicaConnected {
        replica: ReplicaId,
    },
    ReplicaDisconnected {
        replica: ReplicaId,
    },
    Response {
        replica: ReplicaId,
        response: Response,
    },
    /// Grants committed in the group's log. Reported on followers, too; duplicates are harmless.
    GrantCommitted {
        grants: Grants,
    },
    /// All holds of this CLUSTER in ENV's state; reported before each tick and each catalog.
    HoldsApplied {
        holds: BTreeMap<ShardId, Timestamp>,
    },
    /// The times from which checkpoints need the history of shards; reported before each tick.
    CheckpointHolds {
        holds: BTreeMap<ShardId, Timestamp>,
    },
    /// Sent about once a second: the last closed timestamp of an ENV state whose catalog has been
    /// reported, and the oldest lease.
    Tick {
        last_ts: Timestamp,
        oldest_lease: Option<Timestamp>,
        /// The dataflows that retain history, according to the same state, and from when on.
        retained: BTreeMap<GlobalId, Timestamp>,
        /// Whether all nodes know the common grant.
        allows_common_grant: bool,
    },
    /// Creates the dataflow of one statement: a subscription or a query. `dataflow.as_of` is set.
    CreateTransient {
        id: GlobalId,
        hash: u64,
        dataflow: Arc<Dataflow>,
    },
    DropTransient {
        id: GlobalId,
    },
    /// The client no longer waits for a peek that some replica has not answered. Its hold is kept
    /// until this event has been processed.
    CancelPeek {
        id: PeekId,
    },
    /// The replicas' memory limit may have changed: dataflows that did not fit are retried at the
    /// next tick, when the replicas know the new limit.
    LimitChanged,
}

/// An output of the controller, to be carried out by the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Send a command to a replica, keeping the order.
    Send {
        replica: ReplicaId,
        command: Numbered,
    },
    /// Commit these grants in the group's log. If that fails, a later tick proposes them again.
    ProposeGrants(Grants),
    /// Remove the grants of dropped dataflows from the group's log.
    ForgetGrants(Vec<GlobalId>),
    /// Commit the times of a replica's checkpoint in the group's log, unless it has them.
    ProposeCheckpoints {
        replica: ReplicaId,
        times: Vec<(GlobalId, Timestamp)>,
    },
    /// Raise the CLUSTER's input holds in ENV.
    ProposeHolds {
        incarnation: u64,
        frontiers: BTreeMap<ShardId, Timestamp>,
    },
    /// Exports that a replica has named in a report, and whose readable range has changed. Only a hint.
    Frontiers(BTreeMap<GlobalId, ExportFrontier>),
    /// Pass new changes to the subscriber. Batches of one subscription are contiguous and do not
    /// overlap.
    Subscribe { id: GlobalId, batch: SubscribeBatch },
    /// A replica could not build the dataflow or had to stop it. `last`: the dataflow is temporary
    /// and no other replica can serve it, so its statement fails.
    Failed {
        id: GlobalId,
        replica: ReplicaId,
        error: SqlError,
        last: bool,
    },
}
