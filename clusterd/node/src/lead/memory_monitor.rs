//! Moves views to disk, shrinks the block cache, gives up dataflows, or refuses new rows, before the
//! kernel kills the process for lack of memory.
//!
//! Each replica keeps its arrangements within the memory limit of its CLUSTER. But only the process
//! as a whole shows the total use, including tables and data in flight. Other processes may need
//! memory, too: several nodes on one machine do not know of each other.

mod cache_budget;

use super::Clusters;
use super::local_cluster::placed_replicas;
use crate::allocator::release_free_memory;
use crate::replica::memory::{NodeMemory, Running};
use crate::replica::process::Process;
use cache_budget::CacheBudget;
use compute::{DataflowUse, to_give_up};
use host::Instant;
use host::metrics::{IntCounter, IntGauge, counter, gauge};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::CacheStats;

/// Shortest and longest interval between checks: short when little memory is left, because a
/// dataflow can allocate gigabytes per second.
const LOOK_MIN: Duration = Duration::from_millis(20);
const LOOK_MAX: Duration = Duration::from_secs(1);
/// Assumed maximum growth in bytes per second.
const GROWTH: u64 = 4 << 30;
/// A dataflow is given up when the machine has less than this fraction of its memory left.
const RESERVE_PART: u64 = 32;
/// Memory counts as short when less than this fraction of the limit is left.
const SHORT_PART: u64 = 4;
/// A dataflow that uses less than this fraction of the limit is not given up.
const VICTIM_PART: u64 = 64;
/// New rows are refused while no dataflow is to be given up, until this fraction of the limit is
/// free again.
const FREE_PART: u64 = 16;
/// Interval between checks while new rows are refused: each check makes the allocator return
/// memory, which takes time.
const LOOK_WHILE_LOW: Duration = Duration::from_millis(250);
/// Time for freed memory to be returned to the system, before another dataflow is given up.
const FREED_WITHIN: Duration = Duration::from_millis(500);
/// New rows are refused after the process has been at its limit for so long: a query, or a dataflow
/// that was given up, may free memory soon.
const REFUSE_AFTER: Duration = Duration::from_secs(3);
/// Complete views are given up only when that was not enough and the process is above its limit by
/// this fraction of it.
const URGENT_PART: u64 = 8;
/// New rows are refused at once when the process is above its limit by this fraction of it.
const OVER_PART: u64 = 32;

/// The memory of the process and of the machine at one moment, in bytes.
#[derive(Clone, Copy)]
struct Usage {
    resident: u64,
    available: u64,
    /// What can still be allocated before a dataflow has to be given up.
    left: u64,
}

/// The dataflow that was last given up, and when it was last seen running.
struct Victim {
    number: u64,
    seen: Instant,
}

struct MemoryMonitor {
    clusters: Arc<Clusters>,
    memory: Arc<NodeMemory>,
    cache: CacheBudget,
    /// When the allocator last returned its free memory.
    released: Instant,
    victim: Option<Victim>,
    /// Numbers of the dataflows that were given up although others used the memory. That does not
    /// count as a failure.
    not_at_fault: BTreeSet<u64>,
    given_up: IntCounter,
    /// Since when the process has been at its limit with no dataflow to give up.
    full_since: Option<Instant>,
    is_low: IntGauge,
}

/// Checks the memory of the process as long as it runs.
pub(super) async fn run(clusters: Arc<Clusters>, memory: Arc<NodeMemory>) {
    gauge(
        "clusterd_memory_limit_bytes",
        "Memory that the process may have before dataflows are given up.",
    )
    .set(i64::try_from(memory.limit_bytes).unwrap_or(i64::MAX));
    let clock = Arc::clone(&clusters.shared.host.clock);
    let total_bytes = memory.machine.total_bytes().unwrap_or(u64::MAX);
    let cache_bytes = clusters.shared.env.files().config().cache_bytes;
    let mut guard = MemoryMonitor {
        cache: CacheBudget::new(memory.limit_bytes.min(total_bytes), cache_bytes),
        released: clock.now(),
        clusters,
        memory,
        victim: None,
        not_at_fault: BTreeSet::new(),
        given_up: counter(
            "clusterd_dataflows_given_up_total",
            "Dataflows that were ended because the process or the machine was short of memory.",
        ),
        full_since: None,
        is_low: gauge(
            "clusterd_memory_low",
            "1 while new rows are refused because the process is at its memory limit.",
        ),
    };
    while !guard.clusters.shared.is_stopping() {
        let left = guard.look().await;
        let pause = Duration::from_secs_f64(left as f64 / GROWTH as f64);
        let least = if guard.is_refusing() {
            LOOK_WHILE_LOW
        } else {
            LOOK_MIN
        };
        clock.sleep(pause.clamp(least, LOOK_MAX)).await;
    }
}

impl MemoryMonitor {
    /// Returns how many bytes can still be allocated before a dataflow has to be given up.
    async fn look(&mut self) -> u64 {
        let limit_bytes = self.memory.limit_bytes;
        let mut usage = self.usage();
        if usage.resident >= limit_bytes || self.is_refusing() || self.may_resize_cache(usage) {
            usage = self.release();
        }
        let Usage {
            resident,
            available,
            left,
        } = self.resize_cache(usage);
        self.memory.views().set_budget(limit_bytes, left);
        self.memory
            .views()
            .remove_unused(&self.clusters.shared.env, || {
                placed_replicas(&self.clusters.shared.env)
            });
        let own = limit_bytes.saturating_sub(resident);
        let replicas = self.clusters.running_processes();
        let mut running: Vec<Running> = replicas.iter().map(|process| process.running()).collect();
        for replica in &mut running {
            replica
                .given_up
                .retain(|(of, _)| !self.not_at_fault.remove(&of.number));
        }
        self.remember(&running, left < limit_bytes / SHORT_PART)
            .await;
        let is_relieved = left > 0 || self.relieve(&replicas, &running, resident, available);
        // Other processes may use the machine's memory: refusing rows here would not help.
        let is_full = own == 0 && !is_relieved;
        let now = self.clusters.shared.host.clock.now();
        self.full_since = is_full.then(|| self.full_since.unwrap_or(now));
        // Rows can arrive fast: beyond this, complete views would soon be given up for them.
        let is_over = resident > limit_bytes + limit_bytes / OVER_PART;
        let has_lasted = |since| is_over || now.since(since) >= REFUSE_AFTER;
        if self.full_since.is_some_and(has_lasted) {
            self.refuse_rows(true, resident);
        } else if own > limit_bytes / FREE_PART {
            self.refuse_rows(false, resident);
        }
        left
    }

    fn usage(&self) -> Usage {
        let machine = &self.memory.machine;
        let resident = machine.resident_bytes().unwrap_or(0);
        let available = machine.available_bytes().unwrap_or(u64::MAX);
        let own = self.memory.limit_bytes.saturating_sub(resident);
        Usage {
            resident,
            available,
            left: own.min(available.saturating_sub(self.reserve())),
        }
    }

    fn release(&mut self) -> Usage {
        release_free_memory();
        self.released = self.clusters.shared.host.clock.now();
        self.usage()
    }

    /// Whether the size of the cache depends on the free memory that the allocator still holds.
    fn may_resize_cache(&self, usage: Usage) -> bool {
        let shared = &self.clusters.shared;
        let limit_bytes = shared.env.files().cache_stats().limit_bytes;
        let is_due = shared.host.clock.now().since(self.released) >= LOOK_MAX;
        self.cache.is_short(usage.left) && self.cache.can_shrink(limit_bytes)
            || is_due && self.cache.can_grow(limit_bytes)
    }

    /// Returns the usage afterwards. If no memory is left then, the cache has its least size.
    fn resize_cache(&mut self, mut usage: Usage) -> Usage {
        let files = Arc::clone(self.clusters.shared.env.files());
        loop {
            let CacheStats {
                bytes, limit_bytes, ..
            } = files.cache_stats();
            let next = self.cache.next_limit(limit_bytes, bytes, usage.left);
            if next == limit_bytes {
                return usage;
            }
            let is_least = !self.cache.can_shrink(next);
            // Freeing gigabytes of blocks takes long.
            host::block_in_place(|| {
                files.set_cache_limit(next);
                // The remaining blocks are scattered over the allocator's pages, and keep about
                // twenty times their size resident. Blocks that are read again lie together.
                if is_least {
                    files.clear_cache();
                }
            });
            if is_least || next < bytes {
                usage = self.release();
            }
            if usage.left > 0 {
                return usage;
            }
        }
    }

    /// Memory that the machine must have left.
    fn reserve(&self) -> u64 {
        self.memory.machine.total_bytes().unwrap_or(0) / RESERVE_PART
    }

    /// Whether new rows are refused at the moment.
    fn is_refusing(&self) -> bool {
        let memory_low = self.clusters.shared.env.memory_low();
        memory_low.load(Ordering::Relaxed)
    }

    /// Tables are in memory, too: when no dataflow can be given up for them, they must not grow.
    fn refuse_rows(&self, is_low: bool, resident: u64) {
        let memory_low = self.clusters.shared.env.memory_low();
        if memory_low.swap(is_low, Ordering::Relaxed) == is_low {
            return;
        }
        self.is_low.set(i64::from(is_low));
        let limit = self.memory.limit_bytes;
        if is_low {
            tracing::error!(resident, limit, "memory is short: refusing new rows")
        } else {
            tracing::info!(resident, limit, "there is memory again: accepting new rows")
        }
    }

    /// Records the dataflows being built, for the next start of the process.
    async fn remember(&self, running: &[Running], is_short: bool) {
        let state = self.clusters.shared.env.storage().view();
        self.memory.look(running, is_short, |build| {
            let plan = state.catalog().plan_of_dataflow(build.dataflow);
            plan.is_some_and(|plan| plan.hash == build.hash)
        });
        drop(state);
        if self.memory.has_news() {
            let memory = Arc::clone(&self.memory);
            let spawn = &self.clusters.shared.host.spawn;
            let write = spawn.spawn_blocking("builds-write", Box::new(move || memory.write()));
            if let Err(error) = write.join().await {
                tracing::error!(%error, "writing the record of failed dataflows failed");
            }
        }
    }

    /// Gives up one dataflow, and waits for its memory to be freed before giving up another.
    /// Returns false if there is none to give up.
    fn relieve(
        &mut self,
        replicas: &[Arc<Process>],
        running: &[Running],
        resident: u64,
        available: u64,
    ) -> bool {
        let now = self.clusters.shared.host.clock.now();
        let all = || running.iter().flat_map(|replica| replica.uses.iter());
        if let Some(victim) = &mut self.victim {
            if all().any(|of| of.number == victim.number) {
                victim.seen = now;
                return true;
            }
            if now.since(victim.seen) < FREED_WITHIN {
                return true;
            }
        }
        let uses: Vec<DataflowUse> = all().collect();
        let limit = self.memory.limit_bytes;
        let Some(of) = to_give_up(&uses).filter(|of| of.bytes >= limit / VICTIM_PART) else {
            return false;
        };
        // A complete view grows only with the tables, so refusing new rows is enough at first.
        let is_urgent = self.is_refusing() && resident > limit + limit / URGENT_PART
            || available < self.reserve() / 2;
        if of.is_complete && !of.is_temporary && !is_urgent {
            return false;
        }
        self.victim = Some(Victim {
            number: of.number,
            seen: now,
        });
        let owner = running.iter().position(|r| r.uses.get(of.id) == Some(*of));
        let Some(process) = owner.map(|at| &replicas[at]) else {
            return true;
        };
        self.given_up.inc();
        tracing::warn!(
            dataflow = %of.id,
            bytes = of.bytes,
            resident,
            available,
            limit,
            "memory is short: giving up a dataflow"
        );
        // The memory was used by other processes, or by dataflows built after this one.
        if resident < limit || of.is_complete {
            self.not_at_fault.insert(of.number);
        }
        let detail = if resident >= limit {
            format!("The process occupies {resident} bytes, its limit is {limit}.")
        } else {
            format!("The machine has {available} bytes left.")
        };
        let hint = "Give the node more memory (--memory-limit) or the cluster more PROCESSES or a larger SIZE, or drop views and indexes.";
        process.handle.give_up(of.id, detail, hint);
        true
    }
}
