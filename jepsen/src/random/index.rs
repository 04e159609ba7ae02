//! Random indexes, and the conditions and orders that they serve.
//!
//! All expressions here call their relation `r`, and never fail.

use super::dice::Dice;
use super::world::{Column, NUMBERS, Table, Type};
use super::{document, text};

const DIRECTIONS: [&str; 6] = ["", "", "", " desc", " nulls first", " desc nulls last"];

/// An ordered index. It need not exist: queries are also made for indexes that their relation lacks.
#[derive(Clone)]
pub struct Index {
    keys: Vec<Key>,
    predicate: Option<String>,
}

#[derive(Clone)]
pub struct Key {
    sql: String,
    kind: Type,
    direction: &'static str,
}

impl Index {
    pub fn random(table: &Table, dice: &mut Dice) -> Index {
        let mut columns = Vec::from_iter(&table.columns);
        let count = columns.len().min(*dice.pick(&[1, 1, 2, 2, 3]));
        let key = |_| Key::random(columns.remove(dice.index(columns.len())), dice);
        Index {
            keys: (0..count).map(key).collect(),
            predicate: (dice.chance(25) && !table.is_view).then(|| predicate(dice)),
        }
    }

    /// The index on `k`, which is the primary key where there is one.
    pub fn on_k() -> Index {
        let key = Key {
            sql: "r.k".to_owned(),
            kind: Type::Int,
            direction: "",
        };
        Index {
            keys: vec![key],
            predicate: None,
        }
    }

    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    pub fn ddl(&self, relation: &str) -> String {
        let key = |key: &Key| match key.sql.strip_prefix("r.") {
            Some(column) => format!("{column}{}", key.direction),
            None => format!("({}){}", key.sql, key.direction),
        };
        let keys = Vec::from_iter(self.keys.iter().map(key)).join(", ");
        let filter = filter(self.predicate.as_slice());
        unqualified(&format!("create index on {relation} ({keys}){filter}"))
    }

    /// Conditions that fix some first keys and may restrict the next ones, and the keys that are
    /// not fixed. The last key is never fixed.
    pub fn search(&self, dice: &mut Dice) -> (Vec<String>, &[Key]) {
        let fixed = if dice.chance(40) {
            dice.index(self.keys.len())
        } else {
            0
        };
        let (prefix, rest) = self.keys.split_at(fixed);
        let mut conditions = Vec::from_iter(prefix.iter().map(|key| key.points(dice)));
        match dice.range(0, 10) {
            0..2 => {}
            2..5 if rest.len() > 1 => conditions.push(row_comparison(rest, dice)),
            _ => conditions.push(rest[0].condition(dice)),
        }
        conditions.extend(self.filter(dice));
        (conditions, rest)
    }

    /// For a partial index its predicate, or one that implies it only with some literals.
    pub fn filter(&self, dice: &mut Dice) -> Option<String> {
        let own = self.predicate.clone()?;
        Some(if dice.chance(60) {
            own
        } else {
            predicate(dice)
        })
    }
}

impl Key {
    fn random(column: &Column, dice: &mut Dice) -> Key {
        let x = format!("r.{}", column.name);
        let (sql, kind) = match (column.kind, dice.range(0, 16)) {
            (Type::Int, 0) => (format!("half({x})"), Type::Int),
            (Type::Int, 1) => (format!("({x} % 3)"), Type::Int),
            (Type::Int, 2) => (format!("coalesce({x}, r.k)"), Type::Int),
            (Type::Text, 0..4) => (format!("lower({x})"), Type::Text),
            (Type::Text, 5..10) => (format!("({x} {})", text::COLLATION), Type::Text),
            (Type::Text | Type::Char, 4) => (format!("length({x})"), Type::Int),
            (Type::Numeric, 0..3) => (format!("round({x})"), Type::Numeric),
            (Type::Timestamp, 0..4) => (format!("({x}::date)"), Type::Date),
            (kind, _) => (x, kind),
        };
        Key {
            sql,
            kind,
            direction: dice.pick::<&str>(&DIRECTIONS),
        }
    }

    pub fn sql(&self) -> &str {
        &self.sql
    }

    pub fn kind(&self) -> Type {
        self.kind
    }

    /// A condition for single values or for a range.
    pub fn condition(&self, dice: &mut Dice) -> String {
        let x = &self.sql;
        if [Type::Text, Type::Char].contains(&self.kind) && dice.chance(35) {
            let patterns = ["a%", "ab%", "a_%", "a\\_%", "100\\%", "ab", "ab %", "%"];
            return format!("{x} like '{}'", dice.pick(&patterns));
        }
        let (low, high) = (self.bound(dice), self.bound(dice));
        match dice.range(0, 12) {
            0..3 => self.points(dice),
            3..7 => format!("{x} {} {low}", inequality(dice)),
            7 => format!("{low} {} {x}", inequality(dice)),
            8 => format!("{x} between {low} and {high}"),
            9 => format!("{x} > {low} and {x} <= {high}"),
            10 => format!("({x} < {low} or {x} >= {high} or {x} is null)"),
            _ => format!("{x} is not null"),
        }
    }

    fn points(&self, dice: &mut Dice) -> String {
        let x = &self.sql;
        let mut list = |count| Vec::from_iter((0..count).map(|_| self.bound(dice))).join(", ");
        let (one, several) = (list(1), list(4));
        match dice.range(0, 10) {
            0..4 => format!("{x} = {one}"),
            4..7 => format!("{x} in ({several})"),
            7 => format!("{x} is not distinct from {one}"),
            _ => format!("{x} is null"),
        }
    }

    /// Mostly a value that rows have. Others are NULL, are of another type, or lie beyond all.
    fn bound(&self, dice: &mut Dice) -> String {
        match (self.kind, dice.range(0, 25)) {
            (kind, 0) => format!("null::{}", kind.sql()),
            (Type::Int | Type::Big, 1) => "5000000000".to_owned(),
            (kind, 2..5) if NUMBERS.contains(&kind) => dice.pick(&NUMBERS).literal(dice),
            (Type::Real | Type::Double, 5 | 6) => {
                format!("'{}'::float8", dice.pick(&["NaN", "inf", "-inf", "-0"]))
            }
            (Type::Char, 1..6) => format!("'{}'", dice.pick(&["a ", "ab   ", "abcd"])),
            (Type::Date, 1..4) => Type::Timestamp.literal(dice),
            (Type::Timestamp, 1..4) => Type::Date.literal(dice),
            (kind, _) => kind.literal(dice),
        }
    }
}

/// The sort keys for `keys`: in the directions of their index, all reversed, or mixed.
pub fn order(keys: &[Key], dice: &mut Dice) -> Vec<(String, &'static str)> {
    let style = dice.range(0, 3);
    let sort_key = |key: &Key| {
        let direction = match (style, key.direction) {
            (0, same) => same,
            (1, "") => " desc",
            (1, " desc") => "",
            (1, " nulls first") => " desc nulls last",
            (1, _) => " nulls first",
            _ => dice.pick(&DIRECTIONS),
        };
        (key.sql.clone(), direction)
    };
    keys.iter().map(sort_key).collect()
}

/// For a relation that has the columns of [`document`].
pub fn gin_ddl(table: &Table, dice: &mut Dice) -> String {
    let keys = dice.pick(&document::INDEX_KEYS);
    let predicate = (dice.chance(15) && !table.is_view).then(|| predicate(dice));
    let (relation, filter) = (&table.name, filter(predicate.as_slice()));
    unqualified(&format!(
        "create index on {relation} using gin ({keys}){filter}"
    ))
}

/// A WHERE clause after a space, or nothing.
pub fn filter(conditions: &[String]) -> String {
    match conditions {
        [] => String::new(),
        _ => format!(" where {}", conditions.join(" and ")),
    }
}

/// The text for a statement in which the relation has no alias.
pub fn unqualified(sql: &str) -> String {
    sql.replace("r.", "")
}

fn predicate(dice: &mut Dice) -> String {
    match dice.range(0, 8) {
        0 => "r.a is not null".to_owned(),
        1 => "r.k % 2 = 0".to_owned(),
        2 => format!("r.a in (1, 2, {})", dice.range(0, 5)),
        _ => format!("r.a {} {}", dice.pick(&[">", ">="]), dice.range(0, 5)),
    }
}

fn row_comparison(keys: &[Key], dice: &mut Dice) -> String {
    let columns = Vec::from_iter(keys.iter().map(Key::sql)).join(", ");
    let bounds = Vec::from_iter(keys.iter().map(|key| key.bound(dice))).join(", ");
    format!("({columns}) {} ({bounds})", inequality(dice))
}

pub fn inequality(dice: &mut Dice) -> &'static str {
    dice.pick::<&str>(&["<", "<=", ">", ">="])
}
