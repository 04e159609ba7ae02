//! Collations, text search, trigrams and ranges in expressions of the general types.

use super::dice::Dice;
use super::expr::{self, Scope};
use super::world::Type;

/// The only collation in expressions, because two would conflict. Both sides create it with [`DEFINITIONS`].
pub const COLLATION: &str = "collate numbers";

/// PostgreSQL has no IF NOT EXISTS for a configuration.
pub const DEFINITIONS: [&str; 5] = [
    "create extension if not exists pg_trgm",
    "create extension if not exists unaccent",
    "create collation if not exists numbers (provider = icu, locale = 'sv-u-kn')",
    "do $$ begin if not exists (select from pg_ts_config where cfgname = 'plain') then \
     execute 'create text search configuration plain (copy = english)'; \
     execute 'alter text search configuration plain alter mapping for word with unaccent, english_stem'; end if; end $$",
    "create or replace function earlier(x text, y text) returns bool language plpgsql immutable \
     as 'declare z text := y; begin return x < z; end'",
];

const PHRASES: [&str; 12] = [
    "",
    "the",
    "Running cats",
    "a cat runs",
    "cats and dogs",
    "Äpple café",
    "apple cafe",
    "catalog 10",
    "catalog 9",
    "Zebra-crossing ahead",
    "dog, the runner",
    "see example.org/cat",
];
const QUERIES: [&str; 10] = [
    "cat",
    "cat:*",
    "run & cat",
    "run <-> cat",
    "dog | apple",
    "cat & !dog",
    "!cat",
    "café",
    "the",
    "(zebra | dog) & (run:* | ahead)",
];

pub fn phrase(dice: &mut Dice) -> String {
    format!("'{}'::text", dice.pick(&PHRASES))
}

pub fn query(dice: &mut Dice) -> String {
    format!("to_tsquery('plain', '{}')", dice.pick(&QUERIES))
}

pub fn pattern(dice: &mut Dice) -> String {
    format!(
        "{} '{}'",
        dice.pick(&["like", "ilike"]),
        dice.pick(&["%cat%", "%run%", "cat%", "%log 1%", "%a%", "%and dogs"])
    )
}

/// The bounds may be NULL, and are never reversed.
pub fn range(x: &str, y: &str, dice: &mut Dice) -> String {
    format!(
        "int4range(least({x}, {y}), greatest({x}, {y}), '{}')",
        dice.pick(&["[)", "[]", "(]", "()"])
    )
}

pub fn range_operator(dice: &mut Dice) -> &'static str {
    dice.pick::<&str>(&["&&", "&&", "@>", "<@", "<<", "&<", "-|-", "=", "<"])
}

/// An expression of this type, if there is one.
pub fn expression(kind: Type, scope: &Scope, depth: u32, dice: &mut Dice) -> Option<String> {
    let of = |kind, dice: &mut Dice| expr::of(kind, scope, depth, dice);
    let text = |dice: &mut Dice| format!("({} || ' ' || {})", phrase(dice), of(Type::Text, dice));
    let collated = |dice: &mut Dice| format!("(({})::text {COLLATION})", of(Type::Text, dice));
    let vector = |dice: &mut Dice| {
        format!(
            "to_tsvector('{}', {})",
            dice.pick(&["plain", "simple"]),
            text(dice)
        )
    };
    let span = |dice: &mut Dice| range(&of(Type::Int, dice), &Type::Int.literal(dice), dice);
    Some(match (kind, dice.range(0, 8)) {
        (Type::Bool, 0) => format!(
            "({} {} {})",
            collated(dice),
            super::index::inequality(dice),
            text(dice)
        ),
        (Type::Bool, 1) => format!("earlier({}, {})", collated(dice), phrase(dice)),
        (Type::Bool, 2 | 3) => format!("({} @@ {})", vector(dice), query(dice)),
        (Type::Bool, 4) => format!("(similarity({}, {}) > 0.25)", text(dice), phrase(dice)),
        (Type::Bool, 5) => format!("({} @> ({})::int)", span(dice), of(Type::Int, dice)),
        (Type::Bool, _) => format!("({} {} {})", span(dice), range_operator(dice), span(dice)),
        (Type::Text, 0 | 1) => collated(dice),
        (Type::Text, 2 | 3) => format!(
            "{}({}, {})",
            dice.pick(&["least", "greatest"]),
            collated(dice),
            phrase(dice)
        ),
        (Type::Text, 4) => format!("{}::text", vector(dice)),
        (Type::Text, 5) => format!("ts_headline('plain', {}, {})", text(dice), query(dice)),
        (Type::Text, _) => format!(
            "(int4multirange({}) {} int4multirange({}))::text",
            span(dice),
            dice.pick(&["+", "-", "*"]),
            span(dice)
        ),
        (Type::Int, 0..3) => format!("length({})", vector(dice)),
        (Type::Int, _) => format!(
            "{}({} * {})",
            dice.pick(&["lower", "upper"]),
            span(dice),
            span(dice)
        ),
        (Type::Real, 0..4) => format!("word_similarity({}, {})", phrase(dice), text(dice)),
        (Type::Real, _) => format!("ts_rank({}, {})", vector(dice), query(dice)),
        _ => return None,
    })
}
