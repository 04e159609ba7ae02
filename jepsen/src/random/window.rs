//! Random window functions whose values do not depend on how ties are broken: PostgreSQL leaves
//! that open.

use super::dice::Dice;
use super::expr::{self, Scope};
use super::standard;
use super::world::{TYPES, Type};

const DIRECTIONS: [&str; 4] = ["", " desc", " nulls first", " desc nulls last"];
const EXCLUDES: [&str; 6] = [
    "",
    "",
    "",
    " exclude current row",
    " exclude group",
    " exclude ties",
];

/// An expression of this type over the columns in scope; sometimes it is no window function.
/// `total`: see [`total_order`].
pub fn of(kind: Type, scope: &Scope, total: &str, dice: &mut Dice) -> String {
    let inner = Scope {
        columns: scope.columns.clone(),
        tables: &[],
        risky: scope.risky,
    };
    match dice.range(0, 12) {
        0 | 1 => expr::of(kind, scope, 2, dice),
        10 | 11 => ignoring_nulls(kind, &inner, total, dice),
        2..6 => ranked(kind, &inner, total, dice),
        _ => framed(kind, &inner, total, dice),
    }
}

/// A condition for QUALIFY.
pub fn condition(scope: &Scope, total: &str, dice: &mut Dice) -> String {
    let rank = if dice.chance(50) {
        format!("row_number() over ({total})")
    } else {
        let (partition, key) = (partition(scope, dice), &dice.pick(&scope.columns).sql);
        let name = dice.pick(&["rank", "dense_rank"]);
        format!("{name}() over ({partition}order by {key})")
    };
    let comparison = dice.pick(&["<=", "<=", "<", "=", ">"]);
    let limit = format!("{rank} {comparison} {}", dice.range(1, 4));
    if dice.chance(70) {
        return limit;
    }
    let more = of(Type::Bool, scope, total, dice);
    format!("({limit} {} {more})", dice.pick(&["and", "or"]))
}

/// A value function with IGNORE NULLS. PostgreSQL takes it from an array of the frame's values.
fn ignoring_nulls(kind: Type, scope: &Scope, total: &str, dice: &mut Dice) -> String {
    let (x, n) = (value(kind, scope, dice), dice.range(1, 4));
    let (start, end) = bounds(&dice.range(0, 4).to_string(), dice);
    let frame = format!("rows between {start} and {end}{}", dice.pick(&EXCLUDES));
    let earlier = "rows between unbounded preceding and 1 preceding";
    let later = "rows between 1 following and unbounded following";
    // The call, the rows that it counts, which of their values it takes, and whether from the end.
    let (call, read, place, backwards) = match dice.range(0, 5) {
        0 => (format!("lag({x}, {n}"), earlier, n, true),
        1 => (format!("lead({x}, {n}"), later, n, false),
        2 => (format!("first_value({x}"), frame.as_str(), 1, false),
        3 => (format!("last_value({x}"), frame.as_str(), 1, true),
        _ => (format!("nth_value({x}, {n}"), frame.as_str(), n, false),
    };
    let treatment = dice.pick(&[" ignore nulls)", ") ignore nulls"]);
    let over = format!("over ({total} {read})");
    let place = if backwards {
        format!("count({x}) {over} + 1 - {place}")
    } else {
        place.to_string()
    };
    standard::either(
        &format!("{call}{treatment} over ({total} {frame})"),
        &format!("(array_agg({x}) filter (where ({x}) is not null) {over})[{place}]"),
    )
}

/// `partition by ..`, or nothing: all rows.
fn partition(scope: &Scope, dice: &mut Dice) -> String {
    if dice.chance(70) {
        format!("partition by {} ", dice.pick(&scope.columns).sql)
    } else {
        String::new()
    }
}

/// A window that only leaves ties between identical rows. As text, because numbers that are equal
/// can be written differently. One select has one of them: two would number identical rows in
/// different orders.
pub fn total_order(scope: &Scope, dice: &mut Dice) -> String {
    let partition = partition(scope, dice);
    let first = format!(
        "{}{}",
        dice.pick(&scope.columns).sql,
        dice.pick(&DIRECTIONS)
    );
    let all = scope.columns.iter().map(|c| format!("{}::text", c.sql));
    let keys: Vec<String> = [first].into_iter().chain(all).collect();
    format!("{partition}order by {}", keys.join(", "))
}

/// Functions of the place in a partition.
fn ranked(kind: Type, scope: &Scope, total: &str, dice: &mut Dice) -> String {
    let peers = format!(
        "({}order by {}{})",
        partition(scope, dice),
        dice.pick(&scope.columns).sql,
        dice.pick(&DIRECTIONS)
    );
    let window = format!("({total})");
    let rank = *dice.pick(&["rank", "dense_rank"]);
    match kind {
        Type::Big if dice.chance(50) => return format!("{rank}() over {peers}"),
        Type::Big if dice.chance(50) => return format!("row_number() over {window}"),
        Type::Int if dice.chance(30) => {
            return format!("ntile({}) over {window}", dice.range(1, 5));
        }
        Type::Double if dice.chance(50) => {
            let share = dice.pick(&["percent_rank", "cume_dist"]);
            return format!("{share}() over {peers}");
        }
        _ => {}
    }
    let value = value(kind, scope, dice);
    let function = dice.pick(&["lag", "lead"]);
    match dice.range(0, 3) {
        0 => format!("{function}({value}) over {window}"),
        1 => format!("{function}({value}, {}) over {window}", dice.range(-1, 4)),
        _ => {
            let default = self::value(kind, scope, dice);
            let distance = dice.range(0, 4);
            format!("{function}({value}, {distance}, {default}) over {window}")
        }
    }
}

/// An argument of a polymorphic function, to which a constant text has no type.
fn value(kind: Type, scope: &Scope, dice: &mut Dice) -> String {
    let value = expr::of(kind, scope, 1, dice);
    if value.starts_with('\'') {
        format!("{value}::text")
    } else {
        value
    }
}

/// Functions of the rows around a row.
fn framed(kind: Type, scope: &Scope, total: &str, dice: &mut Dice) -> String {
    let exclude = dice.pick(&EXCLUDES);
    // Sums of floats depend on the order.
    let any_order = !matches!(kind, Type::Real | Type::Double) && dice.chance(60);
    let (function, window) = if any_order {
        let (order, frame) = frame_of_peers(scope, dice);
        (
            exact_aggregate(kind, scope, dice),
            format!("{order}{frame}"),
        )
    } else {
        let function = match dice.range(0, 4) {
            0 => format!("first_value({})", value(kind, scope, dice)),
            1 => format!("last_value({})", value(kind, scope, dice)),
            2 => format!(
                "nth_value({}, {})",
                value(kind, scope, dice),
                dice.range(1, 4)
            ),
            _ if matches!(kind, Type::Real | Type::Double) => {
                format!("sum({})", expr::of(kind, scope, 1, dice))
            }
            _ => exact_aggregate(kind, scope, dice),
        };
        let (start, end) = bounds(&dice.range(0, 4).to_string(), dice);
        let window = format!("{total} rows between {start} and {end}");
        (function, window)
    };
    // Without a frame there is nothing to exclude from.
    let exclude = if window.contains("between") {
        exclude
    } else {
        ""
    };
    format!("{function} over ({window}{exclude})")
}

/// An order and a frame that has all peers of a row or none.
fn frame_of_peers(scope: &Scope, dice: &mut Dice) -> (String, String) {
    let column = dice.pick(&scope.columns).clone();
    let partition = partition(scope, dice);
    let direction = dice.pick(&DIRECTIONS);
    let order = format!("{partition}order by {}{direction}", column.sql);
    let distance = match column.kind {
        Type::Int | Type::Big => dice.range(0, 9).to_string(),
        Type::Numeric => "1.5".to_owned(),
        Type::Real | Type::Double => "2.25::float8".to_owned(),
        Type::Date | Type::Timestamp => {
            let span = dice.pick(&["1 month", "3 days 2 hours", "0"]);
            format!("interval '{span}'")
        }
        Type::Time | Type::Interval => "interval '45 minutes'".to_owned(),
        Type::Text | Type::Char | Type::Bool => String::new(),
    };
    let frame = match dice.range(0, 4) {
        0 => String::new(),
        1 if !distance.is_empty() => {
            let (start, end) = bounds(&distance, dice);
            format!(" range between {start} and {end}")
        }
        _ => {
            let (start, end) = bounds(&dice.range(0, 4).to_string(), dice);
            format!(" groups between {start} and {end}")
        }
    };
    (order, frame)
}

fn bounds(distance: &str, dice: &mut Dice) -> (String, String) {
    let (before, after) = (
        format!("{distance} preceding"),
        format!("{distance} following"),
    );
    let first = || "unbounded preceding".to_owned();
    let (current, last) = (
        || "current row".to_owned(),
        || "unbounded following".to_owned(),
    );
    match dice.range(0, 8) {
        0 => (first(), current()),
        1 => (first(), last()),
        2 => (before.clone(), before),
        3 => (before, current()),
        4 => (current(), after),
        5 => (after, last()),
        6 => (first(), before),
        _ => (before, after),
    }
}

/// An aggregate that does not depend on the order of its values.
fn exact_aggregate(kind: Type, scope: &Scope, dice: &mut Dice) -> String {
    let argument = |kind: Type, dice: &mut Dice| expr::of(kind, scope, 1, dice);
    let call = match kind {
        Type::Big if dice.chance(30) => "count(*)".to_owned(),
        Type::Big if dice.chance(30) => {
            format!("count({})", argument(*dice.pick(&TYPES), dice))
        }
        Type::Big if dice.chance(50) => format!("sum({})", argument(Type::Int, dice)),
        Type::Numeric if dice.chance(60) => {
            let function = dice.pick(&["sum", "avg", "stddev", "var_pop"]);
            let kind = *dice.pick(&[Type::Numeric, Type::Big]);
            format!("{function}({})", argument(kind, dice))
        }
        Type::Interval if dice.chance(40) => format!("sum({})", argument(kind, dice)),
        Type::Bool => {
            let function = dice.pick(&["bool_and", "bool_or"]);
            format!("{function}({})", argument(kind, dice))
        }
        _ => format!("{}({})", dice.pick(&["min", "max"]), argument(kind, dice)),
    };
    if dice.chance(20) {
        format!("{call} filter (where {})", expr::boolean(scope, 1, dice))
    } else {
        call
    }
}
