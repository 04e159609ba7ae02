//! Functions that make a `tsquery`, and the operator `@@`.

use super::{FuncDef, configuration, fallible, strict};
use crate::effort::unlimited_effort;
use crate::scalar::func::EvalResult;
use repr::search::Operator;
use repr::{Datum, RowArena};
use text_search::{matches, query, rewrite};

macro_rules! from_text {
    ($name:literal, $read:ident) => {
        fallible($name, |_, _, a, arena| {
            Ok(query::$read(configuration(a[0])?, a[1].unwrap_str())?.into_datum(arena))
        })
    };
}

pub(super) static TABLE: &[FuncDef] = &[
    from_text!("to_tsquery", from_syntax),
    from_text!("plainto_tsquery", from_words),
    from_text!("phraseto_tsquery", from_phrase),
    from_text!("websearch_to_tsquery", from_web_search),
    strict("ts_match_vq", |_, _, a, _| is_match(a[0], a[1])).commutes_to("ts_match_qv"),
    strict("ts_match_qv", |_, _, a, _| is_match(a[1], a[0])).commutes_to("ts_match_vq"),
    fallible("tsquery_not", |_, _, a, arena| {
        combine(Operator::Not, a, arena)
    }),
    fallible("tsquery_and", |_, _, a, arena| {
        combine(Operator::And, a, arena)
    }),
    fallible("tsquery_or", |_, _, a, arena| {
        combine(Operator::Or, a, arena)
    }),
    fallible("tsquery_phrase", |_, _, a, arena| {
        let distance = a.get(2).map_or(1, |distance| distance.unwrap_int32());
        combine(Operator::phrase(distance.into())?, &a[..2], arena)
    }),
    strict("tsquery_contains", |_, _, a, _| {
        Ok(query::contains(a[0].unwrap_tsquery(), a[1].unwrap_tsquery()).into())
    })
    .commutes_to("tsquery_contained"),
    strict("tsquery_contained", |_, _, a, _| {
        Ok(query::contains(a[1].unwrap_tsquery(), a[0].unwrap_tsquery()).into())
    })
    .commutes_to("tsquery_contains"),
    strict("tsquery_numnode", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_tsquery().nodes().count() as i32))
    }),
    strict("tsquery_tree", |_, _, a, arena| {
        let tree = query::without_negations(a[0].unwrap_tsquery())?;
        Ok(Datum::String(tree.map_or("T", |tree| {
            arena.push_string(tree.as_ref().to_string())
        })))
    }),
    fallible("tsquery_rewrite", |_, _, a, arena| {
        Ok(rewrite(
            a[0].unwrap_tsquery(),
            a[1].unwrap_tsquery(),
            a[2].unwrap_tsquery(),
        )?
        .into_datum(arena))
    }),
];

fn is_match(vector: Datum<'_>, query: Datum<'_>) -> EvalResult<'static> {
    matches(
        vector.unwrap_tsvector(),
        query.unwrap_tsquery(),
        unlimited_effort,
    )
    .map(Datum::Bool)
}

fn combine<'a>(operator: Operator, sides: &[Datum<'_>], arena: &'a RowArena) -> EvalResult<'a> {
    let sides = Vec::from_iter(sides.iter().map(|side| side.unwrap_tsquery()));
    Ok(query::combine(operator, &sides)?.into_datum(arena))
}
