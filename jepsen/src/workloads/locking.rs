//! Transactions that lock one row with one of the four locking clauses, and sometimes increment it.
//!
//! A client holds a lock for certain from the answer to its query until it sends a COMMIT that
//! succeeds. Two such times must not overlap if their modes conflict, and the row must not change
//! during one unless the mode is KEY SHARE.
//!
//! No deadlock is possible: a transaction locks one row, holders of SHARE do not write, and an
//! update of a column outside the key passes holders of KEY SHARE.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::{Result, bail, ensure};
use harness::Sql;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::client::{DEADLOCK, MultiNodeClient, Shared, think};
use super::entries::{NumberedWrites, WriteOutcome};
use crate::history::{Time, parse_value};
use crate::release::FeatureLevel;

pub const SETUP: &str = "
    create table latch (id int primary key, n bigint not null);
    insert into latch values (1, 0);
    create table latch_use (seq bigint, increment int)";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockMode {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl LockMode {
    pub const ALL: [LockMode; 4] = [
        LockMode::KeyShare,
        LockMode::Share,
        LockMode::NoKeyUpdate,
        LockMode::Update,
    ];

    pub fn clause(self) -> &'static str {
        match self {
            LockMode::KeyShare => "for key share",
            LockMode::Share => "for share",
            LockMode::NoKeyUpdate => "for no key update",
            LockMode::Update => "for update",
        }
    }

    /// Whether only one transaction at a time can hold it.
    pub fn is_exclusive(self) -> bool {
        self.conflicts_with(self)
    }

    fn conflicts_with(self, other: LockMode) -> bool {
        match self {
            LockMode::KeyShare => other == LockMode::Update,
            LockMode::Share => other >= LockMode::NoKeyUpdate,
            LockMode::NoKeyUpdate => other >= LockMode::Share,
            LockMode::Update => true,
        }
    }
}

#[derive(Default)]
pub struct LockedRow {
    writes: NumberedWrites,
    holds: Mutex<Vec<HeldLock>>,
}

/// The lock of a transaction that has committed.
#[derive(Clone, Copy, Debug)]
struct HeldLock {
    mode: LockMode,
    granted: Time,
    commit_sent: Time,
    acknowledged: Time,
    /// The row's number, unless the mode is KEY SHARE.
    read: Option<i64>,
    written: Option<i64>,
}

/// Locks the row until the run is stopped.
pub async fn run(shared: Arc<Shared>, latch: Arc<LockedRow>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        if let Some(sql) = hopper.hop().await {
            let mode = *LockMode::ALL.choose(&mut rng).expect("there are modes");
            let increments = mode != LockMode::Share && rng.random();
            latch
                .hold(&shared, &mut hopper, &sql, mode, increments)
                .await;
        }
    }
}

impl LockedRow {
    async fn hold(
        &self,
        shared: &Shared,
        hopper: &mut MultiNodeClient,
        sql: &Sql,
        mode: LockMode,
        increments: bool,
    ) {
        let seq = self.writes.next();
        let steps = async {
            // KEY SHARE would lock as SHARE if it read another column.
            let reads = mode != LockMode::KeyShare;
            let column = if reads { "n" } else { "id" };
            let lock = format!("select {column} from latch where id = 1 {}", mode.clause());
            let value = parse_value(&sql.one(&lock).await?);
            let granted = shared.history.now();
            let mut written = None;
            if increments {
                let increment = "update latch set n = n + 1 where id = 1 returning n";
                written = Some(parse_value(&sql.one(increment).await?));
            }
            // The COMMIT of a transaction that writes nothing would not prove that it had its lock.
            let increment = u8::from(increments);
            sql.run(&format!(
                "insert into latch_use values ({seq}, {increment})"
            ))
            .await?;
            think().await;
            Ok(HeldLock {
                mode,
                granted,
                commit_sent: shared.history.now(),
                acknowledged: Time::MAX,
                read: reads.then_some(value),
                written,
            })
        };
        let excused = match shared.level {
            FeatureLevel::Below3 => DEADLOCK,
            FeatureLevel::From3 => "",
        };
        let (outcome, hold) = hopper.transaction("row lock", excused, sql, steps).await;
        self.writes.tell(seq, outcome);
        if let (WriteOutcome::Acknowledged, Some(mut hold)) = (outcome, hold) {
            hold.acknowledged = shared.history.now();
            self.holds.lock().expect("holds").push(hold);
        }
    }

    /// # Errors
    /// If locks did not exclude each other, or the node of this session has lost an increment.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        self.writes.check(sql, "latch_use").await?;
        let lost = "select coalesce(sum(increment), 0) - (select n from latch) from latch_use";
        let lost = sql.one(lost).await?;
        ensure!(lost == "0", "{lost} increments of the locked row are lost");
        let holds = &mut self.holds.lock().expect("holds");
        check_exclusion(holds)?;
        check_stability(holds)
    }
}

fn check_exclusion(holds: &mut [HeldLock]) -> Result<()> {
    holds.sort_by_key(|hold| hold.granted);
    for (index, first) in holds.iter().enumerate() {
        let later = holds[index + 1..].iter();
        let mut overlapping = later.take_while(|hold| hold.granted < first.commit_sent);
        if let Some(second) = overlapping.find(|hold| hold.mode.conflicts_with(first.mode)) {
            bail!("conflicting locks were held at the same time: {first:?} and {second:?}");
        }
    }
    Ok(())
}

/// The increment that follows a locked read is not acknowledged while the reader holds its lock.
fn check_stability(holds: &[HeldLock]) -> Result<()> {
    let writers = holds.iter().filter_map(|hold| Some((hold.written?, hold)));
    let writers: BTreeMap<i64, &HeldLock> = writers.collect();
    for reader in holds {
        if let Some(writer) = reader.read.and_then(|read| writers.get(&(read + 1))) {
            ensure!(
                writer.acknowledged > reader.commit_sent,
                "a locked row has changed: {writer:?} committed during or before {reader:?}"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(mode: LockMode, granted: Time, commit_sent: Time) -> HeldLock {
        HeldLock {
            mode,
            granted,
            commit_sent,
            acknowledged: commit_sent + 1,
            read: None,
            written: None,
        }
    }

    #[test]
    fn only_compatible_modes_may_overlap() {
        let conflicts = ["...X", "..XX", ".XXX", "XXXX"];
        for (first, row) in LockMode::ALL.into_iter().zip(conflicts) {
            for (second, cell) in LockMode::ALL.into_iter().zip(row.chars()) {
                let checked = check_exclusion(&mut [hold(second, 5, 20), hold(first, 0, 10)]);
                assert_eq!(checked.is_err(), cell == 'X', "{first:?} {second:?}");
                assert!(check_exclusion(&mut [hold(first, 0, 10), hold(second, 11, 20)]).is_ok());
            }
        }
    }

    #[test]
    fn a_locked_row_must_not_change() {
        let reader = HeldLock {
            read: Some(7),
            ..hold(LockMode::Share, 0, 10)
        };
        let writer = |commit_sent| HeldLock {
            written: Some(8),
            ..hold(LockMode::KeyShare, 1, commit_sent)
        };
        assert!(check_stability(&[reader, writer(12)]).is_ok());
        assert!(check_stability(&[reader, writer(5)]).is_err());
    }
}
