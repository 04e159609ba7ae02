//! The functions and operators of pg_trgm. An operator that compares with a threshold gets that as its last
//! argument.

use super::{FuncDef, array_of, strict};
use crate::effort::unlimited_effort;
use repr::{Datum, SqlError};
use text_search::trigram::{Extent, of_text, similarity, word_similarity};

/// The similarity of two arguments, their distance, and whether they are similar.
macro_rules! measure {
    ($similarity:literal, $distance:literal, $test:literal, $of:expr) => {
        [
            strict($similarity, |_, _, a, _| Ok(Datum::Float32($of(a)?))),
            strict($distance, |_, _, a, _| Ok(Datum::Float32(1.0 - $of(a)?))),
            strict($test, |_, _, a, _| {
                Ok(Datum::Bool(f64::from($of(a)?) >= a[2].unwrap_float64()))
            }),
        ]
    };
}

pub(super) static TABLE: &[FuncDef] = [
    measure!(
        "trigram_similarity",
        "trigram_distance",
        "trigram_similar",
        of_texts
    ),
    measure!(
        "trigram_word_similarity",
        "trigram_word_distance",
        "trigram_word_similar",
        |a| of_word(a, Extent::Any)
    ),
    measure!(
        "trigram_strict_similarity",
        "trigram_strict_distance",
        "trigram_strict_similar",
        |a| of_word(a, Extent::WholeWords)
    ),
]
.as_flattened();

pub(super) static LIST: &[FuncDef] = &[strict("trigram_list", |_, _, a, arena| {
    let trigrams = of_text(a[0].unwrap_str()).into_iter();
    Ok(array_of(
        trigrams.map(|trigram| Datum::String(arena.push_string(trigram.to_string()))),
        arena,
    ))
})];

fn of_texts(a: &[Datum<'_>]) -> Result<f32, SqlError> {
    similarity(a[0].unwrap_str(), a[1].unwrap_str(), unlimited_effort)
}

fn of_word(a: &[Datum<'_>], extent: Extent) -> Result<f32, SqlError> {
    word_similarity(
        a[0].unwrap_str(),
        a[1].unwrap_str(),
        extent,
        unlimited_effort,
    )
}
