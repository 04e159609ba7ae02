//! Counts false conflicts by the kinds of queries and of writes, and compares the two servers.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Result, ensure};

use super::case::Case;
use super::runner::Outcome;

#[derive(Default)]
pub struct Tally {
    by_query: BTreeMap<String, CaseCounts>,
    by_write: BTreeMap<String, CaseCounts>,
    all: CaseCounts,
}

#[derive(Default)]
struct CaseCounts {
    cases: u32,
    changed: u32,
    false_in_clusterd: u32,
    false_in_postgres: u32,
}

impl Tally {
    pub fn add(&mut self, case: &Case, clusterd: &Outcome, postgres: &Outcome) {
        let by_query = self.by_query.entry(case.query.kind.to_owned()).or_default();
        let by_write = self.by_write.entry(case.write.kind.clone()).or_default();
        for counts in [by_query, by_write, &mut self.all] {
            counts.cases += 1;
            counts.changed += u32::from(clusterd.has_changed());
            counts.false_in_clusterd += u32::from(clusterd.is_false_conflict());
            counts.false_in_postgres += u32::from(postgres.is_false_conflict());
        }
    }

    /// Both servers have failed wherever the answer changed, so only false conflicts can differ.
    pub fn check(&self) -> Result<()> {
        let all = &self.all;
        ensure!(
            0 < all.changed && all.changed < all.cases,
            "too few cases: some must change the answer, and some must not"
        );
        ensure!(
            all.false_in_clusterd <= all.false_in_postgres,
            "clusterd has {} false conflicts, and PostgreSQL only {}",
            all.false_in_clusterd,
            all.false_in_postgres
        );
        Ok(())
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (title, kinds) in [("query", &self.by_query), ("write", &self.by_write)] {
            writeln!(
                f,
                "\n| {title} | cases | answer changed | false conflicts: clusterd | PostgreSQL |"
            )?;
            writeln!(f, "|---|---|---|---|---|")?;
            for (kind, counts) in kinds {
                writeln!(f, "| {kind} | {counts} |")?;
            }
            writeln!(f, "| all | {} |", self.all)?;
        }
        Ok(())
    }
}

/// The percentages refer to the cases whose answer has not changed.
impl fmt::Display for CaseCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} | {}", self.cases, self.changed)?;
        let unchanged = f64::from((self.cases - self.changed).max(1));
        for count in [self.false_in_clusterd, self.false_in_postgres] {
            write!(
                f,
                " | {count} ({:.0} %)",
                100.0 * f64::from(count) / unchanged
            )?;
        }
        Ok(())
    }
}
