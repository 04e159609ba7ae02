//! Transactions that read and append to lists. Every read shows the order of all appends before it,
//! so the whole order can be inferred. Reads go to the table or to a materialized view of it, on
//! whatever node is next.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};

use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio_postgres::Error;

use super::client::{DEADLOCK, Failure, MultiNodeClient, Shared, think};
use crate::history::{Operation, Outcome, Recorder, parse_value};

pub const SETUP: &str = "
    create table lists (k int primary key, v text not null);
    insert into lists select x, '' from generate_series(0, 11999) x;
    create materialized view lists_view as select k, v from lists";

/// Keys that exist; as many as `SETUP` makes.
const KEYS: u32 = 12_000;
/// Keys in use at a time.
const KEYS_HOT: u32 = 6;
/// After so many transactions other keys are used, so that lists stay short.
const TRANSACTIONS_PER_KEYS: u32 = 150;
const OPERATIONS_MAX: usize = 4;

/// The counters that the clients share.
#[derive(Default)]
pub struct Lists {
    transactions: AtomicU32,
    values: AtomicI64,
}

#[derive(Clone, Debug)]
enum Step {
    Append { key: u32, value: i64 },
    Read { key: u32, from: &'static str },
}

/// Runs transactions until the run is stopped.
pub async fn run(shared: Arc<Shared>, lists: Arc<Lists>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    let mut process = shared.history.process();
    while shared.is_running() {
        let Some(sql) = hopper.hop().await else {
            think().await;
            continue;
        };
        let steps = lists.transaction(&mut rng);
        let invocation = shared
            .history
            .invoke(&mut process, hopper.node(), asked(&steps));
        match transaction(&mut hopper, &sql, &steps).await {
            Ok(read) => {
                invocation.ok(answered(&steps, read));
                if steps.iter().any(|step| matches!(step, Step::Append { .. })) {
                    shared.count("commit of an append", "ok");
                }
            }
            Err((outcome, failure)) => invocation.error(outcome, failure.state),
        }
        think().await;
    }
}

impl Lists {
    fn transaction(&self, rng: &mut StdRng) -> Vec<Step> {
        let number = self.transactions.fetch_add(1, Ordering::Relaxed);
        let first = (number / TRANSACTIONS_PER_KEYS * KEYS_HOT).min(KEYS - KEYS_HOT);
        let writes = rng.random_bool(0.6);
        let steps = if rng.random_bool(0.4) {
            1
        } else {
            rng.random_range(2..=OPERATIONS_MAX)
        };
        let mut step = |_| {
            let key = first + rng.random_range(0..KEYS_HOT);
            if writes && rng.random_bool(0.6) {
                let value = self.values.fetch_add(1, Ordering::Relaxed) + 1;
                return Step::Append { key, value };
            }
            let from = if rng.random_bool(0.5) {
                "lists_view"
            } else {
                "lists"
            };
            Step::Read { key, from }
        };
        (0..steps).map(&mut step).collect()
    }

    /// Reads every key that was used, at the node of this session, as the last operations of the
    /// history.
    ///
    /// # Errors
    /// If a read fails: nothing is broken any more.
    pub async fn read_all(&self, history: &Recorder, sql: &Sql, node: &str) -> Result<(), Error> {
        let number = self.transactions.load(Ordering::Relaxed);
        let last = ((number / TRANSACTIONS_PER_KEYS + 1) * KEYS_HOT).min(KEYS);
        let mut process = history.process();
        for first in (0..last).step_by(KEYS_HOT as usize) {
            let steps: Vec<Step> = (first..first + KEYS_HOT)
                .map(|key| Step::Read { key, from: "lists" })
                .collect();
            let invocation = history.invoke(&mut process, node, asked(&steps));
            let query = format!(
                "select v from lists where k >= {first} and k < {} order by k",
                first + KEYS_HOT
            );
            let rows = sql.rows(&query).await?;
            let read = rows.rows().iter().map(|row| row[0].clone()).collect();
            invocation.ok(answered(&steps, read));
        }
        Ok(())
    }
}

/// The value that every step read; `None` for an append.
type Read = Vec<Option<String>>;

async fn transaction(
    hopper: &mut MultiNodeClient,
    sql: &Sql,
    steps: &[Step],
) -> Result<Read, (Outcome, Failure)> {
    let writes = steps.iter().any(|step| matches!(step, Step::Append { .. }));
    let at_commit = |failure: Failure| {
        (
            if writes {
                failure.outcome()
            } else {
                Outcome::Fail
            },
            failure,
        )
    };
    if let [step] = steps {
        let done = hopper.attempt(step.name(), step.run(sql)).await;
        return done.map(|read| vec![read]).map_err(at_commit);
    }
    let mut read = Vec::new();
    let begin = hopper.begin();
    let begun = hopper.attempt("begin", sql.run(begin)).await;
    begun.map_err(|failure| (Outcome::Fail, failure))?;
    for step in steps {
        match hopper
            .attempt_or(step.name(), DEADLOCK, step.run(sql))
            .await
        {
            Ok(value) => read.push(value),
            Err(failure) => {
                // Nothing commits without COMMIT.
                hopper.roll_back(sql).await;
                return Err((Outcome::Fail, failure));
            }
        }
    }
    hopper
        .attempt("commit", sql.run("commit"))
        .await
        .map_err(at_commit)?;
    Ok(read)
}

impl Step {
    fn name(&self) -> &'static str {
        match self {
            Step::Append { .. } => "append",
            Step::Read { from, .. } if *from == "lists" => "read",
            Step::Read { .. } => "read of a view",
        }
    }

    async fn run(&self, sql: &Sql) -> Result<Option<String>, Error> {
        match self {
            Step::Append { key, value } => {
                sql.run(&format!(
                    "update lists set v = v || ',{value}' where k = {key}"
                ))
                .await?;
                Ok(None)
            }
            Step::Read { key, from } => {
                let query = format!("select v from {from} where k = {key}");
                Ok(Some(sql.one(&query).await?))
            }
        }
    }
}

fn asked(steps: &[Step]) -> Vec<Operation> {
    let steps = steps.iter().map(|step| match *step {
        Step::Append { key, value } => Operation::Append { key, value },
        Step::Read { key, .. } => Operation::ReadList { key, result: None },
    });
    steps.collect()
}

fn answered(steps: &[Step], read: Read) -> Vec<Operation> {
    let (mut operations, mut read) = (asked(steps), read.into_iter());
    for operation in &mut operations {
        let text = read.next().flatten().unwrap_or_default();
        if let Operation::ReadList { result, .. } = operation {
            let values = text.split(',').filter(|value| !value.is_empty());
            *result = Some(values.map(parse_value).collect());
        }
    }
    operations
}
