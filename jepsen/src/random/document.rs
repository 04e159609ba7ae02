//! The columns that some relations end with, and the conditions on them, most of which GIN serves.
//! General expressions do not name these columns.

use super::dice::Dice;
use super::text;
use super::world::Type;

pub const NAMES: &str = "tags, doc, title, span";
pub const DEFINITIONS: &str = "tags int[], doc jsonb, title text collate numbers, span int4range";
pub const INDEX_KEYS: [&str; 6] = [
    "tags",
    "doc",
    "doc jsonb_path_ops",
    "tags, doc",
    "title gin_trgm_ops",
    VECTOR,
];
const VECTOR: &str = "to_tsvector('plain', r.title)";

/// Many of them contain others. Empty ones have no entry that an index could find them by.
const ARRAYS: [&str; 9] = [
    "{}",
    "{1}",
    "{2}",
    "{1,2}",
    "{2,1,1}",
    "{3,4}",
    "{1,2,3}",
    "{1,NULL}",
    "{{1,2},{4,5}}",
];
const OBJECTS: [&str; 16] = [
    "{}",
    "[]",
    "null",
    "1",
    r#""x""#,
    r#"["x", 1]"#,
    r#"[{"x": 1}, "y"]"#,
    r#"{"x": 1}"#,
    r#"{"x": 1.0}"#,
    r#"{"x": "1"}"#,
    r#"{"x": null}"#,
    r#"{"x": 1, "y": [1, 2]}"#,
    r#"{"y": [2]}"#,
    r#"{"y": []}"#,
    r#"{"z": {}}"#,
    r#"{"x": 2, "z": {"x": 1}}"#,
];

/// Values for all columns.
pub fn values(dice: &mut Dice) -> String {
    format!(
        "{}, {}, {}, {}",
        array(dice),
        json(dice),
        text::phrase(dice),
        span(dice)
    )
}

pub fn assignment(dice: &mut Dice) -> String {
    match dice.range(0, 4) {
        0 => format!("tags = {}", array(dice)),
        1 => format!("doc = {}", json(dice)),
        2 => format!("title = {}", text::phrase(dice)),
        _ => format!("span = {}", span(dice)),
    }
}

/// A condition on the relation `r`.
pub fn condition(dice: &mut Dice) -> String {
    match dice.range(0, 16) {
        10 | 11 => format!("{VECTOR} @@ {}", text::query(dice)),
        12 => format!("r.title {}", text::pattern(dice)),
        13 => format!(
            "r.title {} {}",
            dice.pick(&["<", ">=", "="]),
            text::phrase(dice)
        ),
        14 | 15 => format!("r.span {} {}", text::range_operator(dice), span(dice)),
        0..4 => {
            let operator = dice.pick(&["&&", "&&", "@>", "@>", "<@"]);
            format!("r.tags {operator} {}", array(dice))
        }
        4..7 => format!("r.doc @> {}", json(dice)),
        7 => format!("{} <@ r.doc", json(dice)),
        8 => format!("r.doc ? '{}'", dice.pick(&["x", "y", "z", "1"])),
        _ => {
            let keys = dice.pick(&["{}", "{x}", "{x,y}", "{y,z}"]);
            format!("r.doc {} '{keys}'::text[]", dice.pick(&["?|", "?&"]))
        }
    }
}

fn span(dice: &mut Dice) -> String {
    text::range(&Type::Int.literal(dice), &Type::Int.literal(dice), dice)
}

fn array(dice: &mut Dice) -> String {
    literal(&ARRAYS, "int[]", dice)
}

fn json(dice: &mut Dice) -> String {
    literal(&OBJECTS, "jsonb", dice)
}

fn literal(texts: &[&str], kind: &str, dice: &mut Dice) -> String {
    if dice.chance(8) {
        format!("null::{kind}")
    } else {
        format!("'{}'::{kind}", dice.pick(texts))
    }
}
