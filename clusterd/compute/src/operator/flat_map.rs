//! Table functions, applied to every row.

use crate::data::types::*;
use crate::data::updates::UpdateReader;
use crate::operator::outputs::Changes;
use crate::operator::pieces::{BYTES_PER_ROW, ROWS_PER_PIECE, in_pieces};
use crate::operator::reduce::compose;
use crate::operator::row_mfp::{ApplyToUpdate, RowMfp};
use plan::scalar::EvalCtx;
use plan::table_func::TableRows;
use plan::{Mfp, ScalarExpr, TableFunc, guarded};
use repr::{Datum, RowRef, SqlError, SqlState};
use smallvec::SmallVec;

/// Maximum number of rows that one call may return.
const ROWS_PER_CALL_MAX: usize = 10_000_000;

/// Joins each input row with every row that the function returns for it, and applies an MFP.
pub fn flat_map<'s>(
    rows: Rows<'s>,
    func: &TableFunc,
    args: &[ScalarExpr],
    mfp: &Mfp,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let mut calls = Calls::new(func.clone(), args, mfp);
    in_pieces(
        rows,
        name,
        |updates, _| Work::new(updates),
        move |work, out| Ok(calls.resume_work(work, out)),
    )
}

/// How the function is called for a row, and how the returned rows are transformed.
pub struct Calls {
    func: TableFunc,
    arguments: RowMfp,
    mfp: RowMfp,
    ctx: EvalCtx,
}

/// Input rows for which the function is called one after another.
pub struct Work {
    updates: UpdateReader,
    call: Option<Call>,
}

impl Work {
    pub fn new(updates: Updates) -> Work {
        Work {
            updates: UpdateReader::new(updates),
            call: None,
        }
    }
}

/// The call for the update that was read last, while it still returns rows.
struct Call {
    added: TableRows,
    rows: usize,
}

impl Calls {
    pub fn new(func: TableFunc, args: &[ScalarExpr], mfp: &Mfp) -> Self {
        let added_arity = func.width();
        let arity = mfp.input_arity - added_arity;
        Calls {
            func,
            arguments: RowMfp::with_values(&compose(&Mfp::identity(arity), args), 0..args.len()),
            mfp: RowMfp::new(mfp, &[arity, added_arity]),
            ctx: EvalCtx::default(),
        }
    }

    /// Produces some rows; returns their cost in rows, or None if nothing was left.
    pub fn resume_work(&mut self, work: &mut Work, out: &mut Changes) -> Option<usize> {
        let mut left = ROWS_PER_PIECE;
        while left > 0 && !out.ends_piece() {
            if let Some(call) = &mut work.call {
                if !self.resume_call(call, work.updates.last_read(), &mut left, out) {
                    work.call = None;
                }
                continue;
            }
            let Some(update) = work.updates.read() else {
                return (left < ROWS_PER_PIECE).then_some(ROWS_PER_PIECE - left);
            };
            left -= 1;
            match self.begin(update.value) {
                Ok(added) => work.call = Some(Call { added, rows: 0 }),
                Err(error) => out.push_err(&error, update.time, update.diff),
            }
        }
        Some(ROWS_PER_PIECE - left)
    }

    /// Produces rows of one call; returns false at the end.
    fn resume_call(
        &mut self,
        call: &mut Call,
        update: Update<'_>,
        left: &mut usize,
        out: &mut Changes,
    ) -> bool {
        while *left > 0 && !out.ends_piece() {
            let Some((added, times)) = call.added.next() else {
                return false;
            };
            if call.rows == ROWS_PER_CALL_MAX {
                out.push_err(&too_many_rows(), update.time, update.diff);
                return false;
            }
            call.rows += 1;
            let bytes = self.mfp.apply(
                &[update.value, added.as_ref()],
                update.time,
                update.diff * times.into(),
                out,
            );
            *left = left.saturating_sub(1 + bytes / BYTES_PER_ROW);
        }
        true
    }

    fn begin(&mut self, row: RowRef<'_>) -> Result<TableRows, SqlError> {
        let added = self.arguments.view(&[row], |args| {
            let args: SmallVec<Datum<'_>, 4> = (0..args.arity()).map(|i| *args.value(i)).collect();
            guarded(|| self.func.eval(&self.ctx, &args))
        })?;
        added.unwrap_or_else(|| Ok(Box::new(std::iter::empty())))
    }
}

fn too_many_rows() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        format!("a table function returns more than {ROWS_PER_CALL_MAX} rows"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator::pieces::ROWS_PER_ACTIVATION;
    use repr::{Row, SqlType};
    use std::cell::Cell;
    use std::rc::Rc;
    use timely::dataflow::operators::{Input, Inspect};

    #[test]
    fn a_turn_makes_few_rows_if_they_are_wide() {
        const ROWS: i64 = 4_000;
        const WIDTH: usize = 16 << 10;
        let int = |n| ScalarExpr::literal(Datum::Int64(n), SqlType::Int64);
        let scheduler = timely::execute_directly(move |worker| {
            let made = Rc::new(Cell::new(0));
            let count = Rc::clone(&made);
            let mut input = worker.dataflow::<T, _, _>(|scope| {
                let (input, rows) = scope.new_input::<Updates>();
                let args = [int(1), int(ROWS)];
                let func = TableFunc::GenerateSeriesInt64;
                let mfp = Mfp::identity(2);
                let (rows, _) = flat_map(rows, &func, &args, &mfp, "wide");
                rows.inspect_core(move |event| {
                    count.set(count.get() + event.map_or(0, |(_, updates)| updates.byte_len()))
                });
                input
            });
            let text = "x".repeat(WIDTH);
            let mut message = Updates::default();
            message.push_row(Row::pack([Datum::String(&text)]).as_ref(), 0, WideDiff::ONE);
            input.send_batch(&mut message);
            input.close();
            let mut scheduler = vec![];
            while worker.step() {
                scheduler.push(made.take());
            }
            scheduler
        });
        let all: usize = scheduler.iter().sum();
        assert!(all > ROWS as usize * WIDTH, "{all} bytes");
        let most = scheduler.into_iter().max().unwrap_or_default();
        assert!(
            most < 2 * ROWS_PER_ACTIVATION * BYTES_PER_ROW,
            "{most} bytes in one turn"
        );
    }
}
