//! Chooses the dataflows for checkpoints, and starts those that have resumed from one.
//!
//! A resumed dataflow stands still until the leader has created all others, so that its importers find
//! it as it was captured.

use super::last::{is_complete, is_temporary};
use super::{ComputeWorker, Running};
use crate::checkpoint::CheckpointMember;
use crate::sync::lock;
use repr::GlobalId;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

/// A dataflow that has read fewer rows, and keeps fewer bytes, is built again in a moment.
const COSTLY_ROWS: u64 = 500_000;
const COSTLY_BYTES: u64 = 16 << 20;

/// The dataflows that are worth a checkpoint, so that a request for its members need not examine all.
#[derive(Default)]
pub struct CheckpointCandidates {
    costly: BTreeSet<GlobalId>,
    /// No dataflow has changed since the members were published.
    are_published: bool,
}

impl Running {
    /// Judged by this worker's share.
    fn is_costly(&self, workers: u64) -> bool {
        let rows: u64 = self.sources.iter().map(|source| source.rows_read()).sum();
        rows * workers >= COSTLY_ROWS
            || self.footprint.bytes() * workers >= COSTLY_BYTES
            || self.footprint.disk_bytes() > 0
            || self.footprint.registry().resumed_at().is_some()
    }
}

impl ComputeWorker {
    /// Called for each dataflow that has changed or been dropped.
    pub(super) fn note_for_checkpoints(&mut self, id: GlobalId) {
        if !self.is_reporter() {
            return;
        }
        self.candidates.are_published = false;
        let is_costly = |running: &Running| {
            self.shared.config.checkpoints_all || running.is_costly(self.timely.peers() as u64)
        };
        if self.dataflows.get(&id).is_some_and(is_costly) {
            self.candidates.costly.insert(id);
        } else {
            self.candidates.costly.remove(&id);
        }
    }

    /// Publishes the dataflows that are worth a checkpoint: costly ones, their importers, and all that
    /// these import.
    pub(super) fn list_checkpoint_members(&mut self) {
        if !self.is_reporter() || self.traces.budget().is_none() || self.candidates.are_published {
            return;
        }
        // A worker without dataflows sleeps without a limit, so it must publish the empty list now.
        if !self.shared.wants_members.swap(false, Relaxed) && !self.dataflows.is_empty() {
            return;
        }
        self.candidates.are_published = self.is_initialized;
        if self.candidates.costly.is_empty() {
            *lock(&self.shared.checkpoint_members) = self.is_initialized.then(Vec::new);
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
                if self.candidates.costly.contains(&running.id)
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
                    dataflow: running.dataflow,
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

    /// Called when a leader has created all its dataflows.
    pub(super) fn start_resumed(&mut self) {
        if !std::mem::replace(&mut self.is_initialized, true) {
            for running in self.dataflows.values().chain(&self.retired) {
                if running.footprint.registry().resumed_at().is_some() {
                    running.keep_exports_from(None, &mut self.traces);
                    if self
                        .peers
                        .as_ref()
                        .is_none_or(|peers| peers.is_built_by_all(running.id))
                    {
                        running.open_gate();
                    }
                }
            }
        }
    }
}
