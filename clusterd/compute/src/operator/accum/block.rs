//! Accumulates the rows of a block, one argument after another.

use super::{AccumPlan, Sparse, TOTAL, add};
use crate::operator::row_mfp::{BlockView, RowMask, VectorType, rows_in};
use repr::Datum;

impl AccumPlan {
    /// `groups` has the index of each group with its rows. `slots` and `sparse` are those of all groups.
    pub fn accumulate_block(
        &self,
        block: &BlockView<'_>,
        groups: &[(usize, RowMask)],
        slots: &mut [i128],
        sparse: &mut [Sparse],
    ) {
        let diffs = block.diffs();
        let count = |rows: RowMask| sum_over(rows, |row| diffs[row].into());
        for &(group, rows) in groups {
            add(slots, group * self.slots + TOTAL, count(rows));
        }
        for term in &self.terms {
            let column = block.column(term.arg);
            // A vector, with the only slot that its values change, if any.
            let plain = column
                .as_vector()
                .and_then(|vector| match (vector.ty, term.numeric) {
                    _ if term.is_count => Some((vector, None)),
                    (VectorType::Numeric { scale }, Some((wanted, low))) => {
                        let has_high_halves =
                            vector.values.iter().fold(0, |bits, value| bits | value) < 0;
                        (scale == wanted && !has_high_halves).then_some((vector, Some(low)))
                    }
                    _ => Some((vector, Some(term.integer?))),
                });
            for &(group, rows) in groups {
                let slots = &mut slots[group * self.slots..][..self.slots];
                let Some((vector, sum)) = plain else {
                    let mut value = Datum::Null;
                    for row in rows_in(rows) {
                        column.read(row, &mut value);
                        self.accumulate_any(
                            term,
                            &value,
                            diffs[row].into(),
                            slots,
                            &mut sparse[group],
                        );
                    }
                    continue;
                };
                if let Some(nulls) = term.nulls.filter(|_| rows & vector.nulls != 0) {
                    add(slots, nulls, count(rows & vector.nulls));
                }
                if let Some(sum) = sum {
                    let amount =
                        |row: usize| i128::from(vector.values[row]) * i128::from(diffs[row]);
                    add(slots, sum, sum_over(rows & !vector.nulls, amount));
                }
            }
        }
    }
}

#[inline(always)]
fn sum_over(rows: RowMask, amount: impl Fn(usize) -> i128) -> i128 {
    let mut sum = 0;
    for row in rows_in(rows) {
        sum += amount(row);
    }
    sum
}
