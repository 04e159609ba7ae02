//! Random expressions of a wanted type over the columns in scope.

use super::dice::Dice;
use super::function;
use super::world::{NUMBERS, Table, Type};
use super::{query, subquery, text};

/// A column that an expression may name.
#[derive(Clone, Debug)]
pub struct Source {
    pub sql: String,
    pub kind: Type,
}

/// The inputs that an expression may refer to.
pub struct Scope<'a> {
    pub columns: Vec<Source>,
    /// Tables and views for subqueries.
    pub tables: &'a [Table],
    /// Expressions that can fail on some rows (division, casts of text) are allowed.
    pub risky: bool,
}

impl Scope<'_> {
    pub fn column(&self, kind: Type, dice: &mut Dice) -> Option<String> {
        let fitting: Vec<&Source> = self.columns.iter().filter(|c| c.kind == kind).collect();
        (!fitting.is_empty()).then(|| dice.pick(&fitting).sql.clone())
    }
}

/// An expression of type `kind`, nested at most `depth` deep.
pub fn of(kind: Type, scope: &Scope, depth: u32, dice: &mut Dice) -> String {
    if depth == 0 || dice.chance(35) {
        let column = if dice.chance(80) {
            scope.column(kind, dice)
        } else {
            None
        };
        return column.unwrap_or_else(|| kind.literal(dice));
    }
    if dice.chance(20) {
        return conditional(kind, scope, depth, dice);
    }
    if kind == Type::Int
        && dice.chance(12)
        && let Some(subquery) = subquery::int(scope, dice)
    {
        return format!("({subquery})");
    }
    let d = depth - 1;
    if dice.chance(15)
        && let Some(call) = function::call(kind, scope, d, dice)
    {
        return call;
    }
    if dice.chance(10)
        && let Some(expression) = text::expression(kind, scope, d, dice)
    {
        return expression;
    }
    match kind {
        Type::Int => int(scope, d, dice),
        Type::Big => big(scope, d, dice),
        Type::Numeric => numeric(scope, d, dice),
        Type::Text => text(scope, d, dice),
        Type::Date => date(scope, d, dice),
        Type::Timestamp => timestamp(scope, d, dice),
        Type::Bool => boolean(scope, d, dice),
        Type::Real => real(scope, d, dice),
        Type::Double => double(scope, d, dice),
        Type::Char => character(scope, d, dice),
        Type::Time => time(scope, d, dice),
        Type::Interval => interval(scope, d, dice),
    }
}

/// CASE, COALESCE, NULLIF: they exist for every type.
fn conditional(kind: Type, scope: &Scope, depth: u32, dice: &mut Dice) -> String {
    let d = depth - 1;
    let one = |dice: &mut Dice| of(kind, scope, d, dice);
    let (x, y) = (one(dice), one(dice));
    match dice.range(0, 4) {
        0 => format!(
            "case when {} then {x} else {y} end",
            boolean(scope, d, dice)
        ),
        1 => format!("case when {} then {x} end", boolean(scope, d, dice)),
        2 => format!("coalesce({x}, {y})"),
        _ => format!("nullif({x}, {y})"),
    }
}

fn int(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let (x, y) = (of(Type::Int, scope, d, dice), of(Type::Int, scope, d, dice));
    let of = |kind: Type, dice: &mut Dice| of(kind, scope, d, dice);
    match dice.range(0, 14) {
        9 => format!("extract(second from {})::int", of(Type::Time, dice)),
        10 => format!("length({})", of(Type::Char, dice)),
        11 => format!(
            "position({} in {})",
            of(Type::Text, dice),
            of(Type::Text, dice)
        ),
        12 => {
            let kind = *dice.pick(&[Type::Int, Type::Char, Type::Double, Type::Text]);
            let array = format!("array[{}, {}]", of(kind, dice), of(kind, dice));
            format!("array_position({array}, {})", of(kind, dice))
        }
        13 => format!("{}::int", of(Type::Bool, dice)),
        0 => format!("({x} + {y})"),
        1 => format!("({x} - {y})"),
        2 => format!("({x} * {y})"),
        3 => format!("({x} % 4)"),
        4 => format!("abs({x})"),
        5 => format!("length({})", of(Type::Text, dice)),
        6 => format!("{}::int", of(Type::Numeric, dice)),
        7 if scope.risky => format!("({x} / {y})"),
        7 => format!("({x} / 3)"),
        _ => format!("extract(month from {})::int", of(Type::Date, dice)),
    }
}

fn real(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let (x, y) = (
        of(Type::Real, scope, d, dice),
        of(Type::Real, scope, d, dice),
    );
    match dice.range(0, 5) {
        0 => format!("({x} + {y})"),
        1 => format!("({x} - {y})"),
        2 => format!("abs({x})"),
        3 => format!("{}::real", of(Type::Numeric, scope, d, dice)),
        _ => format!("{}::real", of(Type::Int, scope, d, dice)),
    }
}

/// Avoids operations that give negative zero, which equals zero but prints differently.
fn double(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let x = of(Type::Double, scope, d, dice);
    let other = *dice.pick(&NUMBERS);
    let y = of(other, scope, d, dice);
    match dice.range(0, 6) {
        0 => format!("({x} + {y})"),
        1 => format!("({y} - {x})"),
        2 => format!("({y})::float8"),
        3 => format!("floor({x})"),
        4 => format!(
            "({} + {})",
            of(Type::Real, scope, d, dice),
            of(Type::Numeric, scope, d, dice)
        ),
        _ => format!("greatest({x}, {y})"),
    }
}

fn character(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    match dice.range(0, 3) {
        0 => format!("{}::char(3)", of(Type::Text, scope, d, dice)),
        1 => format!("upper({})::char(3)", of(Type::Char, scope, d, dice)),
        _ => format!("{}::char(3)", of(Type::Int, scope, d, dice)),
    }
}

fn time(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let x = of(Type::Time, scope, d, dice);
    let span = of(Type::Interval, scope, d, dice);
    match dice.range(0, 6) {
        0 => format!("({x} + {span})"),
        1 => format!("({x} - {span})"),
        2 => format!("{x}::time(0)"),
        3 => format!("{span}::time(1)"),
        4 => format!("{}::time(2)", of(Type::Timestamp, scope, d, dice)),
        _ => format!("{span}::time"),
    }
}

/// Without days, as the literals.
fn interval(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let (x, y) = (
        of(Type::Interval, scope, d, dice),
        of(Type::Interval, scope, d, dice),
    );
    let time = of(Type::Time, scope, d, dice);
    match dice.range(0, 8) {
        0 => format!("({x} + {y})"),
        1 => format!("({x} - {y})"),
        2 => format!("({time} - {})", of(Type::Time, scope, d, dice)),
        3 => format!("{time}::interval(1)"),
        4 => format!("{x}::interval hour to minute"),
        5 => format!("{x}::interval(0)"),
        6 => "interval '1:30' minute to second".to_owned(),
        _ => format!("({x} * 2)"),
    }
}

fn big(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let (x, y) = (of(Type::Big, scope, d, dice), of(Type::Int, scope, d, dice));
    match dice.range(0, 4) {
        0 => format!("({x} + {y})"),
        1 => format!("({x} * {y})"),
        2 => format!("({y})::bigint"),
        _ => format!("(- {x})"),
    }
}

fn numeric(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let (x, y) = (
        of(Type::Numeric, scope, d, dice),
        of(Type::Numeric, scope, d, dice),
    );
    match dice.range(0, 11) {
        7 => format!("{x}::numeric(30,1)"),
        8 => format!("trunc({x})"),
        9 => format!("extract(epoch from {})", of(Type::Interval, scope, d, dice)),
        10 => format!("least({x}, {})", of(Type::Int, scope, d, dice)),
        0 => format!("({x} + {y})"),
        1 => format!("({x} - {y})"),
        2 => format!("({x} * {})", of(Type::Int, scope, d, dice)),
        3 => format!("round({x}, 1)"),
        4 => format!("{}::numeric", of(Type::Int, scope, d, dice)),
        5 if scope.risky => format!("({x} / {y})"),
        5 => format!("({x} / 4)"),
        _ => format!("abs({x})"),
    }
}

fn text(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let x = of(Type::Text, scope, d, dice);
    let of = |kind: Type, dice: &mut Dice| of(kind, scope, d, dice);
    match dice.range(0, 14) {
        5 => {
            let (first, second) = (of(Type::Bool, dice), of(Type::Int, dice));
            format!("concat({first}, {second}, {x})")
        }
        6 => format!("{}::text", of(Type::Bool, dice)),
        7 => format!("({} || {x})", of(Type::Char, dice)),
        8 => format!(
            "{}({x}, {})",
            dice.pick(&["left", "right", "repeat"]),
            dice.range(-2, 4)
        ),
        9 => format!("{x}::varchar(2)::text"),
        10 => format!("{}::numeric(30,1)::text", of(Type::Numeric, dice)),
        11 => format!(
            "{}::text",
            of(*dice.pick(&[Type::Real, Type::Double]), dice)
        ),
        12 => {
            let kind = *dice.pick(&[Type::Int, Type::Bool, Type::Char, Type::Text]);
            format!("array[{}, {}]::text", of(kind, dice), of(kind, dice))
        }
        13 => format!("replace({x}, 'a', {})", of(Type::Text, dice)),
        0 => format!("({x} || {})", of(Type::Text, dice)),
        1 => format!("upper({x})"),
        2 => format!("substr({x}, 1, 2)"),
        3 => format!("{}::text", of(Type::Int, dice)),
        _ => format!("lower({x})"),
    }
}

fn date(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let x = of(Type::Date, scope, d, dice);
    match dice.range(0, 3) {
        0 => format!("({x} + {})", of(Type::Int, scope, d, dice)),
        1 => format!("({x} - 31)"),
        _ => format!("{}::date", of(Type::Timestamp, scope, d, dice)),
    }
}

fn timestamp(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let (x, y) = (
        of(Type::Timestamp, scope, d, dice),
        of(Type::Date, scope, d, dice),
    );
    match dice.range(0, 4) {
        0 => format!("({y} + interval '1 month')"),
        1 => format!("({x} - interval '1 day 2 hours')"),
        2 => format!("({y} - interval '1 year 3 days')"),
        _ => format!("{y}::timestamp"),
    }
}

/// A comparison of different types, of rows, or with the elements of an array.
fn mixed_comparison(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    let of = |kind: Type, dice: &mut Dice| of(kind, scope, d, dice);
    let (left, right) = match dice.range(0, 10) {
        0 | 1 => (Type::Char, Type::Text),
        2 => (Type::Date, Type::Timestamp),
        _ => (*dice.pick(&NUMBERS), *dice.pick(&NUMBERS)),
    };
    let (x, y) = (of(left, dice), of(right, dice));
    let operator = *dice.pick(&["=", "<>", "<", "<=", ">", ">="]);
    match dice.range(0, 9) {
        0 | 1 => format!("({x} in ({}, {}))", right.literal(dice), left.literal(dice)),
        2 => format!("({x} in ({}))", right.literal(dice)),
        3 => format!("({x} {operator} any(array[{y}, {}]))", right.literal(dice)),
        4 => format!(
            "(({x}, {}) {operator} ({y}, {}))",
            of(Type::Int, dice),
            of(Type::Int, dice)
        ),
        5 => format!(
            "(row({x}, {}) is distinct from row({y}, null))",
            of(Type::Int, dice)
        ),
        6 => format!("({y} between {x} and {})", left.literal(dice)),
        _ => format!("({x} {operator} {y})"),
    }
}

/// A condition.
pub fn boolean(scope: &Scope, d: u32, dice: &mut Dice) -> String {
    if d > 0
        && dice.chance(6)
        && let Some(subquery) = subquery::condition(scope, dice)
    {
        return format!("({subquery})");
    }
    let next = d.saturating_sub(1);
    if dice.chance(8)
        && let Some(condition) = text::expression(Type::Bool, scope, next, dice)
    {
        return condition;
    }
    let kind = *dice.pick(&[
        Type::Int,
        Type::Int,
        Type::Big,
        Type::Numeric,
        Type::Text,
        Type::Date,
        Type::Timestamp,
        Type::Real,
        Type::Double,
        Type::Char,
        Type::Time,
        Type::Interval,
    ]);
    let x = of(kind, scope, next, dice);
    if dice.chance(20) {
        return mixed_comparison(scope, next, dice);
    }
    match dice.range(0, 20) {
        0..7 => format!(
            "({x} {} {})",
            dice.pick(&["=", "<>", "<", "<=", ">", ">="]),
            of(kind, scope, next, dice)
        ),
        7 | 8 if d > 0 => format!(
            "({} and {})",
            boolean(scope, next, dice),
            boolean(scope, next, dice)
        ),
        9 | 10 if d > 0 => format!(
            "({} or {})",
            boolean(scope, next, dice),
            boolean(scope, next, dice)
        ),
        11 if d > 0 => format!("(not {})", boolean(scope, next, dice)),
        12 => format!("({x} is null)"),
        13 => format!("({x} is not null)"),
        14 => format!(
            "({x} {}between {} and {})",
            dice.pick(&["", "not "]),
            of(kind, scope, next, dice),
            of(kind, scope, next, dice)
        ),
        15 => format!(
            "({x} {}in ({}, {}))",
            dice.pick(&["", "not "]),
            kind.literal(dice),
            kind.literal(dice)
        ),
        16 => {
            let pattern = dice.pick(&["a%", "%b%", "_", "%", "a\\_c", "x_z", ""]);
            format!(
                "({} {}like '{pattern}')",
                of(Type::Text, scope, next, dice),
                dice.pick(&["", "not "])
            )
        }
        17 => format!("({x} is distinct from {})", of(kind, scope, next, dice)),
        18 if d > 0 && !scope.tables.is_empty() => query::subquery_condition(scope, next, dice),
        _ => scope
            .column(Type::Bool, dice)
            .unwrap_or_else(|| format!("({x} >= {})", kind.literal(dice))),
    }
}
