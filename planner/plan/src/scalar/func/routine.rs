//! Calls of users' routines: see [`crate::routine`].

use super::{FuncDef, LazyKind};
use crate::scalar::sequence_calls::SequenceCall;
use repr::{Level, Row, SqlError};

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::lazy("routine", LazyKind::Routine)
        .erring()
        .since(Level(4)),
    FuncDef::lazy(crate::routine::RECURSION, LazyKind::Recursion)
        .erring()
        .since(Level(4)),
    FuncDef::lazy("variable", LazyKind::Variable).since(Level(4)),
    // The arguments of the next two are the signature of the routine, and then its own.
    FuncDef::null_aware("call_routine", |ctx, _, call, arena| {
        let answers = ctx.sequences.as_deref().ok_or_else(misplaced)?;
        answers.ask(SequenceCall::Routine(Row::pack_slice(call)), arena)
    })
    .nullable()
    .erring()
    .asking_session()
    .since(Level(4)),
    FuncDef::null_aware("read_routine", |ctx, _, call, arena| {
        match (&ctx.call_results, &ctx.sequences) {
            (Some(results), _) => results.get(call, arena),
            (None, Some(answers)) => {
                answers.ask(SequenceCall::Routine(Row::pack_slice(call)), arena)
            }
            (None, None) => Err(misplaced()),
        }
    })
    .nullable()
    .erring()
    .reading_catalog()
    .since(Level(4)),
];

fn misplaced() -> SqlError {
    SqlError::unsupported(
        "a function that runs statements in this place",
        "Call it in a query of its own, and use the result here.",
    )
}
