//! Notices a write or sync of the log that does not return.
//!
//! The watchdog is a thread, because a thread of the runtime may be the one that hangs (see
//! [`super::writer`]). If the runtime's other threads are asleep then, none of them looks at sockets
//! and timers until a task wakes it. The watchdog spawns that task, so that the node can still hand
//! over its leaderships and report the fault.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use host::{Host, Instant, metrics};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A write that takes this long is logged.
const WARN_AFTER: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct DiskWatchdog {
    /// When the current write began, in nanoseconds of the host's clock; 0: there is none.
    writing_since_nanos: AtomicU64,
    is_stopped: Mutex<bool>,
    stopped: Condvar,
}

impl DiskWatchdog {
    pub fn begin_write(&self, now: Instant) {
        self.writing_since_nanos.store(now.as_nanos(), Relaxed);
    }

    pub fn end_write(&self) {
        self.writing_since_nanos.store(0, Relaxed);
    }

    /// The duration of the current write so far.
    pub fn waited(&self, now: Instant) -> Duration {
        match self.writing_since_nanos.load(Relaxed) {
            0 => Duration::ZERO,
            nanos => now.since(Instant::from_nanos(nanos)),
        }
    }

    /// Runs until [`DiskWatchdog::stop`].
    pub fn run(&self, host: &Host) {
        let gauge = metrics::gauge_f64(
            "clusterd_wal_disk_wait_seconds",
            "How long the log has been waiting for its current write or sync",
        );
        let mut before = Duration::ZERO;
        while self.pause() {
            let waited = self.waited(host.clock.now());
            gauge.set(waited.as_secs_f64());
            if !waited.is_zero() {
                drop(host.spawn.spawn("wal-watchdog", Box::pin(async {})));
            }
            match (before >= WARN_AFTER, waited >= WARN_AFTER) {
                (false, true) => {
                    tracing::warn!(?waited, "the disk does not complete a write of the log")
                }
                (true, false) => {
                    tracing::info!(waited = ?before, "the disk has completed the write")
                }
                (false, false) | (true, true) => {}
            }
            before = waited;
        }
    }

    pub fn stop(&self) {
        *self
            .is_stopped
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = true;
        self.stopped.notify_one();
    }

    /// Waits for the next check. False: the watchdog was stopped.
    fn pause(&self) -> bool {
        let is_stopped = self
            .is_stopped
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let woken = self
            .stopped
            .wait_timeout_while(is_stopped, CHECK_EVERY, |is| !*is);
        woken.is_ok_and(|(is_stopped, _)| !*is_stopped)
    }
}
