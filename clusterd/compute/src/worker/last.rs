//! Dataflows that are built after all others, one at a time.
//!
//! They ran out of memory before, or were being built when the process ended. Their operators exist
//! from the start, so that reads wait for them as for any other dataflow; only their inputs are
//! held back.

use super::{ComputeWorker, Running};
use crate::render::traces::TraceManager;
use plan::Dataflow;
use plan::lir::ExportKind;
use repr::GlobalId;
use std::collections::BTreeSet;

/// Whether the dataflow serves a single statement.
pub fn is_temporary(dataflow: &Dataflow) -> bool {
    let mut exports = dataflow.exports.iter();
    dataflow.until.is_some()
        || exports.any(|export| matches!(export.kind, ExportKind::Subscribe { .. }))
}

/// Whether the dataflow has processed the initial snapshot of its inputs.
pub fn is_complete(running: &Running, traces: &mut TraceManager) -> bool {
    running.exports.iter().all(|export| {
        let managed = traces.get_mut(*export);
        let upper = managed.and_then(|managed| managed.trace.upper());
        upper.is_none_or(|upper| upper > running.as_of)
    })
}

impl Running {
    pub(super) fn open_gate(&self) {
        self.gate.open();
        self.inputs.end(true);
    }
}

impl ComputeWorker {
    /// Opens the gate of the next held-back dataflow if nothing else is being built.
    ///
    /// Each worker decides this by itself. They all agree, because frontiers are the same on all of
    /// them.
    pub(super) fn admit_last(&mut self) {
        let is_held = |running: &Running| running.is_last && running.gate.is_closed();
        if !self.active.of(&self.dataflows).any(is_held) {
            return;
        }
        let mut by_age: Vec<&Running> = self.dataflows.values().collect();
        by_age.sort_unstable_by_key(|running| running.number);
        // Exports of held-back dataflows, and of those that depend on them.
        let mut behind: BTreeSet<GlobalId> = BTreeSet::new();
        let mut next = None;
        for running in by_age {
            let is_held = is_held(running);
            if is_held || running.plan.indexes.keys().any(|id| behind.contains(id)) {
                behind.extend(&running.exports);
                next = next.or(is_held.then_some(running));
            } else if !is_temporary(&running.plan) && !is_complete(running, &mut self.traces) {
                return;
            }
        }
        if let Some(running) = next
            && self
                .peers
                .as_ref()
                .is_none_or(|peers| peers.is_built_by_all(running.id))
        {
            let name = &running.plan.name;
            tracing::info!(%name, "building a dataflow that ran out of memory or was interrupted before");
            running.open_gate();
        }
    }
}
