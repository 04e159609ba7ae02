//! The clients of `jepsen mesh` and `jepsen run`. They know the nodes only by SQL.
//!
//! `append` and `register` record their transactions, which are judged later as one history. The
//! others check each answer as it comes, and the content of their tables at the end.

mod append;
mod bank;
pub mod client;
mod contended;
mod ddl;
pub mod entries;
mod families;
mod follow;
mod guarded;
mod ids;
mod jobs;
mod locking;
pub mod migrations;
mod orders;
mod pgbench;
mod predicates;
mod ranges;
mod register;
mod rights;
pub mod sockets;
mod views;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use clap::ValueEnum;
use harness::{Sql, sqlstate};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::endpoint::Endpoint;
use crate::history::{Recorder, Run};
use crate::release::FeatureLevel;
use client::Shared;

const POLL_EVERY: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Workload {
    Append,
    Register,
    Bank,
    Entries,
    Orders,
    Families,
    Contended,
    Ranges,
    Guarded,
    Rights,
    Ddl,
    Follow,
    Views,
    Predicates,
    Locking,
    Jobs,
    Ids,
    Migrations,
    Pgbench,
    /// Only in `jepsen mesh`.
    Sockets,
}

impl Workload {
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn setup(self) -> &'static str {
        match self {
            Workload::Append => append::SETUP,
            Workload::Register => register::SETUP,
            Workload::Bank => bank::SETUP,
            Workload::Entries => entries::SETUP,
            Workload::Orders => orders::SETUP,
            Workload::Families => families::SETUP,
            Workload::Contended => contended::SETUP,
            Workload::Ranges => ranges::SETUP,
            Workload::Guarded => guarded::SETUP,
            Workload::Rights => rights::SETUP,
            Workload::Predicates => predicates::SETUP,
            Workload::Locking => locking::SETUP,
            Workload::Jobs => jobs::SETUP,
            Workload::Ids => ids::SETUP,
            Workload::Migrations => migrations::SETUP,
            Workload::Pgbench => pgbench::SETUP,
            Workload::Sockets => sockets::SETUP,
            Workload::Ddl | Workload::Follow | Workload::Views => "",
        }
    }

    /// Requests and their ends. Without each of them, the workload has tested nothing.
    fn evidence(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Workload::Append => &[("commit of an append", "ok")],
            Workload::Register => &[("write", "ok")],
            Workload::Bank => &[("commit of a transfer", "ok")],
            Workload::Entries => &[("insert", "ok")],
            Workload::Orders => &[
                ("commit of an order", "ok"),
                ("nextval", "ok"),
                ("upsert", "ok"),
            ],
            Workload::Families => &[("check of a foreign key", "refused")],
            Workload::Contended => &[("contended commit", "ok")],
            Workload::Ranges => &[("block with a predicate", "ok")],
            Workload::Guarded => &[("write under a lock", "ok")],
            Workload::Rights => &[("insert of a guest", "ok"), ("insert of a guest", "42501")],
            Workload::Ddl => &[("read after ddl", "ok")],
            Workload::Follow => &[("comparison of a subscription", "ok")],
            Workload::Views => &[("comparison of a view", "ok")],
            Workload::Predicates => &[("seat commit", "ok")],
            Workload::Locking => &[("row lock commit", "ok")],
            Workload::Jobs => &[("job", "done")],
            Workload::Ids => &[("serial insert", "ok")],
            Workload::Migrations => &[
                ("check of a constraint", "ok"),
                ("write beside migrations", "ok"),
            ],
            Workload::Pgbench => &[("pgbench commit", "ok")],
            Workload::Sockets => &[
                ("comparison of a page", "ok"),
                ("sync of a page", "ok"),
                ("change of the board", "ok"),
            ],
        }
    }

    /// Requests that wait for each other, so that only a fault explains a 40001.
    fn conflict_free(self, level: FeatureLevel) -> &'static [&'static str] {
        match self {
            Workload::Contended => &contended::OPERATIONS,
            Workload::Jobs => &["new job", "job", "job commit"],
            Workload::Ids => &["next id", "serial insert", "serial insert commit"],
            Workload::Pgbench => &["pgbench", "pgbench commit"],
            Workload::Locking | Workload::Migrations if level == FeatureLevel::Below3 => &[],
            Workload::Locking => &["row lock", "row lock commit"],
            Workload::Migrations => &[
                "migration",
                "migration commit",
                "write beside migrations",
                "write beside migrations commit",
            ],
            Workload::Append
            | Workload::Register
            | Workload::Bank
            | Workload::Entries
            | Workload::Orders
            | Workload::Families
            | Workload::Ranges
            | Workload::Guarded
            | Workload::Rights
            | Workload::Ddl
            | Workload::Follow
            | Workload::Views
            | Workload::Sockets
            | Workload::Predicates => &[],
        }
    }
}

/// The workloads of a run, and what their clients know.
pub struct Workloads {
    chosen: BTreeSet<Workload>,
    seed: u64,
    lists: Arc<append::Lists>,
    registers: Arc<register::Registers>,
    entries: Arc<entries::Entries>,
    transfers: Arc<entries::Entries>,
    orders: Arc<orders::Orders>,
    guarded: Arc<guarded::Guarded>,
    counter: Arc<contended::Counter>,
    rights: Arc<rights::Rights>,
    seats: Arc<predicates::Seats>,
    latch: Arc<locking::LockedRow>,
    jobs: Arc<jobs::Jobs>,
    ids: Arc<ids::Ids>,
    migrated: Arc<entries::NumberedWrites>,
    payments: Arc<entries::NumberedWrites>,
    balancer: Option<SocketAddr>,
}

impl Workloads {
    /// `guest` is the role that `rights` changes to. The caller creates it.
    pub fn new(chosen: &[Workload], guest: &str, seed: u64) -> Workloads {
        let mut chosen: BTreeSet<_> = chosen.iter().copied().collect();
        for (reader, writer) in [
            (Workload::Follow, Workload::Entries),
            (Workload::Views, Workload::Bank),
        ] {
            if chosen.contains(&reader) {
                chosen.insert(writer);
            }
        }
        Workloads {
            chosen,
            seed,
            lists: Arc::default(),
            registers: Arc::default(),
            entries: Arc::default(),
            transfers: Arc::default(),
            orders: Arc::default(),
            guarded: Arc::new(guarded::Guarded::with_random_lock()),
            counter: Arc::default(),
            rights: Arc::new(rights::Rights::new(guest)),
            seats: Arc::default(),
            latch: Arc::default(),
            jobs: Arc::default(),
            ids: Arc::default(),
            migrated: Arc::default(),
            payments: Arc::default(),
            balancer: None,
        }
    }

    /// Gives `sockets` the address in front of the HTTP ports.
    pub fn set_balancer(&mut self, address: SocketAddr) {
        self.balancer = Some(address);
    }

    fn setup_statements(&self) -> impl Iterator<Item = &'static str> {
        self.chosen
            .iter()
            .flat_map(|workload| workload.setup().split_terminator(';'))
            .map(str::trim)
    }

    /// Creates the tables and views, each through the next node.
    pub async fn set_up(&self, nodes: &[Endpoint]) -> Result<()> {
        let mut sessions = Vec::new();
        for node in nodes {
            sessions.push(node.connect().await.with_context(|| node.to_string())?);
        }
        for (statement, sql) in self.setup_statements().zip(sessions.iter().cycle()) {
            sql.run(statement).await.context(statement)?;
        }
        Ok(())
    }

    /// A history that begins now.
    pub fn recorder(&self, nodes: &[Endpoint]) -> Recorder {
        Recorder::new(Run {
            started: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            seed: self.seed,
            nodes: nodes.iter().map(Endpoint::to_string).collect(),
            workloads: self.chosen.iter().map(|workload| workload.name()).collect(),
            planted: Vec::new(),
        })
    }

    /// Starts so many clients of each workload. Dropping the result aborts them.
    pub fn start(&self, shared: &Arc<Shared>, clients: usize) -> JoinSet<()> {
        let mut rng = StdRng::seed_from_u64(self.seed);
        let mut tasks = JoinSet::new();
        for workload in &self.chosen {
            let count = if *workload == Workload::Rights {
                1 + shared.sessions_per_client()
            } else if matches!(workload, Workload::Migrations | Workload::Sockets) {
                1 + clients
            } else {
                clients
            };
            for number in 0..count {
                let (shared, seed) = (Arc::clone(shared), rng.random());
                match workload {
                    Workload::Append => {
                        tasks.spawn(append::run(shared, self.lists.clone(), number, seed))
                    }
                    Workload::Register => {
                        tasks.spawn(register::run(shared, self.registers.clone(), number, seed))
                    }
                    Workload::Bank => {
                        tasks.spawn(bank::run(shared, self.transfers.clone(), number, seed))
                    }
                    Workload::Entries => {
                        tasks.spawn(entries::run(shared, self.entries.clone(), number))
                    }
                    Workload::Orders => {
                        tasks.spawn(orders::run(shared, self.orders.clone(), number, seed))
                    }
                    Workload::Families => tasks.spawn(families::run(shared, number, seed)),
                    Workload::Contended => {
                        tasks.spawn(contended::run(shared, self.counter.clone(), number))
                    }
                    Workload::Ranges => tasks.spawn(ranges::run(shared, number, seed)),
                    Workload::Guarded => {
                        tasks.spawn(guarded::run(shared, self.guarded.clone(), number))
                    }
                    Workload::Rights if number == 0 => {
                        tasks.spawn(rights::change(shared, self.rights.clone()))
                    }
                    Workload::Rights => {
                        tasks.spawn(rights::run(shared, self.rights.clone(), number))
                    }
                    Workload::Predicates => {
                        tasks.spawn(predicates::run(shared, self.seats.clone(), number, seed))
                    }
                    Workload::Locking => {
                        tasks.spawn(locking::run(shared, self.latch.clone(), number, seed))
                    }
                    Workload::Jobs => {
                        tasks.spawn(jobs::run(shared, self.jobs.clone(), number, seed))
                    }
                    Workload::Ids => tasks.spawn(ids::run(shared, self.ids.clone(), number, seed)),
                    Workload::Migrations if number == 0 => {
                        tasks.spawn(migrations::migrate(shared, self.migrated.clone(), seed))
                    }
                    Workload::Migrations => tasks.spawn(migrations::write(
                        shared,
                        self.migrated.clone(),
                        number,
                        seed,
                    )),
                    Workload::Pgbench => {
                        tasks.spawn(pgbench::run(shared, self.payments.clone(), number, seed))
                    }
                    Workload::Ddl | Workload::Follow | Workload::Views if number > 0 => break,
                    Workload::Sockets if number == 0 => tasks.spawn(sockets::write(shared, seed)),
                    Workload::Sockets => tasks.spawn(sockets::watch(
                        shared,
                        self.balancer.expect("the run has a balancer"),
                        number,
                    )),
                    Workload::Ddl => tasks.spawn(ddl::run(shared, number)),
                    Workload::Follow => tasks.spawn(follow::run(shared, number)),
                    Workload::Views => tasks.spawn(views::run(
                        shared,
                        views::created_by(self.setup_statements()),
                    )),
                };
            }
        }
        tasks
    }

    /// After the last fault, waits until every workload has succeeded again. One that does not is a
    /// gap: its successes may all be older than the first fault.
    pub async fn wait_for_progress(&self, shared: &Shared, limit: Duration) {
        let mut missing = Vec::new();
        for workload in &self.chosen {
            for (what, end) in workload.evidence() {
                missing.push((workload.name(), what, end, shared.counted(what, end)));
            }
        }
        let begun = Instant::now();
        while !missing.is_empty() && begun.elapsed() < limit {
            tokio::time::sleep(POLL_EVERY).await;
            missing.retain(|(_, what, end, before)| shared.counted(what, end) == *before);
        }
        for (name, what, end, _) in missing {
            shared.history.gap(format!(
                "{name}: no {what} ended with \"{end}\" after the last fault"
            ));
        }
    }

    /// Lets the clients finish their operations, and notes which workloads have tested nothing.
    pub async fn stop(&self, shared: &Shared, mut clients: JoinSet<()>) -> Result<()> {
        shared.stop();
        while let Some(ended) = clients.join_next().await {
            ended.context("a client task")?;
        }
        for workload in &self.chosen {
            for (what, end) in workload.evidence() {
                if shared.counted(what, end) == 0 {
                    shared.history.gap(format!(
                        "{}: no {what} ended with \"{end}\"",
                        workload.name()
                    ));
                }
            }
        }
        Ok(())
    }

    /// After a run without faults, makes a finding of each kind of request that has got 40001
    /// although it should have waited.
    pub fn check_no_conflicts(&self, shared: &Shared) {
        for workload in &self.chosen {
            for what in workload.conflict_free(shared.level) {
                let (name, conflicts) = (workload.name(), shared.counted(what, "40001"));
                if conflicts > 0 {
                    shared.finding(format!(
                        "{name}: \"{what}\" has failed {conflicts} times with 40001 instead of waiting"
                    ));
                }
            }
        }
    }

    /// After the clients have stopped, compares what a node holds with what they were told.
    /// Differences are findings, and so are errors that no fault explains.
    ///
    /// # Errors
    /// If the node does not answer.
    pub async fn check(&self, shared: &Shared, place: usize) -> Result<()> {
        let (sql, node) = shared.connect(place).await?;
        let classify = |workload: Workload, checked: Result<()>| {
            let Err(error) = checked else { return Ok(()) };
            let state = error.downcast_ref().map(sqlstate);
            if state.is_some_and(|state| shared.policy.allows(&state)) {
                return Err(error);
            }
            shared.finding(format!("{} at {node}: {error:#}", workload.name()));
            Ok(())
        };
        for &workload in &self.chosen {
            classify(
                workload,
                self.check_workload(workload, shared, &sql, &node).await,
            )?;
        }
        let compared =
            views::check(shared, &sql, &views::created_by(self.setup_statements())).await;
        classify(Workload::Views, compared.map_err(Into::into))
    }

    async fn check_workload(
        &self,
        workload: Workload,
        shared: &Shared,
        sql: &Sql,
        node: &str,
    ) -> Result<()> {
        match workload {
            Workload::Append => self.lists.read_all(&shared.history, sql, node).await?,
            Workload::Register => self.registers.read_all(&shared.history, sql, node).await?,
            Workload::Entries => say!("{node} holds entries: {}", self.entries.check(sql).await?),
            Workload::Orders => say!("{node} holds {}", self.orders.check(sql).await?),
            Workload::Families => families::check(sql).await?,
            Workload::Sockets => {}
            Workload::Contended => self.counter.check(sql).await?,
            Workload::Ranges => ranges::check(shared, sql).await?,
            Workload::Guarded => self.guarded.check(sql).await?,
            Workload::Bank => bank::check(sql, &self.transfers).await?,
            Workload::Predicates => self.seats.check(sql).await?,
            Workload::Locking => self.latch.check(sql).await?,
            Workload::Jobs => self.jobs.check(sql).await?,
            Workload::Ids => self.ids.check(sql).await?,
            Workload::Migrations => migrations::check(sql, &self.migrated).await?,
            Workload::Pgbench => pgbench::check(sql, &self.payments).await?,
            Workload::Rights | Workload::Ddl | Workload::Follow | Workload::Views => {}
        }
        Ok(())
    }
}

/// The first columns of a row, which are integers.
fn integers<const N: usize>(row: &[Option<String>]) -> Result<[i64; N]> {
    let mut values = [0; N];
    for (column, value) in values.iter_mut().enumerate() {
        let parsed = row
            .get(column)
            .and_then(|cell| cell.as_deref()?.parse().ok());
        *value = parsed.with_context(|| format!("column {column} of {row:?} is no integer"))?;
    }
    Ok(values)
}

/// The answer that [`harness::Answer::line`] shows so.
#[cfg(test)]
fn answer(line: &str) -> harness::Answer {
    let row = |row: &str| row.split('|').map(|cell| Some(cell.to_owned())).collect();
    harness::Answer::new(line.split(' ').map(row).collect())
}
