//! The key ranges of a text search: the documents that have a lexeme which the query requires.
//!
//! The first part of such a key is a `tsvector`, which stands for many values. It lies in a range if one of
//! them does. They are its lexemes as text, and their first few bytes as `bytea` for searches by prefix.
//!
//! ```text
//! v @@ 'cat & dogged'      (v) = ('dogged')
//! v @@ 'cat | elepha:*'    (v) = ('cat'), (v) = (bytes 'ele')
//! ```

use super::KeyRange;
use crate::search::SearchCondition;
use crate::{Search, Span};
use plan::ScalarExpr;
use repr::search::{Operand, TsQueryRef, TsVectorRef};
use repr::{Datum, Row};
use std::convert::Infallible;
use text_search::query::required_operands;

/// A longer prefix counts as its first bytes, so that a lexeme stands for few values.
const PREFIX_BYTES_MAX: usize = 3;

/// Ranges that contain the rows whose vector matches, unless a row without lexemes can.
pub(super) fn ranges_of_query(vector: &ScalarExpr, query: TsQueryRef<'_>) -> Option<Vec<KeyRange>> {
    // Long words tend to be rare.
    let frequency = |operand: Operand<'_>| {
        let bytes = operand.bytes().len();
        let known = if operand.is_prefix {
            bytes.min(PREFIX_BYTES_MAX) - 1
        } else {
            bytes
        };
        Ok::<_, Infallible>((1 << 32) >> known.min(32))
    };
    let Ok(required) = required_operands(query, frequency);
    let range = |operand: Operand<'_>| {
        let bytes = operand.bytes();
        let value = match operand.is_prefix {
            true => Datum::Bytes(&bytes[..bytes.len().min(PREFIX_BYTES_MAX)]),
            false => Datum::String(operand.text()),
        };
        KeyRange {
            key: [vector.clone()].into(),
            span: Span::equal(Row::pack([value])),
            is_of_lexeme: true,
        }
    };
    Some(required?.into_iter().map(range).collect())
}

/// The ranges of the first condition that searches for a constant query.
pub(super) fn ranges_of_conditions(conditions: &[ScalarExpr]) -> Option<Vec<KeyRange>> {
    conditions.iter().find_map(|condition| {
        let ScalarExpr::Call { args, .. } = condition else {
            return None;
        };
        // Keys are computed without the settings of a session.
        let vector = args
            .iter()
            .find(|arg| arg.as_literal().is_none())
            .filter(|arg| !arg.session_dependent())?;
        match SearchCondition::of(condition, vector)?.constant()?.get() {
            Search::Matches(query) => ranges_of_query(vector, query),
            _ => None,
        }
    })
}

/// The values for which a vector stands, some of them more than once.
pub(super) fn values_of(vector: TsVectorRef<'_>) -> impl Iterator<Item = Datum<'_>> {
    vector.iter().flat_map(|lexeme| {
        let bytes = lexeme.bytes();
        let prefixes =
            (1..=bytes.len().min(PREFIX_BYTES_MAX)).map(|length| Datum::Bytes(&bytes[..length]));
        prefixes.chain([Datum::String(lexeme.text())])
    })
}

/// Whether `value` is one of [`values_of`] the vector.
pub(super) fn stands_for(vector: TsVectorRef<'_>, value: Datum<'_>) -> bool {
    let first = |bytes: &[u8]| vector.seek(bytes).next().map(|lexeme| lexeme.bytes());
    match value {
        Datum::String(text) => first(text.as_bytes()) == Some(text.as_bytes()),
        Datum::Bytes(prefix) => first(prefix).is_some_and(|lexeme| lexeme.starts_with(prefix)),
        _ => false,
    }
}
