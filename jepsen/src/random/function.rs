//! SQL functions that all sets of tables have, calls of them, and indexes on expressions.

use super::dice::Dice;
use super::expr::{self, Scope};
use super::world::Type;

/// Some are inlined as expressions, and others become subqueries.
pub const DEFINITIONS: [&str; 8] = [
    "create or replace function half(x int) returns int language sql immutable as 'select x / 2'",
    "create or replace function positive(x int) returns int language sql immutable strict return greatest(x, 0)",
    "create or replace function is_even(x int) returns bool language sql immutable return half(x) * 2 = x",
    "create or replace function twice(x text) returns text language sql immutable as 'select x || $1'",
    "create or replace function shifted(x int, n int = 1) returns int language sql stable as 'select x + n'",
    "create or replace function matches(x int) returns bigint language sql stable as 'select count(*) from t0 where a = x'",
    "create or replace function next_a(x int) returns int language sql stable as 'select a from t1 where a > x order by a'",
    "create or replace function near(x int) returns table (k int, a int) language sql stable \
     as 'select t0.k, t0.a from t0 where t0.a between x - 2 and x + 2'",
];

/// A call with a result of this type, if there is such a function.
pub fn call(kind: Type, scope: &Scope, depth: u32, dice: &mut Dice) -> Option<String> {
    let (name, argument) = match kind {
        Type::Int => (
            *dice.pick(&["half", "positive", "shifted", "next_a"]),
            Type::Int,
        ),
        Type::Big => ("matches", Type::Int),
        Type::Bool => ("is_even", Type::Int),
        Type::Text => ("twice", Type::Text),
        _ => return None,
    };
    Some(format!(
        "{name}({})",
        expr::of(argument, scope, depth, dice)
    ))
}

/// Gives a function another body, and so its callers other answers.
pub fn replacement(dice: &mut Dice) -> String {
    format!(
        "create or replace function shifted(x int, n int = 1) returns int language sql stable as 'select x + n * {}'",
        dice.range(0, 4)
    )
}

/// An index whose expressions would fail for some of the rows that its condition leaves out.
pub fn index(table: &str, dice: &mut Dice) -> String {
    let unique = if dice.chance(30) { "unique " } else { "" };
    let keys = dice.pick(&[
        "(a) where a > 3",
        "(a) where is_even(k)",
        "((12 / a), k) where a <> 0",
        "((k / a)) where a > 0",
        "(half(a), k)",
        "((k % 3))",
    ]);
    format!("create {unique}index on {table} {keys}")
}
