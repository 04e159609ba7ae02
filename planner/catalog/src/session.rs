//! The identity of a session in the whole environment.

use repr::NodeId;
use serde::{Deserialize, Serialize};

/// One run of a gateway's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Gateway {
    pub node: NodeId,
    /// Number of times that the process has started on this node.
    pub incarnation: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Session {
    pub gateway: Gateway,
    pub number: u64,
}
