//! Raises the floors of dataflows (see `floor`). A worker allows the least of these times:
//!
//! * The `since` of each export. It follows the grant, which stays behind the read window, holds,
//!   leases, retained history and sinks; and it waits for the peeks that this worker has accepted.
//!   Earlier reads are refused here, whatever other replicas can answer.
//! * What it allows for each importer, also for a dropped one that still runs. A later importer
//!   begins at or after the grant.
//! * The last write that the dataflow depends on. It becomes idle when its frontier has passed that
//!   time, so no update may wait for a later one.
//! * The time of a checkpoint that is being captured.
//!
//! Some floors are not raised: that of a subscription, which needs every time; that of a recursion,
//! which may never end over a mixture of times, where multiplicities can be negative; that of a
//! dropped dataflow; and that of one that is being built, because a frontier beyond `as_of` says
//! that the initial rows have been computed.

use super::ComputeWorker;
use super::last::is_complete;
use crate::data::types::T;
use fault_injection::Bug;

impl ComputeWorker {
    /// Applies the grants as far as waiting peeks permit, and lets the floors follow.
    pub(super) fn compact(&mut self) {
        let peeks = &self.peeks;
        self.traces.compact(|id| peeks.owed(id));
        // Importers are younger, and come first.
        for running in self.active.of(&self.dataflows).rev() {
            let changed_before = running.dependencies.changed_before_at(self.upper.get());
            let changed_before =
                changed_before.min(running.footprint.registry().barrier().unwrap_or(T::MAX));
            let since = |id: &_| self.traces.get_mut(*id).map_or(0, |export| export.since);
            let since = running.exports.iter().map(since).min().unwrap_or(0);
            let since = if Bug::SkipsReadableTimes.is_active() {
                T::MAX
            } else {
                since
            };
            let time = since.min(changed_before.saturating_sub(1));
            if time > running.floor.allowed()
                && running.subscribes.is_empty()
                && !running.is_recursive
                && is_complete(running, &mut self.traces)
            {
                let imported = running.importers.allowed();
                running.floor.allow(time.min(imported));
            }
        }
    }
}
