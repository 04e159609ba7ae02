//! The nodes of an environment, the tokens with which nodes join, and what is placed on which node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use repr::{NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

/// One process of the environment. Its id is never reused. Removed nodes stay in the list, so that
/// they can be notified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    /// `host:port` where other nodes reach this node.
    pub mesh_addr: String,
    /// `host:port` where clients reach this node; empty until the first start.
    pub sql_addr: String,
    pub http_addr: String,
    /// The public key of its certificate, as SubjectPublicKeyInfo.
    pub public_key: Vec<u8>,
    pub status: NodeStatus,
    /// Number of times that the node has started; 0 until the first start.
    pub incarnation: u64,
    /// Version of the release that the node runs.
    pub version: String,
}

impl Node {
    /// Where clients reach one of its ports. If it listens on all addresses, that is the host which it
    /// advertises to other nodes.
    pub fn client_address(&self, bound: &str) -> String {
        match (bound.parse::<SocketAddr>(), self.mesh_addr.rsplit_once(':')) {
            (Ok(at), Some((host, _))) if at.ip().is_unspecified() => {
                format!("{host}:{}", at.port())
            }
            _ => bound.to_owned(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeStatus {
    Active,
    /// The node serves, but its replicas and votes are being moved to other nodes, and it gets no
    /// new ones.
    Draining,
    /// Permanently removed: all connections are refused.
    Removed,
}

impl NodeStatus {
    pub fn name(self) -> &'static str {
        match self {
            NodeStatus::Active => "active",
            NodeStatus::Draining => "draining",
            NodeStatus::Removed => "removed",
        }
    }
}

/// Where a CLUSTER's replicas run, and which nodes vote in its Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Incarnation of the group. Raised when the group is created again because its majority was
    /// lost.
    pub incarnation: u64,
    /// The node of each replica's process 0. Replicas without an entry are waiting for nodes.
    pub replicas: BTreeMap<ReplicaId, NodeId>,
    pub voters: BTreeSet<NodeId>,
}

/// The nodes of replicas that have several processes, in the order of the process numbers.
pub type ProcessNodes = BTreeMap<ReplicaId, Vec<NodeId>>;

/// A replica that is no longer in the catalog. It serves until the replicas in the catalog can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaving {
    /// The node of its process 0.
    pub node: NodeId,
    /// Number of workers that it was built with. The CLUSTER's setting may have changed since.
    pub workers: u32,
}

/// A certificate authority of the environment. There are two: one for the connections between
/// nodes, so that every leader can issue certificates to joining nodes, and one with which each
/// node issues the certificate that it shows to clients.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// DER.
    pub certificate: Vec<u8>,
    pub key_pem: String,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Authority {
            certificate,
            key_pem: _,
        } = self;
        let certificate = certificate.len();
        write!(
            f,
            "Authority {{ certificate: {certificate} bytes, key_pem: secret }}"
        )
    }
}

/// A one-time join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// Microseconds since the Unix epoch.
    pub expires_us: u64,
    /// The node that joined with it.
    pub used_by: Option<NodeId>,
}
