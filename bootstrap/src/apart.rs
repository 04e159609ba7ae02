//! Refuses nodes whose clocks differ too much, before they are in one environment.
//!
//! Timestamps never go back. If the clocks with which an environment begins are an hour ahead, its
//! time is ahead as well, and runs at half speed for two hours once they are set right. Later a
//! majority of the clocks decides, so a new node's clock has to be right in case others are wrong.

use std::time::Duration;

/// Accepted difference between two clocks, including the time that a message takes.
const APART_MAX: Duration = Duration::from_secs(10);

/// How far one clock is ahead of another, if that is too far. Both in microseconds since the Unix
/// epoch.
pub(crate) fn too_far_ahead(clock_us: u64, other_us: u64) -> Option<ClockOffset> {
    let ahead = ClockOffset {
        by: Duration::from_micros(clock_us.abs_diff(other_us)),
        is_behind: clock_us < other_us,
    };
    (ahead.by > APART_MAX).then_some(ahead)
}

/// Printed for the user as `3600 s ahead of` or `20 s behind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClockOffset {
    by: Duration,
    is_behind: bool,
}

impl ClockOffset {
    /// The same difference, seen from the other clock.
    pub fn reversed(self) -> ClockOffset {
        ClockOffset {
            is_behind: !self.is_behind,
            ..self
        }
    }
}

impl std::fmt::Display for ClockOffset {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let where_to = if self.is_behind { "behind" } else { "ahead of" };
        write!(f, "{:.0} s {where_to}", self.by.as_secs_f64())
    }
}
