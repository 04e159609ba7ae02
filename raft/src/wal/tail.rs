//! The end of the log, as read at start-up.
//!
//! A readable batch may not be on disk: after a failed sync the kernel keeps the bytes in memory
//! and treats them as written. A batch that is followed by another one was synced. The last one may
//! not have been, so a start writes it again before anything relies on it.
//!
//! The batch is written to a new segment. The new segment replaces the last one if that has no
//! other batch; otherwise the batch is cut off there once the new segment is durable. Writing the
//! same bytes in place is not enough: after a failed write to preallocated blocks, ext4 lets a
//! later one succeed, but does not record that the blocks hold data, and they read as zeros after a
//! power loss. In a new segment, the remains of a torn batch cannot be taken for part of a later
//! one either.

use bytes::Bytes;

use super::format::{BatchHeader, HEADER_BYTES};
use super::segment::Segment;

/// Where the log ends.
pub(super) struct Tail {
    pub wal_id: u64,
    /// All written segments, oldest first.
    pub segments: Vec<Segment>,
    /// Stream offset in the last segment.
    pub at: usize,
    /// Number of the next batch.
    pub next_batch: u64,
    /// CRC of the last batch's body.
    pub chain: u32,
    /// The last batch; `None` if the log is new.
    pub last: Option<LastBatch>,
}

/// The last batch of a log.
pub(super) struct LastBatch {
    /// The segment that it was read from.
    pub segment: u64,
    pub header: BatchHeader,
    pub body: Bytes,
}

impl LastBatch {
    /// Whether its segment has no other batch.
    pub fn is_alone(&self) -> bool {
        self.header.synced == HEADER_BYTES as u64
    }
}

impl Tail {
    /// The end of a log that has one empty segment.
    pub fn empty(wal_id: u64, segment: Segment) -> Tail {
        Tail {
            wal_id,
            segments: vec![segment],
            at: 0,
            next_batch: 1,
            chain: 0,
            last: None,
        }
    }
}
