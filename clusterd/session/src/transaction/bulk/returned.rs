//! The rows that a large DELETE or UPDATE returns.

use super::{Walk, found::held_bytes};
use crate::statement::compiled::DmlKind;
use crate::statement::new_rows::NewRows;
use crate::statement::output::{RESULT_BYTES_MAX, result_too_large};
use host::block_in_place;
use plan::ScalarExpr;
use plan::memory::{Pool, Reservation};
use plan::scalar::EvalCtx;
use repr::SqlError;
use repr::error::Result;
use repr::{Diff, Row, RowArena};
use std::collections::VecDeque;
use std::sync::Arc;

/// Size of the rows that are computed at a time while they are sent.
const READY_BYTES: usize = 1 << 20;
/// Up to this size, the answer is collected before the commit. A larger one is computed again from
/// the old table while it is sent.
const COLLECTED_BYTES_MAX: usize = 32 << 20;

/// A RETURNING clause with the values of one statement.
#[derive(Clone)]
pub struct ReturningRows {
    pub exprs: Vec<ScalarExpr>,
    pub ctx: EvalCtx,
}

impl ReturningRows {
    /// `row`: the columns of the table, followed by those of the other relations.
    pub fn evaluate(&self, row: &Row) -> Result<Row, SqlError> {
        let arena = RowArena::new();
        let columns = row.unpack();
        let values = || {
            let exprs = self.exprs.iter();
            exprs
                .map(|e| e.eval(&self.ctx, &columns, &arena))
                .collect::<Result<Vec<_>, _>>()
        };
        Ok(Row::pack_slice(&plan::guarded(values)?))
    }
}

/// The row for RETURNING, made of a result of the plan: the deleted row, or the new version as it
/// is stored, with the columns that follow.
pub fn returned_row(
    kind: DmlKind,
    arity: usize,
    changed: Row,
    new_rows: &NewRows,
) -> Result<Row, SqlError> {
    if kind != DmlKind::Update {
        return Ok(changed);
    }
    let mut columns = changed.iter();
    columns.skip_n(arity);
    if new_rows.changes_nothing() {
        return Ok(columns.remainder().to_row());
    }
    let new = new_rows.complete(columns.take_packed(arity).to_row())?;
    Ok(Row::pack(new.iter().chain(columns)))
}

/// The answer, collected before the commit.
pub struct Answer {
    pub returning: ReturningRows,
    rows: Vec<Row>,
    bytes: usize,
    /// Whether it can be computed again from the table alone.
    is_repeatable: bool,
    is_left_out: bool,
    pool: Arc<Pool>,
    reservation: Option<Reservation>,
}

impl Answer {
    pub fn new(returning: ReturningRows, is_repeatable: bool, pool: &Arc<Pool>) -> Answer {
        Answer {
            returning,
            rows: vec![],
            bytes: 0,
            is_repeatable,
            is_left_out: false,
            pool: Arc::clone(pool),
            reservation: None,
        }
    }

    /// Adds a returned row. It is evaluated in any case, because an error must end the statement.
    pub fn add(&mut self, row: &Row, copies: Diff) -> Result<()> {
        let returned = self.returning.evaluate(row)?;
        let copies = usize::try_from(copies).unwrap_or_default();
        self.bytes = self
            .bytes
            .saturating_add(held_bytes(returned.as_ref()).saturating_mul(copies));
        if self.is_repeatable && self.bytes > COLLECTED_BYTES_MAX {
            (self.rows, self.reservation, self.is_left_out) = (vec![], None, true);
        }
        if self.is_left_out {
            return Ok(());
        }
        if self.bytes as u64 > RESULT_BYTES_MAX {
            return Err(result_too_large());
        }
        self.pool.hold(&mut self.reservation, self.bytes)?;
        self.rows.extend(std::iter::repeat_n(returned, copies));
        Ok(())
    }

    /// The collected rows, and their part of the memory for queries. `None`: they are to be
    /// computed while they are sent.
    pub fn collected(&mut self) -> Option<(Vec<Row>, Option<Reservation>)> {
        (!self.is_left_out).then(|| (std::mem::take(&mut self.rows), self.reservation.take()))
    }
}

/// The returned rows, computed from the table as it was before the statement. The scan keeps what
/// it needs of the old table.
pub struct ReturnedRows {
    walk: Walk,
    kind: DmlKind,
    arity: usize,
    new_rows: NewRows,
    returning: ReturningRows,
    /// Rows with the number of times that each is still to be returned.
    ready: VecDeque<(Row, Diff)>,
    is_over: bool,
}

impl ReturnedRows {
    pub fn new(
        walk: Walk,
        kind: DmlKind,
        arity: usize,
        new_rows: NewRows,
        returning: ReturningRows,
    ) -> ReturnedRows {
        ReturnedRows {
            walk,
            kind,
            arity,
            new_rows,
            returning,
            ready: VecDeque::new(),
            is_over: false,
        }
    }

    fn read(&mut self) {
        let ReturnedRows {
            walk,
            kind,
            arity,
            new_rows,
            returning,
            ready,
            is_over,
        } = self;
        let mut bytes = 0;
        let mut see = |diff, changed: Result<Option<Row>, SqlError>| {
            if let Some(changed) = changed? {
                let row = returned_row(*kind, *arity, changed, new_rows)?;
                let row = returning.evaluate(&row)?;
                bytes += held_bytes(row.as_ref());
                ready.push_back((row, diff));
            }
            Ok::<bool, SqlError>(bytes < READY_BYTES)
        };
        *is_over = !block_in_place(|| {
            walk.go_on(|_, diff, changed| {
                see(diff, changed).expect("it could be computed before the commit")
            })
        });
    }
}

impl Iterator for ReturnedRows {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        while self.ready.is_empty() {
            if self.is_over {
                return None;
            }
            self.read();
        }
        let (row, copies) = self.ready.front_mut()?;
        if *copies > 1 {
            *copies -= 1;
            return Some(row.clone());
        }
        self.ready.pop_front().map(|(row, _)| row)
    }
}
