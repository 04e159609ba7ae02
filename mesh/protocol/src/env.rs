//! Requests to ENV's leader.

use bytes::Bytes;
use repr::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use state::Outcome;
use std::collections::BTreeSet;

const VERSION: u8 = 1;
const CALL_BYTES_MAX: usize = 64;
/// Outcomes of a batch may each name a key.
const ANSWER_BYTES_MAX: usize = 8 << 20;

/// Answer to [`Kind::PROPOSE`](crate::Kind::PROPOSE), whose body is an encoded [`state::Command`].
///
/// The sender may ask again, the same leader or the next, only with the same bytes: S recognises by
/// the tokens what it has executed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProposeAnswer {
    /// In the log at `index`, and applied by the leader: one outcome per transaction.
    Applied { index: u64, outcomes: Vec<Outcome> },
    /// Not proposed: another node leads, namely `leader` if that is known.
    NotLeader { leader: Option<NodeId> },
    /// Not proposed: too long for an entry.
    TooLarge { bytes: u64, limit: u64 },
    /// Not proposed: the leader's disk is nearly full.
    DiskFull,
    /// The transactions may be committed later, or never.
    Unknown { reason: String },
    /// Not proposed: the leader is stopping.
    Stopping,
}

/// The body of [`Kind::PROPOSE_FOR_CLUSTER`](crate::Kind::PROPOSE_FOR_CLUSTER).
pub fn with_cluster(command: Bytes, cluster: ClusterId) -> Bytes {
    Bytes::from([&command[..], &cluster.0.to_le_bytes()].concat())
}

/// Undoes [`with_cluster`]; `None` if the body is too short.
pub fn split_cluster(body: &Bytes) -> Option<(Bytes, ClusterId)> {
    let (command, cluster) = body.split_last_chunk()?;
    Some((
        body.slice_ref(command),
        ClusterId(u64::from_le_bytes(*cluster)),
    ))
}

/// Body of [`Kind::READ_POINT`](crate::Kind::READ_POINT).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadPointCall {
    /// The highest term in which the sender has voted or followed a leader, looked up after the
    /// last reader of its batch arrived. So the leader need not ask the sender for its
    /// confirmation.
    pub voted_term: u64,
}

/// A node's belief that it leads, which holds if a quorum of the voters has voted in no later term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeadClaim {
    pub term: u64,
    /// As in [`ReadPointAnswer::At`].
    pub index: u64,
    /// The voters; while they change, the old and the new ones.
    pub voters: Vec<BTreeSet<u64>>,
    /// Voters whose disks were set back, so that they may have forgotten a vote.
    pub older_disks: BTreeSet<u64>,
}

/// Answer to [`Kind::LEAD_CLAIM`](crate::Kind::LEAD_CLAIM); `None` if the node does not lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimAnswer(pub Option<LeadClaim>);

/// Answer to a [`ReadPointCall`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReadPointAnswer {
    /// Everything that was acknowledged before the request was sent is in the log up to here. The
    /// reader waits until its own state has applied it.
    At {
        index: u64,
    },
    NotLeader {
        leader: Option<NodeId>,
    },
    /// No quorum confirmed the leader.
    NoQuorum,
    Stopping,
}

/// Opens a stream of [`Kind::TURN`](crate::Kind::TURN).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TurnCall {
    /// A hash of what the sender's statement wants to change. If two hashes collide, the statements
    /// merely wait for each other.
    pub of: u64,
}

crate::message!(VERSION, TurnCall, CALL_BYTES_MAX);
crate::message!(VERSION, ProposeAnswer, ANSWER_BYTES_MAX);
crate::message!(VERSION, ReadPointCall, CALL_BYTES_MAX);
crate::message!(VERSION, ReadPointAnswer, ANSWER_BYTES_MAX);
crate::message!(VERSION, ClaimAnswer, ANSWER_BYTES_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let proposed = [
            ProposeAnswer::Applied {
                index: 7,
                outcomes: vec![Outcome::Committed { ts: 9 }],
            },
            ProposeAnswer::NotLeader {
                leader: Some(NodeId(2)),
            },
            ProposeAnswer::TooLarge { bytes: 3, limit: 2 },
            ProposeAnswer::DiskFull,
            ProposeAnswer::Unknown {
                reason: "x".to_owned(),
            },
            ProposeAnswer::Stopping,
        ];
        let bytes = proposed.map(|answer| {
            let bytes = answer.encode();
            assert_eq!(ProposeAnswer::decode(&bytes).unwrap(), answer);
            hex(&bytes)
        });
        assert_eq!(
            bytes,
            [
                "010007010009",
                "01010102",
                "01020302",
                "0103",
                "01040178",
                "0105"
            ]
        );
        let read = [
            ReadPointAnswer::At { index: 1 },
            ReadPointAnswer::NotLeader { leader: None },
            ReadPointAnswer::NoQuorum,
            ReadPointAnswer::Stopping,
        ];
        let bytes = read.map(|answer| {
            let bytes = answer.encode();
            assert_eq!(ReadPointAnswer::decode(&bytes).unwrap(), answer);
            hex(&bytes)
        });
        assert_eq!(bytes, ["010001", "010100", "0102", "0103"]);
        let call = ReadPointCall { voted_term: 7 };
        let bytes = call.encode();
        assert_eq!(ReadPointCall::decode(&bytes).unwrap(), call);
        assert_eq!(hex(&bytes), "0107");
        let (command, cluster) = (Bytes::from_static(b"\x07"), ClusterId(258));
        let body = with_cluster(command.clone(), cluster);
        assert_eq!(hex(&body), "070201000000000000");
        assert_eq!(split_cluster(&body), Some((command, cluster)));
        assert_eq!(split_cluster(&body.slice(2..)), None);
        let call = TurnCall { of: 5 };
        assert_eq!(TurnCall::decode(&call.encode()).unwrap(), call);
        assert_eq!(hex(&call.encode()), "0105");
    }
}
