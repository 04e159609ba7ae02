//! The members' wall clocks as measured by this node. [`super::steering`] derives the environment's
//! time from them (H21).
//!
//! Correctness does not depend on any clock, because timestamps only ever rise. But filters on
//! `mz_now()` and compaction follow them, so a single wrong clock must neither accelerate nor stop
//! the time. Other nodes' clocks are stored as an offset to CLOCK_BOOTTIME, which cannot be set: so
//! setting this node's wall clock does not affect them.

use super::steering::{ClockBounds, Inputs, SteeredClock, SteeringStatus};
use host::Clock;
use parking_lot::Mutex;
use repr::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// SQL's `now()` uses this node's clock as long as it differs by at most this from the members'
/// clocks.
const OWN_WITHIN: Duration = Duration::from_millis(500);
/// A clock that differs from the others by more than this is reported as wrong. It counts as right
/// again at half of that.
const WRONG_FROM: Duration = Duration::from_secs(1);
/// How long the clock of a silent node still counts.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

/// A wall clock reading, in microseconds since the Unix epoch, with this node's CLOCK_BOOTTIME at
/// that moment.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub wall_us: u64,
    pub boot_us: u64,
}

impl Reading {
    /// Reads this node's own clocks.
    pub fn of(clock: &dyn Clock) -> Reading {
        Reading {
            wall_us: clock.wall_us(),
            boot_us: clock.boot_us(),
        }
    }

    /// The time that the clock shows now, provided that it has not been set since.
    fn at(&self, boot_us: u64) -> u64 {
        let passed = boot_us.saturating_sub(self.boot_us);
        // Peers may send any value; times must fit an i64.
        self.wall_us.saturating_add(passed).min(i64::MAX as u64)
    }
}

/// The measured clocks of the members, and the environment's time.
pub struct Clocks {
    own: NodeId,
    known: Mutex<ClockObservations>,
}

struct ClockObservations {
    readings: BTreeMap<NodeId, Reading>,
    /// The combined result of the clocks at the last step, and CLOCK_BOOTTIME at that moment.
    told: Option<(ClockBounds, u64)>,
    steering: SteeredClock,
    reported: Reported,
}

/// Problems that have been logged and still exist.
#[derive(Default)]
struct Reported {
    wrong: BTreeSet<NodeId>,
    disagree: bool,
    slow: bool,
    unbelieved: bool,
}

/// Values for metrics, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Errors {
    /// How far the last timestamp is behind the members' clocks; negative if it is ahead.
    pub time_lag_us: i64,
    /// How far this node's clock is ahead of the members' clocks.
    pub own_ahead_us: i64,
    /// Whether no majority of the clocks agrees.
    pub disagree: bool,
}

impl Clocks {
    /// The initial state on the node `own`.
    pub fn new(own: NodeId) -> Clocks {
        let known = ClockObservations {
            readings: BTreeMap::new(),
            told: None,
            steering: SteeredClock::default(),
            reported: Reported::default(),
        };
        Clocks {
            own,
            known: Mutex::new(known),
        }
    }

    /// Records another node's clock.
    pub fn observe(&self, node: NodeId, reading: Reading) {
        self.known.lock().readings.insert(node, reading);
    }

    /// Forgets all nodes except this one and `others`.
    pub fn retain(&self, others: &[NodeId]) {
        let left = |node: &NodeId| *node == self.own || others.contains(node);
        self.known.lock().readings.retain(|node, _| left(node));
    }

    /// Accepts the clock of a single node from now on, however far ahead it is.
    pub fn trust_own(&self) {
        self.known.lock().steering.trust();
    }

    /// The environment's time at `boot_us`, given the last timestamp that this node has applied.
    pub fn time(&self, boot_us: u64, last_ts: Timestamp) -> Timestamp {
        self.known.lock().steering.time(boot_us, last_ts)
    }

    /// This node's clock, corrected if the members' clocks disagree with it.
    pub fn wall(&self, own: Reading, last_ts: Timestamp) -> u64 {
        let known = self.known.lock();
        match known.told {
            Some((ClockBounds { clocks: 2.., .. }, _)) => {
                let right = known.right(own, last_ts);
                let within = OWN_WITHIN.as_micros() as u64;
                own.wall_us
                    .clamp(right.saturating_sub(within), right.saturating_add(within))
            }
            _ => own.wall_us,
        }
    }

    /// The errors of the last timestamp and of this node's clock.
    pub fn errors(&self, own: Reading, last_ts: Timestamp) -> Errors {
        let known = self.known.lock();
        let right = known.right(own, last_ts);
        Errors {
            time_lag_us: ahead(right, last_ts),
            own_ahead_us: ahead(own.wall_us, right),
            disagree: known.reported.disagree,
        }
    }

    /// Steers the environment's time and returns it. Must be called every
    /// [`super::steering::STEP_EVERY`]. `leads`: whether this node leads ENV, which has `members`
    /// members.
    pub fn step(&self, own: Reading, last_ts: Timestamp, leads: bool, members: usize) -> Timestamp {
        let mut known = self.known.lock();
        let now = own.boot_us;
        known.readings.insert(self.own, own);
        known
            .readings
            .retain(|_, reading| now.saturating_sub(reading.boot_us) <= micros(REMEMBERED));
        let clocks = known.readings.values().map(|reading| reading.at(now));
        let Some(told) = ClockBounds::by(clocks.collect()) else {
            unreachable!("this node's clock is one of them")
        };
        known.told = Some((told, now));
        let time = known.steering.step(&Inputs {
            boot_us: now,
            last_ts,
            leads,
            told,
            members,
        });
        known.report(self.own, told, told.correct(time), now);
        time
    }
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// The difference `one - other` in microseconds.
fn ahead(one: u64, other: u64) -> i64 {
    one.cast_signed().saturating_sub(other.cast_signed())
}

fn seconds(micros: i64) -> f64 {
    micros as f64 / 1e6
}

impl ClockObservations {
    /// The current time according to the members' clocks; if they do not agree, the environment's
    /// time.
    fn right(&self, own: Reading, last_ts: Timestamp) -> u64 {
        let Some((told, at)) = self.told else {
            return own.wall_us;
        };
        if told.clocks == 1 {
            return own.wall_us;
        }
        let time = self.steering.time(own.boot_us, last_ts);
        told.later(own.boot_us.saturating_sub(at)).correct(time)
    }

    /// Logs changes in the state of the clocks and of the time: once when a problem begins, and
    /// once when it ends.
    fn report(&mut self, own: NodeId, told: ClockBounds, right: u64, boot_us: u64) {
        let ClockObservations {
            readings,
            steering,
            reported,
            ..
        } = self;
        let apart = told.to_us - told.from_us;
        let disagree = apart > reported.limit(reported.disagree);
        if disagree && !reported.disagree {
            let apart_seconds = apart as f64 / 1e6;
            tracing::error!(
                apart_seconds,
                "the nodes' clocks differ and no majority agrees, so the environment's time follows none of them: synchronize the clocks"
            );
        }
        reported.disagree = disagree;
        for (node, reading) in readings.iter() {
            let ahead_us = ahead(reading.at(boot_us), right);
            let was_wrong = reported.wrong.contains(node);
            // If no majority agrees, it is unknown which clocks are wrong.
            let is_wrong = !disagree && ahead_us.unsigned_abs() > reported.limit(was_wrong);
            if is_wrong == was_wrong {
                continue;
            }
            let ahead_seconds = seconds(ahead_us);
            match (is_wrong, *node == own) {
                (true, true) => tracing::warn!(
                    ahead_seconds,
                    "ignoring this node's clock: it differs from the majority of the nodes' clocks"
                ),
                (true, false) => tracing::warn!(
                    %node,
                    ahead_seconds,
                    "ignoring a node's clock: it differs from the majority of the nodes' clocks"
                ),
                (false, _) => {
                    tracing::info!(%node, "a node's clock agrees with the majority again")
                }
            }
            if is_wrong {
                reported.wrong.insert(*node)
            } else {
                reported.wrong.remove(node)
            };
        }
        reported.wrong.retain(|node| readings.contains_key(node));
        reported.report(steering.course());
    }
}

impl Reported {
    /// The difference in microseconds from which a clock is reported, or remains so.
    fn limit(&self, is_reported: bool) -> u64 {
        if is_reported {
            micros(WRONG_FROM) / 2
        } else {
            micros(WRONG_FROM)
        }
    }

    fn report(&mut self, course: SteeringStatus) {
        let (was_slow, was_unbelieved) = (self.slow, self.unbelieved);
        self.slow = matches!(course, SteeringStatus::Slow { .. });
        self.unbelieved = matches!(course, SteeringStatus::Unbelieved { .. });
        match course {
            SteeringStatus::Steady if was_slow => {
                tracing::info!(
                    "the environment's time agrees with its nodes' clocks again, and runs at full speed"
                );
            }
            SteeringStatus::Steady => {}
            SteeringStatus::Moved { by } if by < WRONG_FROM => {}
            SteeringStatus::Moved { by } => tracing::info!(
                by_seconds = by.as_secs_f64(),
                "the environment's time was behind its nodes' clocks and has moved forward"
            ),
            SteeringStatus::Slow { .. } if was_slow => {}
            SteeringStatus::Slow { ahead } => tracing::warn!(
                ahead_seconds = ahead.as_secs_f64(),
                "the environment's time is ahead of its nodes' clocks: running it at half speed until they agree"
            ),
            SteeringStatus::Unbelieved { .. } if was_unbelieved => {}
            SteeringStatus::Unbelieved { ahead } => tracing::error!(
                ahead_days = ahead.as_secs() / 86_400,
                "this node's clock is more than 30 days ahead of the environment's time, and no other node can confirm it, so it is ignored. If the clock is right, start the node with --trust-clock"
            ),
        }
    }
}

#[cfg(test)]
mod tests;
