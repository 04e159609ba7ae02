//! Rows that do not fit in memory.
//!
//! Each operator starts in memory, and moves on to disk when its buffer is full (see `memory`).
//! All that it writes are *runs*: sequences of rows, in pages of the query's one temporary file.
//!
//! | module | does | for |
//! |---|---|---|
//! | `spool` | keeps rows in their order | bindings, inputs of joins, the output of operators |
//! | `sort` | external merge sort | ORDER BY, grouping, consolidation, top-k, windows |
//! | `consolidator` | sorts rows and adds up their counts | callers that run no query |
//! | `join` | Grace hash join | inner joins and anti-joins |
//!
//! Operators with a key sort by it, and then handle one key at a time. Unlike partitioning by
//! hash, that needs no estimate of the size, and no second plan for skewed keys.

pub(super) mod consolidator;
pub(super) mod file;
pub(super) mod join;
pub(super) mod run;
pub(super) mod sort;
pub(super) mod spool;

use repr::SqlError;
use std::sync::Arc;

/// When and where a query spills.
pub struct Spill {
    /// The bytes that its buffers may hold together before they spill.
    pub threshold_bytes: usize,
    pub files: Arc<dyn TempFiles>,
}

/// Creates temporary files. A query asks for one at most, when it first spills.
pub trait TempFiles: Send + Sync {
    /// # Errors
    /// They become the query's error.
    fn create(&self) -> Result<Box<dyn TempFile>, SqlError>;
}

/// A file that is deleted when it is dropped. It need not detect damage.
pub trait TempFile: Send + Sync {
    /// Writes all bytes. The offset may be beyond the end of the file.
    ///
    /// # Errors
    /// They become the query's error.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), SqlError>;

    /// Fills the buffer with bytes that were written.
    ///
    /// # Errors
    /// They become the query's error.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), SqlError>;
}
