//! Functions that present a match: its score, and an excerpt.

use super::{FuncDef, configuration, fallible};
use repr::search::{TsQueryRef, TsVectorRef};
use repr::{ArrayRef, Datum, SqlError, SqlState};
use text_search::headline::{HeadlineOptions, headline};
use text_search::rank::Ranking;

pub(super) static TABLE: &[FuncDef] = &[
    fallible("ts_rank", |_, _, a, _| {
        let (ranking, vector, query) = arguments(a)?;
        ranking.by_frequency(vector, query).map(Datum::Float32)
    }),
    fallible("ts_rank_cd", |_, _, a, _| {
        let (ranking, vector, query) = arguments(a)?;
        ranking.by_cover_density(vector, query).map(Datum::Float32)
    }),
    fallible("ts_headline", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(excerpts(a)?(a[1].unwrap_str())?),
        ))
    }),
];

/// Makes excerpts as the arguments of `ts_headline` say.
pub(super) fn excerpts<'a>(
    a: &[Datum<'a>],
) -> Result<impl Fn(&str) -> Result<String, SqlError> + use<'a>, SqlError> {
    let (configuration, query) = (configuration(a[0])?, a[2].unwrap_tsquery());
    let options = HeadlineOptions::parse(a.get(3).map_or("", |options| options.unwrap_str()))?;
    Ok(move |text: &str| headline(configuration, text, query, &options))
}

/// `[weights,] vector, query [, normalization]`
fn arguments<'a>(
    mut a: &[Datum<'a>],
) -> Result<(Ranking, TsVectorRef<'a>, TsQueryRef<'a>), SqlError> {
    let mut ranking = Ranking::default();
    if let [Datum::Array(weights), rest @ ..] = a {
        set_weights(&mut ranking.weights, *weights)?;
        a = rest;
    }
    ranking.normalization = a.get(2).map_or(0, |bits| bits.unwrap_int32());
    Ok((ranking, a[0].unwrap_tsvector(), a[1].unwrap_tsquery()))
}

/// A negative weight leaves the default.
fn set_weights(weights: &mut [f32; 4], given: ArrayRef<'_>) -> Result<(), SqlError> {
    let problem = |sqlstate, problem: &str| {
        Err(SqlError::new(
            sqlstate,
            format!("array of weight {problem}"),
        ))
    };
    if given.ndims() != 1 {
        return problem(SqlState::ARRAY_SUBSCRIPT_ERROR, "must be one-dimensional");
    }
    if given.len() < weights.len() {
        return problem(SqlState::ARRAY_SUBSCRIPT_ERROR, "is too short");
    }
    if given.iter().any(Datum::is_null) {
        return problem(SqlState::NULL_VALUE_NOT_ALLOWED, "must not contain nulls");
    }
    for (weight, given) in weights
        .iter_mut()
        .zip(given.iter().map(Datum::unwrap_float32))
    {
        if given > 1.0 {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "weight out of range",
            ));
        }
        if given >= 0.0 {
            *weight = given;
        }
    }
    Ok(())
}
