//! Value functions with IGNORE NULLS: they count only the rows whose value is not NULL.
//!
//! The positions of these rows are listed once. Each row then finds its value by a binary search,
//! however many NULLs lie between.
//!
//! ```text
//! last_value(v) IGNORE NULLS OVER (ORDER BY t)
//!
//! v            5 NULL NULL 7 NULL
//! positions    0           3
//! values       5 5    5    7 7
//! ```

use super::frame::Parts;
use super::prefix::Summary;
use super::run::{View, argument};
use super::{ValueFunc, WindowExpr, nth};
use repr::{Datum, SqlError};

/// The rows of a partition that have a value.
#[derive(Default)]
pub(super) struct NonNull {
    /// Ascending.
    positions: Vec<usize>,
    /// Number of rows examined so far.
    seen: usize,
}

impl NonNull {
    /// Lists the rows; false if the steps end before.
    pub fn find(
        &mut self,
        expr: &WindowExpr,
        view: View<'_>,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let value = argument(expr, 0)?;
        while self.seen < view.count() {
            let Some(left) = steps.checked_sub(1) else {
                return Ok(false);
            };
            *steps = left;
            if !view.value(value, self.seen).is_null() {
                self.positions.push(self.seen);
            }
            self.seen += 1;
        }
        Ok(true)
    }

    /// The value of the function at a position with this frame. `before` stands for the rows before
    /// position 0.
    pub fn value<'a>(
        &self,
        func: ValueFunc,
        expr: &'a WindowExpr,
        view: View<'a>,
        position: usize,
        frame: &Parts,
        before: &'a Summary,
    ) -> Result<Datum<'a>, SqlError> {
        let value = argument(expr, 0)?;
        let at = |place: &usize| view.value(value, *place);
        let own = |n: usize| expr.args.get(n).map(|arg| view.value(arg, position));
        let count = match own(1) {
            None => 1,
            Some(Datum::Null) => return Ok(Datum::Null),
            Some(count) => count.unwrap_int32(),
        };
        let parts = frame.map(|(start, end)| self.between(start, end));
        let mut framed = parts.into_iter().flatten();
        let found = match func {
            ValueFunc::Lag | ValueFunc::Lead if count == 0 => Some(at(&position)),
            ValueFunc::Lag | ValueFunc::Lead => {
                let skipped = count.unsigned_abs() as usize - 1;
                let found = if (count > 0) == (func == ValueFunc::Lead) {
                    let later = self.between(position + 1, view.count());
                    later.get(skipped).map(at)
                } else {
                    let earlier = self.between(0, position);
                    match skipped.checked_sub(earlier.len()) {
                        None => earlier.iter().nth_back(skipped).map(at),
                        Some(skipped) => before.recent(skipped),
                    }
                };
                found.or(own(2))
            }
            ValueFunc::Last => framed.next_back().map(at).or(before.recent(0)),
            ValueFunc::First | ValueFunc::Nth => {
                if let Summary::Found(known) = before {
                    Some(known.column(0))
                } else if let Summary::Ahead(skipped) = before {
                    framed.nth(*skipped).map(at)
                } else {
                    framed.nth(nth(count)?).map(at)
                }
            }
        };
        Ok(found.unwrap_or(Datum::Null))
    }

    /// The positions from `start` up to, but without, `end`.
    fn between(&self, start: usize, end: usize) -> &[usize] {
        let before = |limit: usize| self.positions.partition_point(|place| *place < limit);
        &self.positions[before(start)..before(end)]
    }
}
