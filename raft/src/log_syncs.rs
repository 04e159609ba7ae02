//! Counts the writes of a group's log, so that a heartbeat can wait until those before it are durable.
//!
//! A leader takes an append for lost when a later heartbeat is answered first. openraft would answer
//! heartbeats while earlier entries are still being synced.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct LogSyncs {
    begun: AtomicU64,
    /// Writes end in the order in which they begin.
    ended: watch::Sender<u64>,
}

impl LogSyncs {
    /// Notes that a write begins. Returns the function to call when it has ended.
    pub fn begin(&self) -> impl FnOnce() + Send + use<> {
        let (number, ended) = (
            self.begun.fetch_add(1, Ordering::Relaxed) + 1,
            self.ended.clone(),
        );
        move || ended.send_modify(|last| *last = number.max(*last))
    }

    /// Waits for the writes that have begun so far.
    pub async fn wait(&self) {
        let begun = self.begun.load(Ordering::Relaxed);
        // The channel stays open, because `self` has a sender.
        _ = self
            .ended
            .subscribe()
            .wait_for(|ended| *ended >= begun)
            .await;
    }
}
