//! An advisory lock around statements that would lose updates without it: one reads a number, the
//! next one writes it plus one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use harness::Sql;
use harness::sql::error_text;

use super::client::{Failure, Hopper, Shared, think};

pub const SETUP: &str = "
    create table guarded (k int primary key, n bigint not null);
    insert into guarded values (1, 0)";

/// Increments of all clients.
#[derive(Default)]
pub struct Guarded {
    acknowledged: AtomicU64,
    unknown: AtomicU64,
}

/// Increments under the lock until the run is stopped.
pub async fn run(shared: Arc<Shared>, guarded: Arc<Guarded>, number: usize) {
    let mut hopper = Hopper::new(&shared, number);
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
    async fn increment(&self, hopper: &mut Hopper, sql: &Sql) -> Result<(), Failure> {
        let lock = sql.run("select pg_advisory_lock(1)");
        hopper.attempt("lock", lock).await?;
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
        let unlock = sql.one("select pg_advisory_unlock(1)");
        hopper.attempt("unlock", unlock).await.map(drop)
    }

    /// # Errors
    /// If the number that the node of this session shows is not that of the increments.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        let n = sql.one("select n from guarded").await;
        let n = n.map_err(|error| anyhow::anyhow!("guarded: {}", error_text(&error)))?;
        let n: u64 = n.parse()?;
        let sure = self.acknowledged.load(Ordering::Relaxed);
        let unknown = self.unknown.load(Ordering::Relaxed);
        ensure!(
            sure > 0,
            "nobody got the lock: the run shows nothing about it"
        );
        ensure!(
            (sure..=sure + unknown).contains(&n),
            "the number under the lock is {n} after {sure} acknowledged and {unknown} unknown increments"
        );
        Ok(())
    }
}
