//! Queries of the kinds that indexes serve, over tables and materialized views. They are asked
//! once, and become no views.
//!
//! A query reads a relation `r` through one of its indexes, and may look up rows of a relation `s`
//! for each of them.

use super::dice::Dice;
use super::document;
use super::index::{self, Index, Key, filter};
use super::query::Query;
use super::world::{Table, Type};
use crate::access_path::AccessPath;

/// A table or a materialized view with its indexes.
pub struct IndexedRelation {
    table: Table,
    indexes: Vec<Index>,
    gin_ddl: Vec<String>,
}

impl IndexedRelation {
    pub fn new(table: Table, indexes_max: i64, dice: &mut Dice) -> IndexedRelation {
        let count = dice.range(indexes_max / 2, indexes_max + 1);
        let gin_count = dice.range(0, 3) * i64::from(table.has_documents);
        IndexedRelation {
            indexes: (0..count).map(|_| Index::random(&table, dice)).collect(),
            gin_ddl: Vec::from_iter((0..gin_count).map(|_| index::gin_ddl(&table, dice))),
            table,
        }
    }

    pub fn index_ddl(&self) -> impl Iterator<Item = String> {
        let ordered = self.indexes.iter().map(|index| index.ddl(&self.table.name));
        ordered.chain(self.gin_ddl.iter().cloned())
    }

    /// Mostly an index that the relation has.
    fn some_index(&self, dice: &mut Dice) -> Index {
        match dice.range(0, 10) {
            0..8 if !self.indexes.is_empty() => dice.pick(&self.indexes).clone(),
            _ if self.table.keyed => Index::on_k(),
            _ => Index::random(&self.table, dice),
        }
    }
}

pub fn random(relations: &[IndexedRelation], dice: &mut Dice) -> Query {
    // The relations with the most rows come last, and are read most often.
    let place = dice.index(relations.len()).max(dice.index(relations.len()));
    let (outer, inner) = (&relations[place], dice.pick(relations));
    let index = outer.some_index(dice);
    let (mut conditions, keys) = index.search(dice);
    match dice.range(0, 10) {
        0 if !conditions.is_empty() => {
            let other = outer.some_index(dice).keys()[0].condition(dice);
            conditions = vec![format!("({} or {other})", conditions.join(" and "))];
        }
        1 | 2 if outer.table.has_documents => conditions = vec![document::condition(dice)],
        3 if outer.table.has_documents => conditions.push(document::condition(dice)),
        _ => {}
    }
    let mut select = Select {
        from: format!("{} r", outer.table.name),
        conditions,
        sort_keys: index::order(&keys[..=dice.index(keys.len())], dice),
        items: Vec::new(),
    };
    if dice.chance(60) {
        let column = dice.pick(&outer.table.columns);
        select.items = vec![format!("r.{}", column.name), "r.k".to_owned()];
    }
    if dice.chance(45) {
        Lookup::new(&outer.table, inner, dice).add_to(&mut select, dice);
    }
    let (sql, ordered) = match dice.range(0, 10) {
        0 | 1 => (select.extremes(&keys[0], dice), false),
        2 | 3 => (select.unordered(), false),
        _ => (select.page(dice), true),
    };
    Query {
        sql,
        ordered,
        risky: false,
        access: *dice.pick(&AccessPath::ALL),
    }
}

struct Select {
    from: String,
    conditions: Vec<String>,
    /// Expressions with their directions. They are also the first columns of the answer.
    sort_keys: Vec<(String, &'static str)>,
    /// The further columns of the answer.
    items: Vec<String>,
}

impl Select {
    fn unordered(&self) -> String {
        let keys = self.sort_keys.iter().map(|(sql, _)| sql);
        let items = keys.chain(&self.items).enumerate();
        let items = Vec::from_iter(items.map(|(at, sql)| format!("{sql} as c{}", at + 1)));
        let (items, filter) = (items.join(", "), filter(&self.conditions));
        format!("select {items} from {}{filter}", self.from)
    }

    /// The further columns break ties, so that only one answer is right.
    fn page(&self, dice: &mut Dice) -> String {
        let directions = self.sort_keys.iter().map(|(_, direction)| *direction);
        let directions = directions.chain(self.items.iter().map(|_| "")).enumerate();
        let order = Vec::from_iter(directions.map(|(at, way)| format!("{}{way}", at + 1)));
        let limit = dice.pick(&["1", "1", "2", "3", "5", "12", "all"]);
        let offset = dice.pick(&["", "", "", " offset 1", " offset 4"]);
        let (rows, order) = (self.unordered(), order.join(", "));
        format!("{rows} order by {order} limit {limit}{offset}")
    }

    fn extremes(&self, key: &Key, dice: &mut Dice) -> String {
        let (items, filter) = (extremes(key, dice), filter(&self.conditions));
        format!("select {} from {}{filter}", items.join(", "), self.from)
    }
}

/// The rows of `s` that belong to a row of `r`.
struct Lookup {
    relation: String,
    condition: String,
    /// The key by which these rows are sorted in their index, still in terms of `r`.
    next_key: Key,
}

impl Lookup {
    fn new(outer: &Table, inner: &IndexedRelation, dice: &mut Dice) -> Lookup {
        let index = inner.some_index(dice);
        let (first, mut next_key) = (&index.keys()[0], &index.keys()[0]);
        let partners = outer.columns.iter().filter(|c| c.kind == first.kind());
        let partners = Vec::from_iter(partners.map(|column| &column.name));
        let mut conditions = vec![if partners.is_empty() {
            format!("s.a = r.a and {}", of_s(&first.condition(dice)))
        } else {
            let operator = if dice.chance(70) {
                next_key = index.keys().get(1).unwrap_or(first);
                "="
            } else {
                index::inequality(dice)
            };
            let partner = dice.pick(&partners);
            format!("{} {operator} r.{partner}", of_s(first.sql()))
        }];
        conditions.extend(index.filter(dice).as_deref().map(of_s));
        Lookup {
            relation: format!("{} s", inner.table.name),
            condition: conditions.join(" and "),
            next_key: next_key.clone(),
        }
    }

    fn add_to(&self, select: &mut Select, dice: &mut Dice) {
        let (relation, condition) = (&self.relation, &self.condition);
        let rows = format!("from {relation} where {condition}");
        let (key, direction) = index::order(std::slice::from_ref(&self.next_key), dice).remove(0);
        let key = of_s(&key);
        let first_rows = format!("select {key} as x {rows} order by 1{direction}");
        let join = dice.pick(&["join", "left join"]);
        match dice.range(0, 10) {
            0..4 => {
                select.from += &format!(" {join} {relation} on {condition}");
                if dice.chance(25) {
                    let at = dice.index(select.sort_keys.len() + 1);
                    select.sort_keys.insert(at, (key, direction));
                } else {
                    select.items.push(key);
                }
            }
            4 => {
                let limit = dice.range(1, 4);
                select.from += &format!(" {join} lateral ({first_rows} limit {limit}) l on true");
                select.items.push("l.x".to_owned());
            }
            5 => select.items.push(format!("({first_rows} limit 1)")),
            6 => select.items.push(format!("(select count(*) {rows})")),
            7 => {
                let extreme = of_s(&extremes(&self.next_key, dice)[0]);
                select.items.push(format!("(select {extreme} {rows})"));
            }
            _ => {
                let not = dice.pick(&["", "not "]);
                let exists = format!("{not}exists (select {rows})");
                select.conditions.push(exists);
            }
        }
    }
}

/// The minimum, the maximum or both. Booleans have other names for them.
fn extremes(key: &Key, dice: &mut Dice) -> Vec<String> {
    let names = match key.kind() {
        Type::Bool => ["bool_and", "bool_or"],
        _ => ["min", "max"],
    };
    let names = &names[dice.pick(&[0..1, 1..2, 0..2]).clone()];
    Vec::from_iter(names.iter().map(|name| format!("{name}({})", key.sql())))
}

/// The same expression for the relation `s`.
fn of_s(sql: &str) -> String {
    sql.replace("r.", "s.")
}
