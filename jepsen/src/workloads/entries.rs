//! Rows that are written once. Acknowledged: there, once. Refused: never there. Unknown: there
//! once, or not at all.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, bail, ensure};
use harness::{Answer, Sql};

use super::client::{Failure, MultiNodeClient, Shared, think};

pub const SETUP: &str = "
    create table entry (client int, seq bigint);
    create materialized view entry_view as select client, count(*) as n, max(seq) as last from entry group by client";

/// The outcome of writing one row, as the client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    Acknowledged,
    Refused,
    Unknown,
}

impl WriteOutcome {
    pub fn of<T>(commit: &Result<T, Failure>) -> WriteOutcome {
        match commit {
            Ok(_) => WriteOutcome::Acknowledged,
            Err(failure) if failure.is_unknown() => WriteOutcome::Unknown,
            Err(_) => WriteOutcome::Refused,
        }
    }
}

/// The outcomes of all writes, by client and number.
#[derive(Default)]
pub struct Entries(Mutex<BTreeMap<(u64, u64), WriteOutcome>>);

/// Writes that all clients of a workload number from one counter. Each leaves a row with its number
/// in a column `seq`.
#[derive(Default)]
pub struct NumberedWrites {
    next: AtomicU64,
    entries: Entries,
}

impl NumberedWrites {
    pub fn next(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    pub fn tell(&self, seq: u64, told: WriteOutcome) {
        self.entries.tell(0, seq, told);
    }

    /// As [`Entries::check`]. `rows` is a table, perhaps with a WHERE clause.
    pub async fn check(&self, sql: &Sql, rows: &str) -> Result<()> {
        let query = format!("select 0, seq, count(*) from {rows} group by seq");
        self.entries.check_query(sql, &query).await.map(drop)
    }
}

/// Inserts until the run is stopped.
pub async fn run(shared: Arc<Shared>, entries: Arc<Entries>, number: usize) {
    let mut hopper = MultiNodeClient::new(&shared, number);
    let client = number as u64;
    for seq in 0.. {
        if !shared.is_running() {
            return;
        }
        if let Some(sql) = hopper.hop().await {
            let text = format!("insert into entry values ({client}, {seq})");
            let told = WriteOutcome::of(&hopper.attempt("insert", sql.run(&text)).await);
            entries.tell(client, seq, told);
        }
        think().await;
    }
}

impl Entries {
    pub fn tell(&self, client: u64, seq: u64, told: WriteOutcome) {
        let mut known = self.0.lock().expect("entries");
        known.insert((client, seq), told);
    }

    /// Compares what the node of this session holds with what was told; in words how much that was.
    ///
    /// # Errors
    /// At the first row that is missing, doubled, or there although refused.
    pub async fn check(&self, sql: &Sql) -> Result<String> {
        let query = "select client, seq, count(*) from entry group by client, seq";
        self.check_query(sql, query).await
    }

    /// The same for the rows of a query: client, number, and how often that write is there.
    pub async fn check_query(&self, sql: &Sql, query: &str) -> Result<String> {
        let answer = sql.rows(query).await;
        self.compare(&answer.with_context(|| query.to_owned())?)
    }

    fn compare(&self, answer: &Answer) -> Result<String> {
        let mut there = BTreeMap::new();
        for row in answer.rows() {
            let cell = |n: usize| row[n].as_deref().unwrap_or_default().parse::<u64>();
            there.insert((cell(0)?, cell(1)?), cell(2)?);
        }
        let known = self.0.lock().expect("entries");
        let (mut acknowledged, mut unknown, mut applied) = (0, 0, 0);
        for (row, told) in known.iter() {
            match (told, there.remove(row).unwrap_or(0)) {
                (WriteOutcome::Acknowledged, 1) => acknowledged += 1,
                (WriteOutcome::Refused, 0) => {}
                (WriteOutcome::Unknown, 0) => unknown += 1,
                (WriteOutcome::Unknown, 1) => (unknown, applied) = (unknown + 1, applied + 1),
                (told, n) => {
                    bail!("LOST, doubled or a phantom: {row:?} was {told:?} and is there {n} times")
                }
            }
        }
        ensure!(there.is_empty(), "rows that nobody wrote: {there:?}");
        Ok(format!(
            "{acknowledged} acknowledged, {unknown} unknown of which {applied} are there"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::answer;

    #[test]
    fn rows_are_there_as_their_clients_were_told() {
        let entries = Entries::default();
        entries.tell(0, 1, WriteOutcome::Acknowledged);
        entries.tell(0, 2, WriteOutcome::Refused);
        entries.tell(0, 3, WriteOutcome::Unknown);
        for right in ["0|1|1", "0|1|1 0|3|1"] {
            assert!(entries.compare(&answer(right)).is_ok(), "{right}");
        }
        for wrong in ["0|3|1", "0|1|2", "0|1|1 0|2|1", "0|1|1 0|4|1"] {
            assert!(entries.compare(&answer(wrong)).is_err(), "{wrong}");
        }
    }
}
