//! Reports to the CLUSTER's leader (frontiers, subscriptions) and memory accounting.

use super::last::{is_complete, is_temporary};
use super::peers::on_this_node;
use super::{ComputeWorker, Running};
use crate::account::{DataflowUse, to_give_up};
use crate::data::types::T;
use crate::mailbox::Shortage;
use crate::measure::Measurement;
use crate::sync::lock;
use crate::trace::footprint::Footprint;
use host::Instant;
use protocol::compute::Response;
use repr::{GlobalId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval between reports of frontiers while the worker is busy.
const FRONTIERS_EVERY: Duration = Duration::from_millis(5);
/// Interval between reports of the frontiers of idle dataflows. Reads do not depend on reports.
const IDLE_FRONTIERS_EVERY: Duration = Duration::from_millis(100);
const UPKEEP_EVERY: Duration = Duration::from_millis(20);
/// Short enough that a runaway dataflow cannot allocate much in between.
const ACCOUNTING_EVERY: Duration = Duration::from_millis(100);
/// Memory limit for the dataflow of a single query: this, which is half of the limit for all
/// tables, or half of the CLUSTER's memory limit if that is more.
const QUERY_BYTES_MAX: u64 = 2 << 30;

#[derive(Default)]
pub struct Report {
    /// The since and upper last reported for each export.
    frontiers: BTreeMap<GlobalId, (T, Option<T>)>,
    /// See [`Report::include`].
    included: BTreeSet<GlobalId>,
    bytes: u64,
    last_frontiers: Instant,
    /// When the frontiers of all exports were last reported to this leader.
    last_of_all: Option<Instant>,
    last_upkeep: Instant,
    last_accounting: Instant,
    /// Whether a command has been processed since.
    has_news: bool,
}

fn due(last: &mut Instant, now: Instant, every: Duration) -> bool {
    let due = now.since(*last) >= every;
    if due {
        *last = now;
    }
    due
}

impl Report {
    pub fn upkeep_due(&mut self, now: Instant) -> bool {
        due(&mut self.last_upkeep, now, UPKEEP_EVERY)
    }

    pub fn accounting_due(&mut self, now: Instant) -> bool {
        let is_due = due(&mut self.last_accounting, now, ACCOUNTING_EVERY);
        self.has_news &= !is_due;
        is_due
    }

    pub fn note_command(&mut self) {
        self.has_news = true;
    }

    /// Whether the last accounting has seen the effects of all commands.
    pub fn is_accounted(&self) -> bool {
        !self.has_news
    }

    /// Called for a new leader, which has to get all reports again.
    pub fn forget(&mut self) {
        self.frontiers.clear();
        self.bytes = 0;
        self.last_of_all = None;
    }

    /// Has these exports reported next, even if their dataflow is idle.
    pub fn include(&mut self, exports: &[GlobalId]) {
        self.included.extend(exports);
    }

    pub fn dropped(&mut self, id: GlobalId) {
        self.frontiers.remove(&id);
        self.included.remove(&id);
    }
}

fn read_percent(running: &Running) -> u8 {
    let sources = running.sources.iter().map(|source| source.progress());
    let (seen, updates) = sources.fold((0, 0), |sum, of| (sum.0 + of.0, sum.1 + of.1));
    (seen * 100)
        .checked_div(updates)
        .map_or(100, |percent| percent.min(100) as u8)
}

impl ComputeWorker {
    /// Reports frontiers that have changed: immediately before sleeping, otherwise at intervals.
    /// Those of idle dataflows move with every commit, so they are reported less often.
    pub(super) fn report_frontiers(&mut self, idle: bool) {
        if !self.is_reporter() {
            return;
        }
        let now = self.now();
        if !idle && now.since(self.report.last_frontiers) < FRONTIERS_EVERY {
            return;
        }
        self.report.last_frontiers = now;
        let mut exports = std::mem::take(&mut self.report.included);
        let last_of_all = self.report.last_of_all;
        if last_of_all.is_none_or(|last| now.since(last) >= IDLE_FRONTIERS_EVERY) {
            self.report.last_of_all = Some(now);
            exports = self.traces.ids().collect();
        } else {
            let active = self.active.of(&self.dataflows);
            exports.extend(active.flat_map(|running| &running.exports));
        }
        let mut frontiers = vec![];
        for id in exports {
            let Some(managed) = self.traces.get_mut(id) else {
                continue;
            };
            let mut current = (managed.since, managed.trace.upper());
            if let Some(peers) = &self.peers {
                if !peers.is_built_by_all(managed.dataflow) {
                    continue;
                }
                current.1 = peers.upper_while_hydrating(managed.dataflow).or(current.1);
            }
            if self.report.frontiers.insert(id, current) != Some(current) {
                frontiers.push((id, current.0, current.1));
            }
        }
        let bytes = self
            .shared
            .bytes
            .iter()
            .map(|b| b.load(Ordering::Relaxed))
            .sum();
        if !frontiers.is_empty() || bytes != self.report.bytes {
            self.report.bytes = bytes;
            self.respond(Response::Frontiers {
                epoch: self.epoch,
                frontiers,
                arrangement_bytes: bytes,
            });
        }
    }

    pub(super) fn account_memory(&mut self) {
        let ids: Vec<GlobalId> = self.dataflows.keys().copied().collect();
        let uses = ids.into_iter().filter_map(|id| self.use_of(id));
        let uses: Vec<DataflowUse> = uses.collect();
        // Leaves out those that only run until all workers have processed the drop.
        let still_read = self
            .retired
            .iter()
            .filter(|running| Rc::strong_count(&running.token) > 1);
        let still_read: u64 = still_read.map(|running| running.footprint.bytes()).sum();
        let here = still_read + uses.iter().map(|of| of.bytes).sum::<u64>();
        let limit = self.shared.bytes_max.load(Ordering::Relaxed);
        let query_max = QUERY_BYTES_MAX.max(limit / 2);
        for of in &uses {
            let running = &self.dataflows[&of.id];
            if running.footprint.is_of_query()
                && running.wanted.keeps(self.local_index, of.bytes) > query_max
            {
                self.stop_query(of.id, query_max);
            }
        }
        *lock(&self.shared.uses[self.local_index]) = uses;
        self.shared.bytes[self.local_index].store(here, Ordering::Relaxed);
        if self.local_index != 0 {
            return;
        }
        let all_know = self
            .retired
            .iter()
            .all(|running| running.wanted.by_nobody());
        if !all_know {
            // Another worker still counts the memory of a dataflow that was dropped here.
            return;
        }
        let bytes: u64 = self
            .shared
            .bytes
            .iter()
            .map(|b| b.load(Ordering::Relaxed))
            .sum();
        if bytes > limit {
            self.give_up_one(bytes, limit);
        }
    }

    fn give_up_one(&self, bytes: u64, limit: u64) {
        let uses = self.shared.dataflows();
        let Some(of) = to_give_up(&uses) else {
            return;
        };
        let why = Shortage {
            detail: format!("Arrangements occupy {bytes} bytes, the limit is {limit}."),
            hint: "Raise the cluster's memory limit or PROCESSES, or drop views and indexes.",
            is_urgent: false,
        };
        self.shared.mailboxes.give_up(of.id, why);
    }

    fn stop_query(&self, id: GlobalId, bytes_max: u64) {
        let why = Shortage {
            detail: format!(
                "The rows that the query is computed from take more than {bytes_max} bytes."
            ),
            hint: "Filter them earlier, or keep the result in a materialized view.",
            is_urgent: false,
        };
        self.shared.mailboxes.give_up(id, why);
    }

    /// Ends a dataflow for lack of memory, and those that read it, because they keep its
    /// arrangements alive.
    pub(super) fn give_up(&mut self, id: GlobalId, why: Shortage) {
        let Some(running) = self.dataflows.get(&id) else {
            return;
        };
        if self
            .peers
            .as_ref()
            .is_some_and(|peers| peers.failure_of(id).is_some())
        {
            return;
        }
        let Shortage {
            detail,
            hint,
            is_urgent,
        } = why;
        let message = if running.footprint.is_of_query() {
            "out of memory".to_owned()
        } else {
            let name = &running.plan.name;
            format!("out of memory: dataflow {name} was stopped")
        };
        if self.local_index == 0 {
            let of = self.use_of(id);
            lock(&self.shared.given_up).extend(of.map(|of| (of, detail.clone())));
        }
        let error = SqlError::new(SqlState::OUT_OF_MEMORY, message)
            .with_detail(detail)
            .with_hint(hint);
        if is_urgent {
            self.pace.hurry();
        }
        match &mut self.peers {
            Some(peers) => {
                peers.request_failure(&self.dataflows[&id], on_this_node(error, &self.shared))
            }
            None => self.fail_with_readers(id, &error),
        }
    }

    pub(super) fn fail_with_readers(&mut self, id: GlobalId, error: &SqlError) {
        for id in self.with_readers(id) {
            self.fail(id, error.clone());
        }
    }

    /// The dataflow and all that read its arrangements, directly or indirectly.
    fn with_readers(&self, id: GlobalId) -> Vec<GlobalId> {
        let (mut found, mut exports) = (vec![], BTreeSet::<GlobalId>::new());
        let mut by_age: Vec<&Running> = self.dataflows.values().collect();
        by_age.sort_unstable_by_key(|running| running.number);
        for running in by_age {
            let mut reads = running.plan.indexes.keys();
            if running.id == id || reads.any(|read| exports.contains(read)) {
                found.push(running.id);
                exports.extend(&running.exports);
            }
        }
        found
    }

    fn use_of(&mut self, id: GlobalId) -> Option<DataflowUse> {
        let running = self.dataflows.get(&id)?;
        Some(DataflowUse {
            id: running.id,
            hash: running.hash,
            number: running.number,
            bytes: running.footprint.bytes(),
            disk_bytes: running.footprint.disk_bytes(),
            is_resumed: running.footprint.registry().resumed_at().is_some(),
            is_temporary: is_temporary(&running.plan),
            is_complete: is_complete(running, &mut self.traces),
            read_percent: read_percent(running),
            is_last: running.is_last,
        })
    }

    /// Subtracts a dropped dataflow from the memory accounting before the first worker sees that
    /// all workers have dropped it: otherwise another dataflow would be ended for these bytes.
    pub(super) fn write_off(&self, footprint: &Footprint) {
        let here = &self.shared.bytes[self.local_index];
        let left = here
            .load(Ordering::Relaxed)
            .saturating_sub(footprint.bytes());
        here.store(left, Ordering::Relaxed);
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
