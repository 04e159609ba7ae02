//! All updates of a shard, for dataflows that are being built.

use std::sync::Arc;

use repr::{Diff, RowPacker, RowRef, ShardId, Timestamp};
use state::shard::{Batch, Cursor, Layout, Shard};
use state::{ReadError, State};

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
    })
}

impl History {
    /// All updates before this time are included.
    pub fn upper(&self) -> Timestamp {
        self.upper
    }

    /// Number of updates.
    pub fn updates(&self) -> usize {
        self.batches.iter().map(|batch| batch.updates()).sum()
    }

    /// Starts a new pass over the updates, in no particular order. The rows have the first `arity`
    /// columns of the table.
    pub fn scan(&self, arity: usize) -> HistoryScan {
        let updates = self.updates();
        let rows = usize::try_from(self.shard.rows()).unwrap_or(usize::MAX);
        // Deleted rows may have the types from before ALTER COLUMN TYPE, which the dataflow's
        // expressions cannot read.
        let may_mix_types = self.shard.layout().filled() > 0;
        let pass = if may_mix_types || updates >= SUMMED_MIN && updates / SUPERSEDED > rows {
            Pass::Summed {
                cursor: self.shard.history(self.as_of),
                as_of: self.as_of,
                updates: vec![],
            }
        } else {
            Pass::Plain {
                batches: self.batches.clone(),
                batch: 0,
                row: 0,
            }
        };
        HistoryScan {
            pass,
            layout: self.shard.layout().clone(),
            arity,
            buffer: RowPacker::new(),
        }
    }
}

/// A pass over a history, in pieces.
pub struct HistoryScan {
    pass: Pass,
    layout: Layout,
    arity: usize,
    buffer: RowPacker,
}

enum Pass {
    Plain {
        batches: Arc<[Arc<Batch>]>,
        batch: usize,
        row: usize,
    },
    /// Consolidated, row by row over all batches.
    Summed {
        cursor: Cursor,
        as_of: Timestamp,
        updates: Vec<(Timestamp, Diff)>,
    },
}

impl HistoryScan {
    /// Visits up to `rows_max` more rows with all their updates. Returns false at the end.
    pub fn next_chunk(
        &mut self,
        rows_max: usize,
        mut visit: impl FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> bool {
        let HistoryScan {
            pass,
            layout,
            arity,
            buffer,
        } = self;
        match pass {
            Pass::Plain {
                batches,
                batch: at,
                row,
            } => {
                for _ in 0..rows_max {
                    let Some(batch) = batches.get(*at) else {
                        return false;
                    };
                    if *row < batch.rows() {
                        let updates = batch.updates_of(*row);
                        let whole = layout.first(batch.row(*row), *arity, buffer);
                        updates.for_each(|(time, diff)| visit(whole, time, diff));
                        *row += 1;
                    } else {
                        (*at, *row) = (*at + 1, 0);
                    }
                }
                *at < batches.len()
            }
            Pass::Summed {
                cursor,
                as_of,
                updates,
            } => {
                for _ in 0..rows_max {
                    let Some(row) = cursor.step_updates(*as_of, updates) else {
                        return false;
                    };
                    let row = layout.first(row, *arity, buffer);
                    let updates = updates.iter();
                    updates.for_each(|(time, diff)| visit(row, *time, *diff));
                }
                true
            }
        }
    }
}
