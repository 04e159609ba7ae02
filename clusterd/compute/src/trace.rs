//! Batches and traces: the sorted updates that dataflows keep.

pub mod batch;
pub mod batcher;
pub mod exert;
pub mod footprint;
pub mod spine;

pub use batch::RowBatch;
use differential_dataflow::operators::arrange::{Arranged, TraceAgent};
pub use spine::RowSpine;

pub type RowTrace = TraceAgent<RowSpine>;
pub type RowArranged<'s> = Arranged<'s, RowTrace>;
