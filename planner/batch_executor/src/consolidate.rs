//! Consolidation: sums the multiplicities of identical rows, so that negative ones cancel.

use super::keyed::KeyTable;
use super::pipeline::Pipeline;
use super::spill::sort::{SortOrder, Sorter};
use super::spill::spool::Spool;
use super::{Next, Query};
use repr::{Diff, RowPacker, RowRef, SqlError};

impl<'q> Query<'q> {
    /// Each row of the pipeline once, if `keeps` accepts its sum; it must not accept 0. Unless they
    /// spill, the rows are in the order in which they first came.
    pub fn consolidated(
        &self,
        input: Pipeline<'_>,
        keeps: fn(Diff) -> bool,
    ) -> Result<Pipeline<'q>, SqlError> {
        let (mut different, mut diffs) = (KeyTable::default(), Vec::<Diff>::new());
        let (mut held, mut overflow) = (self.memory.held(), None::<Sorter<'_>>);
        self.run(&input, &mut |row, diff| {
            if held.is_full() {
                match different.find(row) {
                    Some(at) => add(&mut diffs[at], diff)?,
                    None => {
                        let new = || self.sorter(SortOrder::by_key(row.iter().count()));
                        overflow.get_or_insert_with(new).push(row, diff)?;
                    }
                }
            } else if let (at, false) = different.number(row) {
                add(&mut diffs[at], diff)?;
            } else {
                held.grow(row.byte_len() + KeyTable::ROW_BYTES + size_of::<Diff>())?;
                diffs.push(diff);
            }
            Ok(Next::More)
        })?;
        drop(input);
        let mut rows = Spool::new(&self.memory);
        let mut emit = |row: RowRef<'_>, sum| match keeps(sum) {
            true => rows.push(row, sum),
            false => Ok(()),
        };
        for (row, diff) in different.rows.iter().zip(diffs) {
            emit(row, diff)?;
        }
        drop((different, held));
        if let Some(overflow) = overflow {
            let (mut last, mut sum) = (RowPacker::new(), 0);
            overflow.drain(&mut |row, diff| {
                if row != last.as_row_ref() {
                    emit(last.as_row_ref(), std::mem::take(&mut sum))?;
                    last.clear();
                    last.extend_row(row);
                }
                add(&mut sum, diff)?;
                Ok(Next::More)
            })?;
            emit(last.as_row_ref(), sum)?;
        }
        Ok(rows.finish()?.into_pipeline())
    }
}

fn add(sum: &mut Diff, diff: Diff) -> Result<(), SqlError> {
    *sum = sum.checked_add(diff).ok_or_else(SqlError::too_many_rows)?;
    Ok(())
}
