//! Single values that single statements overwrite, compare-and-set and read through changing nodes:
//! every key must be linearizable.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};

use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio_postgres::Error;

use super::client::{MultiNodeClient, Shared, think};
use crate::history::{Operation, Outcome, Recorder, parse_value};

pub const SETUP: &str = "
    create table registers (k int primary key, v bigint not null);
    insert into registers select x, 0 from generate_series(0, 3999) x;
    create materialized view registers_view as select k, v from registers";

/// Keys that exist; as many as `SETUP` makes.
const KEYS: u32 = 4000;
/// Operations on a key before the next one is used.
const OPERATIONS_PER_KEY: u32 = 80;

#[derive(Default)]
pub struct Registers {
    operations: AtomicU32,
    values: AtomicI64,
    /// The value that a client last wrote or read, so a compare with it often matches.
    latest: AtomicI64,
}

/// Runs statements until the run is stopped.
pub async fn run(shared: Arc<Shared>, registers: Arc<Registers>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = if number.is_multiple_of(2) {
        MultiNodeClient::new(&shared, number)
    } else {
        MultiNodeClient::serializable(&shared, number)
    };
    let mut process = shared.history.process();
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let (what, statement, mut operation) = registers.choose(&mut rng);
        let invocation =
            shared
                .history
                .invoke(&mut process, hopper.node(), vec![operation.clone()]);
        match hopper.attempt(what, sql.one(&statement)).await {
            Ok(text) => {
                let found = parse_value(&text);
                if let Operation::Read { result, .. } | Operation::Cas { result, .. } =
                    &mut operation
                {
                    *result = Some(found);
                }
                if matches!(operation, Operation::Cas { expected, .. } if expected == found) {
                    shared.finding(format!(
                        "{operation} at {}, but did not set it",
                        hopper.node()
                    ));
                }
                let latest = if let Operation::Write { value, .. } = operation {
                    value
                } else {
                    found
                };
                registers.latest.store(latest, Ordering::Relaxed);
                invocation.ok(vec![operation]);
            }
            Err(failure) if matches!(operation, Operation::Read { .. }) => {
                invocation.error(Outcome::Fail, failure.state)
            }
            Err(failure) => invocation.error(failure.outcome(), failure.state),
        }
    }
}

fn key_of(operation: u32) -> u32 {
    (operation / OPERATIONS_PER_KEY).min(KEYS - 1)
}

impl Registers {
    /// The next operation, after its name in the counts and its statement.
    fn choose(&self, rng: &mut StdRng) -> (&'static str, String, Operation) {
        let key = key_of(self.operations.fetch_add(1, Ordering::Relaxed));
        let value = self.values.fetch_add(1, Ordering::Relaxed) + 1;
        let read = |what, from: &str| {
            (
                what,
                format!("select v from {from} where k = {key}"),
                Operation::Read { key, result: None },
            )
        };
        match rng.random_range(0..4) {
            0 => read("read", "registers"),
            1 => read("read of a view", "registers_view"),
            2 => (
                "write",
                format!("update registers set v = {value} where k = {key}"),
                Operation::Write { key, value },
            ),
            _ => {
                let expected = self.latest.load(Ordering::Relaxed);
                // With the compare in WHERE, a mismatch would not tell which value it has found.
                let statement = format!(
                    "update registers set v = case v when {expected} then {value} else v end where k = {key} returning v"
                );
                (
                    "compare-and-set",
                    statement,
                    Operation::Cas {
                        key,
                        expected,
                        value,
                        result: None,
                    },
                )
            }
        }
    }

    /// Reads every key that was used, so that the loss of its last write shows.
    pub async fn read_all(&self, history: &Recorder, sql: &Sql, node: &str) -> Result<(), Error> {
        let mut process = history.process();
        for key in 0..=key_of(self.operations.load(Ordering::Relaxed)) {
            let read = |result| vec![Operation::Read { key, result }];
            let invocation = history.invoke(&mut process, node, read(None));
            let text = sql
                .one(&format!("select v from registers where k = {key}"))
                .await?;
            invocation.ok(read(Some(parse_value(&text))));
        }
        Ok(())
    }
}
