//! One query beside one write, as the statements of two sessions.

use std::fmt;

use super::data::Dataset;
use super::query::Query;
use super::write::Write;
use crate::access_path::AccessPath;
use crate::random::dice::Dice;

pub const BEGIN: &str = "begin isolation level serializable";
/// The last step of session A. Only this one may get 40001.
pub const WRITE_AND_COMMIT: [&str; 2] =
    ["update marks set count = count + 1 where id = 1", "commit"];

pub struct Case {
    pub query: Query,
    pub write: Write,
    /// For clusterd. PostgreSQL always uses its indexes.
    pub access_path: AccessPath,
}

impl Case {
    pub fn draw(seed: u64, number: u32, data: &Dataset) -> Case {
        let dice = &mut Dice::new(seed ^ (u64::from(number) << 32));
        let query = Query::draw(data, dice);
        Case {
            write: Write::draw(&query, data, dice),
            query,
            access_path: *dice.pick(&[AccessPath::Cheapest, AccessPath::Index]),
        }
    }

    /// The transaction of session B. It reads the row that A writes.
    pub fn concurrent_transaction(&self) -> String {
        let write = &self.write.text;
        format!("{BEGIN}; select count from marks where id = 1; {write}; commit")
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let query = &self.query.text;
        writeln!(f, "/* A */ {};", self.access_path.settings())?;
        writeln!(f, "/* A */ {BEGIN}; {query};")?;
        writeln!(f, "/* B */ {};", self.concurrent_transaction())?;
        writeln!(f, "/* B */ {query};")?;
        writeln!(f, "/* A */ {};", WRITE_AND_COMMIT.join("; "))
    }
}
