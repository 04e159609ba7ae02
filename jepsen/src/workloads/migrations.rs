//! One client changes the definition of a table while the others write to it.
//!
//! Some writes violate the constraint that is about to be added. Either the write or the migration
//! must be refused: once a migration is acknowledged, its constraint holds for all rows. Rewrites
//! lose no row and no update.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Answer, Sql};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::client::{MultiNodeClient, Shared, think};
use super::entries::{NumberedWrites, WriteOutcome};
use super::integers;

/// The rows with a negative `seq` are counters: `amount` counts the rows that are `counted`.
pub const SETUP: &str = "
    create table migrated (seq bigint primary key, amount int not null, code bigint not null, counted bool not null);
    insert into migrated select x, 0, x, false from generate_series(-4, -1) x";

/// As many as `SETUP` makes.
const COUNTERS: i64 = 4;
/// Writers run for so long under a migration before it is checked and undone.
const KEPT_FOR: Duration = Duration::from_millis(100);
/// Each constraint is violated by one in this many writes.
const WRITES_PER_VIOLATION: u32 = 16;

const CHECK_VIOLATION: &str = "23514";
const UNIQUE_VIOLATION: &str = "23505";

const REPAIR: &str =
    "update migrated set amount = 1, code = seq where seq >= 0 and (amount < 0 or code < 0)";
/// This query scans all rows, so that no index or key of the table can hide one.
const SUMMARY: &str = "select count(*) filter (where amount < 0),
    count(*) filter (where seq >= 0 and code < 0),
    sum(amount) filter (where seq < 0) - count(*) filter (where counted) from migrated";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Migration {
    ColumnType(&'static str),
    Check,
    CheckThenValidate,
    UniqueIndex,
    UniqueIndexConcurrently,
}

const MIGRATIONS: [Migration; 7] = [
    Migration::ColumnType("bigint"),
    Migration::ColumnType("numeric"),
    Migration::ColumnType("int"),
    Migration::Check,
    Migration::CheckThenValidate,
    Migration::UniqueIndex,
    Migration::UniqueIndexConcurrently,
];

/// The statements that a migration tool sends before its DDL.
/// `None`: the DDL is a single statement.
pub const BEGINNINGS: [Option<&str>; 3] = [
    None,
    Some("begin"),
    Some("begin; set local clusterd.isolation = 'read committed'"),
];

/// Inserts rows until the run is stopped.
pub async fn write(shared: Arc<Shared>, rows: Arc<NumberedWrites>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let (seq, is_counted) = (rows.next(), rng.random());
        let (values, refusal) = match rng.random_range(0..WRITES_PER_VIOLATION) {
            0 => (format!("-1, {seq}"), CHECK_VIOLATION),
            // The first counter has this code.
            1 => ("1, -1".to_owned(), UNIQUE_VIOLATION),
            _ => (format!("1, {seq}"), ""),
        };
        let what = "write beside migrations";
        let insert = format!("insert into migrated values ({seq}, {values}, {is_counted})");
        let outcome = if is_counted {
            let counter = rng.random_range(-COUNTERS..0);
            let count = format!("update migrated set amount = amount + 1 where seq = {counter}");
            let mut statements = [insert, count];
            statements.rotate_left(rng.random_range(0..2));
            let steps = async {
                sql.run(&statements[0]).await?;
                sql.run(&statements[1]).await
            };
            hopper.transaction(what, refusal, &sql, steps).await.0
        } else {
            WriteOutcome::of(&hopper.attempt_or(what, refusal, sql.run(&insert)).await)
        };
        rows.tell(seq, outcome);
    }
}

/// Applies, checks and undoes migrations until the run is stopped.
pub async fn migrate(shared: Arc<Shared>, rows: Arc<NumberedWrites>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, 0);
    while let Some(sql) = hopper.hop_while_running().await {
        let migration = *MIGRATIONS.choose(&mut rng).expect("there are migrations");
        let mut begin = *BEGINNINGS.choose(&mut rng).expect("there are beginnings");
        if migration == Migration::UniqueIndexConcurrently {
            begin = None;
        }
        // No name is used twice, or a DROP with an unknown outcome could hit a later constraint.
        let name = format!("migration_{}", rows.next());
        if migration.apply(&mut hopper, &sql, begin, &name).await {
            tokio::time::sleep(KEPT_FOR).await;
            migration.verify(&shared, &mut hopper, begin).await;
        }
        while let Some(undo) = migration.undo(&name)
            && let Some(sql) = hopper.hop_while_running().await
            && hopper.attempt("migration", sql.run(&undo)).await.is_err()
        {
            think().await;
        }
    }
}

/// # Errors
/// If the node of this session has lost a row or an update.
pub async fn check(sql: &Sql, rows: &NumberedWrites) -> Result<()> {
    rows.check(sql, "migrated where seq >= 0").await?;
    check_summary(&sql.rows(SUMMARY).await?, "")
}

impl Migration {
    /// Whether all of its statements were acknowledged.
    async fn apply(
        self,
        hopper: &mut MultiNodeClient,
        sql: &Sql,
        begin: Option<&str>,
        name: &str,
    ) -> bool {
        if hopper.attempt("repair", sql.run(REPAIR)).await.is_err() {
            return false;
        }
        let (what, refusal) = ("migration", self.violation());
        for statement in self.statements(name) {
            let outcome = if let Some(begin) = begin {
                let steps = async {
                    sql.run(begin).await?;
                    sql.run(&statement).await?;
                    // Writers get a chance to come in between.
                    think().await;
                    Ok(())
                };
                hopper.commit_after(what, refusal, sql, steps).await.0
            } else {
                WriteOutcome::of(&hopper.attempt_or(what, refusal, sql.run(&statement)).await)
            };
            if outcome != WriteOutcome::Acknowledged {
                return false;
            }
        }
        true
    }

    async fn verify(self, shared: &Shared, hopper: &mut MultiNodeClient, begin: Option<&str>) {
        let what = if self.violation().is_empty() {
            "check of a rewrite"
        } else {
            "check of a constraint"
        };
        if let Some(sql) = hopper.hop().await
            && let Ok(summary) = hopper.attempt(what, sql.rows(SUMMARY)).await
            && let Err(error) = check_summary(&summary, self.violation())
        {
            let node = hopper.node();
            shared.finding(format!(
                "migration {self:?} after {begin:?}, read at {node}: {error}"
            ));
        }
    }

    fn statements(self, name: &str) -> Vec<String> {
        let check = format!("alter table migrated add constraint {name} check (amount >= 0)");
        match self {
            Migration::ColumnType(ty) => {
                vec![format!(
                    "alter table migrated alter column amount type {ty}"
                )]
            }
            Migration::Check => vec![check],
            Migration::CheckThenValidate => vec![
                format!("{check} not valid"),
                format!("alter table migrated validate constraint {name}"),
            ],
            Migration::UniqueIndex => {
                vec![format!("create unique index {name} on migrated (code)")]
            }
            Migration::UniqueIndexConcurrently => vec![format!(
                "create unique index concurrently {name} on migrated (code)"
            )],
        }
    }

    fn undo(self, name: &str) -> Option<String> {
        match self {
            Migration::ColumnType(_) => None,
            Migration::Check | Migration::CheckThenValidate => Some(format!(
                "alter table migrated drop constraint if exists {name}"
            )),
            Migration::UniqueIndex | Migration::UniqueIndexConcurrently => {
                Some(format!("drop index if exists {name}"))
            }
        }
    }

    /// The SQLSTATE of a row that violates its constraint; empty if it adds none.
    fn violation(self) -> &'static str {
        match self {
            Migration::ColumnType(_) => "",
            Migration::Check | Migration::CheckThenValidate => CHECK_VIOLATION,
            Migration::UniqueIndex | Migration::UniqueIndexConcurrently => UNIQUE_VIOLATION,
        }
    }
}

/// No row may have the violation with this SQLSTATE.
fn check_summary(summary: &Answer, violation: &str) -> Result<()> {
    let [negative, duplicates, surplus] = integers(&summary.rows().concat())?;
    ensure!(
        violation != CHECK_VIOLATION || negative == 0,
        "{negative} rows violate the CHECK constraint"
    );
    ensure!(
        violation != UNIQUE_VIOLATION || duplicates == 0,
        "{duplicates} rows violate the UNIQUE index"
    );
    ensure!(
        surplus == 0,
        "LOST rows or updates: the counters differ from the rows by {surplus}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::answer;

    #[test]
    fn the_added_constraint_holds_and_no_update_is_lost() {
        for (summary, migration, is_right) in [
            ("0|1|0", Migration::Check, true),
            ("1|0|0", Migration::Check, false),
            ("1|0|0", Migration::CheckThenValidate, false),
            ("1|0|0", Migration::UniqueIndex, true),
            ("0|1|0", Migration::UniqueIndex, false),
            ("0|1|0", Migration::UniqueIndexConcurrently, false),
            ("1|1|0", Migration::ColumnType("int"), true),
            ("0|0|-1", Migration::ColumnType("int"), false),
        ] {
            let checked = check_summary(&answer(summary), migration.violation());
            assert_eq!(checked.is_ok(), is_right, "{summary} after {migration:?}");
        }
    }
}
