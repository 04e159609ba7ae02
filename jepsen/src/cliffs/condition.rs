//! Conditions on one table, with their values as literals or as parameters.

use super::schema::Table;
use crate::random::dice::Dice;

/// Draws the parts of one query.
pub struct Drawer<'d> {
    pub dice: &'d mut Dice,
    /// `None`: values are literals.
    params: Option<Vec<String>>,
}

impl Drawer<'_> {
    pub fn new(dice: &mut Dice) -> Drawer<'_> {
        let params = dice.chance(50).then(Vec::new);
        Drawer { dice, params }
    }

    pub fn into_params(self) -> Vec<String> {
        self.params.unwrap_or_default()
    }

    fn value(&mut self, text: String, ty: &str) -> String {
        match &mut self.params {
            Some(params) => {
                params.push(text);
                format!("${}::{ty}", params.len())
            }
            None if ty == "int" => text,
            None => format!("'{text}'::{ty}"),
        }
    }

    pub fn number(&mut self, low: i64, high: i64) -> String {
        let number = self.dice.range(low, high);
        self.value(number.to_string(), "int")
    }

    pub fn id(&mut self, table: Table) -> String {
        self.number(1, table.rows)
    }

    /// The time of some row.
    pub fn moment(&mut self, table: Table) -> String {
        let minutes = self.dice.range(0, table.rows);
        let (day, hour, minute) = (1 + minutes / 1440, minutes / 60 % 24, minutes % 60);
        self.value(format!("2020-06-{day:02} {hour}:{minute}Z"), "timestamptz")
    }

    fn text(&mut self, make: impl Fn(i64) -> String, ty: &str) -> String {
        let text = make(self.dice.range(0, 983));
        self.value(text, ty)
    }

    /// A condition that keeps few rows of the table with this alias.
    pub fn selective(&mut self, table: Table, t: &str) -> String {
        let one = self.simple(table, t);
        match self.dice.index(10) {
            0 => format!("({one} or {})", self.simple(table, t)),
            1 | 2 => format!("{one} and {}", self.broad(table, t)),
            _ => one,
        }
    }

    /// A condition that keeps many rows.
    pub fn broad(&mut self, table: Table, t: &str) -> String {
        match self.dice.index(8) {
            0 => format!("{t}.state = {}", self.value("done".to_owned(), "text")),
            1 => format!("{t}.state in ('draft', 'open')"),
            2 => format!("{t}.at < {}", self.moment(table)),
            3 => format!("{t}.id > {}", self.id(table)),
            4 => format!("{t}.seen < now() - interval '1 day'"),
            5 => format!("{t}.score >= {}", self.number(0, 900)),
            6 => format!(
                "{t}.at <= (select at from {} where id = {})",
                table.name,
                self.id(table)
            ),
            _ => "true".to_owned(),
        }
    }

    fn simple(&mut self, table: Table, t: &str) -> String {
        match self.dice.index(28) {
            0 => format!(
                "{t}.at between {0} and {0} + interval '20 min'",
                self.moment(table)
            ),
            1 => format!(
                "{t}.seen >= {0} and {t}.seen < {0} + interval '9 min'",
                self.moment(table)
            ),
            2 => format!(
                "{t}.seen > now() - {} * interval '1 day'",
                self.number(1, 9)
            ),
            3 => format!("{t}.at >= current_date - {}", self.number(1, 9)),
            4 => format!("{t}.state = {}", self.value("open".to_owned(), "text")),
            5 => format!(
                "{t}.name like {}",
                self.text(|n| format!("{n:03x}%"), "text")
            ),
            6 => format!("upper({t}.name) = upper(md5({}::text))", self.id(table)),
            7 => format!("{t}.tags @> {}", self.text(|n| format!("{{{n}}}"), "int[]")),
            8 => format!(
                "{t}.tags && array[{}, {}]",
                self.number(0, 991),
                self.number(0, 991)
            ),
            9 => format!(
                "{t}.doc @> {}",
                self.text(|n| format!("{{\"n\": {n}}}"), "jsonb")
            ),
            10 => format!(
                "{t}.doc ?| {}",
                self.text(|n| format!("{{k{n},k7}}"), "text[]")
            ),
            11 => format!(
                "{t}.doc ?& {}",
                self.text(|n| format!("{{n,k{n}}}"), "text[]")
            ),
            12 => format!("{t}.doc ->> 'n' = {}", self.text(|n| n.to_string(), "text")),
            13 => {
                let network = self.text(|n| format!("10.{}.{}.0/22", n % 7, n % 64 * 4), "inet");
                format!("{t}.address << {network}")
            }
            14 => format!(
                "{t}.owner = any ({})",
                self.text(|n| format!("{{{n},7}}"), "bigint[]")
            ),
            15 => format!(
                "{t}.at > (select max(at) from {}) - interval '9 min'",
                table.name
            ),
            _ => self.on_key(t),
        }
    }

    fn on_key(&mut self, t: &str) -> String {
        let key = format!(
            "{t}.{}",
            self.dice.pick(&["id", "parent", "owner", "score"])
        );
        let value = self.number(1, 1000);
        match self.dice.index(12) {
            0 => format!("{key} in ({value}, {value} + 1, 5)"),
            1 => format!("{key} = coalesce({value}, {key})"),
            2 => format!("case when {value} > 0 then {key} = {value} else true end"),
            3 => format!("({value} is null or {key} = {value})"),
            4 => format!("{key} between {value} and {value} + 3"),
            5 => format!("{key} = (select score from users where id = {value})"),
            6 => format!("{key} in (select id from users where id > {value} order by id limit 3)"),
            7 => format!("{key} = {value}::bigint"),
            _ => format!("{key} = {value}"),
        }
    }
}
