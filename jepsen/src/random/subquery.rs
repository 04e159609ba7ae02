//! Subqueries that read the row around them. Some would fail for rows that a condition keeps from
//! them.

use super::dice::Dice;
use super::expr::{self, Scope, Source};
use super::join;
use super::query::columns_of;
use super::world::Type;

/// An int that never fails; `None` if the scope has nothing to make one of.
pub fn int(scope: &Scope, dice: &mut Dice) -> Option<String> {
    let (x, from) = parts(scope, dice)?;
    let same = format!("{from} and s.a = {x}");
    Some(match dice.range(0, 12) {
        9.. => join::nearest(&from, &scope.columns, dice),
        0 => format!("(select max(s.k) {same})"),
        1 => format!("(select count(*)::int {from} and s.a < {x})"),
        2 => format!("(select s.k {same} order by s.k desc limit 1)"),
        3 => format!("coalesce({}, (select s.k {from}))", dice.range(0, 5)),
        4 => format!("case when (select count(*) {same}) < 2 then (select s.k {same}) end"),
        5 => format!("case when {x} <> 0 then (select max(s.a) / {x} {from}) else -1 end"),
        6 => format!("case when {x} = 3 then 0 else (select min(s.k % ({x} - 3)) {from}) end"),
        7 => format!("coalesce(nullif({x} % 2, 1), (select max(s.a) / {x} {from}))"),
        _ => format!(
            "case when {x} between 1 and 4 then (select count(*)::int from generate_series(1, 12, {x})) end"
        ),
    })
}

/// A condition that never fails.
pub fn condition(scope: &Scope, dice: &mut Dice) -> Option<String> {
    let (x, from) = parts(scope, dice)?;
    let not = dice.pick(&["", "not "]);
    Some(match dice.range(0, 6) {
        5 => {
            let int = |sql: &str| Source {
                sql: sql.to_owned(),
                kind: Type::Int,
            };
            let on = join::condition(&scope.columns, &[int("s.k"), int("s.a")], dice);
            format!("({not}exists (select {from} and {on}))")
        }
        0 => format!("({not}exists (select {from} and s.a = {x}))"),
        1 => format!("({x} {not}in (select s.a {from} and s.k <> {x}))"),
        2 => format!("({x} = 0 or (select max(s.a) / {x} {from}) > 1)"),
        3 => format!("({x} <> 0 and (select min(s.k / {x}) {from}) < 3)"),
        _ => format!("case when {x} <> 0 then {not}exists (select {from} and s.a / {x} = 1) end"),
    })
}

/// A column that fails for most rows, for nobody to read.
pub fn unread(scope: &Scope, dice: &mut Dice) -> Option<String> {
    let (x, from) = parts(scope, dice)?;
    Some(match dice.range(0, 4) {
        0 => format!("(select s.k {from})"),
        1 => format!("(select s.k {from} and s.a <> {x})"),
        2 => format!("(select max(s.a) / ({x} % 2) {from})"),
        _ => format!("exists (select from generate_series(1, 2, {x} % 2))"),
    })
}

/// An int column of the row, and FROM and WHERE of a subquery.
fn parts(scope: &Scope, dice: &mut Dice) -> Option<(String, String)> {
    if scope.tables.is_empty() {
        return None;
    }
    let x = scope.column(Type::Int, dice)?;
    let table = dice.pick(scope.tables);
    let inner = Scope {
        columns: columns_of(table, "s"),
        tables: &[],
        risky: false,
    };
    let filter = if dice.chance(60) {
        "true".to_owned()
    } else {
        expr::boolean(&inner, 1, dice)
    };
    Some((x, format!("from {} s where {filter}", table.name)))
}
