//! All updates of a shard, for dataflows that are being built.

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use parts::KeyRange;
use repr::{Diff, RowPacker, RowRef, ShardId, Timestamp};
use state::{ReadError, State};
use table_engine::shard::{Batch, Cursor, Layout, RowSplits, Shard};

use crate::ReadAhead;
use crate::share::{self, WorkerShare};

/// If there are more than this many updates per row, most of them cancel out. Then they are
/// consolidated before they are returned: otherwise the new arrangement would need memory for
/// deleted rows.
const SUPERSEDED: usize = 2;
/// With fewer updates than this, consolidation is not worth the effort.
const SUMMED_MIN: usize = 1000;

/// Every update of one shard before an upper bound. Batches are shared, not copied.
///
/// The sum of the updates up to any `t` with `as_of <= t < upper` is the shard's content at `t`.
/// Times below `as_of` are not meaningful.
#[derive(Clone)]
pub struct History {
    batches: Arc<[Arc<Batch>]>,
    shard: Arc<Shard>,
    as_of: Timestamp,
    upper: Timestamp,
    has_content: bool,
}

/// Returns a shard's updates. They stay readable while the result is held.
///
/// # Errors
/// See [`State::readable`].
pub fn history(state: &State, shard: ShardId, as_of: Timestamp) -> Result<History, ReadError> {
    let shard = state.readable(shard, as_of)?;
    let batches = shard.batches().iter();
    Ok(History {
        batches: batches
            .filter(|batch| !batch.has_ended(as_of))
            .cloned()
            .collect(),
        shard: Arc::clone(shard),
        as_of,
        upper: state.upper(),
        has_content: true,
    })
}

impl History {
    /// Leaves out the updates up to `as_of`.
    #[must_use]
    pub fn without_content(self) -> History {
        History {
            has_content: false,
            ..self
        }
    }

    /// All updates before this time are included.
    pub fn upper(&self) -> Timestamp {
        self.upper
    }

    /// Number of updates.
    pub fn updates(&self) -> usize {
        if !self.shard.is_in_memory(self.as_of) {
            return self.shard.table().content(self.as_of).updates();
        }
        self.batches.iter().map(|batch| batch.updates()).sum()
    }

    /// The [`WorkerShare::splits`] for `peers` workers.
    pub fn splits(&self, peers: usize) -> RowSplits {
        if !self.shard.is_in_memory(self.as_of) {
            return share::key_splits(&self.shard.table().content(self.as_of), peers);
        }
        RowSplits {
            key: None,
            bounds: share::splits(&self.batches, peers).into(),
        }
    }

    /// Starts a new pass over a share of the updates, in no particular order. The rows have the first
    /// `arity` columns of the table.
    pub fn scan(&self, arity: usize, share: &WorkerShare) -> HistoryScan {
        if self.has_content && self.shard.is_in_memory(self.as_of) && share.splits.key.is_none() {
            return HistoryScan::Batches(self.scan_batches(arity, share));
        }
        let table = self.shard.table();
        HistoryScan::Segments(ReadAhead::new(
            self.has_content.then(|| table.content(self.as_of)),
            &table.changes(self.as_of),
            self.shard.layout(),
            arity,
            share,
        ))
    }

    fn scan_batches(&self, arity: usize, share: &WorkerShare) -> BatchScan {
        let sums = self.needs_summing();
        let mut passes = VecDeque::new();
        let mut hashed_from = 0;
        if !share.splits.bounds.is_empty() {
            passes.extend(
                share
                    .ranges()
                    .map(|range| self.pass(range, 0..=self.as_of, WorkerShare::all(), sums)),
            );
            hashed_from = self.as_of + 1;
        }
        passes.push_back(self.pass(
            KeyRange::default(),
            hashed_from..=Timestamp::MAX,
            share.clone(),
            sums,
        ));
        BatchScan {
            passes,
            layout: self.shard.layout().clone(),
            arity,
            buffer: RowPacker::new(),
        }
    }

    fn pass(
        &self,
        range: KeyRange,
        times: RangeInclusive<Timestamp>,
        share: WorkerShare,
        sums: bool,
    ) -> SharedRows {
        let KeyRange { start, end } = range;
        let batches = self
            .batches
            .iter()
            .filter(|batch| batch.time_max() >= *times.start())
            .cloned();
        let rows = if sums {
            let mut cursor = Cursor::new(batches);
            cursor.seek(&start);
            Rows::Summed {
                cursor,
                end,
                as_of: self.as_of,
                updates: vec![],
            }
        } else {
            let within = |batch: Arc<Batch>| {
                let end = end
                    .as_ref()
                    .map_or(batch.rows(), |end| batch.first_from(end));
                (batch.first_from(&start)..end, batch)
            };
            Rows::Plain(batches.map(within).collect())
        };
        SharedRows { rows, times, share }
    }

    fn needs_summing(&self) -> bool {
        let updates = self.updates();
        let rows = usize::try_from(self.shard.rows()).unwrap_or(usize::MAX);
        // Deleted rows may have the types from before ALTER COLUMN TYPE, which the dataflow's
        // expressions cannot read.
        let may_mix_types = self.shard.layout().filled() > 0;
        may_mix_types || updates >= SUMMED_MIN && updates / SUPERSEDED > rows
    }
}

/// A scan of a history, in pieces.
pub enum HistoryScan {
    Batches(BatchScan),
    Segments(ReadAhead),
}

impl HistoryScan {
    /// Visits the updates of up to `rows_max` more rows. Returns false at the end.
    pub fn next_chunk(
        &mut self,
        rows_max: usize,
        visit: impl FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> parts::Result<bool> {
        match self {
            HistoryScan::Batches(scan) => Ok(scan.next_chunk(rows_max, visit)),
            HistoryScan::Segments(scan) => scan.next_chunk(rows_max, visit),
        }
    }
}

pub struct BatchScan {
    passes: VecDeque<SharedRows>,
    layout: Layout,
    arity: usize,
    buffer: RowPacker,
}

/// The updates at `times` of those of the rows whose hash is in the share.
struct SharedRows {
    rows: Rows,
    times: RangeInclusive<Timestamp>,
    share: WorkerShare,
}

enum Rows {
    Plain(VecDeque<(Range<usize>, Arc<Batch>)>),
    /// Consolidated, row by row over all batches.
    Summed {
        cursor: Cursor,
        end: Option<Vec<u8>>,
        as_of: Timestamp,
        updates: Vec<(Timestamp, Diff)>,
    },
}

impl BatchScan {
    /// Visits the updates of up to `rows_max` more rows. Returns false at the end.
    fn next_chunk(
        &mut self,
        rows_max: usize,
        mut visit: impl FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> bool {
        let Some(pass) = self.passes.front_mut() else {
            return false;
        };
        let has_more = pass.rows.next_chunk(rows_max, |row, time, diff| {
            if pass.times.contains(&time) {
                let row = self.layout.first(row, self.arity, &mut self.buffer);
                if pass.share.takes(row) {
                    visit(row, time, diff);
                }
            }
        });
        if !has_more {
            self.passes.pop_front();
        }
        !self.passes.is_empty()
    }
}

impl Rows {
    fn next_chunk(
        &mut self,
        rows_max: usize,
        mut visit: impl FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> bool {
        match self {
            Rows::Plain(batches) => {
                let mut left = rows_max;
                while left > 0
                    && let Some((rows, batch)) = batches.front_mut()
                {
                    for index in rows.take(left) {
                        let row = batch.row(index);
                        batch
                            .updates_of(index)
                            .for_each(|(time, diff)| visit(row, time, diff));
                        left -= 1;
                    }
                    if Range::is_empty(rows) {
                        batches.pop_front();
                    }
                }
                !batches.is_empty()
            }
            Rows::Summed {
                cursor,
                end,
                as_of,
                updates,
            } => {
                let is_within =
                    |row: &RowRef<'_>| end.as_deref().is_none_or(|end| row.as_bytes() < end);
                for _ in 0..rows_max {
                    let Some(row) = cursor.step_updates(*as_of, updates).filter(is_within) else {
                        return false;
                    };
                    updates
                        .iter()
                        .for_each(|(time, diff)| visit(row, *time, *diff));
                }
                true
            }
        }
    }
}
