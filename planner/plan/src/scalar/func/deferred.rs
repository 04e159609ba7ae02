//! Deferred errors: functions that turn an error into a value, and raise it again later.
//!
//! ```text
//! e    is the same as    unless_failed(error_of(e), or_null(e))
//! ```
//!
//! The two arguments cannot fail. So the optimizer may compute them for rows that the query never
//! evaluates `e` for, and pass them through other operators. SQL has no names for these functions.

use super::{EvalResult, FuncDef, LazyKind};
use crate::scalar::eval::EvalCtx;
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType, codec};

/// The version of an encoded error.
const VERSION: u8 = 1;

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::lazy("or_null", LazyKind::OrNull).since(Level(3)),
    FuncDef::lazy("error_of", LazyKind::ErrorOf).since(Level(3)),
    FuncDef::null_aware("unless_failed", unless_failed)
        .nullable()
        .erring()
        .since(Level(3)),
];

pub(crate) fn or_null(result: EvalResult<'_>) -> EvalResult<'_> {
    result.or_else(|error| of_row(error).map(|_| Datum::Null))
}

/// The encoded error as a bytea, or NULL if there is none.
pub(crate) fn error_of<'a>(result: EvalResult<'a>, arena: &'a RowArena) -> EvalResult<'a> {
    let Err(error) = result else {
        return Ok(Datum::Null);
    };
    let bytes = codec::encode(VERSION, &of_row(error)?);
    Ok(arena.make_datum(|packer| packer.push(Datum::Bytes(&bytes))))
}

/// Raises the errors that do not follow from the row, and returns the others.
fn of_row(error: SqlError) -> Result<SqlError, SqlError> {
    match error.sqlstate {
        SqlState::OUT_OF_MEMORY | SqlState::QUERY_CANCELED => Err(error),
        _ => Ok(error),
    }
}

fn unless_failed<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let Datum::Bytes(bytes) = a[0] else {
        return Ok(a[1]);
    };
    Err(decode_error(bytes))
}

/// The error that a result of `error_of` stands for.
pub fn decode_error(bytes: &[u8]) -> SqlError {
    let decoded = codec::decode(VERSION..=VERSION, bytes.len(), bytes);
    decoded.unwrap_or_else(|error| SqlError::internal(error.to_string()))
}
