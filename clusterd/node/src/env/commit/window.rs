//! How much heavy work may be on its way to the log.
//!
//! The log is first in, first out, so a small commit waits for all that is in flight. The window grows
//! while proposals take hardly longer than one that had nothing before it, and shrinks otherwise. So it
//! covers the delay of the network and the disks, but builds no long queue.

use std::time::Duration;

/// The most that a queue adds to an entry, unless a single request is larger. Applying it takes about
/// a millisecond. It is also the step of the window.
pub(super) const QUANTUM_BYTES: usize = 256 << 10;
const QUANTA_MAX: usize = 32;

pub(super) struct Window {
    quanta: usize,
    /// The time of a proposal that has waited for no other.
    base: Duration,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            quanta: 1,
            base: Duration::ZERO,
        }
    }
}

impl Window {
    pub fn quanta(&self) -> usize {
        self.quanta
    }

    /// Notes the time of a heavy proposal. `was_first`: no other was in flight when it was sent.
    pub fn adapt(&mut self, took: Duration, was_first: bool, round_trip: Option<Duration>) {
        self.base = if was_first { took } else { self.base.min(took) };
        let allowed = (self.base * 3 / 4).min(round_trip.unwrap_or(Duration::MAX));
        let quanta = if took - self.base < allowed {
            self.quanta + 1
        } else {
            self.quanta - 1
        };
        // A proposal that was alone says nothing about a window that is not in use.
        let most = if was_first {
            2.max(self.quanta)
        } else {
            QUANTA_MAX
        };
        self.quanta = quanta.clamp(1, most);
    }
}
