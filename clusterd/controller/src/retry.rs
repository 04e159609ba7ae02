//! Retries dataflows that a replica could not build or had to stop.
//!
//! Only dataflows of the catalog are retried; a statement gets the error instead. The first retry
//! comes soon, because the reason may have been another dataflow that did not exist yet. Then the
//! pauses double: a dataflow that does not fit in memory would fail each time, and building it
//! costs work. When something is dropped, all failed dataflows are retried at once. If a dataflow
//! fails again after running for longer than the longest pause, it starts with the shortest pause
//! again.

use std::collections::BTreeSet;

use repr::{GlobalId, ReplicaId};

use crate::Controller;
use crate::controller::{Config, create};
use crate::event::Action;
use crate::replica::Replica;

/// The last failure of one dataflow on one replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure {
    /// Ticks between the failure and the next attempt.
    pause: u64,
    /// Tick of the failure, or of the retry after it.
    at: u64,
    /// The dataflow has been retried and has not failed since.
    retried: bool,
}

/// Which failures to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    AsScheduled,
    /// All of them, because the reason may be gone.
    Now,
}

impl Failure {
    /// A failure at a tick, given the previous failure of the same dataflow.
    pub(crate) fn after(before: Option<&Failure>, tick: u64, config: &Config) -> Failure {
        let in_a_row = |before: &&Failure| tick - before.at <= config.retry_ticks_max;
        let pause = before
            .filter(in_a_row)
            .map_or(config.retry_ticks_min, |before| {
                let pause = before.pause.saturating_mul(2);
                pause.clamp(config.retry_ticks_min, config.retry_ticks_max)
            });
        Failure {
            pause,
            at: tick,
            retried: false,
        }
    }

    /// The dataflow has failed and has not been retried.
    pub(crate) fn is_over(&self) -> bool {
        !self.retried
    }

    fn is_due(&self, due: Due, tick: u64) -> bool {
        match due {
            Due::AsScheduled => tick >= self.at + self.pause,
            Due::Now => true,
        }
    }
}

impl Controller {
    /// Has replicas retry failed dataflows, and those that failed because they import them.
    pub(crate) fn retry_failed(&mut self, due: Due, actions: &mut Vec<Action>) {
        let Some(leading) = &self.leading else {
            return;
        };
        let failing = leading.replicas.iter();
        let failing: Vec<ReplicaId> = failing
            .filter(|(_, state)| state.ready && state.failed.values().any(Failure::is_over))
            .map(|(replica, _)| *replica)
            .collect();
        for replica in failing {
            self.retry_on(replica, due, actions);
        }
    }

    /// Makes all failed dataflows due at the next tick.
    pub(crate) fn hurry_retries(&mut self) {
        let replicas = self.leading.iter_mut();
        let replicas = replicas.flat_map(|leading| leading.replicas.values_mut());
        for failure in replicas.flat_map(|state| state.failed.values_mut()) {
            failure.pause = 0;
        }
    }

    /// Whether the dataflow has failed on every replica and has not been retried.
    pub(crate) fn runs_nowhere(&self, id: GlobalId) -> bool {
        let fails = |state: &Replica| state.failed.get(&id).is_some_and(Failure::is_over);
        let replicas = self.leading.as_ref().map(|leading| &leading.replicas);
        replicas.is_some_and(|all| !all.is_empty() && all.values().all(fails))
    }

    fn retry_on(&mut self, replica: ReplicaId, due: Due, actions: &mut Vec<Action>) {
        let replicas = self.leading.iter().map(|leading| &leading.replicas);
        let state = replicas.filter_map(|replicas| replicas.get(&replica));
        let failed: Vec<GlobalId> = state.flat_map(|of| of.failed.keys().copied()).collect();
        let mut rebuilt: BTreeSet<GlobalId> = BTreeSet::new();
        for id in self.desired.in_creation_order(failed) {
            let desired = self.desired[&id].clone();
            let mut imports = desired.dataflow.indexes.keys();
            let is_input_back = imports.any(|import| rebuilt.contains(import));
            if self.begin_retry(replica, id, due, is_input_back) {
                rebuilt.extend(desired.exports());
                let frontier = self.readable_from(id, &desired);
                self.send(
                    replica,
                    create(id, desired.hash, &desired.dataflow, frontier),
                    actions,
                );
                self.count_created();
                self.await_start(replica, id, frontier);
            }
        }
    }

    fn begin_retry(
        &mut self,
        replica: ReplicaId,
        id: GlobalId,
        due: Due,
        is_input_back: bool,
    ) -> bool {
        let Some(leading) = &mut self.leading else {
            return false;
        };
        let tick = leading.ticks;
        let failures = leading.replicas.get_mut(&replica);
        let failure = failures.and_then(|state| state.failed.get_mut(&id));
        let Some(failure) = failure
            .filter(|failure| failure.is_over() && (is_input_back || failure.is_due(due, tick)))
        else {
            return false;
        };
        failure.retried = true;
        failure.at = tick;
        true
    }

    /// Forgets the failures of dataflows that were dropped or replaced.
    pub(crate) fn forget_failures(&mut self, ids: &[GlobalId]) {
        let replicas = self.leading.iter_mut();
        for state in replicas.flat_map(|leading| leading.replicas.values_mut()) {
            state.failed.retain(|id, _| !ids.contains(id));
        }
    }
}
