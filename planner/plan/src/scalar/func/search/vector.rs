//! Functions that make or take apart a `tsvector`.

use super::{FuncDef, array_of, configuration, fallible, strict};
use repr::search::{TsVector, Weight, Weights};
use repr::{Datum, SqlError, SqlState};
use std::collections::BTreeSet;
use text_search::{Document, vector};

pub(super) static TABLE: &[FuncDef] = &[
    fallible("to_tsvector", |_, _, a, arena| {
        Ok(Document::vector_of(configuration(a[0])?, a[1].unwrap_str())?.into_datum(arena))
    }),
    // For `tsvector_update_trigger`: a configuration, and any number of texts.
    FuncDef::null_aware("texts_to_tsvector", |_, _, a, arena| {
        if a[0].is_null() {
            return Err(null("configuration column must not be null"));
        }
        let mut document = Document::new(configuration(a[0])?);
        for text in a[1..].iter().filter(|text| !text.is_null()) {
            document.push(text.unwrap_str())?;
        }
        Ok(document.finish()?.into_datum(arena))
    })
    .erring()
    .since(repr::Level(4)),
    strict("tsvector_length", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_tsvector().len() as i32))
    }),
    fallible("tsvector_concat", |_, _, a, arena| {
        Ok(vector::concat(a[0].unwrap_tsvector(), a[1].unwrap_tsvector())?.into_datum(arena))
    }),
    strict("tsvector_strip", |_, _, a, arena| {
        Ok(vector::strip(a[0].unwrap_tsvector())?.into_datum(arena))
    }),
    fallible("tsvector_setweight", |_, _, a, arena| {
        let chosen = a.get(2).copied().map(lexemes);
        let is_chosen = |lexeme: &str| chosen.as_ref().is_none_or(|chosen| chosen.contains(lexeme));
        Ok(vector::set_weight(a[0].unwrap_tsvector(), weight(a[1])?, is_chosen)?.into_datum(arena))
    }),
    strict("tsvector_delete", |_, _, a, arena| {
        let chosen = lexemes(a[1]);
        Ok(
            vector::delete(a[0].unwrap_tsvector(), |lexeme| chosen.contains(lexeme))?
                .into_datum(arena),
        )
    }),
    fallible("tsvector_filter", |_, _, a, arena| {
        let mut weights = Weights::default();
        for letter in a[1].unwrap_array().iter() {
            weights = weights.with(weight(letter)?);
        }
        Ok(vector::filter(a[0].unwrap_tsvector(), weights)?.into_datum(arena))
    }),
    strict("tsvector_to_array", |_, _, a, arena| {
        Ok(array_of(
            a[0].unwrap_tsvector()
                .iter()
                .map(|lexeme| Datum::String(lexeme.text())),
            arena,
        ))
    }),
    fallible("tsvector_of_array", |_, _, a, arena| {
        let lexemes = a[0].unwrap_array().iter().map(|lexeme| match lexeme {
            Datum::String("") => Err(SqlError::new(
                SqlState::ZERO_LENGTH_CHARACTER_STRING,
                "lexeme array may not contain empty strings",
            )),
            Datum::String(text) => Ok((text, vec![])),
            _ => Err(null("lexeme array may not contain nulls")),
        });
        Ok(TsVector::from_unsorted(lexemes.collect::<Result<_, _>>()?)?.into_datum(arena))
    }),
];

fn null(message: &str) -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
}

/// One text, or the elements of an array that are not NULL.
fn lexemes(given: Datum<'_>) -> BTreeSet<&str> {
    match given {
        Datum::Array(array) => array
            .iter()
            .filter(|of| !of.is_null())
            .map(Datum::unwrap_str)
            .collect(),
        text => BTreeSet::from([text.unwrap_str()]),
    }
}

fn weight(letter: Datum<'_>) -> Result<Weight, SqlError> {
    let Datum::String(letter) = letter else {
        return Err(null("weight array may not contain nulls"));
    };
    letter
        .chars()
        .next()
        .and_then(Weight::from_letter)
        .ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized weight: \"{letter}\""),
            )
        })
}
