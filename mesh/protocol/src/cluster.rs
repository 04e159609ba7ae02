//! The messages that gateways, CLUSTER leaders and the nodes of replicas send each other: reads,
//! subscriptions, and the sessions of leaders with replicas.
//!
//! Bodies of calls and messages on streams are encoded by [`encode`] and have [`CALL_BYTES_MAX`] or
//! [`STREAM_MESSAGE_BYTES_MAX`] bytes at most.

use repr::SqlState;
use std::sync::Arc;

use plan::Mir;
use plan::lir::Dataflow;
use repr::codec::{self, CodecError};
use repr::{ClusterId, GlobalId, NodeId, ReplicaId, Row, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::compute::{Epoch, PeekId, PeekRows, Refusal, Response, SubscribeBatch};

const VERSION: u8 = 1;
/// Limit on the body of a call and on its answer, as for any message of the mesh.
pub const CALL_BYTES_MAX: usize = 16 << 20;
/// Limit on a message on a stream, all its pieces together: the changes of a subscription at one
/// time, or the rows of one answer.
pub const STREAM_MESSAGE_BYTES_MAX: usize = 2 << 30;
/// More rows than this are not sent in the answer of a call, see [`PeekAnswer::Kept`].
pub const ANSWER_ROWS_BYTES_MAX: u64 = 2 << 20;
/// How long the rows of an answer are kept for the caller.
pub const ROWS_KEPT_MS: u64 = 10_000;

/// Encodes a type of this module.
pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    codec::encode(VERSION, message)
}

/// Decodes what [`encode`] has encoded.
///
/// # Errors
/// If the bytes are not such a message, or are more than `limit_bytes`.
pub fn decode<T: DeserializeOwned>(limit_bytes: usize, bytes: &[u8]) -> Result<T, CodecError> {
    codec::decode(1..=VERSION, limit_bytes, bytes)
}

/// Body of a call of [`Kind::PEEK`](crate::Kind::PEEK) on the peek lane. The answer is a
/// [`PeekAnswer`].
///
/// Retrying is always safe: a read at a timestamp has the same result at any time and from any
/// node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PeekCall {
    /// To the CLUSTER's leader: read an index or view that it maintains.
    Export {
        cluster: ClusterId,
        read: Read,
        /// The leader must have acted on this catalog version before.
        catalog_version: u64,
    },
    /// To the CLUSTER's leader: run a dataflow for one answer.
    Query {
        cluster: ClusterId,
        /// The leader renames the dataflow's exports.
        dataflow: Arc<Dataflow>,
        ts: Timestamp,
        arity: u64,
        bytes_max: u64,
        catalog_version: u64,
    },
    /// From the leader to the node of a replica.
    Replica {
        cluster: ClusterId,
        replica: ReplicaId,
        id: PeekId,
        epoch: Epoch,
        after: u64,
        read: Read,
    },
    /// To a node that has a replica, bypassing the leader. Answered only from an arrangement of the
    /// plan that the reader knows.
    Direct {
        cluster: ClusterId,
        /// Hash of the plan of the dataflow that exports what is read.
        plan_hash: u64,
        read: Read,
    },
    /// To one of several processes of a replica: only the rows that it owns. It refuses keys of other
    /// processes. Sent from feature level 2 on.
    Share {
        cluster: ClusterId,
        replica: ReplicaId,
        id: PeekId,
        epoch: Epoch,
        after: u64,
        read: Read,
    },
    /// As `call`, but each process that is asked answers with the result of `query` over all of its
    /// rows, and the results are concatenated. The read's MFP is ignored, its keys only choose the
    /// processes, and its limit lets each of them stop early. Sent from feature level 3 on.
    WithQuery {
        /// Any call that has a [`Read`] of its own. Others are refused as malformed.
        call: Box<PeekCall>,
        /// Has no parameters. Every global relation in it stands for the export.
        query: Arc<Mir>,
    },
}

/// One read of one arrangement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Read {
    pub export: GlobalId,
    /// Exactly these keys; `None`: all rows.
    pub keys: Option<Vec<Row>>,
    pub ts: Timestamp,
    /// An encoded `plan::Mfp`. Receivers cache decoded ones, by their bytes.
    pub mfp: Vec<u8>,
    pub limit: Option<u64>,
    pub bytes_max: u64,
}

/// Answer to a [`PeekCall`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PeekAnswer {
    Rows(PeekRows),
    /// There are more rows than fit. They are kept for [`ROWS_KEPT_MS`], for the first stream of
    /// [`Kind::PEEK`](crate::Kind::PEEK) on the bulk lane that is opened with this ticket in a
    /// [`RowsCall`]. The stream carries one [`PeekRows`].
    Kept {
        ticket: u64,
    },
    /// The statement fails with this error.
    Failed(Failure),
    /// This replica cannot answer. From a leader: none of its replicas can.
    Refused(Refusal),
    /// The node does not lead the CLUSTER (any more). Ask `leader`, if that is known.
    NotLeader {
        leader: Option<NodeId>,
    },
}

/// Opens a stream with rows that were kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsCall {
    pub ticket: u64,
}

/// An error as the user will see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub sqlstate: SqlState,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// The timestamp is before the retained history. Retry with another read point.
    pub compacted: bool,
}

/// Opens a stream of [`Kind::SUBSCRIBE`](crate::Kind::SUBSCRIBE) from a gateway to a CLUSTER's
/// leader. [`SubscribeMessage`]s come back until either side ends it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubscribeCall {
    pub cluster: ClusterId,
    /// With `as_of`; its exports are renamed by the leader.
    pub dataflow: Arc<Dataflow>,
    pub catalog_version: u64,
}

/// Messages on a subscription's stream. First comes `Begun`, then batches; anything else ends the
/// subscription.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SubscribeMessage {
    /// The node leads, and has sent the commands to the replicas.
    Begun,
    /// Follows the one before without gap or overlap.
    Batch(SubscribeBatch),
    Failed(Failure),
    /// Subscribe again at the leader, from the last progress on.
    NotLeader {
        leader: Option<NodeId>,
    },
}

/// Opens a stream of [`Kind::COMPUTE`](crate::Kind::COMPUTE) from a leader to the node of a
/// replica. The node first answers whether it has the replica, see [`ReplicaMessage`]; then
/// [`Numbered`](crate::Numbered) commands are sent. The session ends when a leader of a higher
/// epoch, or the same leader again, opens another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComputeCall {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    pub epoch: Epoch,
}

/// From a replica to its leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReplicaMessage {
    /// First message of older versions.
    Attached,
    /// First and last message: the replica obeys the leader of this higher epoch.
    Stale { epoch: Epoch },
    /// First and last message: this node does not run the replica (yet).
    Unknown,
    /// A response of the replica, or on the stream of a [`FeedCall`] the changes of a subscription.
    Response(Response),
    /// First message: the replica is ready for commands, and the changes of subscriptions can be
    /// fetched by a [`FeedCall`].
    AttachedAs { session: u64 },
}

/// Opens a stream of [`Kind::COMPUTE`](crate::Kind::COMPUTE) on the bulk lane, from the leader to a
/// replica with which it has a session. The stream carries the changes of the session's
/// subscriptions, as [`ReplicaMessage::Response`], so that they delay nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedCall {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    pub session: u64,
}

/// Asks a node for what it knows as the leader of a CLUSTER: body of a call of
/// [`Kind::CLUSTER_INFO`](crate::Kind::CLUSTER_INFO) on the control lane. The answer is an `Option`
/// of a
/// [`ClusterInfo`]: only the leader has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInfoCall {
    pub cluster: ClusterId,
}

/// A CLUSTER as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInfo {
    pub leader: NodeId,
    pub epoch: Epoch,
    pub replicas: Vec<ReplicaInfo>,
    /// (export, since, upper), sorted; upper `None` = complete for ever.
    pub exports: Vec<(GlobalId, Timestamp, Option<Timestamp>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaInfo {
    pub replica: ReplicaId,
    pub node: NodeId,
    /// The replica has received all of the leader's commands, and is sent peeks.
    pub ready: bool,
}

/// The answer to a call of [`Kind::CLUSTERS_LED`](crate::Kind::CLUSTERS_LED), whose body is empty:
/// the CLUSTERs that the node leads, each with the incarnation of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClustersLed {
    pub led: Vec<(ClusterId, u64)>,
}

/// The answer to a call of [`Kind::LED_CLUSTERS`](crate::Kind::LED_CLUSTERS), whose body is empty:
/// the CLUSTERs that the node leads.
///
/// The answer describes the moment of the call. Before the receiver acts on it, it compares the
/// epoch, the version and the nodes with ENV's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedClusters {
    pub clusters: Vec<LedCluster>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedCluster {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The catalog version that it has acted on.
    pub catalog_version: u64,
    /// The members of the group, voters and learners.
    pub members: Vec<NodeId>,
    /// The replicas that it is connected to.
    pub replicas: Vec<ReplicaProgress>,
}

/// The progress of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaProgress {
    pub replica: ReplicaId,
    pub node: NodeId,
    /// The replica has received all of the leader's commands, and is sent peeks.
    pub ready: bool,
    /// Dataflows that it is to serve.
    pub dataflows: u64,
    /// How many of those it can answer from.
    pub hydrated: u64,
    /// The replica can answer from everything that any other replica can.
    pub level: bool,
}

/// The answer to a call of [`Kind::BUILDS`](crate::Kind::BUILDS), whose body is empty: the views
/// and indexes that the node's replicas maintain or are building.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Builds {
    pub builds: Vec<BuildProgress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildProgress {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    pub dataflow: GlobalId,
    /// The dataflow has processed its inputs as they were when it began.
    pub hydrated: bool,
    /// How much it has read of the tables that it reads itself.
    pub read_percent: u8,
    /// Size of its arrangements, and of the updates that wait to be arranged.
    pub bytes: u64,
}

/// The answer to a call of [`Kind::PROCESSES`](crate::Kind::PROCESSES), whose body is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProcesses {
    /// Resident memory of the whole node, if its system reports that.
    pub resident_bytes: Option<u64>,
    pub processes: Vec<(ReplicaId, ProcessStatus)>,
}

/// The state of one process of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessStatus {
    /// Why it does not run, or what it lags behind: a phrase that names the node.
    pub waiting: Option<String>,
    pub arrangement_bytes: u64,
    /// Time that its workers have spent on dataflows.
    pub busy_ns: u64,
    /// To the other processes of its replica.
    pub sent_bytes: u64,
    /// From the other processes of its replica.
    pub received_bytes: u64,
    /// How often it has halted and built its dataflows again.
    pub restarts: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    fn check<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
        message: &T,
        golden: &str,
    ) {
        let bytes = encode(message);
        assert_eq!(hex(&bytes), golden, "{message:?}");
        assert_eq!(&decode::<T>(CALL_BYTES_MAX, &bytes).unwrap(), message);
        for cut in 0..bytes.len() {
            assert!(decode::<T>(CALL_BYTES_MAX, &bytes[..cut]).is_err());
        }
    }

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let read = Read {
            export: GlobalId(3),
            keys: Some(vec![Row::pack_slice(&[Datum::Int32(1)])]),
            ts: 4,
            mfp: vec![9, 9],
            limit: Some(5),
            bytes_max: 6,
        };
        let epoch = Epoch {
            incarnation: 1,
            term: 2,
        };
        let cluster = ClusterId(7);
        let replica = ReplicaId(8);
        check(
            &PeekCall::Export {
                cluster,
                read: read.clone(),
                catalog_version: 2,
            },
            "0100070301010207010402090901050602",
        );
        check(
            &PeekCall::WithQuery {
                call: Box::new(PeekCall::Export {
                    cluster,
                    read: read.clone(),
                    catalog_version: 2,
                }),
                query: Arc::new(Mir::Get {
                    id: plan::mir::Id::Global(GlobalId(3)),
                    types: vec![],
                    keys: vec![],
                }),
            },
            "0105000703010102070104020909010506020100030000",
        );
        check(
            &PeekCall::Replica {
                cluster,
                replica,
                id: PeekId(1),
                epoch,
                after: 3,
                read: read.clone(),
            },
            "010207080101020303010102070104020909010506",
        );
        check(
            &PeekCall::Direct {
                cluster,
                plan_hash: 5,
                read,
            },
            "0103070503010102070104020909010506",
        );
        check(
            &Builds {
                builds: vec![BuildProgress {
                    cluster,
                    replica,
                    dataflow: GlobalId(9),
                    hydrated: false,
                    read_percent: 50,
                    bytes: 300,
                }],
            },
            "01010708090032fb2c01",
        );
        let status = ProcessStatus {
            waiting: Some("a".into()),
            arrangement_bytes: 1,
            busy_ns: 2,
            sent_bytes: 3,
            received_bytes: 4,
            restarts: 5,
        };
        check(
            &NodeProcesses {
                resident_bytes: Some(9),
                processes: vec![(replica, status)],
            },
            "01010901080101610102030405",
        );
        check(&PeekAnswer::Kept { ticket: 300 }, "0101fb2c01");
        check(&PeekAnswer::Refused(Refusal::HoldLost), "010303");
        check(
            &PeekAnswer::NotLeader {
                leader: Some(NodeId(2)),
            },
            "01040102",
        );
        check(
            &SubscribeMessage::Batch(SubscribeBatch {
                lower: 1,
                upper: None,
                updates: Ok(vec![(1, Row::pack_slice(&[Datum::Int32(1)]), -1)]),
            }),
            "0101010000010102070101",
        );
        check(
            &ComputeCall {
                cluster,
                replica,
                epoch,
            },
            "0107080102",
        );
        check(&ReplicaMessage::Stale { epoch }, "01010102");
        check(&ReplicaMessage::AttachedAs { session: 5 }, "010405");
        check(
            &FeedCall {
                cluster,
                replica,
                session: 5,
            },
            "01070805",
        );
        check(
            &ReplicaMessage::Response(Response::Frontiers {
                epoch,
                frontiers: vec![(GlobalId(1), 2, None)],
                arrangement_bytes: 3,
            }),
            "01030101020101020003",
        );
        check(
            &ClusterInfo {
                leader: NodeId(1),
                epoch,
                replicas: vec![ReplicaInfo {
                    replica,
                    node: NodeId(1),
                    ready: true,
                }],
                exports: vec![(GlobalId(1), 2, Some(3))],
            },
            "01010102010801010101020103",
        );
        check(
            &ClustersLed {
                led: vec![(cluster, 3)],
            },
            "01010703",
        );
        check(
            &LedClusters {
                clusters: vec![LedCluster {
                    cluster,
                    epoch,
                    catalog_version: 9,
                    members: vec![NodeId(1)],
                    replicas: vec![ReplicaProgress {
                        replica,
                        node: NodeId(1),
                        ready: true,
                        dataflows: 3,
                        hydrated: 2,
                        level: false,
                    }],
                }],
            },
            "010107010209010101080101030200",
        );
    }

    #[test]
    fn too_long_is_refused_before_it_is_read() {
        let bytes = encode(&RowsCall { ticket: 1 });
        assert!(decode::<RowsCall>(1, &bytes).is_err());
    }
}
