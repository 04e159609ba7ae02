//! Batches and traces: the sorted updates that dataflows keep, in memory or on disk.
//!
//! A [`batcher::Batcher`] sorts updates into a [`TraceBatch`], and a [`RowSpine`] keeps and merges such
//! batches. Both move their updates to disk when the worker exceeds its [`budget`]. Cursors exist only
//! for batches in memory, because they can neither wait nor fail: an operator gets the part of a trace
//! that it needs as [`chunks`], which another thread reads.

pub mod batch;
pub mod batcher;
pub mod budget;
pub mod chunks;
pub mod cursor;
pub mod exert;
pub mod files;
pub mod footprint;
mod form;
mod job_queue;
pub mod key_reader;
mod located_keys;
pub mod merged;
pub mod registry;
pub mod resources;
pub mod spine;
pub mod stored;
pub mod usage_changes;

pub use batch::RowBatch;
use differential_dataflow::operators::arrange::{Arranged, TraceAgent};

pub use form::{BatchReader, BatchSpan, TraceBatch};
pub use spine::RowSpine;

pub type RowTrace = TraceAgent<RowSpine>;
pub type RowArranged<'s> = Arranged<'s, RowTrace>;

/// The batches of a trace that have updates. Differential's `map_spans` would copy each description.
pub fn batches_of(trace: &RowTrace) -> Vec<TraceBatch> {
    trace
        .trace_box_unstable()
        .borrow()
        .trace()
        .batches_with_updates()
}
