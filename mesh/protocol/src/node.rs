//! Messages between nodes about themselves and their sessions.

use repr::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

const VERSION: u8 = 1;
const BYTES_MAX: usize = 64 << 10;

/// A node's answer to [`Kind::NODE_INFO`](crate::Kind::NODE_INFO). The body of the call is the
/// caller's own `NodeInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The node's wall clock when this was written, in microseconds since the epoch.
    pub wall_us: u64,
    /// Index of the last entry of ENV's log that it has applied.
    pub applied: u64,
    /// The node is ending its sessions and will stop.
    pub draining: bool,
    /// Hash of ENV's state at an index: equal on all nodes.
    pub hash: Option<(u64, u64)>,
}

/// A node's answer to [`Kind::LEADER_FITNESS`](crate::Kind::LEADER_FITNESS).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderFitness {
    /// The node is active and applies the log, and its disk is quick and has room.
    pub is_healthy: bool,
    /// Round trips in microseconds to the nodes that answer it, and 0 to itself.
    pub round_trips_us: BTreeMap<NodeId, u64>,
}

/// A cancel request of the Postgres protocol that reached another node than its session's
/// ([`Kind::CANCEL`](crate::Kind::CANCEL)). There is no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cancel {
    pub pid: i32,
    pub secret: Vec<u8>,
}

/// Asks for keys by their numbers ([`Kind::SECRETS_KEYS`](crate::Kind::SECRETS_KEYS)).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretsKeysCall {
    pub numbers: Vec<u32>,
}

/// Keys for secrets, by their numbers. The receiver compares them with the hashes in ENV's state.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretsKeys {
    pub keys: BTreeMap<u32, [u8; 32]>,
}

impl fmt::Debug for SecretsKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.keys.keys()).finish()
    }
}

crate::message!(VERSION, NodeInfo, BYTES_MAX);
crate::message!(VERSION, SecretsKeysCall, BYTES_MAX);
crate::message!(VERSION, SecretsKeys, BYTES_MAX);
crate::message!(VERSION, LeaderFitness, BYTES_MAX);
crate::message!(VERSION, Cancel, BYTES_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let info = NodeInfo {
            wall_us: 1,
            applied: 2,
            draining: true,
            hash: Some((3, 4)),
        };
        assert_eq!(hex(&info.encode()), "01010201010304");
        assert_eq!(NodeInfo::decode(&info.encode()).unwrap(), info);
        let fitness = LeaderFitness {
            is_healthy: true,
            round_trips_us: [(NodeId(2), 9)].into(),
        };
        assert_eq!(hex(&fitness.encode()), "0101010209");
        let cancel = Cancel {
            pid: 3,
            secret: vec![4],
        };
        assert_eq!(hex(&cancel.encode()), "01060104");
        assert_eq!(Cancel::decode(&cancel.encode()).unwrap(), cancel);
        let call = SecretsKeysCall {
            numbers: vec![1, 2],
        };
        assert_eq!(hex(&call.encode()), "01020102");
        assert_eq!(SecretsKeysCall::decode(&call.encode()).unwrap(), call);
        let keys = SecretsKeys {
            keys: BTreeMap::from([(1, [7; 32])]),
        };
        let golden = format!("010101{}", "07".repeat(32));
        assert_eq!(hex(&keys.encode()), golden);
        assert_eq!(SecretsKeys::decode(&keys.encode()).unwrap(), keys);
        assert_eq!(format!("{keys:?}"), "{1}");
    }
}
