//! A batch of a trace, which is either in memory or on disk.

use super::batch::{BatchBuilder, RowBatch, SortedMerger};
use super::stored::StoredBatch;
use crate::data::types::T;
use differential_dataflow::trace::{Batch, BatchReader, Description, Merger};
use std::sync::Arc;
use timely::progress::frontier::{Antichain, AntichainRef};

#[derive(Clone)]
pub enum TraceBatch {
    Memory(RowBatch),
    Disk(Arc<StoredBatch>),
}

impl TraceBatch {
    #[inline]
    pub fn in_memory(&self) -> Option<&RowBatch> {
        match self {
            TraceBatch::Memory(batch) => Some(batch),
            TraceBatch::Disk(_) => None,
        }
    }

    pub fn into_memory(self) -> Option<RowBatch> {
        match self {
            TraceBatch::Memory(batch) => Some(batch),
            TraceBatch::Disk(_) => None,
        }
    }

    pub fn on_disk(&self) -> Option<&StoredBatch> {
        match self {
            TraceBatch::Memory(_) => None,
            TraceBatch::Disk(batch) => Some(batch),
        }
    }

    pub fn is_on_disk(&self) -> bool {
        self.on_disk().is_some()
    }

    pub fn heap_bytes(&self) -> usize {
        self.in_memory().map_or(0, |batch| batch.heap_bytes())
    }

    /// The memory that the batch takes, or would take if it were loaded.
    pub fn loaded_bytes(&self) -> usize {
        self.on_disk()
            .map_or_else(|| self.heap_bytes(), StoredBatch::loaded_bytes)
    }

    /// The number of updates with a negative difference.
    pub fn retractions(&self) -> usize {
        match self {
            TraceBatch::Memory(batch) => batch.retractions(),
            TraceBatch::Disk(batch) => batch.retractions(),
        }
    }
}

impl BatchReader for TraceBatch {
    type Time = T;

    #[inline]
    fn len(&self) -> usize {
        match self {
            TraceBatch::Memory(batch) => batch.len(),
            TraceBatch::Disk(batch) => batch.len(),
        }
    }

    #[inline]
    fn description(&self) -> &Description<T> {
        match self {
            TraceBatch::Memory(batch) => batch.description(),
            TraceBatch::Disk(batch) => batch.description(),
        }
    }
}

impl Batch for TraceBatch {
    type Merger = SortedMerger;

    fn empty(lower: Antichain<T>, upper: Antichain<T>) -> Self {
        let description = Description::new(lower, upper, Antichain::from_elem(0));
        TraceBatch::Memory(BatchBuilder::default().done(description))
    }
}

impl Merger<TraceBatch> for SortedMerger {
    fn new(first: &TraceBatch, second: &TraceBatch, since: AntichainRef<'_, T>) -> Self {
        SortedMerger::across(mergeable(first), mergeable(second), since)
    }

    fn work(&mut self, first: &TraceBatch, second: &TraceBatch, fuel: &mut isize) {
        SortedMerger::work(self, mergeable(first), mergeable(second), fuel);
    }

    fn done(self) -> TraceBatch {
        TraceBatch::Memory(SortedMerger::done(self))
    }
}

fn mergeable(batch: &TraceBatch) -> &RowBatch {
    batch
        .in_memory()
        .expect("a worker merges only batches in memory")
}
