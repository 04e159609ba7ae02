//! Random tables, their rows, and changes to them.

use super::dice::Dice;
use super::index::{self, Index};
use super::{document, function};

/// The name of the table that only reads through indexes use.
const LARGE_TABLE: &str = "t4";
/// That table starts with so many statements of so many rows: enough for several pages and for
/// ties, and few enough for the interpreter's joins.
const LARGE_INSERTS: usize = 8;
const ROWS_PER_LARGE_INSERT: usize = 5;

/// The column types that are generated. Domains are small, so that joins meet and groups collect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Int,
    Big,
    Numeric,
    Text,
    Date,
    Timestamp,
    Bool,
    Real,
    Double,
    Char,
    Time,
    Interval,
}

pub const TYPES: [Type; 12] = [
    Type::Int,
    Type::Big,
    Type::Numeric,
    Type::Text,
    Type::Date,
    Type::Timestamp,
    Type::Bool,
    Type::Real,
    Type::Double,
    Type::Char,
    Type::Time,
    Type::Interval,
];

/// Types that compare with one another.
pub const NUMBERS: [Type; 5] = [
    Type::Int,
    Type::Big,
    Type::Numeric,
    Type::Real,
    Type::Double,
];

impl Type {
    /// The name in DDL and casts.
    pub fn sql(self) -> &'static str {
        match self {
            Type::Int => "int",
            Type::Big => "bigint",
            Type::Numeric => "numeric(10,2)",
            Type::Text => "text",
            Type::Date => "date",
            Type::Timestamp => "timestamp",
            Type::Bool => "boolean",
            Type::Real => "real",
            Type::Double => "double precision",
            Type::Char => "char(3)",
            Type::Time => "time(1)",
            Type::Interval => "interval(0)",
        }
    }

    /// A random value of the type as a literal that carries its type.
    pub fn literal(self, dice: &mut Dice) -> String {
        match self {
            // A minus sign binds weaker than a cast: negative numbers stand in parentheses.
            Type::Int => format!("({})", dice.range(-3, 10)),
            Type::Big => format!("({})::bigint", dice.range(-3, 12)),
            Type::Numeric => format!("{}.{:02}", dice.range(0, 9), dice.range(0, 4) * 25),
            Type::Text => format!(
                "'{}'",
                dice.pick(&["", "a", "b", "ab", "abc", "B", "xyz", "a_c", "100%"])
            ),
            Type::Date => format!(
                "date '2024-{:02}-{:02}'",
                dice.range(1, 4),
                dice.range(27, 30)
            ),
            Type::Timestamp => format!(
                "timestamp '2024-02-{:02} {:02}:30:00'",
                dice.range(27, 30),
                dice.range(0, 24)
            ),
            Type::Bool => (*dice.pick(&["true", "false"])).to_owned(),
            Type::Real => format!(
                "{}::real",
                dice.pick(&["0.1", "0.25", "2", "3.4e10", "(-1.3)"])
            ),
            Type::Double => format!(
                "{}::float8",
                dice.pick(&["0.1", "0.25", "2", "1e300", "1e-100", "(-2.5)", "16777217"])
            ),
            Type::Char => format!(
                "'{}'::char(3)",
                dice.pick(&["", "a", "ab", "abc", "B", "b"])
            ),
            // Columns round them.
            Type::Time => format!(
                "time '{:02}:30:{:02}.{:03}'",
                dice.range(0, 24),
                dice.range(57, 60),
                dice.range(0, 20) * 50
            ),
            // Without days, so that equal values look alike.
            Type::Interval => format!(
                "interval '{:02}:{:02}:07.{:03}'",
                dice.range(0, 3),
                dice.pick(&[0, 30, 59]),
                dice.range(0, 20) * 50
            ),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    pub kind: Type,
    pub nullable: bool,
}

#[derive(Clone, Debug)]
pub struct Table {
    pub name: String,
    pub columns: Vec<Column>,
    /// Whether the first column is an int PRIMARY KEY. Tables without one hold duplicate rows.
    pub keyed: bool,
    /// Whether the columns of [`document`] follow `columns`.
    pub has_documents: bool,
    /// A view cannot have partial indexes.
    pub is_view: bool,
}

impl Table {
    fn new(name: String, dice: &mut Dice) -> Table {
        let (keyed, is_large) = (dice.chance(60), name == LARGE_TABLE);
        let mut columns = vec![Column {
            name: "k".to_owned(),
            kind: Type::Int,
            nullable: !keyed,
        }];
        for (n, letter) in ["a", "b", "c", "d"].iter().enumerate().take(if is_large {
            4
        } else {
            dice.range(1, 5) as usize
        }) {
            // Every table has a second int to join on.
            let kind = if n == 0 {
                Type::Int
            } else {
                *dice.pick(&TYPES)
            };
            columns.push(Column {
                name: (*letter).to_owned(),
                kind,
                nullable: dice.chance(70),
            });
        }
        Table {
            name,
            columns,
            keyed,
            has_documents: dice.chance(if is_large { 60 } else { 15 }),
            is_view: false,
        }
    }

    pub fn column_names(&self) -> String {
        let names = self.columns.iter().map(|column| column.name.as_str());
        let documents = self.has_documents.then_some(document::NAMES);
        Vec::from_iter(names.chain(documents)).join(", ")
    }

    pub fn ddl(&self) -> String {
        let column = |c: &Column| {
            format!(
                "{} {}{}",
                c.name,
                c.kind.sql(),
                if c.nullable { "" } else { " not null" }
            )
        };
        let mut parts: Vec<String> = self.columns.iter().map(column).collect();
        parts.extend(self.has_documents.then(|| document::DEFINITIONS.to_owned()));
        if self.keyed {
            parts.push("primary key (k)".to_owned());
        }
        format!("create table {} ({})", self.name, parts.join(", "))
    }

    fn value(column: &Column, dice: &mut Dice) -> String {
        if column.nullable && dice.chance(20) {
            "null".to_owned()
        } else {
            column.kind.literal(dice)
        }
    }

    fn row(&self, key: i64, dice: &mut Dice) -> String {
        let value = |(n, c): (usize, &Column)| {
            if n == 0 && self.keyed {
                key.to_string()
            } else {
                Table::value(c, dice)
            }
        };
        let mut values = Vec::from_iter(self.columns.iter().enumerate().map(value));
        values.extend(self.has_documents.then(|| document::values(dice)));
        format!("({})", values.join(", "))
    }

    fn insert(&self, rows: usize, next_key: &mut i64, dice: &mut Dice) -> String {
        let row = |_| {
            *next_key += 1;
            self.row(*next_key, dice)
        };
        let rows = Vec::from_iter((0..rows).map(row));
        format!("insert into {} values {}", self.name, rows.join(", "))
    }

    /// One INSERT, UPDATE or DELETE of this table. Keys of keyed tables come from a counter, so
    /// that no change is refused.
    fn change(&self, next_key: &mut i64, dice: &mut Dice) -> String {
        let name = &self.name;
        match dice.range(0, 10) {
            0..5 => self.insert(1 + dice.index(3), next_key, dice),
            5 if self.has_documents => {
                let assignment = document::assignment(dice);
                format!(
                    "update {name} set {assignment} where {}",
                    self.some_rows(dice)
                )
            }
            5..8 => {
                let column = &self.columns[1 + dice.index(self.columns.len() - 1)];
                let value = Table::value(column, dice);
                format!(
                    "update {name} set {} = {value} where {}",
                    column.name,
                    self.some_rows(dice)
                )
            }
            8 => format!("delete from {name} where {}", self.some_rows(dice)),
            _ => format!(
                "update {name} set a = shifted(a) where {}",
                self.some_rows(dice)
            ),
        }
    }

    fn some_rows(&self, dice: &mut Dice) -> String {
        match dice.range(0, 9) {
            6 if self.has_documents => index::unqualified(&document::condition(dice)),
            6.. => index::unqualified(&Index::random(self, dice).keys()[0].condition(dice)),
            4 => format!("half(a) = {}", dice.range(0, 5)),
            5 => "a > 3 and is_even(k)".to_owned(),
            0 => format!("k % 3 = {}", dice.range(0, 3)),
            1 => "a is null".to_owned(),
            2 => format!("a = {}", dice.range(-3, 10)),
            _ => format!("k = {}", dice.range(0, 30)),
        }
    }
}

/// A set of tables with the key counter of their changes.
pub struct World {
    pub tables: Vec<Table>,
    /// General queries do not read this table, because the interpreter would take too long.
    pub large: Table,
    next_key: i64,
}

impl World {
    pub fn table_names(&self) -> Vec<&str> {
        self.tables
            .iter()
            .chain([&self.large])
            .map(|table| table.name.as_str())
            .collect()
    }

    pub fn new(dice: &mut Dice) -> World {
        let tables = (0..dice.range(2, 5))
            .map(|n| Table::new(format!("t{n}"), dice))
            .collect();
        World {
            tables,
            large: Table::new(LARGE_TABLE.to_owned(), dice),
            next_key: 0,
        }
    }

    /// The rows the tables start with. Those of the small tables have one statement each.
    pub fn rows(&mut self, dice: &mut Dice) -> Vec<String> {
        let mut statements = Vec::new();
        for table in &self.tables {
            // Some tables stay empty: outer joins and aggregates over nothing.
            let rows = if dice.chance(10) {
                0
            } else {
                dice.range(1, 12)
            };
            for _ in 0..rows {
                statements.push(table.insert(1, &mut self.next_key, dice));
            }
        }
        // Most of these keys are negative, so that later keys still meet the values of `a`.
        let mut next_key = -25;
        for _ in 0..LARGE_INSERTS {
            statements.push(
                self.large
                    .insert(ROWS_PER_LARGE_INSERT, &mut next_key, dice),
            );
        }
        self.next_key = self.next_key.max(next_key);
        statements
    }

    /// A statement that joins the table it changes with a keyed one, each row with one at most.
    fn joined_change(&self, dice: &mut Dice) -> Option<String> {
        let target = &dice.pick(&self.tables).name;
        let other = dice.pick(&self.tables);
        if !other.keyed || other.name == *target {
            return None;
        }
        let other = &other.name;
        let condition = format!(
            "{target}.a = {other}.k and {other}.a > {}",
            dice.range(-3, 8)
        );
        let list = match dice.range(0, 3) {
            0 => "*".to_owned(),
            1 => format!("{other}.a as x, {target}.*"),
            _ => format!("{target}.a + {other}.k as x"),
        };
        Some(if dice.chance(50) {
            format!("delete from {target} using {other} where {condition} returning {list}")
        } else {
            format!(
                "update {target} set a = {other}.a from {other} where {condition} returning {list}"
            )
        })
    }

    /// A statement whose rows or values come from a query. Keys come from the counter.
    fn queried_change(&mut self, dice: &mut Dice) -> String {
        let (target, other) = (dice.pick(&self.tables), &dice.pick(&self.tables).name);
        let name = &target.name;
        let rest = target.columns[2..].iter();
        let rest: String = rest
            .map(|c| format!(", {}", c.kind.literal(dice)))
            .collect();
        let first_key = self.next_key + 1;
        self.next_key += 3;
        let key = format!("{first_key} + abs(s.a) % 3");
        let some = target.some_rows(dice);
        match dice.range(0, 4) {
            // If several rows have the same key, the first is inserted.
            0 => format!(
                "insert into {name} select {key}, s.a{rest} from {other} s where s.a is not null order by s.a desc limit 5 on conflict do nothing returning k, a"
            ),
            1 => format!(
                "update {name} t set a = case when a <> 0 then coalesce((select max(s.k) / t.a from {other} s), 1) else 4 end where {some}"
            ),
            2 => format!(
                "delete from {name} t where k % 2 = 0 and (a = 0 or exists (select from {other} s where s.a / nullif(t.a, 0) = 2)) returning k"
            ),
            _ => format!(
                "merge into {name} t using (select distinct abs(a) % 3 as a from {other} where a is not null) s on t.a = s.a \
                 when matched and s.a <> 0 then update set a = (select 7 / s.a + count(*) from {other}) when matched then delete \
                 when not matched then insert values ({key}, s.a{rest})"
            ),
        }
    }

    /// ALTER TABLE, after deleting the rows that a new constraint forbids.
    fn alteration(&self, dice: &mut Dice) -> String {
        let Table { name, keyed, .. } = dice.pick(&self.tables);
        let alter = format!("alter table {name}");
        // Joined changes rely on the keys that tables begin with.
        match dice.range(0, if *keyed { 4 } else { 7 }) {
            0 | 1 => format!("delete from {name} where a is null; {alter} alter a set not null"),
            2 => format!("{alter} alter a drop not null"),
            3 => format!("{alter} add column if not exists added int default 7"),
            4 | 5 => format!(
                "delete from {name} where k is null or k in (select k from {name} group by k having count(*) > 1); {alter} add primary key (k)"
            ),
            _ => format!("{alter} drop constraint if exists {name}_pkey"),
        }
    }

    /// One change: a statement, or several in one transaction. A statement alone may have a
    /// RETURNING.
    pub fn change(&mut self, dice: &mut Dice) -> String {
        match dice.range(0, 100) {
            0..15 => return self.queried_change(dice),
            15..30 => return self.alteration(dice),
            30..42 => return function::index(&dice.pick(&self.tables).name, dice),
            42..46 => return function::replacement(dice),
            46..50 => return Index::random(&self.large, dice).ddl(&self.large.name),
            _ => {}
        }
        if dice.chance(20)
            && let Some(joined) = self.joined_change(dice)
        {
            return joined;
        }
        let mut one = |dice: &mut Dice| {
            let table = if dice.chance(30) {
                &self.large
            } else {
                dice.pick(&self.tables)
            };
            table.change(&mut self.next_key, dice)
        };
        if dice.chance(70) {
            let returning = dice.pick(&["", " returning *", " returning a, half(k)"]);
            return format!("{}{returning}", one(dice));
        }
        let several: Vec<String> = (0..dice.range(2, 5)).map(|_| one(dice)).collect();
        format!("begin; {}; commit", several.join("; "))
    }
}
