//! The seam between the format and the files.

use std::sync::Arc;

use repr::{SqlError, SqlState};

use crate::{Block, Extent, Part, PartId, Result};

/// Where parts are. All methods may block.
pub trait Store: Send + Sync {
    /// The result of [`Block::decode`] for these bytes of any intact copy.
    fn block(&self, part: &Part, extent: Extent, caching: Caching) -> Result<Arc<Block>>;

    fn create(&self) -> Result<Box<dyn NewFile>>;

    fn sizes(&self) -> Sizes;

    /// Reports that a scan of the content at one time has read this many entries in vain, because they
    /// cancel out. `part` belongs to one of its runs.
    fn note_skipped(&self, _part: PartId, _entries: u64) {}

    /// Runs long work so that the other tasks of this thread do not wait for it.
    fn blocking(&self, work: &mut dyn FnMut()) {
        work();
    }

    /// Runs work that may block on another thread.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

/// A part that is being written. It is removed if it is dropped.
pub trait NewFile: Send + Sync {
    fn id(&self) -> PartId;

    fn append(&mut self, bytes: &[u8]) -> Result<()>;

    /// Makes the file durable, and keeps it at least as long as there are clones of `part`.
    fn finish(self: Box<Self>, part: &Arc<Part>) -> Result<()>;
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Caching {
    #[default]
    Keep,
    /// The block will not be read again soon.
    Bypass,
}

/// Readers do not depend on these.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Before compression.
    pub block_bytes: usize,
    pub part_bytes: usize,
    /// The memory of the sorts of one load or flush.
    pub sort_bytes: usize,
    /// A scan of larger runs would only churn the cache.
    pub cached_scan_bytes: u64,
}

pub fn damaged(id: PartId) -> SqlError {
    SqlError::new(
        SqlState::DATA_CORRUPTED,
        format!("invalid block in file \"parts/{id}\""),
    )
}
