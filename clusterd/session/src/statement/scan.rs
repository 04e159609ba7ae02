//! Scans a whole table at one timestamp, as fast as the client takes the rows. Nothing is buffered:
//! however large the result and however slow the client, no memory is needed beyond the table's
//! own. Parts of the table that are merged or compacted in the meantime are kept until the scan
//! ends.

use crate::registry::CancelHandle;
use crate::transaction::row_access::{CoveredBy, RowAccess};
use plan::Mfp;
use plan::mfp::{MfpPlan, MfpScratch};
use plan::scalar::EvalCtx;
use repr::error::Result as SqlResult;
use repr::{Diff, Row, ShardId, SqlError, Timestamp};
use state::State;
use std::collections::VecDeque;
use std::sync::Arc;
use table_engine::table::RowCursor;

/// Number of rows read from the table at a time.
const ROWS_AT_A_TIME: usize = 256;
/// Fewer rows are read at a time if their results reach this size.
const BYTES_AT_A_TIME: usize = 1 << 20;

pub struct TableScan {
    cursor: RowCursor,
    plan: MfpPlan,
}

impl TableScan {
    /// Scans `shard` at `ts` and applies `mfp` to each row.
    ///
    /// # Errors
    /// If the state does not contain the shard at this time.
    pub fn new(
        state: &State,
        shard: ShardId,
        ts: Timestamp,
        mut mfp: Mfp,
        ctx: EvalCtx,
    ) -> Result<TableScan, SqlError> {
        let cursor = state
            .readable(shard, ts)
            .map_err(|error| SqlError::internal(error.to_string()))?
            .read(CoveredBy::QueryPlan)
            .cursor(ts)?;
        mfp.fix_time(ts);
        Ok(TableScan {
            cursor,
            plan: MfpPlan::with_ctx(mfp, ctx),
        })
    }

    /// Passes the results for up to `rows_max` more rows of the table to `take`. Returns false if
    /// there are no more.
    ///
    /// # Errors
    /// If a row cannot be computed.
    pub fn read(
        &mut self,
        rows_max: usize,
        mut take: impl FnMut(Row, Diff),
    ) -> Result<bool, SqlError> {
        let mut scratch = MfpScratch::new();
        let mut bytes = 0;
        for _ in 0..rows_max {
            let Some((row, diff)) = self.cursor.next_row()? else {
                return Ok(false);
            };
            if let Some(row) = self.plan.evaluate(row, &mut scratch)? {
                bytes += row.byte_len();
                take(row, diff);
            }
            if bytes > BYTES_AT_A_TIME {
                break;
            }
        }
        Ok(true)
    }
}

/// The output of an MFP over the rows of a table. Duplicate rows are returned as often as they
/// occur.
pub struct ScannedRows {
    scan: TableScan,
    cancel: Arc<CancelHandle>,
    /// Rows with the number of times that each is still to be returned.
    ready: VecDeque<(Row, u64)>,
}

impl ScannedRows {
    pub fn new(scan: TableScan, cancel: Arc<CancelHandle>) -> ScannedRows {
        ScannedRows {
            scan,
            cancel,
            ready: VecDeque::new(),
        }
    }

    /// Returns false if there are no more rows.
    fn read(&mut self) -> SqlResult<bool> {
        let ready = &mut self.ready;
        let take = |row, diff: Diff| ready.push_back((row, diff.max(0).unsigned_abs()));
        let read = || self.scan.read(ROWS_AT_A_TIME, take);
        plan::interruptible(self.cancel.clone(), read)
    }

    /// Reads on until a row passes the filter.
    fn search(&mut self) -> SqlResult<()> {
        while self.ready.is_empty() && self.read()? {
            self.cancel.check()?;
        }
        Ok(())
    }
}

impl Iterator for ScannedRows {
    type Item = SqlResult<Row>;

    fn next(&mut self) -> Option<SqlResult<Row>> {
        if self.ready.is_empty() {
            let found = match self.read() {
                Ok(true) if self.ready.is_empty() => host::block_in_place(|| self.search()),
                read => read.map(|_| ()),
            };
            if let Err(error) = found {
                return Some(Err(error));
            }
        }
        let (row, times) = self.ready.front_mut()?;
        if *times > 1 {
            *times -= 1;
            return Some(Ok(row.clone()));
        }
        self.ready.pop_front().map(|(row, _)| Ok(row))
    }
}
