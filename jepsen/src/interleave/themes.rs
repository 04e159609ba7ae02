//! A theme is a few small tables, and the reads and writes that cases draw for them. The steps of
//! a case share one theme and two or three keys, so that they meet.

mod accounts;
mod batches;
mod counters;
mod families;
mod jobs;
mod migrations;
mod posts;
mod reports;
mod seats;
mod shifts;
mod swaps;
mod tickets;
mod wallets;

use super::draw::Draw;
use super::session::Dialect;
use super::step::Step;

pub use accounts::ACCOUNTS;
pub use batches::BATCHES;
pub use counters::COUNTERS;
pub use families::{FAMILIES, TREES};
pub use jobs::JOBS;
pub use migrations::{MIGRATIONS, add_check, alter_type, create_unique_index};
pub use posts::POSTS;
pub use reports::REPORTS;
pub use seats::SEATS;
pub use shifts::SHIFTS;
pub use swaps::SWAPS;
pub use tickets::TICKETS;
pub use wallets::WALLETS;

pub const THEMES: [&Theme; 13] = [
    &SEATS,
    &ACCOUNTS,
    &FAMILIES,
    &JOBS,
    &COUNTERS,
    &MIGRATIONS,
    &TICKETS,
    &BATCHES,
    &SWAPS,
    &POSTS,
    &SHIFTS,
    &WALLETS,
    &REPORTS,
];

pub struct Theme {
    name: &'static str,
    schema: &'static str,
    /// The indexes that a case may have, each as it follows CREATE INDEX ON.
    indexes: &'static [&'static str],
    /// Gives the tables their initial rows.
    reset: &'static str,
    /// Queries for all rows, in a fixed order.
    state: &'static str,
    /// A query that must return nothing, even if a serial run returns the same.
    violations: Option<&'static str>,
    /// Many of its writes violate constraints, so more of them get a savepoint.
    provokes_errors: bool,
    has_ddl: bool,
    read: fn(&mut Draw) -> Step,
    write: fn(&mut Draw) -> Step,
}

impl Theme {
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// PostgreSQL does not maintain materialized views.
    pub fn schema(&self, dialect: Dialect) -> String {
        match dialect {
            Dialect::Clusterd => self.schema.to_owned(),
            Dialect::Postgres => self.schema.replace("materialized view", "view"),
        }
    }

    pub fn indexes(&self) -> &'static [&'static str] {
        self.indexes
    }

    pub fn reset(&self) -> &'static str {
        self.reset
    }

    pub fn state(&self) -> &'static str {
        self.state
    }

    pub fn violations(&self) -> Option<&'static str> {
        self.violations
    }

    pub fn provokes_errors(&self) -> bool {
        self.provokes_errors
    }

    /// In PostgreSQL, older snapshots see a table as empty after TRUNCATE or a rewrite.
    pub fn is_serializable_in_postgres(&self) -> bool {
        !self.has_ddl
    }

    pub fn draw_read(&self, draw: &mut Draw) -> Step {
        (self.read)(draw)
    }

    pub fn draw_write(&self, draw: &mut Draw) -> Step {
        (self.write)(draw)
    }
}
