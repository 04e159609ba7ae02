//! Tracks which dataflows are active. A round of the worker visits only those, so a commit costs
//! nothing for the dataflows that do not depend on its tables.
//!
//! A dataflow is active when it is built, and again after each write to a table that it reads,
//! directly or through the arrangements of other dataflows. It becomes idle when the frontiers of
//! its exports have passed the last such write. From then on its arrangements are complete as far
//! as the tables are (see `activity`).
//!
//! Each worker decides this by itself. That is right because every worker takes every commit, in
//! the same order: it knows all writes before its own upper of the tables, and a frontier covers
//! the work of all workers. No worker waits for an idle one, because the frontier that made that
//! one idle is all that the others need, too. An active dataflow does not wait for an idle one that
//! it imports either: the import advances without it (see `operator::import`). Workers of several
//! processes have to agree on the last write first: see `peers`.
//!
//! Some dataflows are never idle:
//! * those with a temporal filter, and their importers, because they change without a write;
//! * subscriptions, because they report every advance of time;
//! * dropped ones that still run, because their frontiers are no longer known.

use super::{ComputeWorker, Running};
use crate::data::types::T;
use crate::render::traces::TraceManager;
use fault_injection::Bug;
use repr::{GlobalId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// What makes a dataflow change, including what makes the dataflows change that it imports.
#[derive(Default)]
pub struct Dependencies {
    pub tables: BTreeSet<ShardId>,
    /// Whether it changes with time alone.
    pub is_temporal: bool,
    /// Its initial contents and all writes to its tables so far have times before this one.
    pub changed_before: T,
}

impl Dependencies {
    /// As `changed_before`, including changes by time alone, when the tables have this upper.
    pub fn changed_before_at(&self, upper: T) -> T {
        if self.is_temporal {
            upper
        } else {
            self.changed_before
        }
    }

    /// Adds those of an imported dataflow.
    pub fn include(&mut self, imported: &Dependencies) {
        let Dependencies {
            tables,
            is_temporal,
            changed_before,
        } = imported;
        self.tables.extend(tables);
        self.is_temporal |= is_temporal;
        self.changed_before = self.changed_before.max(*changed_before);
    }
}

/// Indexes of a worker's dataflows, without the dropped ones.
#[derive(Default)]
pub struct ActiveSet {
    /// The active dataflows by their number in timely, which is the order of their turns.
    active: BTreeMap<usize, GlobalId>,
    /// The dataflows that depend on each table.
    readers: BTreeSet<(ShardId, GlobalId)>,
}

impl ActiveSet {
    /// Adds a new dataflow, which is active.
    pub fn insert(&mut self, running: &Running) {
        self.active.insert(running.dataflow, running.id);
        let tables = running.dependencies.tables.iter();
        self.readers
            .extend(tables.map(|shard| (*shard, running.id)));
    }

    /// Removes a dropped dataflow.
    pub fn remove(&mut self, running: &Running) {
        running.activity.set_active();
        self.active.remove(&running.dataflow);
        for shard in &running.dependencies.tables {
            self.readers.remove(&(*shard, running.id));
        }
    }

    /// Makes the dataflows that depend on the table active for a write before `upper`, and calls
    /// `visit` for each.
    pub fn activate_readers(
        &mut self,
        dataflows: &mut BTreeMap<GlobalId, Running>,
        shard: ShardId,
        upper: T,
        mut visit: impl FnMut(&mut Running),
    ) {
        let of_shard = (shard, GlobalId(0))..=(shard, GlobalId(u64::MAX));
        for (_, id) in self.readers.range(of_shard) {
            let running = dataflows.get_mut(id).expect("a reader is running");
            running.set_active(upper);
            self.active.insert(running.dataflow, *id);
            visit(running);
        }
    }

    /// Makes a dataflow active until its frontier has reached `upper`.
    pub fn activate(&mut self, running: &mut Running, upper: T) {
        running.set_active(upper);
        self.active.insert(running.dataflow, running.id);
    }

    pub fn contains(&self, running: &Running) -> bool {
        self.active.contains_key(&running.dataflow)
    }

    pub fn is_empty(&self) -> bool {
        self.active.is_empty()
    }

    /// The active dataflows, in the order of their turns.
    pub fn ids(&self) -> Vec<GlobalId> {
        self.active.values().copied().collect()
    }

    /// The active dataflows.
    pub fn of<'a>(
        &'a self,
        dataflows: &'a BTreeMap<GlobalId, Running>,
    ) -> impl DoubleEndedIterator<Item = &'a Running> {
        self.active.values().map(|id| &dataflows[id])
    }

    /// Calls `visit` for each active dataflow.
    pub fn for_each(
        &self,
        dataflows: &mut BTreeMap<GlobalId, Running>,
        mut visit: impl FnMut(&mut Running),
    ) {
        for id in self.active.values() {
            visit(
                dataflows
                    .get_mut(id)
                    .expect("an active dataflow is running"),
            );
        }
    }
}

impl Running {
    fn set_active(&mut self, upper: T) {
        self.activity.set_active();
        let changed_before = &mut self.dependencies.changed_before;
        *changed_before = upper.max(*changed_before);
    }

    /// Whether the dataflow will not change before the next write to one of its tables.
    fn has_finished(&self, traces: &mut TraceManager) -> bool {
        let has_passed = |export: &GlobalId| {
            let managed = traces.get_mut(*export);
            let upper = managed.and_then(|managed| managed.trace.computed_upper(&self.activity));
            upper.is_none_or(|upper| upper >= self.dependencies.changed_before)
        };
        !self.dependencies.is_temporal
            && self.subscribes.is_empty()
            && !self.gate.is_closed()
            && self.footprint.registry().barrier().is_none()
            && !self.is_behind()
            && (self.exports.iter().all(has_passed) || Bug::IdleBeforeProcessed.is_active())
    }
}

impl ComputeWorker {
    /// Makes the dataflows idle that have processed all their changes.
    pub(super) fn deactivate_finished(&mut self) {
        let before = self.active.active.len();
        self.active.active.retain(|_, id| {
            let running = &self.dataflows[&*id];
            if !running.has_finished(&mut self.traces) {
                return true;
            }
            running.activity.set_idle();
            self.traces.note_idle(&running.exports);
            running.footprint.note_change();
            self.report.include(&running.exports);
            false
        });
        if self.active.active.len() < before {
            // The frontiers of their traces may never reach the time that their importers need.
            let active = self.active.of(&self.dataflows);
            active
                .chain(&self.retired)
                .for_each(Running::advance_imports);
        }
    }
}
