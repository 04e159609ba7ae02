//! Join conditions that are not plain equalities, and for which a dataflow still finds a key.

use super::dice::Dice;
use super::expr::Source;
use super::world::Type;

/// A condition between two relations. Each has an int column.
pub fn condition(left: &[Source], right: &[Source], dice: &mut Dice) -> String {
    match dice.range(0, 8) {
        0 => key(left, right, dice),
        1 | 2 => {
            let arms: Vec<String> = (0..dice.range(2, 4))
                .map(|_| key(left, right, dice))
                .collect();
            format!("({})", arms.join(" or "))
        }
        3 | 4 => band(left, right, dice),
        5 => format!(
            "{} and {}",
            key(left, right, dice),
            range(left, right, dice)
        ),
        _ => range(left, right, dice),
    }
}

fn key(left: &[Source], right: &[Source], dice: &mut Dice) -> String {
    let (a, b) = pair(left, right, |_| true, dice);
    match dice.range(0, 4) {
        0 => format!("{} is not distinct from {}", a.sql, b.sql),
        1 => {
            let other = column(left, a.kind, dice);
            let (a, other) = (&a.sql, &other.sql);
            format!("{} = any (array[{a}, {other}] || {a})", b.sql)
        }
        _ => format!("{} = {}", a.sql, b.sql),
    }
}

/// Some are empty or inverted.
fn band(left: &[Source], right: &[Source], dice: &mut Dice) -> String {
    use Type::{Big, Date, Int, Numeric, Timestamp};
    let has_distance = |kind| [Int, Big, Numeric, Date, Timestamp].contains(&kind);
    let (a, b) = pair(left, right, has_distance, dice);
    let (start, width) = (dice.range(-4, 2), dice.range(-1, 6));
    let mut bound = |n: i64| {
        let distance = if a.kind == Timestamp {
            let unit = dice.pick(&["hours", "hours", "days", "months"]);
            format!("interval '{n} {unit}'")
        } else if a.kind == Numeric {
            format!("({n}.25)")
        } else {
            format!("({n})")
        };
        format!("{} + {distance}", a.sql)
    };
    let (low, high) = (bound(start), bound(start + width));
    if dice.chance(50) {
        format!("{} between {low} and {high}", b.sql)
    } else {
        format!("{0} > {low} and {0} < {high}", b.sql)
    }
}

/// Inequalities between columns of any type.
fn range(left: &[Source], right: &[Source], dice: &mut Dice) -> String {
    let (a, b) = pair(left, right, |_| true, dice);
    let (end, other_end) = (column(left, a.kind, dice), column(right, a.kind, dice));
    let (a, b, end, other_end) = (&a.sql, &b.sql, &end.sql, &other_end.sql);
    match dice.range(0, 4) {
        0 => format!("{a} {} {b}", dice.pick(&["<", "<=", ">", ">="])),
        1 => format!("{b} between {a} and {end}"),
        2 => format!("{a} <= {b} and ({end} is null or {b} < {end})"),
        _ => format!("{a} < {other_end} and {b} < {end}"),
    }
}

/// An int of the nearest earlier or later row, as a subquery. `from` ends in a condition, and `s`
/// has the ints `k` and `a`.
pub fn nearest(from: &str, left: &[Source], dice: &mut Dice) -> String {
    let (x, key) = (column(left, Type::Int, dice), column(left, Type::Int, dice));
    let (sign, direction, extreme) = *dice.pick(&[
        ("<", "desc", "max"),
        ("<=", "desc", "max"),
        (">", "asc", "min"),
        (">=", "asc", "min"),
    ]);
    let mut rows = format!("{from} and s.a {sign} {}", x.sql);
    if dice.chance(40) {
        rows += &format!(" and s.k % 2 = {} % 2", key.sql);
    }
    match dice.range(0, 4) {
        0 => format!("(select {extreme}(s.a) {rows})"),
        n => {
            let offset = i64::from(n == 1);
            format!("(select s.k {rows} order by s.a {direction}, s.k limit 1 offset {offset})")
        }
    }
}

/// A column of each side, both of one wanted type. Ints must be wanted.
fn pair<'a>(
    left: &'a [Source],
    right: &'a [Source],
    is_wanted: impl Fn(Type) -> bool,
    dice: &mut Dice,
) -> (&'a Source, &'a Source) {
    let is_shared = |a: &&Source| is_wanted(a.kind) && right.iter().any(|b| b.kind == a.kind);
    let shared: Vec<&Source> = left.iter().filter(is_shared).collect();
    let a = *dice.pick(&shared);
    (a, column(right, a.kind, dice))
}

fn column<'a>(columns: &'a [Source], kind: Type, dice: &mut Dice) -> &'a Source {
    let fitting: Vec<&Source> = columns.iter().filter(|c| c.kind == kind).collect();
    fitting[dice.index(fitting.len())]
}
