//! The environment's time: a pure state machine that determines the timestamps assigned by ENV's
//! leader.
//!
//! Timestamps only rise. If a leader simply followed its wall clock, a wrong clock could advance
//! them far ahead, irreversibly. Instead, time continues from the last timestamp with
//! CLOCK_BOOTTIME, which cannot be set, and is steered towards the time on which a majority of the
//! members' wall clocks agrees.
//!
//! - Small deviations are corrected gradually, by at most `GENTLY_PPM`.
//! - A large deviation must last for `BELIEVED_AFTER`. Then, time that is behind jumps forward, and
//!   time that is ahead runs at half speed until it is correct. It never stops, because compaction
//!   and temporal filters depend on it.
//! - After a start it is unknown how long all nodes were off, so at first the majority's time is
//!   adopted immediately.
//! - If only a single clock is known, it is accepted up to `ALONE_AHEAD_MAX` ahead.
//!
//! Every node runs this state machine. Nodes that do not lead follow the timestamps that they
//! apply, so a new leader continues from where the previous one was.

use repr::Timestamp;
use std::time::Duration;

/// Interval at which [`SteeredClock::step`] is called.
pub const STEP_EVERY: Duration = Duration::from_millis(250);
/// Time that is ahead by more than this runs at half speed. Smaller differences may just be the
/// inaccuracy of the clocks.
const AHEAD_MAX: Duration = Duration::from_secs(1);
/// Time that is behind by more than this jumps forward. Smaller differences are corrected
/// gradually, because after a jump open transactions lose history.
const BEHIND_MAX: Duration = Duration::from_secs(10);
/// How long the clocks must consistently disagree with the time, so that a clock which is briefly
/// set wrong does no harm.
const BELIEVED_AFTER: Duration = Duration::from_secs(30);
/// If no other clock is known, a clock further ahead than this is more likely wrong than that the
/// environment was off for so long.
const ALONE_AHEAD_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// Maximum change of speed for small deviations, in parts per million.
const GENTLY_PPM: i64 = 50_000;
const HALF_SPEED_PPM: i64 = -500_000;
/// How long a change of speed applies after a step. If the next step is late, because the process
/// or the machine was suspended, time continues at normal speed.
const STEERED_FOR: Duration = Duration::from_secs(1);

const fn micros(time: Duration) -> i64 {
    time.as_micros() as i64
}

/// The time according to the members' wall clocks, in microseconds since the Unix epoch: a majority
/// of them shows at least `from_us`, and a majority at most `to_us`. With an odd number of clocks,
/// both are the median. With two clocks they are the lower and the higher one, because it is
/// unknown which is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockBounds {
    pub from_us: u64,
    pub to_us: u64,
    /// Number of clocks considered.
    pub clocks: usize,
}

impl ClockBounds {
    /// Returns `None` if there are no clocks.
    pub fn by(mut clocks: Vec<u64>) -> Option<ClockBounds> {
        clocks.sort_unstable();
        let last = clocks.len().checked_sub(1)?;
        Some(ClockBounds {
            from_us: clocks[last / 2],
            to_us: clocks[last.div_ceil(2)],
            clocks: clocks.len(),
        })
    }

    /// The same clocks after `passed_us` microseconds.
    pub fn later(&self, passed_us: u64) -> ClockBounds {
        ClockBounds {
            from_us: self.from_us.saturating_add(passed_us),
            to_us: self.to_us.saturating_add(passed_us),
            clocks: self.clocks,
        }
    }

    /// The correct time closest to `time_us`.
    pub fn correct(&self, time_us: u64) -> u64 {
        time_us.clamp(self.from_us, self.to_us)
    }

    /// How many microseconds `time_us` is behind; negative if it is ahead.
    fn behind(&self, time_us: u64) -> i64 {
        let right = self.correct(time_us).cast_signed();
        right.saturating_sub(time_us.cast_signed())
    }
}

/// The inputs of a step.
#[derive(Clone, Copy, Debug)]
pub struct Inputs {
    /// This node's CLOCK_BOOTTIME.
    pub boot_us: u64,
    /// The last timestamp that this node has applied.
    pub last_ts: Timestamp,
    /// Whether this node leads ENV.
    pub leads: bool,
    pub told: ClockBounds,
    /// Number of members of ENV's group.
    pub members: usize,
}

impl Inputs {
    fn knows_a_majority(&self) -> bool {
        self.told.clocks > self.members / 2
    }
}

/// The state of the leader's time, for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SteeringStatus {
    /// Correct, as far as known, or this node does not lead.
    Steady,
    /// The leader's time was behind by this much and has just jumped forward.
    Moved { by: Duration },
    /// The leader's time is ahead by this much and runs at half speed.
    Slow { ahead: Duration },
    /// The only known clock is too far ahead of the time, so it is ignored.
    Unbelieved { ahead: Duration },
}

/// See the module documentation.
#[derive(Debug)]
pub struct SteeredClock {
    /// The time at the last step, and CLOCK_BOOTTIME at that moment.
    time_us: u64,
    boot_us: u64,
    speed_ppm: i64,
    /// The last timestamp at that step.
    last_ts: Timestamp,
    /// When the clocks began to deviate strongly from the time.
    wrong_since_us: Option<u64>,
    /// Whether, since its start, this node has not yet seen the time agree with the clocks. All
    /// nodes may have been off for an unknown time.
    is_fresh: bool,
    /// Whether a single clock is accepted however far ahead it is.
    trusts: bool,
    course: SteeringStatus,
}

impl Default for SteeredClock {
    fn default() -> SteeredClock {
        SteeredClock {
            time_us: 0,
            boot_us: 0,
            speed_ppm: 0,
            last_ts: 0,
            wrong_since_us: None,
            is_fresh: true,
            trusts: false,
            course: SteeringStatus::Steady,
        }
    }
}

impl SteeredClock {
    /// Accepts a single clock from now on, however far ahead it is.
    pub fn trust(&mut self) {
        self.trusts = true;
    }

    pub fn course(&self) -> SteeringStatus {
        self.course
    }

    /// The environment's time, as far as this node knows. It is at least `last_ts`, the last
    /// timestamp that this node has applied.
    pub fn time(&self, boot_us: u64, last_ts: Timestamp) -> Timestamp {
        if self.time_us == 0 {
            return last_ts;
        }
        let passed = boot_us.saturating_sub(self.boot_us);
        let steered = passed.min(STEERED_FOR.as_micros() as u64) as i64;
        let extra = steered * self.speed_ppm / 1_000_000;
        let time = self.time_us.saturating_add(passed);
        time.saturating_add_signed(extra).max(last_ts)
    }

    /// Re-evaluates the speed; returns the current time.
    pub fn step(&mut self, now: &Inputs) -> Timestamp {
        let time = self.time(now.boot_us, now.last_ts);
        self.course = SteeringStatus::Steady;
        let (time, speed_ppm) = if now.leads {
            self.lead(time, now)
        } else {
            (self.follow(time, now), 0)
        };
        self.time_us = time;
        self.boot_us = now.boot_us;
        self.speed_ppm = speed_ppm;
        self.last_ts = now.last_ts;
        time
    }

    fn follow(&mut self, time: Timestamp, now: &Inputs) -> Timestamp {
        self.wrong_since_us = None;
        // Even if a leader is known, it may be one from before this start.
        let is_right = now.told.behind(time).abs() <= micros(AHEAD_MAX);
        self.is_fresh &= !(is_right && now.knows_a_majority());
        if now.last_ts == self.last_ts {
            time
        } else {
            // The timestamp was assigned since the last step.
            time.min(now.last_ts + STEP_EVERY.as_micros() as u64)
        }
    }

    /// Returns the time and speed from now on.
    fn lead(&mut self, time: Timestamp, now: &Inputs) -> (Timestamp, i64) {
        let behind = now.told.behind(time);
        let apart = Duration::from_micros(behind.unsigned_abs());
        let is_wrong = behind > micros(BEHIND_MAX) || behind < -micros(AHEAD_MAX);
        let was_slow = self.speed_ppm == HALF_SPEED_PPM;

        let at_once = self.is_fresh && now.knows_a_majority();
        self.is_fresh &= !at_once;
        self.wrong_since_us = if is_wrong {
            self.wrong_since_us.or(Some(now.boot_us))
        } else {
            None
        };
        let lasts = |since| now.boot_us.saturating_sub(since) >= BELIEVED_AFTER.as_micros() as u64;
        let is_believed = at_once || self.wrong_since_us.is_some_and(lasts);

        if behind > micros(ALONE_AHEAD_MAX) && now.told.clocks == 1 && !self.trusts {
            self.course = SteeringStatus::Unbelieved { ahead: apart };
            return (time, 0);
        }
        if behind > 0 && is_believed {
            self.wrong_since_us = None;
            self.course = SteeringStatus::Moved { by: apart };
            return (now.told.correct(time), 0);
        }
        // Half speed corrects half a step per step; the rest is corrected gradually.
        if behind < -micros(STEP_EVERY) && (was_slow || is_wrong && is_believed) {
            self.course = SteeringStatus::Slow { ahead: apart };
            return (time, HALF_SPEED_PPM);
        }
        if is_wrong {
            // A clock may have been set wrong just now, so wait.
            (time, 0)
        } else {
            // Corrects half a second within somewhat more than ten seconds.
            (time, (behind / 10).clamp(-GENTLY_PPM, GENTLY_PPM))
        }
    }
}
