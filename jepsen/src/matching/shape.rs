//! Random rows, and random SELECTs over them as lists of their parts.

use std::fmt;

use crate::random::dice::Dice;

pub const ORDERS: &str = "o";
pub const FROMS: [&str; 5] = [
    ORDERS,
    "o join c on c.id = o.c",
    "o left join c on c.id = o.c",
    "o left join c on c.id = o.c and c.region = 'north'",
    "c left join o on c.id = o.c",
];

/// Conditions, each with one that differs in a constant.
pub const CONDITIONS: [[&str; 2]; 8] = [
    ["o.status = 'paid'", "o.status = 'new'"],
    [
        "o.status in ('paid', 'new')",
        "o.status in ('paid', 'void')",
    ],
    ["o.kind = 1", "o.kind = 2"],
    ["o.amount > 20", "o.amount > 10"],
    ["o.n between 2 and 7", "o.n between 1 and 7"],
    ["o.at >= '2026-01-20'", "o.at >= '2026-01-19'"],
    ["o.n is not null", "o.z is not null"],
    ["c.region = 'north'", "c.region = 'south'"],
];

/// A group key, with conditions that its value decides.
pub struct Key {
    pub text: &'static str,
    pub filters: &'static [&'static str],
    /// Keys that follow from this one.
    pub coarser: &'static [&'static str],
}

pub const CUSTOMER: &str = "o.c";
pub const STATUS: &str = "o.status";

pub static KEYS: [Key; 10] = [
    key(
        CUSTOMER,
        &["o.c = 3", "o.c in (1, 4, 77)", "o.c is null", "o.c = 77"],
        &["o.c % 2"],
    ),
    key(
        STATUS,
        &[
            "o.status = 'paid'",
            "o.status like 'n%'",
            "o.status <> 'new'",
        ],
        &["upper(o.status)"],
    ),
    key("o.kind", &["o.kind = 1", "o.kind > 0"], &["o.kind + 1"]),
    key("o.z", &["o.z = 1", "o.z < 2.5"], &[]),
    key("o.n / 3", &["o.n / 3 = 1"], &[]),
    key("o.ok", &["o.ok", "o.ok is not true"], &["not o.ok"]),
    key(
        "date_trunc('day', o.at)",
        &[
            "o.at >= '2026-02-01'",
            "o.at < '2026-01-25'",
            "o.at between '2026-01-22' and '2026-02-02 23:59:59.999999'",
        ],
        &["date_trunc('month', o.at)", "date_trunc('week', o.at)"],
    ),
    key(
        "o.at::date",
        &["o.at >= '2026-01-30'", "o.at::date = '2026-01-30'"],
        &[],
    ),
    key(
        "date_trunc('month', o.day)",
        &["o.day >= '2026-02-01'", "o.day <= '2026-01-31'"],
        &[],
    ),
    key("c.region", &["c.region = 'south'", "c.region is null"], &[]),
];

const fn key(
    text: &'static str,
    filters: &'static [&'static str],
    coarser: &'static [&'static str],
) -> Key {
    Key {
        text,
        filters,
        coarser,
    }
}

/// Aggregates that can be combined from those of smaller groups,
pub const COMBINABLE: [&str; 12] = [
    "count(*)",
    "count(o.n)",
    "sum(o.n)",
    "sum(o.amount)",
    "sum(o.z)",
    "sum(o.n * o.amount)",
    "min(o.z)",
    "max(o.at)",
    "max(o.f)",
    "bool_or(o.ok)",
    "count(*) filter (where o.n > 3)",
    "sum(o.n) filter (where o.status = 'new')",
];
/// and those that cannot.
pub const OTHERS: [&str; 6] = [
    "avg(o.n)",
    "sum(o.f)",
    "count(distinct o.n)",
    "sum(distinct o.n)",
    "string_agg(o.status, ',' order by o.id)",
    "round(stddev(o.amount), 6)",
];

#[derive(Clone)]
pub struct Shape {
    pub from: String,
    pub conditions: Vec<String>,
    pub keys: Vec<&'static str>,
    /// None with no keys either: the SELECT returns the rows themselves.
    pub aggregates: Vec<String>,
    /// The least number of rows of a group, for HAVING.
    pub rows_min: Option<i64>,
}

impl Shape {
    pub fn draw(dice: &mut Dice) -> Shape {
        let from = if dice.chance(50) {
            ORDERS
        } else {
            *dice.pick(&FROMS)
        };
        let fits = |text: &&str| from != ORDERS || !text.starts_with("c.");
        let conditions = some(dice, &CONDITIONS.map(|[own, _]| own), 0, 2);
        let keys = some(dice, &KEYS.each_ref().map(|key| key.text), 0, 3);
        let mut aggregates = some(dice, &COMBINABLE, 1, 5);
        aggregates.extend(some(dice, &OTHERS, 0, 1));
        // With these counts, a group can be adjusted after a deletion.
        if dice.chance(25) {
            aggregates = some(dice, &["sum(o.n)", "sum(o.amount)", "sum(o.z)"], 1, 3);
            aggregates.extend(["count(*)", "count(o.n)", "count(o.amount)", "count(o.z)"]);
        }
        let mut shape = Shape {
            from: from.to_owned(),
            conditions: conditions
                .into_iter()
                .filter(fits)
                .map(str::to_owned)
                .collect(),
            keys: keys.into_iter().filter(fits).collect(),
            aggregates: aggregates.into_iter().map(str::to_owned).collect(),
            rows_min: dice.chance(15).then(|| dice.range(2, 4)),
        };
        if dice.chance(10) {
            (shape.keys, shape.aggregates, shape.rows_min) = (vec![], vec![], None);
        }
        shape
    }

    pub fn is_grouped(&self) -> bool {
        !self.keys.is_empty() || !self.aggregates.is_empty()
    }

    pub fn columns(&self) -> Vec<&str> {
        let aggregates = self.aggregates.iter().map(String::as_str);
        match self.is_grouped() {
            true => self.keys.iter().copied().chain(aggregates).collect(),
            false => vec![
                "o.id", "o.c", "o.status", "o.kind", "o.at", "o.day", "o.amount", "o.n", "o.f",
                "o.z", "o.ok",
            ],
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = self.columns().into_iter().enumerate();
        let columns = Vec::from_iter(columns.map(|(at, column)| format!("{column} as c{at}")));
        write!(f, "select {} from {}", columns.join(", "), self.from)?;
        if !self.conditions.is_empty() {
            write!(f, " where {}", self.conditions.join(" and "))?;
        }
        if !self.keys.is_empty() {
            write!(f, " group by {}", self.keys.join(", "))?;
        }
        (self.rows_min).map_or(Ok(()), |rows| write!(f, " having count(*) >= {rows}"))
    }
}

/// Between `least` and `most` different elements, in a random order.
pub fn some<T: Clone>(dice: &mut Dice, all: &[T], least: usize, most: usize) -> Vec<T> {
    let (mut left, count) = (all.to_vec(), least + dice.index(most - least + 1));
    Vec::from_iter((0..count.min(all.len())).map(|_| left.swap_remove(dice.index(left.len()))))
}

/// The ids of each `batch` are new.
pub fn insert_orders(dice: &mut Dice, batch: u32) -> String {
    let count = if batch == 0 { 60 } else { 3 };
    let row = |id: u32| {
        let mut nullable = |values: &[&str]| match dice.chance(12) {
            true => "null".to_owned(),
            false => dice.pick(values).to_string(),
        };
        let values = [
            nullable(&["1", "2", "3", "3", "4", "5", "12"]),
            nullable(&["'paid'", "'paid'", "'new'", "'void'"]),
            nullable(&[
                "'2026-01-19 23:30Z'",
                "'2026-01-25 00:00Z'",
                "'2026-01-30 12:00Z'",
                "'2026-01-31 23:00Z'",
                "'2026-02-01 00:00Z'",
                "'2026-02-02 23:59:59.999999Z'",
            ]),
            nullable(&[
                "'2026-01-15'",
                "'2026-01-31'",
                "'2026-02-01'",
                "'2026-03-09'",
            ]),
            nullable(&["5", "12.50", "20", "20.01", "99.99"]),
            nullable(&["0", "1", "2", "3", "4", "7", "8"]),
            nullable(&["1e16", "-1e16", "1", "0.1", "'-0'", "0"]),
            nullable(&["1", "1.0", "1.00", "2.5", "2.500", "3"]),
            nullable(&["true", "false"]),
        ];
        format!(
            "({}, {}, {})",
            batch * 100 + id,
            dice.range(0, 2),
            values.join(", ")
        )
    };
    let rows = Vec::from_iter((0..count).map(row)).join(", ");
    format!("insert into o (id, kind, c, status, at, day, amount, n, f, z, ok) values {rows}")
}

pub fn write(dice: &mut Dice, batch: u32) -> String {
    let id = dice.range(0, 59);
    match dice.index(8) {
        7 => format!("delete from o where scale(z) > {}", id % 3),
        5 => format!(
            "update c set region = case region when 'north' then 'south' else 'north' end where id % 3 = {id} % 3"
        ),
        6 => format!(
            "update o set c = 3, amount = amount + 1 where id % 7 = {id} % 7; update c set region = 'north' where id = 3"
        ),
        0 => format!("delete from o where id between {id} and {id} + 4"),
        1 => format!("update o set n = n + 1, status = 'paid', c = 2 where id = {id}"),
        2 => format!("update o set z = 2.0000, amount = null where id % 20 = {id} % 20"),
        3 => format!("delete from o where c = {}", id % 5),
        _ => insert_orders(dice, batch),
    }
}
