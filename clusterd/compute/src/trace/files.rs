//! The files of one dataflow on one worker.
//!
//! An error of the disk never becomes a row or an error row. The operator that has met it waits for
//! ever with its capability, and the worker ends the dataflow together with its importers.

use super::budget::ViewStorage;
use fault_injection::Bug;
use parts::{Block, Caching, Extent, NewFile, Part, Result, Sizes, Store};
use repr::{SqlError, SqlState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

pub struct DataflowFiles {
    storage: Arc<ViewStorage>,
    failure: OnceLock<SqlError>,
    /// Tells the worker to look for failures.
    has_news: Arc<AtomicBool>,
    is_closed: AtomicBool,
}

impl DataflowFiles {
    pub(super) fn new(storage: Arc<ViewStorage>, has_news: Arc<AtomicBool>) -> DataflowFiles {
        DataflowFiles {
            storage,
            failure: OnceLock::new(),
            has_news,
            is_closed: AtomicBool::new(false),
        }
    }

    pub(super) fn storage(&self) -> &ViewStorage {
        &self.storage
    }

    /// The first error.
    pub fn failure(&self) -> Option<&SqlError> {
        self.failure.get()
    }

    pub(super) fn fail(&self, error: SqlError) {
        if Bug::UnreadableBlockAsEmpty.is_active() {
            return;
        }
        self.failure.get_or_init(|| error);
        self.has_news.store(true, Ordering::Release);
    }

    /// Ends all writers at their next file. Snapshots can still be read.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

impl Store for DataflowFiles {
    /// Damage ends the dataflow that owns the block, whoever has read it.
    fn block(&self, part: &Part, extent: Extent, caching: Caching) -> Result<Arc<Block>> {
        self.storage
            .store()
            .block(part, extent, caching)
            .inspect_err(|error| {
                if error.sqlstate == SqlState::DATA_CORRUPTED {
                    self.fail(error.clone());
                }
            })
    }

    fn create(&self) -> Result<Box<dyn NewFile>> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(SqlError::new(
                SqlState::QUERY_CANCELED,
                "the dataflow has been dropped",
            ));
        }
        self.storage.store().create()
    }

    fn sizes(&self) -> Sizes {
        self.storage.store().sizes()
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        self.storage.store().spawn(work);
    }
}
