//! Reading a shard batch by batch. This is faster than reading its rows in order, and several
//! threads can share the work.

use std::ops::Range;
use std::sync::Arc;

use repr::{Diff, Row, RowPacker, RowRef, Timestamp};

use super::batch::Batch;
use super::{Layout, Shard};

/// If more than one row in this many is deleted by another batch, reading in order is as fast.
const CHANGED_MAX: usize = 16;

/// The rows of a shard at one time, numbered from 0 in arbitrary order. It owns the data that it
/// reads.
pub struct BatchPieces {
    ts: Timestamp,
    layout: Layout,
    batches: Vec<Arc<Batch>>,
    rows: usize,
    /// Rows that are deleted by some batch, sorted by their bytes.
    changed: Vec<Row>,
    /// The rows of `changed` that still exist, with their counts.
    left: Vec<(Row, Diff)>,
}

impl Shard {
    /// The rows at `ts`, for reading in pieces. `None` if too many of them have changed since the
    /// last merge.
    pub(crate) fn pieces(&self, ts: Timestamp) -> Option<BatchPieces> {
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        let batches: Vec<_> = self.batches().iter().filter(visible).cloned().collect();
        let rows = batches.iter().map(|batch| batch.rows()).sum();
        let mut changed: Vec<RowRef<'_>> = vec![];
        for batch in &batches {
            let few = batch.taken_away(ts, |row| {
                changed.push(batch.row(row));
                changed.len() * CHANGED_MAX <= rows + CHANGED_MAX * CHANGED_MAX
            });
            if !few {
                return None;
            }
        }
        changed.sort_unstable();
        changed.dedup();
        let count = |row: &RowRef<'_>| {
            let counts = batches
                .iter()
                .filter_map(|batch| Some(batch.count_at(batch.find_row(*row)?, ts)));
            counts.fold(0, Diff::wrapping_add)
        };
        let left = changed.iter().map(|row| (row.to_row(), count(row)));
        let left = left.filter(|(_, diff)| *diff != 0).collect();
        let changed = changed.iter().map(|row| row.to_row()).collect();
        Some(BatchPieces {
            ts,
            layout: self.layout.clone(),
            batches,
            rows,
            changed,
            left,
        })
    }
}

impl BatchPieces {
    /// The number of row numbers. Some of them may not have a row.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Calls `see` with the rows that have these numbers, until it returns false. Returns false in
    /// that case. For a table without a key, equal rows may be passed in separate calls.
    pub fn scan(&self, part: Range<usize>, mut see: impl FnMut(RowRef<'_>, Diff) -> bool) -> bool {
        let mut buffer = RowPacker::new();
        let mut see = |row: RowRef<'_>, diff| see(self.layout.whole(row, &mut buffer), diff);
        if part.start == 0 {
            for (row, diff) in &self.left {
                if !see(row.as_ref(), *diff) {
                    return false;
                }
            }
        }
        let mut first = 0;
        for batch in &self.batches {
            let end = first + batch.rows();
            let own = part.start.max(first)..part.end.min(end);
            if own.start < own.end
                && !self.scan_batch(batch, own.start - first..own.end - first, &mut see)
            {
                return false;
            }
            first = end;
        }
        true
    }

    fn scan_batch(
        &self,
        batch: &Batch,
        rows: Range<usize>,
        see: &mut impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> bool {
        let always = batch.count_of_all(self.ts);
        let first = batch.row(rows.start);
        let mut next = self.changed.partition_point(|row| row.as_ref() < first);
        for at in rows {
            let row = batch.row(at);
            if next < self.changed.len() {
                while next < self.changed.len() && self.changed[next].as_ref() < row {
                    next += 1;
                }
                if self
                    .changed
                    .get(next)
                    .is_some_and(|changed| changed.as_ref() == row)
                {
                    continue;
                }
            }
            let diff = always.unwrap_or_else(|| batch.count_at(at, self.ts));
            if diff != 0 && !see(row, diff) {
                return false;
            }
        }
        true
    }
}
