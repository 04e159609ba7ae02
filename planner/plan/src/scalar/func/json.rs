//! Functions of `json` and `jsonb`.
//!
//! A `json` value is a text and a `jsonb` value is one piece of memory; each has its own
//! implementation of what both can do. Conversions to JSON need facts that a datum lacks: which
//! texts are `json`, and the names of a record's fields. The planner adds that as an argument, see
//! [`build`].

mod access;
mod build;
mod cast;
mod collect;
mod edit;
pub(super) mod path;
mod rows;
mod search;

pub use rows::{JsonRows, RecordColumn};

use super::{EvalResult, FuncDef};
use repr::json::{JsonValue, JsonbWriter};
use repr::{Datum, JsonbRef, RowArena, SqlError, SqlState};

pub(super) static TABLES: [&[FuncDef]; 7] = [
    access::TABLE,
    build::TABLE,
    cast::TABLE,
    collect::TABLE,
    edit::TABLE,
    path::TABLE,
    search::TABLE,
];

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// A `jsonb` value that is written piece by piece.
fn make<'a>(
    arena: &'a RowArena,
    write: impl FnOnce(&mut JsonbWriter) -> Result<(), SqlError>,
) -> EvalResult<'a> {
    let mut writer = JsonbWriter::new();
    write(&mut writer)?;
    writer.finish(arena)
}

/// A value as a text without quotes: what `->>` returns.
fn text_of<'a>(value: JsonbRef<'a>, arena: &'a RowArena) -> Datum<'a> {
    match value.value() {
        JsonValue::Null => Datum::Null,
        JsonValue::String(text) => Datum::String(text),
        _ => Datum::String(arena.push_string(value.to_string())),
    }
}

/// The subscript that an element of a path means; none if it is no integer.
fn subscript(text: &str) -> Option<i64> {
    let digits = text.trim_start_matches([' ', '\t', '\n', '\r', '\x0b', '\x0c']);
    digits.parse::<i32>().ok().map(i64::from)
}

/// The place of a subscript, which counts from the end if it is negative.
fn place(subscript: i64, length: usize) -> Option<usize> {
    let length = length as i64;
    let place = if subscript < 0 {
        subscript + length
    } else {
        subscript
    };
    (0..length).contains(&place).then_some(place as usize)
}

/// The elements of a path, given as an array or one by one.
fn path<'a>(args: &[Datum<'a>]) -> Vec<Option<&'a str>> {
    let mut elements = vec![];
    let mut add = |datum: Datum<'a>| {
        elements.push(match datum {
            Datum::String(text) => Some(text),
            _ => None,
        });
    };
    for arg in args {
        match arg {
            Datum::Array(array) => array.iter().for_each(&mut add),
            other => add(*other),
        }
    }
    elements
}
