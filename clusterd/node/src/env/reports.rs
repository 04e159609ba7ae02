//! Requests for other nodes' reports, which a dead node must not delay.

use super::Env;
use bytes::Bytes;
use mesh::Message;
use parking_lot::Mutex;
use repr::NodeId;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a silent node is waited for. It is still asked, because it may just have come back.
const SILENT_WITHIN: Duration = Duration::from_millis(100);

/// The nodes that have not answered their last health check.
#[derive(Default)]
pub(super) struct SilentNodes(Mutex<BTreeSet<NodeId>>);

impl Env {
    pub(crate) fn set_silent(&self, node: NodeId, is_silent: bool) {
        let mut silent = self.silent.0.lock();
        if is_silent {
            silent.insert(node);
        } else {
            silent.remove(&node);
        }
    }

    /// A node's answer. Gives up after `within`, or soon after the node has failed a health check.
    pub async fn request_report(
        &self,
        node: NodeId,
        message: Message,
        within: Duration,
    ) -> Option<Bytes> {
        let silent = async {
            loop {
                self.host.clock.sleep(SILENT_WITHIN).await;
                if self.silent.0.lock().contains(&node) {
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
