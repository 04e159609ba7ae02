//! Derives from a view a query that it can answer, and perhaps mutates that.

use std::fmt;

use super::shape::{
    self, COMBINABLE, CONDITIONS, CUSTOMER, FROMS, KEYS, Key, ORDERS, OTHERS, STATUS, Shape, some,
};
use crate::random::dice::Dice;

pub struct Query {
    pub kind: &'static str,
    pub text: String,
    /// The statements around it.
    pub before: String,
    pub after: &'static str,
    pub is_ordered: bool,
    pub must_match: bool,
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}; {}; {} -- {}",
            self.before, self.text, self.after, self.kind
        )
    }
}

impl Query {
    /// `number` tells the queries of one view apart.
    pub fn draw(dice: &mut Dice, view: &Shape, number: u32) -> Query {
        let (kind, mut shape, filters_a_column_twice) = derived_with_filters(dice, view);
        let mut query = Query {
            kind,
            text: String::new(),
            before: String::new(),
            after: "",
            is_ordered: dice.chance(30),
            must_match: true,
        };
        if dice.chance(50) {
            query.kind = query.mutate(dice, view, &mut shape);
            query.must_match = false;
        } else if view.from == ORDERS && view.keys.contains(&STATUS) && dice.chance(30) {
            (query.before, query.after) = ("set role reader".to_owned(), "reset role");
        } else if dice.chance(10) {
            (query.before, query.after) = ("begin".to_owned(), "commit");
        }
        query.text = shape.to_string();
        if query.before.is_empty() && dice.chance(35) {
            query.follow_own_writes(dice, number);
            if kind != SUBQUERY && dice.chance(40) {
                (query.text, shape) = ("select * from v".to_owned(), view.clone());
            }
        }
        if kind == SUBQUERY {
            query.text = format!("select x.id, ({}) from c x where x.id < 7", query.text);
            query.is_ordered = false;
        }
        if query.is_ordered {
            // Rows that differ only in 1.0 and 1.00 may come in any order.
            let columns = (0..shape.columns().len()).map(|at| format!("c{at}::text desc"));
            let (order, limit) = (Vec::from_iter(columns).join(", "), dice.range(1, 9));
            query.text = format!(
                "select * from ({}) q order by {order} limit {limit}",
                query.text
            );
        }
        // The plan cache turns constants into parameters, except in a text with a comment.
        if dice.chance(40) {
            query.text += " /* constants */";
        } else {
            // Of two parameters for one column, either may be taken for the view's constant.
            query.must_match &= !filters_a_column_twice;
        }
        query
    }

    /// Puts the query into a block that has written to the tables.
    fn follow_own_writes(&mut self, dice: &mut Dice, number: u32) {
        let level = dice.pick(&["read committed", "read committed", "serializable"]);
        self.before = format!("set clusterd.isolation = '{level}'; begin isolation level {level}");
        for step in 0..dice.range(1, 3) as u32 {
            let write = shape::write(dice, 100 * (step + 1) + number);
            self.before += &match dice.index(5) {
                0 => format!("; savepoint s; {write}"),
                1 => format!("; savepoint s; {write}; rollback to s"),
                _ => format!("; {write}"),
            };
        }
        (self.kind, self.after, self.must_match) = (
            "after own writes",
            "rollback; reset clusterd.isolation",
            false,
        );
    }

    fn mutate(&mut self, dice: &mut Dice, view: &Shape, shape: &mut Shape) -> &'static str {
        let is_subquery = self.kind == SUBQUERY;
        let has_customers = shape.from != ORDERS;
        let other = view
            .aggregates
            .iter()
            .find(|of| OTHERS.contains(&of.as_str()));
        if let Some(other) = other.filter(|_| !is_subquery && dice.chance(25)) {
            shape.keys.pop();
            shape.aggregates = vec![other.clone()];
            return "near miss: an aggregate that cannot be combined";
        }
        match dice.index(10) {
            0 if !shape.conditions.is_empty() => {
                shape.conditions.remove(dice.index(shape.conditions.len()));
                "near miss: without a condition"
            }
            1 if !shape.conditions.is_empty() => {
                for condition in &mut shape.conditions {
                    if let Some([_, other]) = CONDITIONS.iter().find(|[own, _]| own == condition) {
                        *condition = (*other).to_owned();
                    }
                }
                "near miss: other constants"
            }
            2 if shape.is_grouped() => {
                shape.rows_min = dice.chance(50).then(|| dice.range(1, 5));
                "near miss: another HAVING"
            }
            3 if shape.is_grouped() => {
                let all = [
                    &COMBINABLE[..],
                    &OTHERS,
                    &["count(distinct o.c)", "sum(o.kind)", "min(o.c)"],
                ]
                .concat();
                shape.aggregates.truncate(if is_subquery { 0 } else { 9 });
                shape.aggregates.push((*dice.pick(&all)).to_owned());
                "near miss: another aggregate"
            }
            4 if !shape.keys.is_empty() && !shape.aggregates.is_empty() => {
                shape.keys.remove(dice.index(shape.keys.len()));
                "near miss: without a key"
            }
            5 if has_customers => {
                shape.from = (*dice.pick(&FROMS[1..])).to_owned();
                "near miss: another join"
            }
            6 => {
                let zone = dice.pick(&["Asia/Tokyo", "America/New_York"]);
                (self.before, self.after) = (format!("set timezone = '{zone}'"), "reset timezone");
                "near miss: another time zone"
            }
            7 => {
                (self.before, self.after) = ("set role reader".to_owned(), "reset role");
                "near miss: a policy"
            }
            8 => {
                let conditions = [
                    "o.at >= '2026-01-30 13:00'",
                    "o.at > '2026-02-01'",
                    "o.at <= '2026-01-25'",
                    "o.day > '2026-01-15'",
                    "o.z::text = '1.0'",
                ];
                shape.conditions.push((*dice.pick(&conditions)).to_owned());
                "near miss: a condition within groups"
            }
            _ => {
                let key = dice.pick(&KEYS[..KEYS.len() - usize::from(!has_customers)]);
                shape.conditions.push((*dice.pick(key.filters)).to_owned());
                "near miss: another condition"
            }
        }
    }
}

const SUBQUERY: &str = "correlated subquery";

fn key_of(text: &str) -> &'static Key {
    let key = KEYS.iter().find(|key| key.text == text);
    key.expect("views have only these keys")
}

/// Also returns whether the query has a further condition on a column of one of the view's.
fn derived_with_filters(dice: &mut Dice, view: &Shape) -> (&'static str, Shape, bool) {
    let (kind, shape) = derived(dice, view);
    let times = |of: &Shape, condition: &String| {
        let column = format!("{} ", condition.split(' ').next().unwrap_or_default());
        (of.conditions.join(" ") + &of.from)
            .matches(&column)
            .count()
    };
    let mut conditions = view.conditions.iter();
    let is_twice = conditions.any(|of| times(&shape, of) > 1);
    (kind, shape, is_twice)
}

fn derived(dice: &mut Dice, view: &Shape) -> (&'static str, Shape) {
    let mut shape = view.clone();
    if dice.chance(10) {
        return ("the view's query", shape);
    }
    if !view.is_grouped() {
        let keys = Vec::from_iter(KEYS[..KEYS.len() - 1].iter().map(|key| key.text));
        shape.keys = some(dice, &keys, 0, 2);
        shape.aggregates =
            Vec::from_iter(some(dice, &COMBINABLE, 0, 2).into_iter().map(str::to_owned));
        shape
            .conditions
            .push((*dice.pick(KEYS[1].filters)).to_owned());
        return ("over a view without groups", shape);
    }
    for key in some(dice, &view.keys, 0, 2) {
        shape
            .conditions
            .insert(0, (*dice.pick(key_of(key).filters)).to_owned());
    }
    let mut combinable = view.aggregates.clone();
    combinable.retain(|of| COMBINABLE.contains(&of.as_str()));
    if view.keys.is_empty() || view.rows_min.is_some() || dice.chance(25) {
        shape.aggregates = some(dice, &view.aggregates, 1, 4);
        shape.keys.reverse();
        return ("the same groups", shape);
    }
    shape.aggregates = some(dice, &combinable, 1, 3);
    shape.keys = some(dice, &view.keys, 0, 2);
    for key in &mut shape.keys {
        if let Some(coarser) = some(dice, key_of(key).coarser, 0, 1).pop() {
            *key = coarser;
        }
    }
    if view.from != ORDERS || !view.keys.contains(&CUSTOMER) || dice.chance(30) {
        return ("roll-up", shape);
    }
    match dice.index(3) {
        0 => {
            shape.from = FROMS[1].to_owned();
            shape.keys.push(*dice.pick(&["c.region", "c.id", "c.rate"]));
            ("join back", shape)
        }
        1 => {
            let conditions =
                String::from_iter(shape.conditions.drain(..).map(|of| format!(" and {of}")));
            shape.from = format!("c left join o on c.id = o.c{conditions}");
            shape.keys = vec![*dice.pick(&["c.region", "c.id"])];
            ("outer join back", shape)
        }
        _ => {
            shape.aggregates.truncate(1);
            shape.keys.clear();
            shape.conditions.push("o.c = x.id".to_owned());
            (SUBQUERY, shape)
        }
    }
}
