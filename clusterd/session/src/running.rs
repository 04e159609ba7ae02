//! The state that all attempts at one statement share.

/// The statement that a session is running.
#[derive(Default)]
pub struct RunningStatement {
    retries: u32,
    has_run_effects: bool,
}

impl RunningStatement {
    /// Whether an earlier attempt was discarded.
    pub fn is_retry(&self) -> bool {
        self.retries > 0
    }

    pub fn count_retry(&mut self) {
        self.retries = self.retries.saturating_add(1);
    }

    /// Returns true only the first time, so that a retry does not repeat side effects such as `pg_sleep`.
    pub fn begin_effects(&mut self) -> bool {
        !std::mem::replace(&mut self.has_run_effects, true)
    }
}
