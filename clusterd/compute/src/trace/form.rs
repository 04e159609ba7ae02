//! A batch of a trace, which is either in memory or on disk.

use super::batch::{BatchBuilder, RowBatch, SortedBatch, SortedMerger};
use super::stored::StoredBatch;
use crate::data::types::T;
use crate::pace;
use differential_dataflow::lattice::Lattice;
use differential_dataflow::trace::{Description, Span};
use std::sync::Arc;
use timely::PartialOrder;
use timely::progress::frontier::{Antichain, AntichainRef};

/// Freeing the inputs of a smaller merge takes less time than a turn of the worker for it.
const FREED_AT_ONCE_BYTES: usize = 1 << 20;

/// The size and the times of a batch, wherever its updates are.
pub trait BatchReader {
    /// The number of updates.
    fn len(&self) -> usize;

    fn description(&self) -> &Description<T>;

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lower(&self) -> &Antichain<T> {
        self.description().lower()
    }

    fn upper(&self) -> &Antichain<T> {
        self.description().upper()
    }
}

/// A batch as differential's traces and streams of arrangements carry it.
pub type BatchSpan = Span<T, TraceBatch>;

#[derive(Clone)]
pub enum TraceBatch {
    Memory(RowBatch),
    Disk(Arc<StoredBatch>),
}

impl TraceBatch {
    pub fn empty(lower: Antichain<T>, upper: Antichain<T>) -> TraceBatch {
        BatchSpan::empty(lower, upper).into()
    }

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

    /// Whether the batch may have keys from `start` up to and including `end`. Reads no file.
    pub fn reaches(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        match self {
            TraceBatch::Memory(batch) => batch.reaches(start, end),
            TraceBatch::Disk(batch) => parts::reaches(batch.run(), start, end),
        }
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

impl From<TraceBatch> for BatchSpan {
    fn from(batch: TraceBatch) -> BatchSpan {
        Span::new(
            batch.description().clone(),
            (!batch.is_empty()).then_some(batch),
        )
    }
}

impl From<BatchSpan> for TraceBatch {
    fn from(Span { desc, inner }: BatchSpan) -> TraceBatch {
        inner.unwrap_or_else(|| TraceBatch::Memory(BatchBuilder::default().done(desc)))
    }
}

/// A merge of neighbouring batches in memory, the oldest first.
pub struct Merging {
    inputs: Vec<TraceBatch>,
    merger: SortedMerger,
    description: Description<T>,
}

impl Merging {
    pub fn new(inputs: Vec<TraceBatch>, frontier: AntichainRef<'_, T>) -> Merging {
        assert!(
            inputs.is_sorted_by(|a, b| PartialOrder::less_equal(a.upper(), b.lower())),
            "the oldest batch is first"
        );
        let since = inputs.iter().fold(frontier.to_owned(), |since, input| {
            since.join(input.description().since())
        });
        // After an empty frontier, times need not be distinguished any more.
        let merger = SortedMerger::new(
            &in_memory(&inputs),
            since.first().copied().unwrap_or(T::MAX),
        );
        let (lower, upper) = (inputs[0].lower(), inputs[inputs.len() - 1].upper());
        Merging {
            description: Description::new(lower.clone(), upper.clone(), since),
            merger,
            inputs,
        }
    }

    pub fn inputs(&self) -> &[TraceBatch] {
        &self.inputs
    }

    /// Of the inputs and of the batch under construction.
    pub fn heap_bytes(&self) -> usize {
        self.merger.heap_bytes()
            + self
                .inputs
                .iter()
                .map(TraceBatch::heap_bytes)
                .sum::<usize>()
    }

    /// See [`SortedMerger::work`].
    pub fn resume_work(&mut self, updates_max: usize) -> bool {
        self.merger.work(&in_memory(&self.inputs), updates_max)
    }

    pub fn done(self) -> TraceBatch {
        if self.heap_bytes() > FREED_AT_ONCE_BYTES {
            pace::discard(self.inputs);
        }
        TraceBatch::Memory(RowBatch::new(self.merger.done(self.description)))
    }
}

fn in_memory(batches: &[TraceBatch]) -> Vec<&SortedBatch> {
    batches
        .iter()
        .map(|batch| {
            &**batch
                .in_memory()
                .expect("a worker merges only batches in memory")
        })
        .collect()
}
