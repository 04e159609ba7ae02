//! The columns `tags` and `doc` that some relations end with, and the conditions that GIN serves.
//! General expressions do not name these columns.

use super::dice::Dice;

pub const NAMES: &str = "tags, doc";
pub const DEFINITIONS: &str = "tags int[], doc jsonb";
pub const INDEX_KEYS: [&str; 4] = ["tags", "doc", "doc jsonb_path_ops", "tags, doc"];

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

/// Values for both columns.
pub fn values(dice: &mut Dice) -> String {
    format!("{}, {}", array(dice), json(dice))
}

pub fn assignment(dice: &mut Dice) -> String {
    if dice.chance(50) {
        format!("tags = {}", array(dice))
    } else {
        format!("doc = {}", json(dice))
    }
}

/// A condition on the relation `r`.
pub fn condition(dice: &mut Dice) -> String {
    match dice.range(0, 10) {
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
