//! How far a session's COPY or load has come.

use super::Activity;
use protocol::monitoring::{CopyCommand, CopyReport, LoadPhase};
use repr::GlobalId;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The figures of a [`CopyReport`].
#[derive(Debug)]
pub struct CopyProgress {
    command: CopyCommand,
    pub bytes_processed: Counter,
    pub bytes_total: Counter,
    pub tuples_processed: Counter,
    pub tuples_excluded: Counter,
}

impl CopyProgress {
    pub(crate) fn report(&self) -> CopyReport {
        CopyReport {
            command: self.command,
            bytes_processed: self.bytes_processed.get(),
            bytes_total: self.bytes_total.get(),
            tuples_processed: self.tuples_processed.get(),
            tuples_excluded: self.tuples_excluded.get(),
        }
    }
}

/// Only its session writes it, so an addition needs no locked instruction.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    #[inline]
    pub fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    #[inline]
    pub fn add(&self, more: u64) {
        self.set(self.get().wrapping_add(more));
    }
}

impl Activity {
    /// Shows a COPY until the result is dropped.
    pub fn begin_copy(&self, command: CopyCommand) -> Arc<CopyProgress> {
        let progress = Arc::new(CopyProgress {
            command,
            bytes_processed: Counter::default(),
            bytes_total: Counter::default(),
            tuples_processed: Counter::default(),
            tuples_excluded: Counter::default(),
        });
        self.doing.lock().copy = Arc::downgrade(&progress);
        progress
    }

    /// Forgets the statement's last load, or its last attempt.
    pub fn reset_load(&self) {
        self.doing.lock().load = None;
    }

    /// Counts a chunk. A load is shown from its first one to the end of the statement.
    pub fn count_loaded(&self, table: GlobalId, rows: usize) {
        let mut doing = self.doing.lock();
        let load = doing.load.get_or_insert_default();
        load.table = Some(table);
        load.rows += rows as u64;
    }

    pub fn set_load_phase(&self, phase: LoadPhase) {
        self.doing.lock().load.get_or_insert_default().phase = phase;
    }
}
