//! `nextval` and the other functions of sequences. Only a session can evaluate them: see
//! [`crate::scalar::sequence_calls`].

use super::{EvalResult, FuncDef};
use crate::scalar::eval::EvalCtx;
use crate::scalar::sequence_calls::{SequenceCall, misplaced};
use repr::{Datum, Level};

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("nextval_oid", |ctx, _, a, _| {
        let sequence = a[0].unwrap_oid();
        ask(ctx, "nextval", SequenceCall::Next { sequence })
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("currval_oid", |ctx, _, a, _| {
        let sequence = a[0].unwrap_oid();
        ask(ctx, "currval", SequenceCall::Current { sequence })
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("lastval", |ctx, _, _, _| {
        ask(ctx, "lastval", SequenceCall::Last)
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("setval_oid", |ctx, _, a, _| set(ctx, a, true))
        .asking_session()
        .since(Level(1)),
    FuncDef::fallible("setval3_oid", |ctx, _, a, _| {
        set(ctx, a, a[2].unwrap_bool())
    })
    .asking_session()
    .since(Level(1)),
    FuncDef::fallible("pg_sequence_last_value", |ctx, _, a, _| {
        let sequence = a[0].unwrap_oid();
        let call = SequenceCall::Reached { sequence };
        ask(ctx, "pg_sequence_last_value", call)
    })
    .nullable()
    .asking_session()
    .since(Level(1)),
];

fn set<'a>(ctx: &EvalCtx, a: &[Datum<'a>], is_called: bool) -> EvalResult<'a> {
    let call = SequenceCall::Set {
        sequence: a[0].unwrap_oid(),
        value: a[1].unwrap_int64(),
        is_called,
    };
    ask(ctx, "setval", call)
}

fn ask<'a>(ctx: &EvalCtx, function: &str, call: SequenceCall) -> EvalResult<'a> {
    let answers = ctx.sequences.as_deref();
    let answers = answers.ok_or_else(|| misplaced(function))?;
    Ok(answers.ask_number(call)?.map_or(Datum::Null, Datum::Int64))
}
