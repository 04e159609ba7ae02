//! The state that all attempts at one statement share.

use std::time::Duration;

/// The statement that a session is running.
#[derive(Default)]
pub struct RunningStatement {
    retries: u32,
    has_run_effects: bool,
    misses: u32,
    knows_locks: bool,
    lock_waits: Duration,
}

impl RunningStatement {
    /// For a statement of a routine, whose attempts are those of its caller.
    pub(crate) fn for_nested(&self) -> RunningStatement {
        RunningStatement {
            has_run_effects: false,
            ..*self
        }
    }

    /// Whether an earlier attempt was discarded.
    pub fn is_retry(&self) -> bool {
        self.retries > 0
    }

    pub fn count_retry(&mut self) {
        self.retries = self.retries.saturating_add(1);
    }

    /// The number of attempts at a query with SKIP LOCKED that found too few free rows.
    pub fn misses(&self) -> u32 {
        self.misses
    }

    pub fn count_miss(&mut self) {
        self.misses += 1;
    }

    /// The time for which all attempts have waited for the lock manager.
    pub fn lock_waits(&self) -> Duration {
        self.lock_waits
    }

    pub fn add_lock_wait(&mut self, wait: Duration) {
        self.lock_waits += wait;
    }

    /// Whether this node knows all locks that the log had when the statement began.
    pub fn knows_locks(&self) -> bool {
        self.knows_locks
    }

    pub fn note_locks_known(&mut self) {
        self.knows_locks = true;
    }

    /// Returns true only the first time, so that a retry does not repeat side effects such as
    /// `pg_sleep`.
    pub fn begin_effects(&mut self) -> bool {
        !std::mem::replace(&mut self.has_run_effects, true)
    }
}
