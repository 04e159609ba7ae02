//! For how long the tables of a source are behind a log, by this node's clock only.

use std::collections::VecDeque;

use crate::Status;

/// How many ends of the log are remembered while the tables are behind.
const ENDS_MAX: usize = 4096;

/// Is told about once a second where the log ends. `P` is a place in it.
#[derive(Default)]
pub struct Lag<P> {
    /// Ends of the log that the tables have not reached, each with the time at which it was seen.
    ends: VecDeque<(P, u64)>,
    /// Whether the lag has been measured before.
    is_begun: bool,
}

impl<P: Copy + Ord> Lag<P> {
    pub fn measure(&mut self, applied: P, end: P, now_us: u64, status: &mut Status) {
        let was_silent = status.silent_since(now_us).is_some();
        if (!self.is_begun || was_silent) && self.ends.back().is_none_or(|(last, _)| *last < end) {
            // After an interruption, changes may be as old as that.
            self.ends
                .extend(status.behind_since(now_us).map(|since| (end, since)));
        }
        self.is_begun = true;
        self.ends.retain(|(end, _)| *end > applied);
        status.behind_since_us = self.ends.front().map(|(_, seen_us)| *seen_us);
        status.measured_us = Some(now_us);
        if self.ends.back().is_none_or(|(last, _)| *last < end) && self.ends.len() < ENDS_MAX {
            self.ends.push_back((end, now_us));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_end_that_is_not_reached() {
        let mut status = Status {
            behind_since_us: Some(1),
            ..Status::default()
        };
        let mut lag = Lag::default();
        let mut step = |now_us, end, applied| {
            lag.measure(applied, end, now_us, &mut status);
            status.behind_since(now_us)
        };
        assert_eq!(step(10, 100, 50), Some(1));
        assert_eq!(step(11, 200, 90), Some(1));
        assert_eq!(step(12, 300, 150), Some(11));
        assert_eq!(step(13, 400, 350), None);
        assert_eq!(step(14, 400, 400), None);
    }

    #[test]
    fn the_tables_are_behind_since_the_last_answer_of_a_silent_server() {
        let (mut status, mut lag) = (Status::default(), Lag::default());
        lag.measure(100, 100, SECOND, &mut status);
        assert_eq!(status.behind_since(2 * SECOND), None);
        assert_eq!(status.behind_since(30 * SECOND), Some(SECOND));
        lag.measure(100, 200, 30 * SECOND, &mut status);
        assert_eq!(status.behind_since(30 * SECOND), Some(SECOND));
        lag.measure(200, 200, 31 * SECOND, &mut status);
        assert_eq!(status.behind_since(31 * SECOND), None);
    }
}
