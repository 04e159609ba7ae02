//! Runs a program for a block of rows, one step after another.
//!
//! A step whose operands are vectors has a *kernel*: a loop over integers that also computes the rows
//! which a filter has dropped. If there is no kernel, or if it overflows in any row, the step runs as
//! usual for each row that is left. Only then can a row fail.

use super::{Program, Step, StepOutcome};
use crate::arithmetic::Widening;
use crate::column::{Column, RowMask, rows_in};
use plan::scalar::EvalCtx;
use repr::{BLOCK_ROWS, Datum, RowArena};
use smallvec::SmallVec;

/// Prefixes of the names of the functions of times, which are quick for all short arguments.
const QUICK_FUNCTIONS: [&str; 4] = ["cast_date_", "cast_timestamp", "date_", "timestamp"];

impl Program {
    /// Whether any step has a kernel, and all are quick: a block cannot be interrupted.
    pub fn suits_blocks(&self) -> bool {
        let is_quick = |step: &Step| match step {
            Step::Call(call) => QUICK_FUNCTIONS
                .iter()
                .any(|prefix| call.func.name().starts_with(prefix)),
            // The steps after a cast of a `smallint` would have no vectors.
            Step::Widen(op, _) => *op != Widening::Int32,
            Step::Map(_) | Step::Case(..) | Step::Any(_) | Step::Filter(_) => false,
            Step::Arithmetic(..) | Step::Test(_) | Step::Choose { .. } | Step::Compare(_) => true,
        };
        self.steps.iter().all(is_quick)
            && !self.steps.iter().all(|step| matches!(step, Step::Call(_)))
    }

    /// Adds a column for each step that has a value. Returns the rows that pass, and those that fail.
    pub fn run_by_column<'a>(
        &'a self,
        ctx: &EvalCtx,
        columns: &mut Vec<Column<'a>>,
        arena: &'a RowArena,
    ) -> (RowMask, RowMask) {
        let (mut passing, mut failed) = (RowMask::MAX, 0);
        for step in &self.steps {
            let column = step.run_kernel(columns).unwrap_or_else(|| {
                step.run_for_rows(ctx, columns, passing & !failed, &mut failed, arena)
            });
            match (step, column) {
                (Step::Compare(_), Column::Test(rows)) => passing &= rows,
                (_, column) => columns.push(column),
            }
        }
        (passing & !failed, failed)
    }
}

impl Step {
    fn run_kernel<'a>(&self, columns: &[Column<'a>]) -> Option<Column<'a>> {
        let vector = match self {
            Step::Test(test) | Step::Compare(test) => {
                return test.true_rows(columns).map(Column::Test);
            }
            Step::Arithmetic(op, x, y) => match &columns[*y] {
                Column::Constant(Datum::Interval(span)) => {
                    op.of_timestamps(columns[*x].as_vector()?, span)
                }
                y => op.of_vectors(columns[*x].as_vector()?, y.as_vector()?),
            },
            Step::Widen(op, x) => op.of_vector(columns[*x].as_vector()?),
            Step::Choose { when, then, els } => {
                let Column::Test(when) = columns[*when] else {
                    unreachable!("a CASE follows its test")
                };
                Column::choose(when, &columns[*then], &columns[*els])
            }
            Step::Call(_) | Step::Map(_) | Step::Case(..) | Step::Any(_) | Step::Filter(_) => None,
        };
        vector.map(Column::Vector)
    }

    fn run_for_rows<'a>(
        &'a self,
        ctx: &EvalCtx,
        columns: &[Column<'a>],
        rows: RowMask,
        failed: &mut RowMask,
        arena: &'a RowArena,
    ) -> Column<'a> {
        let (mut slots, mut operands) = (vec![Datum::Null; columns.len() + 1], self.operands());
        operands.retain(|slot| {
            columns[*slot].read(0, &mut slots[*slot]);
            !matches!(columns[*slot], Column::Constant(_))
        });
        let (mut values, mut true_rows) = (vec![Datum::Null; BLOCK_ROWS], 0);
        for row in rows_in(rows) {
            for slot in &operands {
                columns[*slot].read(row, &mut slots[*slot]);
            }
            match self.run(columns.len(), ctx, &mut slots, arena) {
                Some(StepOutcome::Value) => {
                    values[row] = slots[columns.len()];
                    true_rows |= RowMask::from(values[row].is_true()) << row
                }
                Some(StepOutcome::Passed) => true_rows |= 1 << row,
                Some(StepOutcome::Dropped) => {}
                None => *failed |= 1 << row,
            }
        }
        if matches!(self, Step::Test(_) | Step::Compare(_)) {
            Column::Test(true_rows)
        } else {
            Column::Datums(values)
        }
    }

    fn operands(&self) -> SmallVec<usize, 4> {
        match self {
            Step::Arithmetic(_, x, y) => SmallVec::from([*x, *y]),
            Step::Widen(_, x) => SmallVec::from([*x]),
            Step::Call(call) => call.args[..].into(),
            Step::Test(test) | Step::Compare(test) => test.operands().collect(),
            Step::Choose { when, then, els } => SmallVec::from([*when, *then, *els]),
            Step::Map(_) | Step::Case(..) | Step::Any(_) | Step::Filter(_) => {
                unreachable!("the program suits blocks")
            }
        }
    }
}
