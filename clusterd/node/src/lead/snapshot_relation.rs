//! A snapshot as the only relation of a query that a peek carries.

use batch_executor::{Check, Index, KeyRange, Next, OpenIndex, Parts, Relations, RowSink};
use compute::Snapshot;
use plan::ScalarExpr;
use repr::error::Result;
use repr::{Diff, GlobalId, Row, RowRef};
use std::cell::Cell;
use std::ops::{Bound, Range};

/// Every id stands for the snapshot's rows.
#[derive(Clone, Copy)]
pub(super) struct SnapshotRelation<'a> {
    snapshot: &'a Snapshot,
    /// Called among deleted rows, where the executor sees no row and so makes no check of its own.
    check: Check<'a>,
}

impl<'a> SnapshotRelation<'a> {
    pub fn new(snapshot: &'a Snapshot, check: Check<'a>) -> Self {
        SnapshotRelation { snapshot, check }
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
        Ok(Some(Box::new(*self)))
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

    fn indexes(&self, _: GlobalId) -> Vec<Index> {
        let column = |expression: &ScalarExpr| {
            let ScalarExpr::Column(column) = expression else {
                return None;
            };
            Some(*column)
        };
        let columns: Vec<usize> = self.snapshot.key().iter().map_while(column).collect();
        if columns.is_empty() {
            return vec![];
        }
        let is_unique = false;
        vec![Index { columns, is_unique }]
    }

    fn open<'a>(&'a self, _: GlobalId, _: &Index) -> Result<Box<dyn OpenIndex + 'a>> {
        Ok(Box::new(*self))
    }
}

impl Parts for SnapshotRelation<'_> {
    fn count(&self) -> usize {
        self.snapshot.piece_count()
    }

    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next> {
        feed(sink, |see| self.snapshot.scan_pieces(numbers, see))
    }
}

impl OpenIndex for SnapshotRelation<'_> {
    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next> {
        feed(sink, |see| self.snapshot.find(&key.unpack(), see))
    }

    fn count(&self, between: &KeyRange) -> Result<u64> {
        Ok(with_range(between, |range| self.snapshot.estimate(range)))
    }

    fn is_clustered(&self) -> bool {
        true
    }

    fn scan(&self, between: &KeyRange, backwards: bool, sink: RowSink<'_>) -> Result<Next> {
        with_range(between, |range| self.scan_range(range, backwards, sink))
    }
}

fn with_range<T>(between: &KeyRange, read: impl FnOnce(&compute::Range<'_>) -> T) -> T {
    let [from, to] = [&between.from, &between.to].map(|bound| bound.as_ref().map(Row::unpack));
    read(&(
        from.as_ref().map(Vec::as_slice),
        to.as_ref().map(Vec::as_slice),
    ))
}

/// Passes the rows of a read to the sink, until the sink has enough or fails.
fn feed(
    sink: RowSink<'_>,
    read: impl FnOnce(&mut dyn FnMut(RowRef<'_>, Diff) -> bool) -> Result<()>,
) -> Result<Next> {
    let mut next = Ok(Next::More);
    read(&mut |row, count| {
        next = sink(row, count);
        matches!(next, Ok(Next::More))
    })?;
    next
}
