//! Evaluation errors as rows, so that errors flow through the same operators as data.

use repr::error::StoredError;
use repr::{Datum, Row, RowRef, SqlError, SqlState};

pub const ARITY: usize = 4;

/// The error as a row of [`ARITY`] text columns.
pub fn to_row(error: &SqlError) -> Row {
    let error = StoredError::from(error.clone());
    Row::pack_slice(&[
        Datum::String(error.sqlstate.as_str()),
        Datum::String(&error.message),
        error.detail.as_deref().map_or(Datum::Null, Datum::String),
        error.hint.as_deref().map_or(Datum::Null, Datum::String),
    ])
}

/// The error that [`to_row`] packed.
pub fn from_row(row: RowRef<'_>) -> SqlError {
    let mut texts = row.iter().map(|d| match d {
        Datum::String(text) => Some(text.to_owned()),
        _ => None,
    });
    let mut next = || texts.next().flatten();
    let sqlstate = next().as_deref().and_then(SqlState::parse);
    SqlError::from(StoredError {
        sqlstate: sqlstate.unwrap_or(SqlState::INTERNAL_ERROR),
        message: next().unwrap_or_default(),
        detail: next(),
        hint: next(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_survive_the_round_trip() {
        for error in [
            SqlError::division_by_zero(),
            SqlError::out_of_range("integer")
                .with_detail("d")
                .with_context("c"),
            SqlError::out_of_range("integer").with_hint(String::new()),
        ] {
            assert_eq!(from_row(to_row(&error).as_ref()), error);
        }
    }
}
