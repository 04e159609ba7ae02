//! A read of another node's part blocks its thread, and a simulation has only one. So the answer comes
//! at once, unless that node is down or the direct link is cut.

use mesh::{Fault, Faults};
use node::env::{Env, transfer};
use parking_lot::Mutex;
use parts::{Extent, PartId, Result};
use protocol::Lane;
use repr::{NodeId, SqlError, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::RemoteParts;

/// The nodes that run.
pub type Peers = Arc<Mutex<BTreeMap<NodeId, Peer>>>;

#[derive(Clone)]
pub struct Peer {
    pub env: Arc<Env>,
    pub faults: Arc<Faults>,
}

impl Peer {
    fn reaches(&self, other: NodeId) -> bool {
        !self.faults.rules().iter().any(|(scope, fault)| {
            *fault == Fault::cut()
                && scope.peer.is_none_or(|peer| peer == other)
                && scope.lane.is_none_or(|lane| lane == Lane::Peek)
        })
    }
}

pub struct SimParts {
    pub node: NodeId,
    pub peers: Peers,
}

impl SimParts {
    fn peer(&self, node: NodeId) -> Option<Peer> {
        self.peers.lock().get(&node).cloned()
    }
}

impl RemoteParts for SimParts {
    fn sources(&self, id: PartId) -> Vec<NodeId> {
        self.peer(self.node)
            .map_or(vec![], |own| transfer::sources(&own.env, id))
    }

    fn read(&self, node: NodeId, id: PartId, extent: Extent) -> Result<Vec<u8>> {
        match (self.peer(self.node), self.peer(node)) {
            (Some(own), Some(holder)) if own.reaches(node) && holder.reaches(self.node) => {
                holder.env.files().read(id, extent)
            }
            _ => Err(SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                "the node does not answer",
            )),
        }
    }
}
