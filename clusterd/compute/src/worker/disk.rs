//! Keeps the worker within its budget, and ends the dataflows whose files have failed.

use super::{ComputeWorker, Running};
use std::sync::atomic::Ordering;

/// State moves to disk at this many thirds of the replica's memory limit. The rest is for updates that
/// arrive while it is written.
const BUDGET_THIRDS: usize = 2;

impl ComputeWorker {
    pub(super) fn enforce_budget(&mut self) {
        let Some(budget) = self.traces.budget() else {
            return;
        };
        let limit = self.shared.bytes_max.load(Ordering::Relaxed) as usize;
        budget.enforce(limit / 3 * BUDGET_THIRDS / self.shared.mailboxes.len());
        if !budget.take_failure() {
            return;
        }
        let failure = |running: &Running| Some((running.id, running.token.disk_failure()?.clone()));
        let failures: Vec<_> = self.dataflows.values().filter_map(failure).collect();
        for (id, error) in failures {
            self.fail_everywhere(id, error);
        }
    }
}
