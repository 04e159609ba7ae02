//! Consolidation: sums the multiplicities of identical rows, so that negative ones cancel.

use super::keyed::KeyTable;
use super::pipeline::{Pipeline, RowBuffer};
use super::{Next, Query};
use repr::{Diff, SqlError};

impl Query<'_> {
    /// What comes out of the pipeline, each row once, in the order in which they first came.
    pub fn consolidated(&self, input: &Pipeline<'_>) -> Result<RowBuffer, SqlError> {
        let (mut different, mut diffs) = (KeyTable::default(), Vec::<Diff>::new());
        let mut held = self.ledger.held();
        self.run(input, &mut |row, diff| {
            match different.number(row) {
                (at, false) => {
                    let sum = diffs[at].checked_add(diff);
                    diffs[at] = sum.ok_or_else(SqlError::too_many_rows)?;
                }
                (_, true) => {
                    held.add(row.byte_len() + KeyTable::ROW_BYTES + size_of::<Diff>())?;
                    diffs.push(diff);
                }
            }
            Ok(Next::More)
        })?;
        let mut rows = RowBuffer::new(&self.ledger);
        for (row, diff) in different.rows.iter().zip(diffs) {
            if diff != 0 {
                rows.push(row, diff)?;
            }
        }
        Ok(rows)
    }
}
