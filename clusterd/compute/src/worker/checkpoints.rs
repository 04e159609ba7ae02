//! Captures the traces of dataflows at one time.
//!
//! All workers take the order between the same two commits, and set a *barrier* there: later changes of
//! tables and of imports wait outside of each member. When all its traces are complete up to the barrier,
//! they have everything before it and nothing else, and the worker takes references to their batches.
//! When all workers have, the member continues. So it waits neither for the disk nor for other members,
//! only for work that the later changes would have to wait for anyway.
//!
//! A resumed dataflow stands still until the leader has created all others, so that its importers find
//! it as it was captured.

use super::last::{is_complete, is_temporary};
use super::{ComputeWorker, Running};
use crate::checkpoint::{Capture, CheckpointMember};
use crate::data::types::T;
use crate::operator::import::ImportPort;
use crate::render::traces::TraceManager;
use crate::sync::lock;
use repr::GlobalId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A dataflow that has read fewer rows, and keeps fewer bytes, is built again in a moment.
const COSTLY_ROWS: u64 = 500_000;
const COSTLY_BYTES: u64 = 16 << 20;

/// A capture in progress on this worker.
pub struct Capturing {
    capture: Arc<Capture>,
    barrier: T,
    /// The members that are behind the barrier, and whether this worker has added their traces.
    waiting: BTreeMap<GlobalId, bool>,
}

impl Running {
    fn is_costly(&self, workers: u64) -> bool {
        let rows: u64 = self.sources.iter().map(|source| source.rows_read()).sum();
        rows * workers >= COSTLY_ROWS
            || self.footprint.bytes() * workers >= COSTLY_BYTES
            || self.footprint.disk_bytes() > 0
            || self.footprint.registry().resumed_at().is_some()
    }

    fn keep_exports_from(&self, time: Option<T>, traces: &mut TraceManager) {
        for export in &self.exports {
            traces
                .get_mut(*export)
                .into_iter()
                .for_each(|export| export.keep_from(time));
        }
    }

    /// Lets the changes in that have waited at the barrier, or since the dataflow resumed.
    fn proceed(&self, traces: &mut TraceManager) {
        self.footprint.registry().set_barrier(None);
        self.keep_exports_from(None, traces);
        self.imports.iter().for_each(ImportPort::activate);
        self.gate.open();
    }
}

impl ComputeWorker {
    /// Publishes the dataflows that are worth a checkpoint: costly ones, their importers, and all that
    /// these import.
    pub(super) fn list_checkpoint_members(&mut self) {
        if self.local_index != 0 || self.peers.is_some() || self.traces.budget().is_none() {
            return;
        }
        let mut by_age: Vec<&Running> = self.dataflows.values().collect();
        by_age.sort_unstable_by_key(|running| running.number);
        let (mut possible, mut chosen) = (BTreeSet::new(), BTreeSet::new());
        for running in &by_age {
            let imports = || running.plan.indexes.keys();
            if !is_temporary(&running.plan)
                && !running.is_recursive
                && imports().all(|import| possible.contains(import))
                && is_complete(running, &mut self.traces)
            {
                possible.insert(running.id);
                if self.shared.config.checkpoints_all
                    || running.is_costly(self.shared.mailboxes.len() as u64)
                    || imports().any(|import| chosen.contains(import))
                {
                    chosen.insert(running.id);
                }
            }
        }
        let mut members = vec![];
        for running in by_age.iter().rev() {
            if chosen.contains(&running.id) {
                chosen.extend(running.plan.indexes.keys());
                let changed_before = running.dependencies.changed_before_at(self.upper.get());
                members.push(CheckpointMember {
                    id: running.id,
                    number: running.number,
                    changed_before,
                });
            }
        }
        // Until it has caught up, a resumed dataflow needs the checkpoint that it has.
        let is_resuming = |running: &&Running| {
            running.footprint.registry().resumed_at().is_some() && !running.keeps_up
        };
        let is_known = self.is_initialized && !by_age.iter().any(is_resuming);
        *lock(&self.shared.checkpoint_members) = is_known.then_some(members);
    }

    pub(super) fn begin_capture(&mut self, capture: Arc<Capture>) {
        self.abort_capture();
        let barrier = self.upper.get();
        // A snapshot of a table, or a grant, may be ahead of the commits.
        let is_before_barrier = |member: &CheckpointMember| {
            self.dataflows.get(&member.id).is_some_and(|running| {
                running.number == member.number && running.dependencies.changed_before <= barrier
            }) && self
                .traces
                .get_mut(member.id)
                .is_some_and(|export| export.granted < barrier)
        };
        if !capture.members().iter().all(is_before_barrier) {
            return capture.abort();
        }
        let mut waiting = BTreeMap::new();
        for member in capture.members() {
            let running = self
                .dataflows
                .get_mut(&member.id)
                .expect("it was just found");
            running.footprint.registry().set_barrier(Some(barrier));
            running.keep_exports_from(Some(barrier - 1), &mut self.traces);
            self.active.activate(running, 0);
            waiting.insert(member.id, false);
        }
        self.capturing = Some(Capturing {
            capture,
            barrier,
            waiting,
        });
    }

    pub(super) fn continue_capture(&mut self) {
        let Some(Capturing {
            capture,
            barrier,
            waiting,
        }) = &mut self.capturing
        else {
            return;
        };
        let (time, is_aborted) = (*barrier - 1, capture.is_aborted());
        waiting.retain(|id, is_added| {
            let running = &self.dataflows[id];
            let registry = running.footprint.registry();
            if !*is_added && registry.is_complete_before(*barrier) {
                *is_added = true;
                let since = self
                    .traces
                    .get_mut(*id)
                    .map_or(time, |export| export.since.min(time));
                capture.add(
                    self.local_index,
                    (*id, running.hash, &running.plan),
                    (since, time),
                    registry.capture(),
                );
                self.shared
                    .mailboxes
                    .iter()
                    .for_each(|mailbox| mailbox.unpark());
            }
            let is_released = is_aborted || *is_added && capture.has_all_of(*id);
            if is_released {
                running.proceed(&mut self.traces);
                self.needs_feed = true;
            }
            !is_released
        });
        self.capturing
            .take_if(|capturing| capturing.waiting.is_empty());
    }

    /// A member that is dropped before its barrier may not end a batch there, for which its importers
    /// would wait.
    pub(super) fn leave_capture(&mut self, id: GlobalId) {
        if self
            .capturing
            .as_ref()
            .is_some_and(|capturing| capturing.waiting.contains_key(&id))
        {
            self.abort_capture();
        }
    }

    fn abort_capture(&mut self) {
        self.capturing
            .iter()
            .for_each(|capturing| capturing.capture.abort());
        self.continue_capture();
    }

    /// Called when a leader has created all its dataflows.
    pub(super) fn start_resumed(&mut self) {
        if !std::mem::replace(&mut self.is_initialized, true) {
            for running in self.dataflows.values().chain(&self.retired) {
                if running.footprint.registry().resumed_at().is_some() {
                    running.proceed(&mut self.traces);
                }
            }
        }
    }
}
