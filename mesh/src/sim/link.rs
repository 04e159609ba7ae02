//! The links of the simulated network, as a user of QUIC sees them.
//!
//! A lost packet is retransmitted, so its message is late. Messages share a limited bandwidth in
//! pieces, so a small one does not wait for the whole of a large one. Caveat: there is no congestion
//! control, so loss does not lower the bandwidth.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use host::{Instant, Rng};
use repr::NodeId;

/// Every message takes a random time in this range besides the delay of its link.
const LATENCY_MIN: Duration = Duration::from_micros(100);
const LATENCY_MAX: Duration = Duration::from_millis(2);
const PACKET_BYTES: usize = 1400;
const PIECE_BYTES: usize = 16 << 10;
/// A packet gets through after so many retransmissions at the latest.
const RETRANSMISSIONS_MAX: usize = 8;

/// The conditions of a link in one direction. The default is a fast network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimLink {
    pub delay: Duration,
    /// Each message takes up to so much longer.
    pub jitter: Duration,
    /// The share of packets that are lost.
    pub loss_percent: u8,
    /// The share of messages that take twice as long, so that later ones overtake them.
    pub reorder_percent: u8,
    pub mbit_per_second: Option<NonZeroU64>,
}

/// A sender and a receiver.
pub(super) type Ends = (NodeId, NodeId);

#[derive(Default)]
pub(super) struct Links {
    default: SimLink,
    exceptions: BTreeMap<Ends, SimLink>,
    busy_until: BTreeMap<Ends, Instant>,
}

impl Links {
    pub(super) fn set_all(&mut self, link: SimLink) {
        self.default = link;
        self.exceptions.clear();
    }

    pub(super) fn set(&mut self, ends: Ends, link: SimLink) -> SimLink {
        self.exceptions.insert(ends, link).unwrap_or(self.default)
    }

    /// The mean round trip of a small message on an idle link.
    pub(super) fn round_trip(&self, (from, to): Ends) -> Duration {
        let mean = |link: SimLink| link.delay + (LATENCY_MIN + LATENCY_MAX + link.jitter) / 2;
        mean(self.get((from, to))) + mean(self.get((to, from)))
    }

    /// Draws the time of travel of a message, without its wait for bandwidth.
    pub(super) fn latency(&self, ends: Ends, bytes: usize, rng: &dyn Rng) -> Duration {
        let link = self.get(ends);
        let happens = |percent: u8| percent > 0 && rng.below(100) < percent.into();
        let span = (LATENCY_MAX - LATENCY_MIN + link.jitter).as_nanos();
        let drawn = rng.below(u64::try_from(span + 1).unwrap_or(u64::MAX));
        let mut latency = LATENCY_MIN + link.delay + Duration::from_nanos(drawn);
        if happens(link.reorder_percent) {
            latency *= 2;
        }
        let mut missing = 1 + bytes / PACKET_BYTES;
        for _ in 0..RETRANSMISSIONS_MAX {
            missing = (0..missing).filter(|_| happens(link.loss_percent)).count();
            if missing == 0 {
                break;
            }
            // QUIC declares a packet lost after nine eighths of a round trip.
            latency += self.round_trip(ends) * 9 / 8;
        }
        latency
    }

    /// Reserves the link for the next piece of `bytes`. Returns its size, and the wait until it has
    /// passed.
    pub(super) fn reserve(&mut self, ends: Ends, bytes: usize, now: Instant) -> (usize, Duration) {
        let Some(rate) = self.get(ends).mbit_per_second else {
            return (bytes, Duration::ZERO);
        };
        let piece = bytes.min(PIECE_BYTES);
        let busy_until = self.busy_until.entry(ends).or_default();
        *busy_until = now.max(*busy_until) + Duration::from_nanos(piece as u64 * 8_000 / rate);
        (piece, busy_until.since(now))
    }

    fn get(&self, ends: Ends) -> SimLink {
        *self.exceptions.get(&ends).unwrap_or(&self.default)
    }
}
