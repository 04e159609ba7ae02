//! The first rows of an order, of each group or of all.

use super::keyed::KeyTable;
use super::pipeline::{Pipeline, RowBuffer};
use super::{Next, Query};
use plan::finishing::sorted;
use plan::memory::MemoryReservation;
use plan::mir::ColumnOrder;
use plan::scalar::ScalarExpr;
use repr::{ColumnType, Datum, Diff, Row, RowArena, RowPacker, RowRef, SqlError, SqlState};

/// Fewer rows than these are not worth looking which of them are the first.
const UNSORTED_ROWS_MIN: usize = 1024;

/// The rows of one group so far.
#[derive(Default)]
struct Group {
    rows: Vec<(Row, Diff)>,
    /// How many of them the answer can have; `None`: all.
    wanted: Option<u64>,
    limit: Option<u64>,
}

impl<'q> Query<'q> {
    pub fn top(
        &mut self,
        input: &Pipeline<'_>,
        types: &[ColumnType],
        group_key: &[usize],
        order_key: &[ColumnOrder],
        limit: Option<&ScalarExpr>,
        offset: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        let (mut keys, mut groups) = (KeyTable::default(), Vec::<Group>::new());
        let (mut held, mut packer) = (self.ledger.held(), RowPacker::new());
        self.run(input, &mut |row, diff| {
            if diff < 0 {
                return Err(SqlError::new(
                    SqlState::INTERNAL_ERROR,
                    "a row to be limited has a negative multiplicity",
                ));
            }
            packer.clear();
            if !group_key.is_empty() {
                let (columns, arena) = (row.unpack(), RowArena::new());
                let key = group_key.iter();
                packer.extend(key.map(|c| columns[*c].key_canonical(&types[*c].ty, &arena)));
            }
            let (at, is_new) = keys.number(packer.as_row_ref());
            if is_new {
                let limit = self.limit_of(packer.as_row_ref(), limit)?;
                groups.push(Group {
                    rows: vec![],
                    wanted: limit.map(|limit| limit.saturating_add(offset)),
                    limit,
                });
            }
            groups[at].add(row, diff, order_key, &mut held)?;
            Ok(Next::More)
        })?;
        let mut top = RowBuffer::new(&self.ledger);
        for Group {
            rows,
            wanted,
            limit,
        } in groups
        {
            let (mut skip, mut left) = (offset, limit.unwrap_or(u64::MAX));
            for at in sorted(&rows, order_key, wanted) {
                let (row, diff) = &rows[at];
                let available = diff.unsigned_abs();
                let skipped = available.min(skip);
                skip -= skipped;
                let taken = (available - skipped).min(left);
                left -= taken;
                if taken > 0 {
                    top.push(row.as_ref(), taken as Diff)?;
                }
            }
        }
        Ok(Pipeline::of_rows(top))
    }

    /// The limit of a group: an expression over the columns of its key.
    pub fn limit_of(
        &self,
        key: RowRef<'_>,
        limit: Option<&ScalarExpr>,
    ) -> Result<Option<u64>, SqlError> {
        let Some(limit) = limit else { return Ok(None) };
        let (columns, arena) = (key.unpack(), RowArena::new());
        match limit.eval(self.env.ctx, &columns, &arena)? {
            Datum::Null => Ok(None),
            Datum::Int64(n) => match u64::try_from(n) {
                Ok(n) => Ok(Some(n)),
                Err(_) => Err(SqlError::new(
                    SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                    "LIMIT must not be negative",
                )),
            },
            other => Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                format!("a limit is not a bigint: {other:?}"),
            )),
        }
    }
}

impl Group {
    fn add(
        &mut self,
        row: RowRef<'_>,
        diff: Diff,
        order_key: &[ColumnOrder],
        held: &mut MemoryReservation,
    ) -> Result<(), SqlError> {
        let wanted = self.wanted.map(usize::try_from);
        if let Some(Ok(wanted)) = wanted
            && self.rows.len() >= UNSORTED_ROWS_MIN.max(wanted.saturating_mul(2))
        {
            self.keep_first(wanted, order_key, held);
        }
        let row = row.to_row();
        held.add(size_of::<(Row, Diff)>() + row.heap_bytes())?;
        self.rows.push((row, diff));
        Ok(())
    }

    /// Drops the rows that so many others precede.
    fn keep_first(
        &mut self,
        wanted: usize,
        order_key: &[ColumnOrder],
        held: &mut MemoryReservation,
    ) {
        let mut kept = vec![false; self.rows.len()];
        for at in sorted(&self.rows, order_key, Some(wanted as u64)) {
            kept[at] = true;
        }
        let mut kept = kept.into_iter();
        self.rows.retain(|(row, _)| {
            let is_kept = kept.next() == Some(true);
            if !is_kept {
                held.give_back(size_of::<(Row, Diff)>() + row.heap_bytes());
            }
            is_kept
        });
    }
}
