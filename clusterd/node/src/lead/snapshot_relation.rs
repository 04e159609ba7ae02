//! A snapshot of an arrangement as an input of the batch executor.

use batch_executor::{
    Check, Index, Next, OpenIndex, OpenedIndex, Parts, Relations, RowSink, Span, feed,
};
use compute::Snapshot;
use repr::error::Result;
use repr::{GlobalId, RowRef};
use std::borrow::Cow;
use std::cell::Cell;
use std::ops::{Bound, Range};

/// Every id stands for the snapshot's rows.
#[derive(Clone, Copy)]
pub struct SnapshotRelation<'a> {
    snapshot: &'a Snapshot,
    /// Called among deleted rows, where the executor sees no row and so makes no check of its own.
    check: Check<'a>,
}

impl<'a> SnapshotRelation<'a> {
    pub fn new(snapshot: &'a Snapshot, check: Check<'a>) -> Self {
        SnapshotRelation { snapshot, check }
    }

    /// `None` if threads cannot divide the rows among them.
    pub fn pieces(self) -> Option<Box<dyn Parts + 'a>> {
        (!self.snapshot.is_on_disk()).then(|| Box::new(SnapshotPieces(self.snapshot)) as _)
    }

    fn scan_range(
        &self,
        range: &compute::Range<'_>,
        backwards: bool,
        sink: RowSink<'_>,
    ) -> Result<Next> {
        let stopped = Cell::new(None);
        let go_on = || {
            (self.check)()
                .map_err(|error| stopped.set(Some(error)))
                .is_ok()
        };
        let next = feed(sink, |see| {
            self.snapshot.scan(range, backwards, &go_on, see)
        });
        stopped.take().map_or(next, Err)
    }
}

impl Relations for SnapshotRelation<'_> {
    fn size(&self, _: GlobalId) -> Result<u64> {
        Ok(self.snapshot.rows())
    }

    fn scan(&self, _: GlobalId, sink: RowSink<'_>) -> Result<Next> {
        self.scan_range(&(Bound::Unbounded, Bound::Unbounded), false, sink)
    }

    fn parts<'a>(&'a self, _: GlobalId) -> Result<Option<Box<dyn Parts + 'a>>> {
        Ok(self.pieces())
    }

    fn sample(&self, _: GlobalId, rows: usize, sink: RowSink<'_>) -> Result<()> {
        let mut next = Ok(Next::More);
        self.snapshot.sample(rows, |row, count| {
            if next == Ok(Next::More) {
                next = sink(row, count);
            }
        });
        next.map(drop)
    }

    fn indexes(&self, _: GlobalId) -> Cow<'_, [Index]> {
        Index::of_arrangement(self.snapshot.key()).into()
    }

    fn open<'a>(&'a self, _: GlobalId, _: usize) -> Result<OpenedIndex<'a>> {
        Ok(OpenedIndex::Local(Box::new(*self)))
    }
}

struct SnapshotPieces<'a>(&'a Snapshot);

impl Parts for SnapshotPieces<'_> {
    fn count(&self) -> usize {
        self.0.piece_count()
    }

    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next> {
        feed(sink, |see| self.0.scan_pieces(numbers, see))
    }
}

impl OpenIndex for SnapshotRelation<'_> {
    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next> {
        feed(sink, |see| self.snapshot.find(&key.unpack(), see))
    }

    fn count(&self, span: &Span) -> Result<u64> {
        span.with_bounds(|range| self.snapshot.estimate(range))
    }

    fn is_clustered(&self) -> bool {
        true
    }

    fn scan(&self, span: &Span, backwards: bool, sink: RowSink<'_>) -> Result<Next> {
        span.with_bounds(|range| self.scan_range(range, backwards, sink))
    }
}
