//! Functions of advisory locks, `pg_notify` and the like. Only a session can evaluate them: see
//! [`crate::scalar::sequence_calls`].

use super::{EvalResult, FuncDef};
use crate::scalar::eval::EvalCtx;
use crate::scalar::sequence_calls::{LockCall, LockFunction, SequenceCall, misplaced};
use repr::{Datum, Level, SqlError, SqlState, SqlType};

/// As in pgcrypto.
const RANDOM_BYTES_MAX: usize = 1024;

pub(super) static TABLE: &[FuncDef] = &[
    // The first argument is the function's name.
    FuncDef::fallible("advisory_lock_int8", |ctx, ty, a, _| {
        lock(ctx, ty, a[0], (a[1].unwrap_int64(), None))
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("advisory_lock_int4", |ctx, ty, a, _| {
        let second = a[2].unwrap_int32();
        lock(ctx, ty, a[0], (a[1].unwrap_int32().into(), Some(second)))
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("pg_advisory_unlock_all", |ctx, ty, _, _| {
        ask(ctx, ty, "pg_advisory_unlock_all", SequenceCall::UnlockAll)
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("pg_cancel_backend", |ctx, ty, a, _| {
        let (pid, terminate) = (a[0].unwrap_int32(), false);
        ask(
            ctx,
            ty,
            "pg_cancel_backend",
            SequenceCall::Stop { pid, terminate },
        )
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("pg_terminate_backend", |ctx, ty, a, _| {
        let (pid, terminate) = (a[0].unwrap_int32(), true);
        ask(
            ctx,
            ty,
            "pg_terminate_backend",
            SequenceCall::Stop { pid, terminate },
        )
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("pg_stat_statements_reset", |ctx, ty, _, _| {
        ask(
            ctx,
            ty,
            "pg_stat_statements_reset",
            SequenceCall::ResetStatements,
        )
    })
    .asking_session()
    .since(Level(2)),
    FuncDef::fallible("gen_random_bytes", |ctx, _, a, arena| {
        let count = usize::try_from(a[0].unwrap_int32()).ok();
        let count = count
            .filter(|count| (1..=RANDOM_BYTES_MAX).contains(count))
            .ok_or_else(|| {
                SqlError::new(
                    SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                    "Length not in range",
                )
            })?;
        let answers = ctx
            .sequences
            .as_deref()
            .ok_or_else(|| misplaced("gen_random_bytes"))?;
        answers.ask(SequenceCall::RandomBytes(count), arena)
    })
    .asking_session()
    .since(Level(4)),
    FuncDef::null_aware("pg_notify", |ctx, ty, a, _| {
        let text = |datum: Datum<'_>| match datum {
            Datum::Null => String::new(),
            datum => datum.unwrap_str().to_owned(),
        };
        let call = SequenceCall::Notify {
            channel: text(a[0]),
            payload: text(a[1]),
        };
        ask(ctx, ty, "pg_notify", call)
    })
    .erring()
    .asking_session()
    .since(Level(1)),
];

fn lock<'a>(
    ctx: &EvalCtx,
    ty: &SqlType,
    name: Datum<'_>,
    key: (i64, Option<i32>),
) -> EvalResult<'a> {
    let name = name.unwrap_str();
    let function = LockFunction::by_name(name).ok_or_else(|| {
        SqlError::new(
            SqlState::INTERNAL_ERROR,
            format!("{name} is no function of locks"),
        )
    })?;
    ask(
        ctx,
        ty,
        name,
        SequenceCall::Lock(LockCall { function, key }),
    )
}

fn ask<'a>(ctx: &EvalCtx, ty: &SqlType, function: &str, call: SequenceCall) -> EvalResult<'a> {
    let answers = ctx.sequences.as_deref();
    let answers = answers.ok_or_else(|| misplaced(function))?;
    let answer = answers.ask_number(call)?;
    Ok(match ty {
        SqlType::Bool => Datum::Bool(answer.is_some_and(|answer| answer != 0)),
        _ => Datum::String(""),
    })
}
