//! The trait of generators, and their shared code.

use repr::{Diff, PgTimestamp, Row, SqlType};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::Definition;
use crate::position::Schedule;

pub(crate) type Rows = Box<dyn Iterator<Item = Row> + Send>;

/// Rows as a function of ticks, which count from 0. Tables are named as in their definitions.
pub(crate) trait Generator: Send + Sync {
    /// All rows of a table after `ticks` ticks: the initial rows with the changes of each tick
    /// applied. Each row takes little time.
    fn rows(&self, table: &'static str, ticks: u64, schedule: Schedule) -> Rows;

    /// Appends what a tick changes in a table.
    fn changes(
        &self,
        table: &'static str,
        tick: u64,
        schedule: Schedule,
        out: &mut Vec<(Row, Diff)>,
    );

    /// The number of consecutive ticks within which no tick removes a row that another has added.
    fn independent_ticks(&self) -> u64;
}

/// A generator that only adds rows.
#[derive(Clone, Copy)]
pub(crate) struct Appending {
    /// The rows of a table that never changes. `None` for the others.
    pub fixed: fn(&str) -> Option<Rows>,
    /// The rows that a tick adds to one of the others, given the time of the tick.
    pub added: fn(&str, u64, PgTimestamp) -> Vec<Row>,
}

impl Generator for Appending {
    fn rows(&self, table: &'static str, ticks: u64, schedule: Schedule) -> Rows {
        let Appending { fixed, added } = *self;
        let of_tick = move |tick| added(table, tick, schedule.time(tick));
        fixed(table).unwrap_or_else(|| Box::new((0..ticks).flat_map(of_tick)))
    }

    fn changes(
        &self,
        table: &'static str,
        tick: u64,
        schedule: Schedule,
        out: &mut Vec<(Row, Diff)>,
    ) {
        let rows = (self.added)(table, tick, schedule.time(tick));
        out.extend(rows.into_iter().map(|row| (row, 1)));
    }

    fn independent_ticks(&self) -> u64 {
        u64::MAX
    }
}

/// The random choices for one row. Each depends only on the row's number and on what it is for.
#[derive(Clone, Copy)]
pub(crate) struct Dice(pub u64);

impl Dice {
    pub fn below(self, purpose: &str, bound: u64) -> u64 {
        xxh3_64_with_seed(purpose.as_bytes(), self.0) % bound
    }

    pub fn pick<T: Copy>(self, purpose: &str, choices: &[T]) -> T {
        choices[self.below(purpose, choices.len() as u64) as usize]
    }

    pub fn person_name(self) -> String {
        const FIRST: [&str; 12] = [
            "Ada", "Bruno", "Chen", "Dara", "Emil", "Farah", "Goran", "Hana", "Ines", "Jomo",
            "Kira", "Luis",
        ];
        const LAST: [&str; 10] = [
            "Abara", "Berg", "Costa", "Dubois", "Evans", "Fischer", "Gupta", "Haddad", "Ito",
            "Jensen",
        ];
        format!(
            "{} {}",
            self.pick("first name", &FIRST),
            self.pick("last name", &LAST)
        )
    }

    pub fn item(self) -> &'static str {
        const ITEMS: [&str; 8] = [
            "Brass Telescope",
            "Chess Set",
            "Film Camera",
            "Oak Desk",
            "Pocket Watch",
            "Racing Bicycle",
            "Record Player",
            "Wool Rug",
        ];
        self.pick("item", &ITEMS)
    }
}

pub(crate) fn define(
    name: &'static str,
    key: &[usize],
    columns: &[(&'static str, SqlType)],
) -> Definition {
    Definition {
        name,
        columns: columns.to_vec(),
        key: key.to_vec(),
    }
}

pub(crate) fn seconds_after(time: PgTimestamp, seconds: u64) -> PgTimestamp {
    PgTimestamp(time.0 + seconds as i64 * repr::time::USECS_PER_SEC)
}
