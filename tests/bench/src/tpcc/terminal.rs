//! The clients of one run. Each sends transactions without a pause, and counts how its attempts
//! end.

use std::iter::Sum;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::{Target, sqlstate};
use tokio::task::JoinSet;

use super::input::{InputGenerator, TransactionType};
use super::population::Scale;
use super::random::Random;
use super::transactions::{Completion, Connection};
use crate::measure::must;

/// A transaction that is still running so long after the end of the run has hung.
const OVERRUN_MAX: Duration = Duration::from_secs(120);

/// Numbers of attempts, by their outcome.
#[derive(Clone, Copy, Default)]
pub struct Attempts {
    pub committed: u64,
    /// New-Orders with an unused item.
    pub rolled_back: u64,
    pub serialization_failures: u64,
    pub deadlocks: u64,
}

type AttemptsByType = [Attempts; TransactionType::ALL.len()];

pub struct RunTotals {
    elapsed: Duration,
    terminals: Vec<AttemptsByType>,
}

/// The parameters of one run.
#[derive(Clone, Copy)]
pub struct Workload {
    pub scale: Scale,
    pub clients: i32,
    pub random_warehouse: bool,
    pub duration: Duration,
    /// The same seed gives each terminal the same sequence of inputs.
    pub seed: u64,
}

impl Workload {
    /// Each terminal first runs the statements in `settings`.
    pub async fn run(self, target: &Target, settings: &str) -> Result<RunTotals> {
        let Workload {
            scale,
            clients,
            random_warehouse,
            duration,
            seed,
        } = self;
        let mut connections = Vec::new();
        for _ in 0..clients {
            let sql = target.connect().await?;
            must(&sql, settings).await?;
            connections.push(Connection::new(sql));
        }
        let mut random = Random::new(seed);
        let started = Instant::now();
        let mut running = JoinSet::new();
        for (number, connection) in (0..).zip(connections) {
            let inputs = InputGenerator::new(scale, number, random_warehouse, random.fork());
            let terminal = run_terminal(connection, inputs, started + duration);
            running.spawn(tokio::time::timeout(duration + OVERRUN_MAX, terminal));
        }
        let mut terminals = Vec::new();
        while let Some(ended) = running.join_next().await {
            terminals.push(ended?.context("a transaction hangs")??);
        }
        let elapsed = started.elapsed();
        Ok(RunTotals { elapsed, terminals })
    }
}

async fn run_terminal(
    mut connection: Connection,
    mut inputs: InputGenerator,
    deadline: Instant,
) -> Result<AttemptsByType> {
    let mut by_type = AttemptsByType::default();
    let mut input = inputs.draw();
    while Instant::now() < deadline {
        let attempts = &mut by_type[input.transaction_type() as usize];
        match connection.attempt(&input).await {
            Ok(Completion::Committed) => attempts.committed += 1,
            Ok(Completion::RolledBack) => attempts.rolled_back += 1,
            Err(error) => {
                match error.downcast_ref().map(sqlstate).as_deref() {
                    Some("40001") => attempts.serialization_failures += 1,
                    Some("40P01") => attempts.deadlocks += 1,
                    _ => return Err(error.context(input.transaction_type().name())),
                }
                // The input stays the same. A new one would shift the mix towards the transactions
                // that rarely fail.
                connection.roll_back().await?;
                continue;
            }
        }
        input = inputs.draw();
    }
    Ok(by_type)
}

impl RunTotals {
    pub fn of(&self, transaction: TransactionType) -> Attempts {
        let terminals = self.terminals.iter();
        terminals.map(|by_type| by_type[transaction as usize]).sum()
    }

    pub fn all(&self) -> Attempts {
        self.terminals.iter().flatten().copied().sum()
    }

    pub fn commits_per_second(&self) -> f64 {
        self.all().committed as f64 / self.elapsed.as_secs_f64()
    }
}

impl Attempts {
    pub fn count(self) -> u64 {
        self.committed + self.rolled_back + self.serialization_failures + self.deadlocks
    }
}

impl Sum for Attempts {
    fn sum<I: Iterator<Item = Attempts>>(all: I) -> Attempts {
        all.fold(Attempts::default(), |a, b| Attempts {
            committed: a.committed + b.committed,
            rolled_back: a.rolled_back + b.rolled_back,
            serialization_failures: a.serialization_failures + b.serialization_failures,
            deadlocks: a.deadlocks + b.deadlocks,
        })
    }
}
