//! Passes the commits of the tables to a process of a replica.
//!
//! A commit that writes to a table which the process has read is passed on at once. Any other commit
//! only advances the time. That is passed on at once, too, while the process is in use. An unused process
//! gets the time twice a second, for its reports, and at once when a read or a dataflow arrives. So a
//! commit costs nothing for the replicas that it does not concern.

use compute::{FeedError, ReplicaHandle, TableFeed, TableSnapshot};
use host::Clock;
use repr::{ShardId, Timestamp};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::{ShardListener, Storage};
use tokio::sync::Notify;

/// Maximum number of orders waiting for a worker before further commits are held back.
const ORDERS_MAX: usize = 10_000;
/// Interval for checking whether the workers have caught up.
const LOOK_AGAIN: Duration = Duration::from_millis(1);
/// A process counts as in use for this long after a read or a write, so that frequent reads need not
/// wait for this task.
const IN_USE_FOR: Duration = Duration::from_secs(1);
/// Least interval between two advances of the time of an unused process. A replica counts as hydrated
/// once it reports the time of its leader's last tick, so this has to be well below a second.
const UNUSED_ADVANCE_EVERY: Duration = Duration::from_millis(500);

/// The tables of this node, as one process of a replica reads them.
pub(super) struct ReplicaTables {
    storage: Storage,
    listener: ShardListener,
    /// Whether the process has asked for the time since the task last checked.
    is_demanded: AtomicBool,
    demanded: Notify,
}

impl TableFeed for ReplicaTables {
    fn snapshot(
        &self,
        shard: ShardId,
        as_of: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError> {
        // In this order, so that no write falls between the snapshot and the first event.
        self.listener.add(shard);
        self.storage.snapshot(shard, as_of)
    }

    fn changes(
        &self,
        shard: ShardId,
        after: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError> {
        self.listener.add(shard);
        self.storage.changes(shard, after)
    }

    fn demand_time(&self) {
        if !self.is_demanded.swap(true, Ordering::AcqRel) {
            self.demanded.notify_one();
        }
    }
}

impl ReplicaTables {
    pub fn new(storage: &Storage) -> Arc<ReplicaTables> {
        Arc::new(ReplicaTables {
            listener: storage.listen_to_shards(),
            storage: storage.clone(),
            is_demanded: AtomicBool::new(false),
            demanded: Notify::new(),
        })
    }

    /// Passes on commits in log order, for ever. While the workers are far behind, commits wait in the
    /// listener's queue, where many are combined into one.
    pub async fn feed(self: Arc<Self>, replica: ReplicaHandle, clock: Arc<dyn Clock>) {
        let mut last_used = clock.now();
        loop {
            while replica.worker_queue_length() > ORDERS_MAX {
                clock.sleep(LOOK_AGAIN).await;
            }
            // Before the time is read, so that a later demand is not taken for one that has been met.
            let is_demanded = self.is_demanded.swap(false, Ordering::AcqRel);
            let (upper, has_writes) = self.pass_on(&replica);
            let now = clock.now();
            if is_demanded || has_writes || replica.needs_time() {
                last_used = now;
            }
            if now.since(last_used) >= IN_USE_FOR {
                tokio::select! {
                    biased;
                    () = self.listener.wait() => {}
                    () = self.demanded.notified() => {}
                    () = clock.sleep(UNUSED_ADVANCE_EVERY) => {}
                }
            }
            self.listener.wait_beyond(upper).await;
        }
    }

    /// Passes on all that has been published. Returns the upper, and whether there was more than time.
    pub fn pass_on(&self, replica: &ReplicaHandle) -> (Timestamp, bool) {
        let (events, upper) = self.listener.drain();
        for event in &events {
            replica.follow(event);
        }
        if events.last().is_none_or(|last| last.upper() < upper) {
            replica.tables_are_at(upper);
        }
        (upper, !events.is_empty())
    }
}

#[cfg(test)]
mod tests;
