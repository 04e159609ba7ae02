//! When a snapshot is due, and writing it to a disk that may be full.

use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Instant;
use host::metrics::Histogram;
use openraft::type_config::alias::SnapshotOf;
use openraft::{RaftSnapshotBuilder, Snapshot};

use super::{Inner, Shared, SnapshotWriter, blocking};
use crate::GroupConfig;
use crate::error::SnapshotError;
use crate::snapshot::SnapshotFile;
use crate::terms::Terms;
use crate::types::{SnapshotMeta, Types};
use crate::wal::SnapshotSpace;

/// The size of the state is measured again after this time.
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// The state's size is also measured again after this much log.
const MEASURE_LOG_BYTES: u64 = 1 << 20;
/// On a full disk, snapshots may take one part in this many of the time.
pub(crate) const LOW_DISK_SHARE: u32 = 20;
/// While a snapshot waits for disk space, free space is checked this many times per
/// [`GroupConfig::relieve_interval`].
const ROOM_CHECKS: u32 = 5;
/// A state may measure up to this many times the size of its snapshot, which leaves out history
/// that nobody reads any more.
const OVERESTIMATE_MAX: u64 = 4;

/// Decides when the next snapshot is due.
#[derive(Default)]
pub(super) struct Due {
    /// Cost of the log applied since the last snapshot, see [`crate::config::replay_cost`].
    log: u64,
    /// Size of the state at the last snapshot.
    cut_bytes: u64,
    /// Size of the state at the last measurement.
    bytes: u64,
    measured: Option<Instant>,
    log_since_measured: u64,
}

impl Due {
    /// Counts applied log. `measure` returns the current size of the state.
    pub fn applied(&mut self, cost: u64, now: Instant, measure: impl FnOnce() -> u64) {
        self.log += cost;
        self.log_since_measured += cost;
        let is_recent = |at: Instant| now.since(at) < MEASURE_EVERY;
        if self.log_since_measured < MEASURE_LOG_BYTES && self.measured.is_some_and(is_recent) {
            return;
        }
        (self.measured, self.log_since_measured) = (Some(now), 0);
        self.bytes = measure();
    }

    /// A snapshot was taken, or installed.
    pub fn cut(&mut self, bytes: u64) {
        (self.log, self.cut_bytes, self.bytes) = (0, bytes, bytes);
    }

    /// Whether the next snapshot is due, the last one being a file of `file_bytes`: there is much
    /// log since, or most of what the file holds has been deleted.
    pub fn is_due(&self, config: &GroupConfig, file_bytes: u64) -> bool {
        let shrunk = 2 * self.bytes + config.snapshot_log_bytes;
        self.log >= config.snapshot_due_at(file_bytes) || shrunk <= self.cut_bytes.min(file_bytes)
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// About how much disk space a snapshot would free, in log and in deleted rows.
    pub fn relief(&self) -> u64 {
        self.log + self.cut_bytes.saturating_sub(self.bytes)
    }
}

/// Writes one snapshot. Each attempt takes the current state again: data deleted meanwhile helps
/// the next attempt to fit.
#[derive(Clone)]
pub(crate) struct Builder {
    pub(super) shared: Arc<Shared>,
    pub(super) inner: Arc<Mutex<Inner>>,
    pub(super) pause_seconds: Histogram,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, SnapshotFile>> {
        let clock = self.shared.host.clock.clone();
        let mut is_told = false;
        loop {
            let (before, builder) = (clock.now(), self.clone());
            let write = move || builder.write();
            let error = match blocking(&self.shared.host, "raft-snapshot", write).await {
                Ok(file) => {
                    return Ok(Snapshot {
                        meta: file.meta.clone(),
                        snapshot: file,
                    });
                }
                Err(error) => error,
            };
            // openraft does not stop this task when the group is shut down.
            if self.shared.stopped.load(Ordering::Relaxed) {
                return Err(error);
            }
            // Stopping the group for lack of space would make matters worse: without a snapshot the
            // log stays, and grows.
            if !std::mem::replace(&mut is_told, true) {
                tracing::warn!(%error, "cannot write a snapshot; retrying until it succeeds");
            }
            self.pause(clock.now() - before).await;
        }
    }
}

impl Builder {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits before the next attempt, in proportion to the time that the last one took, but no
    /// longer than until there is space.
    async fn pause(&self, took: Duration) {
        let (clock, least) = (&self.shared.host.clock, self.shared.config.relieve_interval);
        let end = clock.now() + least.max(took * LOW_DISK_SHARE);
        let had_space = self.free_bytes() >= self.shared.snapshot_space.bytes();
        while clock.now() < end && !self.shared.stopped.load(Ordering::Relaxed) {
            clock.sleep(least / ROOM_CHECKS).await;
            if !had_space && self.free_bytes() >= self.shared.snapshot_space.bytes() {
                return;
            }
        }
    }

    fn free_bytes(&self) -> u64 {
        self.shared.snapshots.free_bytes().unwrap_or(u64::MAX)
    }

    fn cut(&self) -> Result<(SnapshotMeta, Terms, Box<dyn SnapshotWriter>), SnapshotError> {
        let (clock, free) = (&self.shared.host.clock, self.free_bytes());
        let mut inner = self.lock();
        let before = clock.now();
        let bytes = inner.state.snapshot_bytes();
        self.shared.snapshot_space.set(bytes);
        if free < bytes / OVERESTIMATE_MAX {
            return Err(self.shared.snapshots.no_room());
        }
        let content = inner.state.snapshot();
        let meta = SnapshotMeta {
            last_log_id: inner.last,
            last_membership: inner.membership.clone(),
        };
        // The flag is set once all members can read terms.
        let terms = if self.shared.disk_check.open.load(Ordering::SeqCst) {
            self.shared.terms.lock().clone()
        } else {
            Terms::default()
        };
        inner.due.cut(bytes);
        drop(inner);
        let pause = clock.now() - before;
        self.pause_seconds.observe(pause.as_secs_f64());
        Ok((meta, terms, content))
    }

    fn write(&self) -> Result<SnapshotFile, SnapshotError> {
        let shared = &*self.shared;
        let (meta, terms, content) = self.cut()?;
        let before = shared.host.clock.now();
        let file = shared.snapshots.write(&meta, &terms, &mut |out| {
            content.write(&mut Counted {
                out,
                bytes: 0,
                snapshot_space: &shared.snapshot_space,
            })
        });
        shared.snapshot_space.set_written(0);
        let file = file?;
        let took = shared.host.clock.now() - before;
        let nanos = took.as_nanos() as u64;
        shared.snapshot_nanos.store(nanos, Ordering::Relaxed);
        let (group, bytes) = (shared.config.group.0, file.file_bytes);
        let mut inner = self.lock();
        let newer = inner.current.as_ref();
        // A newer one may have come from the leader meanwhile.
        let newer = newer.is_some_and(|newer| newer.meta.last_log_id > file.meta.last_log_id);
        if !newer {
            inner.current = Some(file.clone());
        }
        shared.snapshot.send_replace(inner.snapshot_last());
        drop(inner);
        tracing::info!(group, bytes, "wrote a snapshot");
        Ok(file)
    }
}

/// Reports how much of a snapshot has been written.
struct Counted<'a> {
    out: &'a mut dyn Write,
    bytes: u64,
    snapshot_space: &'a SnapshotSpace,
}

impl Write for Counted<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n = self.out.write(bytes)?;
        self.bytes += n as u64;
        self.snapshot_space.set_written(self.bytes);
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ENV_GROUP, GroupClass};

    #[test]
    fn a_snapshot_of_what_has_gone_since_is_written_anew() {
        let config = GroupConfig {
            snapshot_log_bytes: 100,
            ..GroupConfig::new(ENV_GROUP, 1, GroupClass::Env, "/s")
        };
        let mut due = Due::default();
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        due.cut(5000);
        due.applied(10, at(1), || 2500);
        assert!(!due.is_due(&config, 5000), "half of it is still there");
        assert_eq!(due.relief(), 2510);
        due.applied(10, at(1), || unreachable!("it was just measured"));
        due.applied(10, at(2), || 1000);
        assert!(due.is_due(&config, 5000));
        assert!(!due.is_due(&config, 2000), "the file never held it");
        due.cut(1000);
        due.applied(10, at(3), || 1000);
        assert!(!due.is_due(&config, 5000), "it is as small as it gets");
    }
}
