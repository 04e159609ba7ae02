//! Updates with their times, in amounts that need not fit into memory.

use std::ops::RangeInclusive;
use std::sync::Arc;

use catalog::predicate::RowSelection;
use parts::{KeyRange, Merge, Result, Run, Scan};
use repr::{Diff, RowRef, Timestamp};

use super::{Table, TreeReader, as_row};
use crate::shard::{ColumnDifference, Cursor, Shard, TreeKey};

/// Some updates of one generation. The segment keeps these updates readable.
#[derive(Clone, Debug)]
pub struct Segment {
    shard: Arc<Shard>,
    times: RangeInclusive<Timestamp>,
    /// Replaces earlier times.
    floor: Timestamp,
    sign: Diff,
}

impl Table<'_> {
    /// The rows at `ts`, as insertions at that time.
    pub fn content(self, ts: Timestamp) -> Segment {
        Segment {
            shard: Arc::new(self.at(ts).clone()),
            times: 0..=ts,
            floor: ts,
            sign: 1,
        }
    }

    /// All later updates.
    pub fn changes(self, after: Timestamp) -> Vec<Segment> {
        let late = |shard| Segment {
            shard,
            times: after + 1..=Timestamp::MAX,
            floor: 0,
            sign: 1,
        };
        let earlier = self.0.earlier().iter().filter(|(ended, _)| after < *ended);
        let earlier = earlier.flat_map(|(ended, shard)| {
            [
                late(Arc::clone(shard)),
                shard.table().content(*ended).retracted_at(*ended),
            ]
        });
        earlier
            .chain((self.0.last_write > after).then(|| late(Arc::new(self.0.clone()))))
            .collect()
    }

    /// Whether `test` holds for a stored row that has changed after a time.
    pub fn any_change(
        self,
        after: Timestamp,
        mut test: impl FnMut(RowRef<'_>) -> Result<bool>,
    ) -> Result<bool> {
        self.any_update(after, |row, _| test(row))
    }

    /// As [`Table::any_change`], with the sum of the row's changes. A row may be shown repeatedly.
    fn any_update(
        self,
        after: Timestamp,
        mut test: impl FnMut(RowRef<'_>, Diff) -> Result<bool>,
    ) -> Result<bool> {
        for segment in self.changes(after) {
            let mut cursor = segment.cursor(KeyRange::default())?;
            while let Some((row, updates)) = cursor.next_updates()? {
                let diffs = updates.iter().map(|(_, diff)| *diff);
                if test(row, diffs.fold(0, Diff::wrapping_add))? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// As [`Shard::columns_changed`], for a time after which some changes are only in parts. If more
    /// than `rows_max` rows have changed, so have the columns.
    pub fn columns_changed(
        self,
        rows: &RowSelection,
        columns: &[usize],
        since: Timestamp,
        rows_max: usize,
    ) -> Result<bool> {
        let Some(mut difference) = ColumnDifference::new(self.0, rows, columns) else {
            return Ok(true);
        };
        match rows {
            RowSelection::Key { space, key } => {
                for (ts, sign) in [(Timestamp::MAX, 1), (since, -1)] {
                    self.lookup(*space as usize, key.as_ref(), ts, |row, count| {
                        difference.add(row, sign * count)
                    })?;
                }
            }
            RowSelection::Matching(predicates) => {
                let mut seen = 0;
                let is_large = self.any_update(since, |row, diff| {
                    seen += 1;
                    Ok(seen > rows_max || difference.add_matching(predicates, row, diff))
                })?;
                if is_large {
                    return Ok(true);
                }
            }
        }
        Ok(!difference.sums_to_zero())
    }
}

impl Segment {
    /// The updates that retract a [content](Table::content), at the same or a later time.
    #[must_use]
    pub fn retracted_at(self, ts: Timestamp) -> Segment {
        Segment {
            floor: ts,
            sign: -self.sign,
            ..self
        }
    }

    fn runs(&self) -> impl Iterator<Item = &Run> {
        self.shard
            .forest()
            .row_runs()
            .iter()
            .filter(|run| run.time_max() >= *self.times.start())
    }

    fn batches(&self) -> impl Iterator<Item = &Arc<crate::shard::Batch>> {
        self.shard
            .batches
            .iter()
            .filter(|batch| batch.time_max() >= *self.times.start())
    }

    /// `None` if the table has never left memory.
    pub fn store(&self) -> Option<&Arc<dyn parts::Store>> {
        self.shard.store().ok()
    }

    /// An upper bound.
    pub fn updates(&self) -> usize {
        self.runs()
            .map(|run| run.entries() as usize)
            .chain(self.batches().map(|batch| batch.updates()))
            .sum()
    }

    /// The size of the runs and batches that have its updates.
    pub fn bytes(&self) -> u64 {
        self.runs()
            .map(Run::bytes)
            .chain(self.batches().map(|batch| batch.snapshot_bytes()))
            .sum()
    }

    /// The key by which [`Segment::cursor`] takes ranges; `None`: it reads no parts, and takes none.
    pub fn row_key(&self) -> Option<&TreeKey> {
        self.runs().next().map(|_| self.shard.forest().row_key())
    }

    /// Divides it into at most so many ranges of [`Segment::row_key`], at the bounds of parts. It reads
    /// nothing, so it may be called under a lock.
    pub fn split_keys(&self, ranges: usize) -> Vec<Vec<u8>> {
        let firsts: std::collections::BTreeSet<_> = self
            .runs()
            .flat_map(Run::parts)
            .map(|part| &part.first)
            .collect();
        let step = firsts.len().div_ceil(ranges).max(1);
        firsts
            .into_iter()
            .step_by(step)
            .skip(1)
            .map(|key| key.to_vec())
            .collect()
    }

    pub fn cursor(&self, range: KeyRange) -> Result<SegmentCursor> {
        let source = if self.row_key().is_some() {
            let scan = Scan {
                range,
                times: self.times.clone(),
                floor: self.floor,
                ..Scan::all()
            };
            Source::Parts(Box::new(TreeReader::of_rows(&self.shard)?.scan(scan)))
        } else {
            assert_eq!(range, KeyRange::default(), "only parts are read by range");
            Source::Memory(Cursor::new(self.batches().cloned()))
        };
        Ok(SegmentCursor {
            source,
            segment: self.clone(),
            updates: vec![],
        })
    }
}

pub struct SegmentCursor {
    source: Source,
    segment: Segment,
    updates: Vec<(Timestamp, Diff)>,
}

enum Source {
    Memory(Cursor),
    Parts(Box<Merge>),
}

type RowUpdates<'a> = (RowRef<'a>, &'a [(Timestamp, Diff)]);

impl SegmentCursor {
    /// The next stored row with its consolidated updates.
    pub fn next_updates(&mut self) -> Result<Option<RowUpdates<'_>>> {
        let SegmentCursor {
            source,
            segment,
            updates,
        } = self;
        updates.clear();
        let row = match source {
            Source::Parts(merge) => {
                let Some(group) = merge.next_group()? else {
                    return Ok(None);
                };
                updates.extend_from_slice(group.updates);
                as_row(group.value)?
            }
            Source::Memory(cursor) => {
                while updates.is_empty() {
                    if cursor.step_updates(0, updates).is_none() {
                        return Ok(None);
                    }
                    updates.retain(|(time, _)| segment.times.contains(time));
                    updates
                        .iter_mut()
                        .for_each(|(time, _)| *time = segment.floor.max(*time));
                    parts::consolidate(updates);
                }
                cursor.row_at(cursor.place())
            }
        };
        updates
            .iter_mut()
            .for_each(|(_, diff)| *diff *= segment.sign);
        Ok(Some((row, updates)))
    }
}
