//! The operators of a loop that work on each row by itself.

use super::operator::{Change, ERRORS, Logic, Output, ROWS, Round};
use crate::data::types::Updates;
use crate::operator::flat_map::{Calls, Work};
use crate::operator::outputs::Changes;
use crate::operator::reduce::compose;
use crate::operator::row_mfp::RowMfp;
use plan::{Mfp, ScalarExpr, TableFunc};
use repr::{Diff, Row, RowRef, SqlError};

/// The result of an MFP without temporal bounds.
pub fn evaluate(mfp: &mut RowMfp, parts: &[RowRef<'_>]) -> Result<Option<Row>, SqlError> {
    Ok(mfp.evaluate(parts, 0)?.map(|(row, _)| row))
}

pub struct Map(RowMfp);

impl Map {
    pub fn new(mfp: &Mfp) -> Map {
        Map(RowMfp::new(mfp, &[mfp.input_arity]))
    }
}

impl Logic for Map {
    fn accept(&mut self, _: usize, change: Change, out: &mut Output) {
        let row = evaluate(&mut self.0, &[change.row.as_ref()]);
        out.push_result(row, change.time, change.diff);
    }
}

/// Multiplies all multiplicities.
pub struct Scale(pub Diff);

impl Logic for Scale {
    fn accept(&mut self, _: usize, change: Change, out: &mut Output) {
        let diff = change.diff * self.0.into();
        out.push(ROWS, Change { diff, ..change });
    }
}

/// Gives each row a key.
pub struct KeyBy {
    key: RowMfp,
    /// What replaces the row, if it is not kept.
    value: Option<RowMfp>,
    skips_null_keys: bool,
}

impl KeyBy {
    pub fn new(key: &[ScalarExpr], value: Option<&[ScalarExpr]>, arity: usize) -> KeyBy {
        let compile = |exprs| RowMfp::new(&compose(&Mfp::identity(arity), exprs), &[arity]);
        KeyBy {
            key: compile(key),
            value: value.map(compile),
            skips_null_keys: false,
        }
    }

    /// Rows with NULL in the key do not join.
    pub fn for_join(key: &[ScalarExpr], arity: usize) -> KeyBy {
        KeyBy {
            skips_null_keys: true,
            ..KeyBy::new(key, None, arity)
        }
    }

    fn split(&mut self, row: Row) -> Result<(Row, Row), SqlError> {
        let key = evaluate(&mut self.key, &[row.as_ref()])?.unwrap_or_default();
        let value = match &mut self.value {
            Some(value) => evaluate(value, &[row.as_ref()])?.unwrap_or_default(),
            None => row,
        };
        Ok((key, value))
    }
}

impl Logic for KeyBy {
    fn accept(&mut self, _: usize, change: Change, out: &mut Output) {
        let (time, diff) = (change.time, change.diff);
        match self.split(change.row) {
            Ok((key, _)) if self.skips_null_keys && key.iter().any(|value| value.is_null()) => {}
            Ok((key, row)) => {
                let change = Change::new(row, time, diff);
                out.push(ROWS, Change { key, ..change });
            }
            Err(error) => out.push_result(Err(error), time, diff),
        }
    }
}

pub struct FlatMap {
    calls: Calls,
    current: Option<(Work, Round)>,
}

impl FlatMap {
    pub fn new(func: &TableFunc, args: &[ScalarExpr], mfp: &Mfp) -> FlatMap {
        FlatMap {
            calls: Calls::new(func.clone(), args, mfp),
            current: None,
        }
    }
}

impl Logic for FlatMap {
    fn accept(&mut self, _: usize, change: Change, _: &mut Output) {
        let (time, round) = change.time;
        let mut updates = Updates::default();
        updates.push_row(change.row.as_ref(), time, change.diff);
        self.current = Some((Work::new(updates), round));
    }

    fn resume(&mut self, out: &mut Output) -> bool {
        let Some((work, round)) = &mut self.current else {
            return false;
        };
        let mut made = Changes::default();
        let cost = self.calls.resume_work(work, &mut made);
        for (port, updates) in [(ROWS, made.oks), (ERRORS, made.errs)] {
            for update in updates.iter() {
                out.push(
                    port,
                    Change::new(update.value.to_row(), (update.time, *round), update.diff),
                );
            }
        }
        match cost {
            Some(cost) => out.effort += cost,
            None => self.current = None,
        }
        true
    }
}
