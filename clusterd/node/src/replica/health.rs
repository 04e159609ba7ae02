//! Why a process waits, and its counters over all instances.

use host::Instant;
use parking_lot::Mutex;
use protocol::cluster::ProcessStatus;
use repr::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// Interval of heartbeats between processes.
pub const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
/// A link that is silent for so long shows in the status.
const SILENT_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Health(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    status: ProcessStatus,
    last_received: BTreeMap<NodeId, Instant>,
}

impl Health {
    /// Returns whether that is a change.
    pub fn set_waiting(&self, reason: Option<String>) -> bool {
        let waiting = &mut self.0.lock().status.waiting;
        std::mem::replace(waiting, reason) != *waiting
    }

    pub fn sent(&self, bytes: usize) {
        self.0.lock().status.sent_bytes += bytes as u64;
    }

    pub fn received(&self, from: NodeId, bytes: usize, now: Instant) {
        let mut inner = self.0.lock();
        inner.status.received_bytes += bytes as u64;
        inner.last_received.insert(from, now);
    }

    /// The nodes whose links have been silent for too long.
    pub fn silent_links(&self, now: Instant) -> Vec<NodeId> {
        let inner = self.0.lock();
        let silent = inner
            .last_received
            .iter()
            .filter(|(_, at)| now.since(**at) >= SILENT_AFTER);
        silent.map(|(node, _)| *node).collect()
    }

    pub fn halted(&self, busy_ns: u64) {
        let mut inner = self.0.lock();
        inner.status.restarts += 1;
        inner.status.busy_ns += busy_ns;
        inner.last_received.clear();
    }

    /// Without the figures of the running workers.
    pub fn status(&self, now: Instant) -> ProcessStatus {
        let mut status = self.0.lock().status.clone();
        if let Some(node) = self.silent_links(now).first() {
            status.waiting = Some(format!("the link from node {} is silent", node.0));
        }
        status
    }
}
