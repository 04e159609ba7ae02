//! Reads rows of a table through an MFP, and collects the rows of answers.

use crate::query::Rows;
use crate::query::view::TableView;
use plan::Finishing;
use plan::memory::{Pool, Reservation};
use plan::mfp::{MfpPlan, MfpScratch};
use repr::error::Result;
use repr::{Diff, Row, ShardId, SqlError};
use session::registry::CancelHandle;
use session::statement::output::{CHECK_BYTES, result_too_large};
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::sync::Arc;

impl TableView {
    pub(super) fn lookup(
        &self,
        shard: ShardId,
        space: u32,
        keys: &[Row],
        mut reader: RowReader<'_>,
    ) -> Result<Rows> {
        let shard = self.check(shard)?;
        for key in keys {
            shard.read(CoveredBy::QueryPlan).lookup(
                space as usize,
                key.as_ref(),
                self.ts,
                |row, diff| reader.read(row, diff),
            )?;
        }
        reader.finish()
    }

    pub fn scan(
        &self,
        shard: ShardId,
        mut reader: RowReader<'_>,
        cancel: &CancelHandle,
    ) -> Result<Rows> {
        let shard = self.check(shard)?;
        let mut cursor = shard.read(CoveredBy::QueryPlan).cursor(self.ts)?;
        let mut count = 0u32;
        while let Some((row, diff)) = cursor.next_row()? {
            reader.read(row, diff);
            if reader.has_enough() {
                break;
            }
            count = count.wrapping_add(1);
            // A function that notices a cancel fails only for its row.
            if count.is_multiple_of(256) || reader.unchecked > CHECK_BYTES || reader.error.is_some()
            {
                reader.unchecked = 0;
                cancel.check()?;
                reader.drop_last();
                reader.check_size()?;
            }
        }
        reader.finish()
    }
}

/// Passes stored rows through an MFP. If it fails for some rows, the read fails with the smallest
/// of their errors, so that the result is deterministic.
pub struct RowReader<'a> {
    plan: &'a MfpPlan,
    finishing: &'a Finishing,
    scratch: MfpScratch,
    rows: Rows,
    /// Number of these rows, with multiplicity.
    count: u64,
    bytes: u64,
    /// Bytes computed since the last check for cancellation and memory.
    unchecked: u64,
    bytes_max: u64,
    /// Number of rows, and of their bytes, at which rows beyond the LIMIT are dropped next.
    full: (usize, u64),
    pool: &'a Arc<Pool>,
    reservation: Option<Reservation>,
    error: Option<SqlError>,
}

/// With fewer rows than this, it is not worth sorting them to drop those beyond the LIMIT.
const UNSORTED_ROWS_MIN: usize = 1024;

/// With fewer bytes than this, rows are not sorted either.
const UNSORTED_BYTES_MIN: u64 = 64 * CHECK_BYTES;

fn row_bytes(row: &Row) -> u64 {
    row.byte_len() as u64 + 32
}

impl<'a> RowReader<'a> {
    pub fn new(
        plan: &'a MfpPlan,
        finishing: &'a Finishing,
        pool: &'a Arc<Pool>,
        bytes_max: u64,
    ) -> Self {
        RowReader {
            plan,
            finishing,
            scratch: MfpScratch::new(),
            rows: vec![],
            count: 0,
            bytes: 0,
            unchecked: 0,
            bytes_max,
            full: (UNSORTED_ROWS_MIN, UNSORTED_BYTES_MIN),
            pool,
            reservation: None,
            error: None,
        }
    }

    fn read(&mut self, row: repr::RowRef<'_>, diff: Diff) {
        match self.plan.evaluate(row, &mut self.scratch) {
            Ok(Some(row)) => {
                self.bytes += row_bytes(&row);
                self.unchecked += row_bytes(&row);
                self.count = self.count.saturating_add(diff.unsigned_abs());
                self.rows.push((row, diff));
            }
            Ok(None) => {}
            Err(error) => {
                if self.error.as_ref().is_none_or(|kept| error < *kept) {
                    self.error = Some(error);
                }
            }
        }
    }

    /// Whether no more rows are needed: without ORDER BY, any rows will do.
    fn has_enough(&self) -> bool {
        self.finishing.order_by.is_empty()
            && self.error.is_none()
            && (self.finishing.wanted()).is_some_and(|wanted| self.count >= wanted)
    }

    /// If many rows are buffered, drops those beyond the LIMIT.
    fn drop_last(&mut self) {
        let wanted = self.finishing.wanted().map(usize::try_from);
        let Some(Ok(wanted)) = wanted.filter(|_| {
            let (rows, bytes) = self.full;
            self.rows.len() >= rows || self.bytes >= bytes
        }) else {
            return;
        };
        if self.rows.len() > wanted {
            self.finishing.keep_first(&mut self.rows);
            self.bytes = self.rows.iter().map(|(row, _)| row_bytes(row)).sum();
        }
        self.full = (
            UNSORTED_ROWS_MIN.max(self.rows.len().max(wanted).saturating_mul(2)),
            UNSORTED_BYTES_MIN.max(self.bytes.saturating_mul(2)),
        );
    }

    fn check_size(&mut self) -> Result<()> {
        if self.bytes > self.bytes_max {
            return Err(result_too_large());
        }
        self.pool.hold(&mut self.reservation, self.bytes as usize)
    }

    fn finish(mut self) -> Result<Rows> {
        self.check_size()?;
        match self.error {
            Some(error) => Err(error),
            None => Ok(self.rows),
        }
    }
}
