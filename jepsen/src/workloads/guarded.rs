//! An advisory lock around statements that would lose updates without it: one reads a number, the
//! next one writes it plus one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use harness::Sql;

use super::client::{Failure, MultiNodeClient, Shared, think};

pub const SETUP: &str = "
    create table guarded (k int primary key, n bigint not null);
    insert into guarded values (1, 0)";

/// Increments of all clients.
#[derive(Default)]
pub struct Guarded {
    lock: u64,
    acknowledged: AtomicU64,
    unknown: AtomicU64,
}

/// Increments under the lock until the run is stopped.
pub async fn run(shared: Arc<Shared>, guarded: Arc<Guarded>, number: usize) {
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        if let Some(sql) = hopper.hop().await
            && guarded.increment(&mut hopper, &sql).await.is_err()
        {
            // The lock ends with the session.
            hopper.leave();
        }
        think().await;
    }
}

impl Guarded {
    /// No application of the deployment uses the same lock.
    pub fn with_random_lock() -> Guarded {
        Guarded {
            lock: rand::random_range(0..1 << 63),
            ..Guarded::default()
        }
    }

    async fn increment(&self, hopper: &mut MultiNodeClient, sql: &Sql) -> Result<(), Failure> {
        let lock = format!("select pg_advisory_lock({})", self.lock);
        hopper.attempt("lock", sql.run(&lock)).await?;
        let read = sql.one("select n + 1 from guarded where k = 1");
        let next = hopper.attempt("read under a lock", read).await?;
        let write = format!("update guarded set n = {next} where k = 1");
        let written = hopper.attempt("write under a lock", sql.run(&write)).await;
        match &written {
            Ok(()) => self.acknowledged.fetch_add(1, Ordering::Relaxed),
            Err(failure) if failure.is_unknown() => self.unknown.fetch_add(1, Ordering::Relaxed),
            Err(_) => 0,
        };
        written?;
        let unlock = format!("select pg_advisory_unlock({})", self.lock);
        hopper.attempt("unlock", sql.run(&unlock)).await
    }

    /// # Errors
    /// If the number that the node of this session shows is not that of the increments.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        let n: u64 = sql.one("select n from guarded").await?.parse()?;
        let sure = self.acknowledged.load(Ordering::Relaxed);
        let unknown = self.unknown.load(Ordering::Relaxed);
        ensure!(
            (sure..=sure + unknown).contains(&n),
            "the number under the lock is {n} after {sure} acknowledged and {unknown} unknown increments"
        );
        Ok(())
    }
}
