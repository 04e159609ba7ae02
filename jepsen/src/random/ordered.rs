//! Queries that rely on the order of their input.

use super::dice::Dice;

/// A query over `input`, which is sorted by all its columns, of which `c1` and `c2` are ints. Its
/// own rows have one right order.
pub fn over(input: &str, dice: &mut Dice) -> String {
    // The other sort keys are hidden from the reader.
    let narrowed = format!("select c1, c2 from ({input}) i");
    let input = if dice.chance(50) { input } else { &narrowed };
    let (with, from) = if dice.chance(30) {
        (format!("with o as ({input}) "), "o".to_owned())
    } else {
        (String::new(), format!("({input}) o"))
    };
    let filter = dice.pick(&["", "", " where c2 is not null", " where c1 <> 2"]);
    let from = format!("from {from}{filter}");
    let limit = dice.range(1, 4);
    let query = match dice.range(0, 7) {
        0 => format!("select c2 {from}"),
        1 => format!("select c1, c2 {from} limit {limit}"),
        2 => format!("select c1 {from} limit 2 offset {limit}"),
        3 => format!("select (select c2 {from} limit 1) as c1"),
        4 => format!("select array_agg(c2)::text as c1 {from}"),
        5 => {
            let windows = "row_number() over () as c2, lag(c2) over () as c3";
            format!("select c1, {windows} {from}")
        }
        _ => {
            let union = format!("(select c2 {from} limit {limit}) union all (select c1 {from})");
            format!("{union} limit 6")
        }
    };
    format!("{with}{query}")
}
