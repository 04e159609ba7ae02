//! Snapshots: an arrangement at one timestamp, read on the caller's thread.
//!
//! Batches are immutable. So a worker only checks that an export can be read at a timestamp, and
//! hands out its batches. The reader merges those of all workers. It needs no hold from then on, and
//! delays no dataflow however long it reads.
//!
//! A snapshot keeps its batches in memory even after the workers have merged them. A reader
//! that keeps one beyond its statement has to count [`Snapshot::heap_bytes`].

mod answer;
mod disk;
mod layout;
mod merge;
mod pieces;
mod span;
#[cfg(test)]
mod tests;

use crate::data::shape::Shape;
use crate::data::types::T;
use crate::trace::BatchReader;
use crate::trace::batch::SortedBatch;
use crate::trace::{RowBatch, TraceBatch};
use fault_injection::Bug;
pub use layout::RowLayout;
use merge::{Merge, Run};
use plan::ScalarExpr;
use repr::{Datum, Diff, Row, RowRef, SqlError};
use smallvec::SmallVec;
use span::Span;
use std::ops::Bound;
use std::sync::{Arc, Weak};

/// To free a batch of this size takes long enough to delay the other tasks of a reader's thread.
const LARGE_BATCH_BYTES: usize = 1 << 20;

/// Bounds on the values of the first key columns, in SQL order. NULL is the greatest value. The
/// datums must have the types of the columns.
pub type Range<'a> = (Bound<&'a [Datum<'a>]>, Bound<&'a [Datum<'a>]>);

/// The rows that one process has of an export at one timestamp.
///
/// Readers pass a function `see`. It gets each distinct row once, in the relation's own column order
/// and with its positive multiplicity, and returns false to stop. A read fails if it meets a row
/// whose multiplicity is negative or too large, or a file that cannot be read.
#[derive(Clone)]
pub struct Snapshot {
    ts: T,
    shape: Shape,
    /// Not empty, and in the order of the workers.
    workers: Arc<[Arc<WorkerBatches>]>,
}

/// The batches that one worker has of an export.
pub struct WorkerBatches {
    /// The worker's number within its process.
    worker: usize,
    layout: Arc<RowLayout>,
    batches: Vec<TraceBatch>,
    owner: Weak<dyn BatchOwner>,
}

/// The worker whose batches a snapshot has.
pub trait BatchOwner: Send + Sync {
    /// Leaves it to the worker to free these batches, unless it has ended.
    fn return_batches(&self, batches: Vec<SortedBatch>);
}

/// Workers or batches; mostly few.
type ShortList<I> = SmallVec<I, 8>;

impl Snapshot {
    pub(crate) fn new(ts: T, shape: Shape, workers: &mut [Arc<WorkerBatches>]) -> Snapshot {
        assert!(!workers.is_empty(), "some worker has checked for errors");
        workers.sort_unstable_by_key(|of| of.worker);
        let workers = Arc::from(&*workers);
        Snapshot { ts, shape, workers }
    }

    /// The expressions over the relation's columns by which the rows are sorted.
    pub fn key(&self) -> &[ScalarExpr] {
        self.layout().key()
    }

    /// The number of the relation's columns.
    pub fn arity(&self) -> usize {
        self.layout().arity()
    }

    /// The memory that the snapshot keeps alone once the workers have replaced all its batches.
    pub fn heap_bytes(&self) -> usize {
        let batches = self.workers.iter().flat_map(|of| &of.batches);
        batches.map(|batch| batch.heap_bytes()).sum()
    }

    /// Estimates the number of distinct rows. It is 0 only if there is none.
    pub fn rows(&self) -> u64 {
        let (mut updates, mut retractions) = (0, 0);
        for batch in self.trace_batches(None) {
            updates += batch.len();
            retractions += batch.retractions();
        }
        // Most retractions cancel one insertion, but perhaps after the timestamp.
        let rows = updates.saturating_sub(2 * retractions).max(1);
        rows.min(self.stored_values()) as u64
    }

    /// Estimates the number of distinct rows in a range. It is 0 only if there is none.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn estimate(&self, range: &Range<'_>) -> Result<u64, SqlError> {
        let span = Span::new(range);
        let runs = self.batches().filter_map(|batch| span.run_in(batch));
        let stored = runs.map(|run| run.len() as u64).sum::<u64>() + self.count_on_disk(&span)?;
        let all = self.stored_values().max(1);
        Ok((u128::from(stored) * u128::from(self.rows())).div_ceil(all as u128) as u64)
    }

    /// Shows the rows of a range in the order of their keys, and those of one key in the order of
    /// their packed bytes. `backwards` reverses both.
    ///
    /// `go_on` is called now and then, also among deleted rows. If it returns false, the scan ends
    /// early and without an error.
    ///
    /// # Errors
    /// See [`Snapshot`].
    pub fn scan(
        &self,
        range: &Range<'_>,
        backwards: bool,
        go_on: &dyn Fn() -> bool,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<(), SqlError> {
        self.show_span(None, &Span::new(range), backwards, go_on, &mut see)
            .map(drop)
    }

    /// Shows the rows whose first key columns equal these values, in the order of a scan.
    ///
    /// # Errors
    /// See [`Snapshot`].
    pub fn find(
        &self,
        key: &[Datum<'_>],
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<(), SqlError> {
        // Values that are equal but not identical, such as 1.0 and 1.00, have different owners.
        let is_one_key =
            key.len() == self.key().len() && key.iter().all(|datum| sort_key::is_decodable(*datum));
        let has_one_owner = self.workers.len() > 1 && is_one_key;
        let hashed = if Bug::ReaderHashDiffers.is_active() {
            &[]
        } else {
            key
        };
        let owner = has_one_owner.then(|| self.shape.local_worker_of(Row::pack(hashed).as_ref()));
        self.show_span(
            owner,
            &Span::equal(key, is_one_key),
            false,
            &|| true,
            &mut see,
        )
        .map(drop)
    }

    /// Shows the rows that one worker or all have in a span; returns whether it has reached their end.
    fn show_span(
        &self,
        worker: Option<usize>,
        span: &Span,
        backwards: bool,
        go_on: &dyn Fn() -> bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<bool, SqlError> {
        if self.is_on_disk() {
            return self.show_from_disk(worker, span, backwards, go_on, see);
        }
        let batches = self.trace_batches(worker).filter_map(TraceBatch::in_memory);
        self.show(
            batches.filter_map(|batch| span.run_in(batch)),
            backwards,
            go_on,
            see,
        )
    }

    /// Shows the rows of the runs; returns whether it has reached their end.
    fn show<'a>(
        &'a self,
        runs: impl Iterator<Item = Run<'a>>,
        backwards: bool,
        go_on: &dyn Fn() -> bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<bool, SqlError> {
        Merge::new(runs, backwards).show(self.ts, self.layout(), go_on, see)
    }

    fn layout(&self) -> &RowLayout {
        &self.workers[0].layout
    }

    /// The batches that are in memory.
    fn batches(&self) -> impl Iterator<Item = &SortedBatch> {
        self.workers.iter().flat_map(|of| of.in_memory(self.ts))
    }

    /// The batches of one worker, or of all.
    fn trace_batches(&self, worker: Option<usize>) -> impl Iterator<Item = &TraceBatch> {
        let workers = self.workers.iter();
        let workers = workers.filter(move |of| worker.is_none_or(|worker| worker == of.worker));
        workers.flat_map(|of| of.up_to(self.ts))
    }
}

impl WorkerBatches {
    pub fn new(
        worker: usize,
        layout: Arc<RowLayout>,
        batches: Vec<TraceBatch>,
        owner: Weak<dyn BatchOwner>,
    ) -> WorkerBatches {
        WorkerBatches {
            worker,
            layout,
            batches,
            owner,
        }
    }

    /// The batches that may have updates up to `ts`.
    fn up_to(&self, ts: T) -> impl Iterator<Item = &TraceBatch> {
        self.batches
            .iter()
            .filter(move |batch| batch.lower().less_equal(&ts))
    }

    /// Those of them that are in memory.
    fn in_memory(&self, ts: T) -> impl Iterator<Item = &SortedBatch> {
        self.up_to(ts)
            .filter_map(|batch| Some(&**batch.in_memory()?))
    }
}

/// Returns large batches that the trace no longer has to the worker, which frees them in its own
/// turns.
impl Drop for WorkerBatches {
    fn drop(&mut self) {
        let unused = self
            .batches
            .drain(..)
            .filter_map(TraceBatch::into_memory)
            .filter_map(RowBatch::into_inner);
        let large: Vec<_> =
            (unused.filter(|batch| batch.heap_bytes() >= LARGE_BATCH_BYTES)).collect();
        if !large.is_empty()
            && let Some(owner) = self.owner.upgrade()
        {
            owner.return_batches(large);
        }
    }
}
