//! Blocks that all increment the same two rows, at each isolation level. They wait for each other:
//! no increment is lost, none that was rolled back is seen, and without faults none fails.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use harness::Sql;

use super::client::{Failure, MultiNodeClient, Shared, think};

pub const SETUP: &str = "
    create table contended (k int primary key, n bigint not null);
    insert into contended values (1, 0), (2, 0)";

/// The names of the operations in the counts.
pub const OPERATIONS: [&str; 2] = ["contended block", "contended commit"];

/// Increments of all clients.
#[derive(Default)]
pub struct Counter {
    /// The values that acknowledged increments have produced.
    acknowledged: Mutex<BTreeSet<String>>,
    unknown: AtomicU64,
}

pub async fn run(shared: Arc<Shared>, counter: Arc<Counter>, number: usize) {
    let mut hopper = MultiNodeClient::new(&shared, number);
    let mut round = number;
    while shared.is_running() {
        round += 1;
        if let Some(sql) = hopper.hop().await
            && counter
                .increment(&shared, &mut hopper, &sql, round)
                .await
                .is_err()
        {
            hopper.leave();
        }
        think().await;
    }
}

impl Counter {
    async fn increment(
        &self,
        shared: &Shared,
        hopper: &mut MultiNodeClient,
        sql: &Sql,
        round: usize,
    ) -> Result<(), Failure> {
        let steps = async {
            sql.run("begin").await?;
            if round.is_multiple_of(2) {
                sql.run("set local clusterd.isolation = 'read committed'")
                    .await?;
                // Only transactions that have not committed leave the rows unequal.
                let spread = sql.one("select max(n) - min(n) from contended").await?;
                if spread != "0" {
                    shared.finding(format!("read committed sees rows that differ by {spread}"));
                }
            }
            sql.run("update contended set n = n + 1 where k = 1")
                .await?;
            sql.one("update contended set n = n + 1 where k > 1 returning n")
                .await
        };
        let value = hopper.attempt(OPERATIONS[0], steps).await?;
        if round.is_multiple_of(5) {
            return hopper.attempt("rollback", sql.run("rollback")).await;
        }
        let committed = hopper.attempt(OPERATIONS[1], sql.run("commit")).await;
        if committed.as_ref().is_err_and(Failure::is_unknown) {
            self.unknown.fetch_add(1, Ordering::Relaxed);
        }
        if committed.is_ok()
            && !self
                .acknowledged
                .lock()
                .expect("values")
                .insert(value.clone())
        {
            shared.finding(format!("a lost update: two increments gave {value}"));
        }
        committed
    }

    /// # Errors
    /// If the rows at the node of this session do not show the number of increments.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        let found = sql.rows("select distinct n from contended").await?.line();
        let sure = self.acknowledged.lock().expect("values").len() as u64;
        let unknown = self.unknown.load(Ordering::Relaxed);
        ensure!(
            found
                .parse()
                .is_ok_and(|n| (sure..=sure + unknown).contains(&n)),
            "the contended rows are {found} after {sure} acknowledged and {unknown} unknown increments"
        );
        Ok(())
    }
}
