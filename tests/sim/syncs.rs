//! Slow and hanging syncs.
//!
//! A sync blocks its thread, and a simulation has only one. So the tasks that sync wait before
//! they touch the disk: the log's writer, and the work on snapshots and parts.

use host::{BoxFuture, Clock, Instant};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The names of the blocking work that syncs files.
const SYNCING_WORK: [&str; 4] = ["raft-snapshot", "raft-received", "raft-install", "parts"];
/// A delay that is longer than any simulation.
pub const HANG: Duration = Duration::from_secs(1 << 30);

/// The delay of one node's syncs. Clones share it, and it outlasts a crash.
///
/// It is also the clock of the node's log, whose writer sleeps for the duration of each sync.
#[derive(Clone)]
pub struct Syncs {
    clock: Arc<dyn Clock>,
    delay: watch::Sender<Duration>,
}

impl Syncs {
    pub fn new(clock: Arc<dyn Clock>) -> Syncs {
        Syncs {
            clock,
            delay: watch::Sender::default(),
        }
    }

    /// Sets the delay, also for the syncs that are waiting. Returns the former one.
    pub fn set_delay(&self, delay: Duration) -> Duration {
        self.delay.send_replace(delay)
    }

    /// Waits for the delay, if the blocking work of this name syncs.
    pub async fn before_work(&self, name: &str) {
        if SYNCING_WORK.contains(&name) {
            self.wait().await;
        }
    }

    async fn wait(&self) {
        let (began, mut delay) = (self.clock.now(), self.delay.subscribe());
        loop {
            let left = (began + *delay.borrow_and_update()).since(self.clock.now());
            if left.is_zero()
                || host::within(&*self.clock, left, delay.changed())
                    .await
                    .is_none()
            {
                return;
            }
        }
    }
}

impl Clock for Syncs {
    fn wall_us(&self) -> u64 {
        self.clock.wall_us()
    }

    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let (syncs, sleep) = (self.clone(), self.clock.sleep(duration));
        Box::pin(async move {
            sleep.await;
            syncs.wait().await;
        })
    }
}
