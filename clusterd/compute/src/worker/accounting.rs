//! Measures the memory of dataflows, and ends those for which there is not enough.
//!
//! Only active dataflows are measured, and those whose footprint has noted a change: an idle one may
//! still merge its batches, or move them between memory and disk.

use super::last::{is_complete, is_temporary};
use super::peers::on_this_node;
use super::{ComputeWorker, Running};
use crate::account::{DataflowUse, to_give_up};
use crate::mailbox::Shortage;
use crate::sync::lock;
use crate::trace::usage_changes::UsageChanges;
use host::Instant;
use repr::{GlobalId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Short enough that a runaway dataflow cannot allocate much in between.
const ACCOUNTING_EVERY: Duration = Duration::from_millis(100);
/// Memory limit for the dataflow of a single query: this, which is half of the limit for all
/// tables, or half of the CLUSTER's memory limit if that is more.
const QUERY_BYTES_MAX: u64 = 2 << 30;

/// The memory of this worker's dataflows, as last measured.
#[derive(Default)]
pub struct Accounting {
    changes: UsageChanges,
    bytes: BTreeMap<GlobalId, u64>,
    /// The sum of `bytes`.
    total_bytes: u64,
    last: Instant,
    /// Whether a command has been processed since the last accounting.
    has_news: bool,
}

impl Accounting {
    /// Has a new dataflow measured whenever its usage changes.
    pub fn track(&self, running: &Running) {
        running.footprint.report_changes(&self.changes, running.id);
    }

    pub fn is_due(&mut self, now: Instant) -> bool {
        let is_due = now.since(self.last) >= ACCOUNTING_EVERY;
        if is_due {
            (self.last, self.has_news) = (now, false);
        }
        is_due
    }

    pub fn note_command(&mut self) {
        self.has_news = true;
    }

    /// Whether the last accounting has seen the effects of all commands.
    pub fn is_current(&self) -> bool {
        !self.has_news
    }

    /// `None`: the dataflow has been dropped.
    fn set(&mut self, id: GlobalId, bytes: Option<u64>) {
        self.total_bytes -= self.bytes.remove(&id).unwrap_or(0);
        self.total_bytes += bytes.unwrap_or(0);
        self.bytes.extend(bytes.map(|bytes| (id, bytes)));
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
    pub(super) fn account_memory(&mut self) {
        let limit = self.shared.bytes_max.load(Ordering::Relaxed);
        let mut changed = self.accounting.changes.take();
        changed.extend(self.active.ids());
        for id in changed {
            self.account_for(id, QUERY_BYTES_MAX.max(limit / 2));
        }
        // Leaves out those that only run until all workers have processed the drop.
        let still_read = self
            .retired
            .iter()
            .filter(|running| Rc::strong_count(&running.token) > 1);
        let still_read: u64 = still_read.map(|running| running.footprint.bytes()).sum();
        let here = still_read + self.accounting.total_bytes;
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

    /// Measures a dataflow, or notes that it has been dropped.
    fn account_for(&mut self, id: GlobalId, query_bytes_max: u64) {
        let own = self.use_of(id);
        self.accounting.set(id, own.map(|own| own.bytes));
        self.note_for_checkpoints(id);
        // The sums are taken under the lock, so that the table ends up with the latest ones.
        let mut uses = lock(&self.shared.uses);
        let Some(own) = own else {
            if self.local_index == 0 {
                uses.remove(id);
            }
            return;
        };
        let running = &self.dataflows[&id];
        let (bytes, disk_bytes) = running.wanted.record(self.local_index, &own);
        // The first worker decides which dataflows are listed, and how far they have come.
        let listed = match self.local_index {
            0 => Some(own),
            _ => uses.get(id).filter(|of| of.number == own.number),
        };
        if let Some(listed) = listed {
            uses.insert(DataflowUse {
                bytes,
                disk_bytes,
                ..listed
            });
        }
        drop(uses);
        if running.footprint.is_of_query() && bytes > query_bytes_max {
            self.stop_query(id, query_bytes_max);
        }
    }

    fn give_up_one(&self, bytes: u64, limit: u64) {
        let uses = Vec::from_iter(self.shared.dataflows().iter());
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
    pub(super) fn write_off(&self, running: &Running) {
        running.footprint.note_change();
        let here = &self.shared.bytes[self.local_index];
        let left = here
            .load(Ordering::Relaxed)
            .saturating_sub(running.footprint.bytes());
        here.store(left, Ordering::Relaxed);
    }
}
