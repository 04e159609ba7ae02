//! The lengths of the latest executions of a cached plan.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

/// After so many long executions in a row, the next ones are expected to be long, too.
const LONG_RUNS_MIN: u8 = 2;
/// When the count reaches this number, one execution is measured again.
const COUNT_MAX: u8 = 32;

/// Counts the consecutive executions that were long, or were expected to be. Sessions may lose each other's counts,
/// which only delays the next guess. A plan whose executions are all short never writes to it.
#[derive(Debug, Default)]
pub struct RunHistory(AtomicU8);

impl RunHistory {
    /// Whether the execution that begins now is expected to be long. If not, the caller notes its length.
    pub fn expects_long_run(&self) -> bool {
        let count = self.0.load(Relaxed);
        if count >= LONG_RUNS_MIN {
            let next = if count < COUNT_MAX {
                count + 1
            } else {
                LONG_RUNS_MIN - 1
            };
            self.0.store(next, Relaxed);
        }
        count >= LONG_RUNS_MIN
    }

    pub fn note_run(&self, is_long: bool) {
        match self.0.load(Relaxed) {
            count if is_long => self.0.store(count.saturating_add(1), Relaxed),
            0 => {}
            _ => self.0.store(0, Relaxed),
        }
    }
}

/// A copy of a plan is about to be changed, so it begins without a history.
impl Clone for RunHistory {
    fn clone(&self) -> RunHistory {
        RunHistory::default()
    }
}

/// The history is no part of a plan's meaning.
impl PartialEq for RunHistory {
    fn eq(&self, _: &RunHistory) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 100 executions are measured.
    fn measured(history: &RunHistory, is_long: impl Fn(usize) -> bool) -> usize {
        let runs = (0..100).filter(|_| !history.expects_long_run());
        runs.inspect(|run| history.note_run(is_long(*run))).count()
    }

    #[test]
    fn only_a_plan_that_stays_long_is_expected_to_be() {
        let history = RunHistory::default();
        assert_eq!(measured(&history, |run| run % 2 == 0), 100);
        assert_eq!(measured(&history, |_| true), 5);
        assert!(measured(&history, |_| false) >= 100 - usize::from(COUNT_MAX));
    }
}
