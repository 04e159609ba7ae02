//! Reports to the CLUSTER's leader: frontiers, changes of subscriptions, and figures of operators.
//!
//! The uppers of idle dataflows move with every commit. A leader that knows common frontiers is told
//! once that an export is idle, and then only the upper of the tables. An older leader is sent all
//! uppers ten times a second.

use super::ComputeWorker;
use super::last::is_complete;
use crate::data::types::T;
use crate::measure::Measurement;
use host::Instant;
use protocol::compute::Response;
use repr::GlobalId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval between reports of frontiers while the worker is busy.
const FRONTIERS_EVERY: Duration = Duration::from_millis(5);
/// Interval between reports of the frontiers of idle dataflows. Reads do not depend on reports.
const IDLE_FRONTIERS_EVERY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Report {
    /// The last report of each export.
    frontiers: BTreeMap<GlobalId, Reported>,
    /// See [`Report::include`].
    included: BTreeSet<GlobalId>,
    bytes: u64,
    last_frontiers: Instant,
    /// When the frontiers of idle dataflows were last reported to this leader.
    last_of_idle: Option<Instant>,
    /// `None` until the leader has shown that it knows common frontiers.
    common: Option<CommonReport>,
}

#[derive(Default)]
struct CommonReport {
    /// As last reported.
    tables_upper: T,
    /// Exports that may still change, and have not been reported as idle.
    unsettled: BTreeSet<GlobalId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reported {
    At { since: T, upper: Option<T> },
    Idle,
}

impl Report {
    /// Called for a new leader, which has to get all reports again.
    pub fn forget(&mut self) {
        self.frontiers.clear();
        self.bytes = 0;
        self.last_of_idle = None;
        self.common = None;
    }

    /// Called when the leader has shown that it knows common frontiers.
    pub fn use_common_frontiers(&mut self, exports: impl Iterator<Item = GlobalId>) {
        self.common.get_or_insert_with(|| CommonReport {
            tables_upper: 0,
            unsettled: exports.collect(),
        });
    }

    /// Has these exports reported next, even if their dataflow is idle.
    pub fn include(&mut self, exports: &[GlobalId]) {
        self.included.extend(exports);
    }

    /// Called for a command that names the export: the leader may wait for a report of its since.
    pub fn repeat_if_idle(&mut self, export: GlobalId) {
        if let Some(common) = &mut self.common {
            self.frontiers.remove(&export);
            common.unsettled.insert(export);
        }
    }

    pub fn dropped(&mut self, id: GlobalId) {
        self.frontiers.remove(&id);
        self.included.remove(&id);
        if let Some(common) = &mut self.common {
            common.unsettled.remove(&id);
        }
    }
}

impl ComputeWorker {
    /// Reports frontiers that have changed: immediately before sleeping, otherwise at intervals.
    /// Those of idle dataflows move with every commit, so they are reported less often.
    pub(super) fn report_frontiers(&mut self, will_sleep: bool) {
        if !self.is_reporter() {
            return;
        }
        let now = self.now();
        if !will_sleep && now.since(self.report.last_frontiers) < FRONTIERS_EVERY {
            return;
        }
        self.report.last_frontiers = now;
        let mut exports = std::mem::take(&mut self.report.included);
        let has_finished = !exports.is_empty();
        // Each report has the active exports, because the upper of the tables does not stand for them.
        let active = self.active.of(&self.dataflows);
        exports.extend(active.flat_map(|running| &running.exports));
        let last_of_idle = self.report.last_of_idle;
        let is_due = last_of_idle.is_none_or(|last| now.since(last) >= IDLE_FRONTIERS_EVERY);
        if is_due {
            self.report.last_of_idle = Some(now);
            match &self.report.common {
                Some(common) => exports.extend(&common.unsettled),
                None => exports.extend(self.traces.ids()),
            }
        }
        let (mut frontiers, mut idle) = (vec![], vec![]);
        for id in exports {
            let Some((since, upper, is_idle)) = self.frontiers_of(id) else {
                continue;
            };
            let mut current = Reported::At { since, upper };
            if let Some(common) = &mut self.report.common {
                if is_idle {
                    current = Reported::Idle;
                }
                if is_idle || upper.is_none() {
                    common.unsettled.remove(&id);
                } else {
                    common.unsettled.insert(id);
                }
            }
            if self.report.frontiers.insert(id, current) != Some(current) {
                frontiers.push((id, since, upper));
                idle.extend((current == Reported::Idle).then_some(id));
            }
        }
        let bytes = self.shared.bytes.iter();
        let arrangement_bytes = bytes.map(|b| b.load(Ordering::Relaxed)).sum();
        let has_news = !frontiers.is_empty() || arrangement_bytes != self.report.bytes;
        self.report.bytes = arrangement_bytes;
        let (epoch, tables_upper) = (self.epoch, self.upper.get());
        match &mut self.report.common {
            None if has_news => self.respond(Response::Frontiers {
                epoch,
                frontiers,
                arrangement_bytes,
            }),
            Some(common)
                if has_news || (is_due || has_finished) && common.tables_upper < tables_upper =>
            {
                common.tables_upper = tables_upper;
                self.respond(Response::CommonFrontiers {
                    epoch,
                    frontiers,
                    idle,
                    tables_upper,
                    arrangement_bytes,
                });
            }
            None | Some(_) => {}
        }
    }

    /// The since and the upper to report for an export, and whether the upper of the tables can stand
    /// for it from now on.
    fn frontiers_of(&mut self, export: GlobalId) -> Option<(T, Option<T>, bool)> {
        let managed = self.traces.get_mut(export)?;
        if let Some(peers) = &self.peers {
            if !peers.is_built_by_all(managed.dataflow) {
                return None;
            }
            if let Some(upper) = peers.upper_while_hydrating(managed.dataflow) {
                return Some((managed.since, Some(upper), false));
            }
        }
        let upper = managed.trace.upper();
        let is_idle = upper == Some(self.upper.get())
            && managed.since == managed.granted
            && !self.active.contains(&self.dataflows[&managed.dataflow]);
        Some((managed.since, upper, is_idle))
    }

    /// Adds this worker's figures of a dataflow, if it runs here.
    pub(super) fn measure(&mut self, id: GlobalId, measurement: &Measurement) {
        let Some(running) = self.dataflows.get(&id) else {
            return;
        };
        let figures = running.meters.figures(&|shard| {
            let source = running.sources.iter().find(|of| of.shard() == shard)?;
            Some(source.rows_read())
        });
        let hydrated = is_complete(running, &mut self.traces);
        measurement.add(self.local_index, id, running.hash, hydrated, figures);
    }

    pub(super) fn send_subscribed(&mut self) {
        for running in self.active.of(&self.dataflows) {
            for sink in &running.subscribes {
                while let Some(batch) = sink.take() {
                    self.respond(Response::Subscribe {
                        epoch: self.epoch,
                        id: sink.id,
                        batch,
                    });
                }
            }
        }
    }
}
