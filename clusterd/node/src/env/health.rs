//! Whether this node is stalled although its process runs: its disk hangs, or its log is not applied.

use super::Env;
use host::Instant;
use parking_lot::Mutex;
use raft::Progress;
use std::time::Duration;

/// A node is not ready while a write of its log takes longer than this.
const DISK_WAIT_MAX: Duration = Duration::from_secs(3);
/// A node is not ready if it has entries, but has applied none for this long.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(10);
const LAG_WARNING_EVERY: Duration = Duration::from_secs(60);

/// While the log has unapplied entries: the applied index, and when it was first observed.
#[derive(Default)]
pub(super) struct ApplyProgress(Mutex<Option<(Option<u64>, Instant)>>);

impl ApplyProgress {
    /// To be called about once a second.
    pub fn observe(&self, progress: Progress, now: Instant) {
        let mut waiting = self.0.lock();
        if progress.last <= progress.applied {
            *waiting = None;
        } else if waiting.is_none_or(|(applied, _)| applied != progress.applied) {
            *waiting = Some((progress.applied, now));
        }
    }

    fn waited(&self, progress: Progress, now: Instant) -> Duration {
        self.observe(progress, now);
        self.0
            .lock()
            .map_or(Duration::ZERO, |(_, since)| now.since(since))
    }
}

/// The earliest time for the next warning that statements wait for the log.
#[derive(Default)]
pub(super) struct LagWarning(Mutex<Instant>);

impl LagWarning {
    pub fn log(&self, entries_behind: u64, now: Instant) {
        let mut next = self.0.lock();
        if now >= *next {
            *next = now + LAG_WARNING_EVERY;
            tracing::warn!(
                entries_behind,
                "statements wait while this node catches up; its link or its disk is too slow for the writes"
            );
        }
    }
}

impl Env {
    /// Whether this node's role as the leader is likely out of date. Raft changes the role only when
    /// the successor's term is on disk.
    pub(super) fn is_stalled_without_quorum(&self) -> bool {
        self.group.disk_wait() > DISK_WAIT_MAX && !self.group.has_quorum()
    }

    /// # Errors
    /// The reason why this node is stalled.
    pub fn check_progress(&self) -> Result<(), String> {
        let disk = self.group.disk_wait();
        let apply = self
            .apply_progress
            .waited(self.group.progress(), self.host.clock.now());
        if disk > DISK_WAIT_MAX {
            Err(format!(
                "the disk has not completed a write for {} s",
                disk.as_secs()
            ))
        } else if apply > APPLY_WAIT_MAX {
            Err(format!(
                "no entry of the log was applied for {} s",
                apply.as_secs()
            ))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_that_stands_still_with_unapplied_entries_counts_as_waiting() {
        let apply = ApplyProgress::default();
        let waited = |seconds, last, applied| {
            let progress = Progress {
                last: Some(last),
                committed: None,
                applied: Some(applied),
            };
            apply
                .waited(progress, Instant::default() + Duration::from_secs(seconds))
                .as_secs()
        };
        assert_eq!([waited(0, 5, 5), waited(60, 5, 5)], [0, 0], "idle");
        assert_eq!([waited(61, 9, 5), waited(70, 20, 6)], [0, 0], "slow");
        assert_eq!([waited(81, 30, 6), waited(82, 30, 30)], [11, 0]);
    }
}
