//! Spreads batches of requests to ENV's leader over a round trip.
//!
//! Commits and read points are batched: statements gather while a batch is in flight. On a slow
//! network, that wait would add up to a whole round trip to each. So further batches leave while the
//! first is in flight, a fixed share of the round trip apart.

use super::Env;
use host::Instant;
use std::time::Duration;

const BATCHES_PER_ROUND_TRIP: u32 = 4;
/// A commit through a follower takes two round trips, and the time of the disks.
const IN_FLIGHT_MAX: usize = 12;
/// Below this round trip, processors limit the rate, and larger batches are worth more. Timers are
/// not exact enough either.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(4);

impl Env {
    /// The round trip of ENV's group, if it is long enough for requests to overlap.
    pub fn long_round_trip(&self) -> Option<Duration> {
        Some(self.group.round_trip()).filter(|round_trip| *round_trip >= ROUND_TRIP_MIN)
    }
}

/// See the module.
#[derive(Default)]
pub struct BatchPacer {
    last_sent: Instant,
}

impl BatchPacer {
    /// How long the next batch has to wait; `None`: until one of those in flight has completed.
    pub fn delay(&self, env: &Env, in_flight: usize) -> Option<Duration> {
        self.delay_at(env.host.clock.now(), env.long_round_trip(), in_flight)
    }

    pub(super) fn delay_at(
        &self,
        now: Instant,
        round_trip: Option<Duration>,
        in_flight: usize,
    ) -> Option<Duration> {
        if in_flight == 0 {
            return Some(Duration::ZERO);
        }
        let round_trip = round_trip.filter(|_| in_flight < IN_FLIGHT_MAX)?;
        Some((self.last_sent + round_trip / BATCHES_PER_ROUND_TRIP).since(now))
    }

    pub fn note_sent(&mut self, env: &Env) {
        self.note_sent_at(env.host.clock.now());
    }

    pub(super) fn note_sent_at(&mut self, now: Instant) {
        self.last_sent = now;
    }
}
