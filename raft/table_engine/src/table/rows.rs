//! Scans of all rows at one time.

use std::ops::Range;

use parts::{KeyRange, Merge, Result, Scan};
use repr::{Diff, RowPacker, RowRef, Timestamp};

use super::{Table, TreeReader, as_row};
use crate::shard::{BatchPieces, Layout, SnapshotCursor};

const PIECES_MAX: usize = 256;
/// Number of places from which a sample is taken.
const SAMPLE_PLACES: usize = 32;

/// A cursor over the rows at one time. The cursor owns the data that it reads.
pub struct RowCursor(Source);

enum Source {
    Memory(SnapshotCursor),
    Parts {
        merge: Box<Merge>,
        layout: Layout,
        buffer: RowPacker,
    },
}

impl RowCursor {
    fn of_parts(merge: Merge, layout: &Layout) -> RowCursor {
        RowCursor(Source::Parts {
            merge: Box::new(merge),
            layout: layout.clone(),
            buffer: RowPacker::new(),
        })
    }

    /// The next row and its multiplicity.
    #[inline]
    pub fn next_row(&mut self) -> Result<Option<(RowRef<'_>, Diff)>> {
        match &mut self.0 {
            Source::Memory(cursor) => Ok(cursor.next()),
            Source::Parts {
                merge,
                layout,
                buffer,
            } => Ok(next_stored(merge)?.map(|(row, diff)| (layout.whole(row, buffer), diff))),
        }
    }
}

#[inline]
fn next_stored(merge: &mut Merge) -> Result<Option<(RowRef<'_>, Diff)>> {
    if merge.next_group()?.is_none() {
        return Ok(None);
    }
    let group = merge.group();
    let row = if merge.block().holds_valid_rows() {
        // SAFETY: the value is that of an entry of this block, all of which have passed `RowRef::from_bytes`.
        unsafe { RowRef::from_bytes_unchecked(group.value) }
    } else {
        as_row(group.value)?
    };
    Ok(Some((row, group.count())))
}

/// The rows at one time, with numbers by which several threads divide them.
pub struct Pieces(Division);

enum Division {
    Memory(BatchPieces),
    /// The numbers are spread evenly over ranges of keys. The last number of each has all its rows.
    Parts {
        tree: TreeReader,
        scan: Scan,
        layout: Layout,
        splits: Vec<Vec<u8>>,
        count: usize,
    },
}

impl Pieces {
    pub fn count(&self) -> usize {
        match &self.0 {
            Division::Memory(pieces) => pieces.len(),
            Division::Parts { count, .. } => *count,
        }
    }

    /// Calls `see` with the rows that have these numbers, until it returns false.
    pub fn scan(
        &self,
        numbers: Range<usize>,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<()> {
        match &self.0 {
            Division::Memory(pieces) => _ = pieces.scan(numbers, see),
            Division::Parts {
                tree,
                scan,
                layout,
                splits,
                count,
            } => {
                let range_of = |number| number * (splits.len() + 1) / count;
                for range in range_of(numbers.start)..range_of(numbers.end) {
                    let range = KeyRange::between(splits, range);
                    let mut rows = RowCursor::of_parts(
                        tree.scan(Scan {
                            range,
                            ..scan.clone()
                        }),
                        layout,
                    );
                    while let Some((row, diff)) = rows.next_row()? {
                        if !see(row, diff) {
                            return Ok(());
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

impl Table<'_> {
    /// Equal rows come as one.
    pub fn cursor(self, ts: Timestamp) -> Result<RowCursor> {
        if let Some(cursor) = self.memory_cursor(ts) {
            return Ok(RowCursor(Source::Memory(cursor)));
        }
        let tree = TreeReader::of_rows(self.at(ts))?;
        Ok(RowCursor::of_parts(
            tree.scan(Scan {
                caching: tree.caching(),
                ..Scan::at(ts)
            }),
            &self.0.layout,
        ))
    }

    /// The rows by their stored bytes, as `state::Command::StageDeletes` counts them. `None` if
    /// some are in parts.
    pub fn memory_cursor(self, ts: Timestamp) -> Option<SnapshotCursor> {
        let shard = self.at(ts);
        (!shard.has_parts()).then(|| shard.cursor(ts))
    }

    pub fn for_each(self, ts: Timestamp, mut see: impl FnMut(RowRef<'_>, Diff)) -> Result<()> {
        let mut cursor = self.cursor(ts)?;
        while let Some((row, diff)) = cursor.next_row()? {
            see(row, diff);
        }
        Ok(())
    }

    /// `None` if a cursor is as fast.
    pub fn pieces(self, ts: Timestamp) -> Result<Option<Pieces>> {
        let shard = self.at(ts);
        if !shard.has_parts() {
            return Ok(shard
                .pieces(ts)
                .map(|pieces| Pieces(Division::Memory(pieces))));
        }
        let (tree, count) = (TreeReader::of_rows(shard)?, (shard.rows as usize).max(1));
        let splits = parts::split_keys(
            &*tree.store,
            tree.runs.iter(),
            (count / shard.thresholds.piece_rows).min(PIECES_MAX),
        )?;
        let scan = Scan {
            caching: tree.caching(),
            ..Scan::at(ts)
        };
        Ok(Some(Pieces(Division::Parts {
            tree,
            scan,
            layout: shard.layout.clone(),
            splits,
            count,
        })))
    }

    /// Calls `see` with about so many rows from all over the table.
    pub fn sample(
        self,
        ts: Timestamp,
        rows: usize,
        mut see: impl FnMut(RowRef<'_>, Diff),
    ) -> Result<()> {
        let shard = self.at(ts);
        if !shard.has_parts() {
            shard.sample(ts, rows, see);
            return Ok(());
        }
        let (tree, mut buffer) = (TreeReader::of_rows(shard)?, RowPacker::new());
        let splits = parts::split_keys(&*tree.store, tree.runs.iter(), SAMPLE_PLACES)?;
        for place in 0..=splits.len() {
            let mut merge = tree.scan(Scan {
                range: KeyRange::between(&splits, place),
                ..Scan::at(ts)
            });
            let mut left = rows.div_ceil(splits.len() + 1);
            while left > 0 && merge.advance()? {
                left -= 1;
                let group = merge.group();
                if group.count() > 0 {
                    see(
                        shard.layout.whole(as_row(group.value)?, &mut buffer),
                        group.count(),
                    );
                }
            }
        }
        Ok(())
    }
}
