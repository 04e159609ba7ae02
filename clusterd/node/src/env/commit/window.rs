//! How much heavy work may be on its way to the log.
//!
//! The log is first in, first out, so a small commit waits for all that is in flight. Each proposal
//! shows the log's rate: the cost that was in flight when it left, divided by its time. The window is
//! the cost that passes at this rate in somewhat more than the time of a proposal that waits for no
//! other. So it covers the delay of the network and the disks, but builds no long queue.

use std::time::Duration;

/// The most that a queue adds to an entry, unless a single request is larger. Applying it takes about
/// a millisecond.
pub(super) const QUANTUM_BYTES: usize = 256 << 10;
const BYTES_MAX: usize = 32 * QUANTUM_BYTES;

pub(super) struct Window {
    bytes: usize,
    /// The time of a proposal that has waited for no other.
    base: Duration,
}

/// A heavy proposal, and the state of the log when it was sent.
pub(super) struct HeavyProposal {
    /// The cost of the proposal itself.
    pub cost: usize,
    /// The cost of the heavy proposals that were in flight before it.
    pub ahead: usize,
    pub round_trip: Option<Duration>,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            bytes: QUANTUM_BYTES,
            base: Duration::ZERO,
        }
    }
}

impl Window {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn adapt(&mut self, proposal: &HeavyProposal, took: Duration) {
        let took = took.max(Duration::from_micros(1));
        self.base = if proposal.ahead == 0 {
            took
        } else {
            self.base.min(took)
        };
        let queued_max = (self.base * 3 / 4).min(proposal.round_trip.unwrap_or(Duration::MAX));
        let in_flight = (proposal.ahead + proposal.cost) as f64;
        let bytes = (in_flight * (self.base + queued_max).div_duration_f64(took)) as usize;
        // A quick proposal in a window that was not full says nothing against that window.
        let least = if took - self.base < queued_max {
            self.bytes
        } else {
            QUANTUM_BYTES
        };
        self.bytes = bytes.clamp(least, BYTES_MAX);
    }
}
