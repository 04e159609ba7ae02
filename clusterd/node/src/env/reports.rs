//! Requests for other nodes' reports, which a dead node must not delay.

use super::Env;
use bytes::Bytes;
use host::Instant;
use mesh::Message;
use parking_lot::Mutex;
use protocol::{Lane, NodeInfo};
use repr::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a silent node is waited for. It is still asked, because it may just have come back.
const SILENT_WITHIN: Duration = Duration::from_millis(100);
/// A bulk transfer is costly to repeat, so it outlasts a few late health checks.
const BULK_SILENCE_MAX: Duration = Duration::from_secs(2);

/// The state of another node.
#[derive(Clone, Debug)]
pub struct Neighbour {
    /// When it stopped answering; `None` if it answered the last request.
    pub silent_since: Option<Instant>,
    /// Round trip of its last answer.
    pub round_trip: Option<Duration>,
    /// The neighbour's last answer.
    pub info: Option<NodeInfo>,
}

/// The results of the health checks, which `membership` makes.
pub(crate) type NeighbourTable = Mutex<BTreeMap<NodeId, Neighbour>>;

impl Env {
    /// Whether the node has not answered its last health check.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.silence(node).is_some()
    }

    fn silence(&self, node: NodeId) -> Option<Duration> {
        let since = self.neighbours.lock().get(&node)?.silent_since?;
        Some(self.host.clock.now().since(since))
    }

    /// Whether all these nodes are in this node's zone, and answer.
    pub fn are_nearby(&self, nodes: &[NodeId]) -> bool {
        let state = self.storage().view();
        let zones = state.members().zones();
        !nodes.is_empty()
            && nodes
                .iter()
                .all(|node| zones.are_same(*node, self.node()) && !self.is_silent(*node))
    }

    /// A node's answer. Gives up after `within`, or soon after the node has failed a health check.
    pub async fn request_report(
        &self,
        node: NodeId,
        message: Message,
        within: Duration,
    ) -> Option<Bytes> {
        let silence_max = if message.lane == Lane::Bulk {
            BULK_SILENCE_MAX
        } else {
            Duration::ZERO
        };
        let silent = async {
            loop {
                let round_trip = self.transport.round_trip(node);
                self.host.clock.sleep(SILENT_WITHIN + round_trip).await;
                if self.silence(node) >= Some(silence_max) {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            answer = self.transport.call(node, message, within) => answer.ok(),
            () = silent => None,
        }
    }
}
