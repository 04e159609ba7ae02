//! Disk space that the next snapshots need.
//!
//! Snapshots keep the log bounded, and a new snapshot is written while the old one still exists. So
//! the disk counts as low when the next snapshots would not fit. The space that is left then is for
//! commands that delete data, and for the snapshots that free its space.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The space that the next snapshot of one group needs.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSpace {
    bytes: AtomicU64,
    /// Bytes of the snapshot in progress that are already on disk.
    written: AtomicU64,
}

impl SnapshotSpace {
    /// Sets the size of the next snapshot.
    pub fn set(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Notes how much of a snapshot has been written; 0 once it is finished or given up.
    pub fn set_written(&self, bytes: u64) {
        self.written.store(bytes, Ordering::Relaxed);
    }

    fn missing(&self) -> u64 {
        let written = self.written.load(Ordering::Relaxed);
        self.bytes().saturating_sub(written)
    }
}

/// The needs of all groups.
#[derive(Debug, Default)]
pub(super) struct SnapshotSpaces {
    groups: Mutex<Vec<Weak<SnapshotSpace>>>,
}

impl SnapshotSpaces {
    /// Adds a group. It counts for as long as the result is held.
    pub fn add(&self) -> Arc<SnapshotSpace> {
        let space = Arc::new(SnapshotSpace::default());
        let mut groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        groups.retain(|space| space.strong_count() > 0);
        groups.push(Arc::downgrade(&space));
        space
    }

    /// Bytes that the next snapshots still need.
    pub fn missing(&self) -> u64 {
        let groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let spaces = groups.iter().filter_map(Weak::upgrade);
        spaces.map(|space| space.missing()).sum()
    }
}
