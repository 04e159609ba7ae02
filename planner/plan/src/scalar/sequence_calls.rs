//! The requests that sequence functions, advisory lock functions, `pg_notify` and calls of users'
//! routines make to the session.
//!
//! `nextval` may have to wait until numbers are reserved, and evaluation never waits. So an
//! evaluation that meets such a call ends, and tells what was asked. The session finds the answer
//! and evaluates the expression again, with all answers so far. Each call is asked once: an
//! expression is a function of its row and the answers.

use repr::{Datum, Row, RowArena, SqlError, SqlState};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A call of such a function. Sequences are OIDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SequenceCall {
    /// `nextval(sequence)`.
    Next { sequence: u32 },
    /// `currval(sequence)`.
    Current { sequence: u32 },
    /// `lastval()`.
    Last,
    /// `setval(sequence, value, is_called)`; the answer is the value.
    Set {
        sequence: u32,
        value: i64,
        is_called: bool,
    },
    /// `pg_sequence_last_value(sequence)`; NULL if it was never called.
    Reached { sequence: u32 },
    /// The answer of functions that return a boolean is 0 or 1.
    Lock(LockCall),
    /// `pg_advisory_unlock_all()`.
    UnlockAll,
    /// `pg_notify(channel, payload)`.
    Notify { channel: String, payload: String },
    /// `pg_cancel_backend(pid)` or `pg_terminate_backend(pid)`; the answer is whether there was
    /// such a session.
    Stop { pid: i32, terminate: bool },
    /// `pg_stat_statements_reset()`.
    ResetStatements,
    /// `gen_random_bytes(count)`. The random values of plans are predictable from each other.
    RandomBytes(usize),
    /// A user's routine: its signature, and then its arguments.
    Routine(Row),
}

/// A call of a function of advisory locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockCall {
    pub function: LockFunction,
    /// One bigint or two integers.
    pub key: (i64, Option<i32>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockFunction {
    pub action: LockAction,
    /// The lock may be shared with other sessions.
    pub shared: bool,
    /// The lock ends with the transaction.
    pub of_transaction: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockAction {
    Lock,
    TryLock,
    Unlock,
}

impl LockFunction {
    /// The function with this SQL name, such as `pg_try_advisory_xact_lock_shared`.
    pub fn by_name(name: &str) -> Option<LockFunction> {
        let name = name.strip_prefix("pg_")?;
        let (tries, name) = match name.strip_prefix("try_") {
            Some(name) => (true, name),
            None => (false, name),
        };
        let name = name.strip_prefix("advisory_")?;
        let (of_transaction, name) = match name.strip_prefix("xact_") {
            Some(name) => (true, name),
            None => (false, name),
        };
        let (shared, name) = match name.strip_suffix("_shared") {
            Some(name) => (true, name),
            None => (false, name),
        };
        let action = match (name, tries) {
            ("lock", false) => LockAction::Lock,
            ("lock", true) => LockAction::TryLock,
            ("unlock", false) if !of_transaction => LockAction::Unlock,
            (_, _) => return None,
        };
        Some(LockFunction {
            action,
            shared,
            of_transaction,
        })
    }

    /// Whether the function returns a boolean rather than void.
    pub fn returns_bool(self) -> bool {
        self.action != LockAction::Lock
    }
}

/// The answers for one expression over one row.
#[derive(Debug, Default)]
pub struct SequenceAnswers(Mutex<AnswerLog>);

#[derive(Debug, Default)]
struct AnswerLog {
    /// Each is a row with one column.
    answers: Vec<Row>,
    /// How many of them this evaluation has used.
    used: usize,
    /// The call that has no answer yet.
    open: Option<SequenceCall>,
}

impl SequenceAnswers {
    fn asked(&self) -> MutexGuard<'_, AnswerLog> {
        // Each change is complete: a panic in between leaves nothing wrong.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins with another expression or row.
    pub fn begin(&self) {
        *self.asked() = AnswerLog::default();
    }

    /// Evaluates with the answers so far.
    ///
    /// # Errors
    /// The first call that has no answer. What `evaluate` has returned then means nothing.
    pub fn evaluate<T>(&self, evaluate: impl FnOnce() -> T) -> Result<T, SequenceCall> {
        self.asked().used = 0;
        let value = evaluate();
        self.asked().open.take().map_or(Ok(value), Err)
    }

    /// Answers the call that [`SequenceAnswers::evaluate`] has returned.
    pub fn answer(&self, value: Row) {
        self.asked().answers.push(value);
    }

    /// The answer to a call, or an error that ends the evaluation. AND and OR pass over errors, so
    /// there may be further calls until it ends.
    pub(crate) fn ask<'a>(
        &self,
        call: SequenceCall,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let mut asked = self.asked();
        let AnswerLog {
            answers,
            used,
            open,
        } = &mut *asked;
        if open.is_none() {
            if let Some(answer) = answers.get(*used) {
                *used += 1;
                return Ok(arena.make_datum(|packer| packer.extend_row(answer.as_ref())));
            }
            *open = Some(call);
        }
        Err(SqlError::internal("the session was not asked yet"))
    }

    /// As [`SequenceAnswers::ask`], for the calls whose answer is an int8 or NULL.
    pub(crate) fn ask_number(&self, call: SequenceCall) -> Result<Option<i64>, SqlError> {
        Ok(match self.ask(call, &RowArena::new())? {
            Datum::Int64(number) => Some(number),
            _ => None,
        })
    }
}

/// The error for a call where the order or the number of evaluations would not be PostgreSQL's.
pub fn misplaced(function: &str) -> SqlError {
    SqlError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("{function}() cannot be used in this place"),
    )
    .with_hint(
        "Call it in the select list of the whole statement, in VALUES, in SET, or as \
         the DEFAULT of a column.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScalarExpr;
    use crate::scalar::{EvalCtx, Func};
    use repr::{Datum, RowArena, SqlType};
    use std::sync::Arc;

    /// `nextval(1) > 5 OR nextval(2) > 5`: the second one is only asked if the first is not enough.
    #[test]
    fn each_call_is_asked_once_and_only_if_it_is_evaluated() {
        let sequence = |oid| ScalarExpr::literal(Datum::Oid(oid), SqlType::RegClass);
        let next = |oid| {
            ScalarExpr::call(
                Func::get("nextval_oid"),
                vec![sequence(oid)],
                SqlType::Int64,
            )
        };
        let five = || ScalarExpr::literal(Datum::Int64(5), SqlType::Int64);
        let above = |oid| ScalarExpr::call(Func::get("gt"), vec![next(oid), five()], SqlType::Bool);
        let either = ScalarExpr::call(Func::get("or"), vec![above(1), above(2)], SqlType::Bool);
        for (answers, result) in [(vec![6], true), (vec![5, 6], true), (vec![1, 2], false)] {
            let asked = Arc::new(SequenceAnswers::default());
            let ctx = EvalCtx {
                sequences: Some(Arc::clone(&asked)),
                ..EvalCtx::default()
            };
            let arena = RowArena::new();
            let mut calls = vec![];
            let value = loop {
                match asked.evaluate(|| either.eval(&ctx, &[], &arena)) {
                    Ok(value) => break value,
                    Err(call) => {
                        asked.answer(Row::pack_slice(&[Datum::Int64(answers[calls.len()])]));
                        calls.push(call);
                    }
                }
            };
            assert_eq!(value, Ok(Datum::Bool(result)));
            let wanted: Vec<_> = (1..)
                .take(answers.len())
                .map(|sequence| SequenceCall::Next { sequence })
                .collect();
            assert_eq!(calls, wanted);
        }
    }

    #[test]
    fn lock_functions_are_known_by_their_names() {
        let function = |action, shared, of_transaction| {
            Some(LockFunction {
                action,
                shared,
                of_transaction,
            })
        };
        for (name, found) in [
            ("pg_advisory_lock", function(LockAction::Lock, false, false)),
            (
                "pg_try_advisory_xact_lock_shared",
                function(LockAction::TryLock, true, true),
            ),
            (
                "pg_advisory_unlock_shared",
                function(LockAction::Unlock, true, false),
            ),
            ("pg_advisory_xact_unlock", None),
            ("pg_try_advisory_unlock", None),
            ("pg_advisory_unlock_all", None),
        ] {
            assert_eq!(LockFunction::by_name(name), found, "{name}");
        }
    }

    #[test]
    fn nobody_answers_in_a_dataflow() {
        let last = ScalarExpr::call(Func::get("lastval"), vec![], SqlType::Int64);
        let refused = last
            .eval(&EvalCtx::default(), &[], &RowArena::new())
            .map(drop);
        assert_eq!(
            refused.unwrap_err().sqlstate,
            SqlState::FEATURE_NOT_SUPPORTED
        );
    }
}
