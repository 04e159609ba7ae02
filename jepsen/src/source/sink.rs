//! A bank goes from PostgreSQL through a source and a view into a table of a second PostgreSQL server,
//! while nodes are killed, frozen and cut off, and that server crashes. With zones, every third fault of
//! a node hits its whole zone.
//!
//! At every read the table has the right total, no fewer transactions than before, and the rows that
//! the view had at the time of the sink's progress. Meanwhile no read with `real_time_recency` may
//! miss an upstream transaction.

mod relay;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use futures::future::try_join_all;
use harness::mesh::Mesh;
use harness::postgres::Postgres;
use harness::{Sql, Target};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::bank::UpstreamBank;
use super::testbed::Testbed;
use super::{ANSWER_WITHIN, PACE, PATIENCE, Victim, node_of};
use crate::outage::{Fault, Outage};
use relay::Relay;

/// The row -1 counts the transactions, and the last row changes its key now and then.
const ACCOUNTS: &str = "create materialized view accounts with (retain history for '5 minutes') as
  select id, sum(n) as n, sum(moves) as moves from (select id, n, 0 as moves from a union all select id + 100, n, 0 from b
    union all select -1, 0, count(*) from moves union all select -2 - count(*) / 20, 0, 0 from moves) t group by id";
const DIGEST: &str = "md5(string_agg(id || ':' || n || ':' || moves, ' ' order by id))";
/// The number of states of the table that are compared with the view's history after each fault.
const COMPARED_PER_ROUND: usize = 50;

#[derive(Args)]
pub struct Options {
    /// How many faults. The first five are one of each kind.
    #[arg(long, default_value_t = 100)]
    rounds: usize,
    /// Every fault freezes the runner, and delays its transaction until a successor has written.
    #[arg(long)]
    only_late_transactions: bool,
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    testbed: Testbed,
}

#[derive(Clone, Copy, Debug)]
enum SinkFault {
    Node(Fault, Victim),
    TargetCrash,
    /// The runner freezes, and its transaction arrives after those of its successor.
    LateTransaction,
}

struct Bank {
    upstream: UpstreamBank,
    target: Target,
    relay: Relay,
    is_over: Cell<bool>,
    /// The digests of the table that have not been compared yet, by the sink's progress.
    seen: RefCell<BTreeMap<u64, String>>,
    /// The transactions that the table had at the last read.
    moves: Cell<i64>,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to check");
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen sink: {} rounds, replay with --seed {seed}",
        options.rounds
    );
    let dir = tempfile::tempdir()?;
    let mut mesh = options.testbed.form(dir.path(), options.rounds).await?;
    let done = check(options, seed, &mut mesh).await;
    if done.is_err() {
        println!("the nodes printed (end):\n{}", mesh.output_ends());
    }
    done.with_context(|| format!("seed {seed}"))
}

async fn check(options: &Options, seed: u64, mesh: &mut Mesh) -> Result<()> {
    let testbed = &options.testbed;
    let mut second = block_in_place(|| Postgres::start("-c synchronous_commit=on"));
    let bank = Bank {
        upstream: testbed.start_bank(mesh, seed).await?,
        target: second.target(),
        relay: Relay::start(second.port).await?,
        is_over: false.into(),
        seen: RefCell::default(),
        moves: 0.into(),
    };
    let sql = mesh.sql(0).await?;
    sql.run(ACCOUNTS).await?;
    sql.run(&format!("create connection target to postgres (host '127.0.0.1', port {}, user 'postgres', database 'postgres')", bank.relay.port)).await?;
    sql.run("create sink s in cluster ingest from accounts into postgres connection target (table 'accounts') key (id) envelope upsert").await?;
    let _hangs = testbed.conditions.start(mesh)?;
    let nodes = mesh.targets();
    let faults = async {
        let (mut rng, mut compared) = (StdRng::seed_from_u64(seed), 0);
        for round in 0..options.rounds {
            let kind = if options.only_late_transactions {
                SinkFault::LateTransaction
            } else {
                choose(round, &mut rng)
            };
            println!("{}: {kind:?}", round + 1);
            bank.survive(kind, round + 1, testbed, mesh, &mut second)
                .await?;
            compared += bank.compare_history(&mesh.sql(0).await?).await?;
        }
        bank.is_over.set(true);
        Ok(compared)
    };
    let recent = try_join_all(nodes.iter().map(|node| bank.read_recent(node)));
    let work = async { tokio::try_join!(bank.read_target(), recent, faults) };
    let (reads, recent, compared) =
        UpstreamBank::check_beside(Some(&bank.upstream), nodes.clone(), work).await?;
    let (sql, digest) = (mesh.sql(0).await?, format!("select {DIGEST} from accounts"));
    sql.run("set real_time_recency = on").await?;
    let (expected, target) = (sql.one(&digest).await?, bank.target.connect().await?);
    target
        .wait_for(&digest, PATIENCE, |found| found == expected)
        .await
        .context("table and view differ at the end")?;
    ensure!(
        compared > 0 && !recent.contains(&0),
        "a reader has never had an answer"
    );
    println!(
        "PostgreSQL {}: {reads} reads of the table, {compared} compared with the view, {recent:?} recent reads",
        target.one("show server_version").await?
    );
    testbed.check_coverage(mesh).await?;
    println!("OK");
    Ok(())
}

fn choose(round: usize, rng: &mut StdRng) -> SinkFault {
    let victims = [
        Victim::SinkRunner,
        Victim::Runner,
        Victim::SourceLeader,
        Victim::ViewLeader,
        Victim::EnvLeader,
    ];
    let (kind, victim) = if round < 5 {
        (round, Victim::SinkRunner)
    } else {
        (
            rng.random_range(0..5),
            *victims.choose(rng).expect("victims"),
        )
    };
    [
        SinkFault::LateTransaction,
        SinkFault::TargetCrash,
        SinkFault::Node(Fault::Kill, victim),
        SinkFault::Node(Fault::Freeze, victim),
        SinkFault::Node(Fault::CutOff, victim),
    ][kind]
}

impl Bank {
    async fn survive(
        &self,
        kind: SinkFault,
        round: usize,
        testbed: &Testbed,
        mesh: &mut Mesh,
        target: &mut Postgres,
    ) -> Result<()> {
        self.until_table_moves().await?;
        testbed.prepare_fault(mesh).await?;
        if let Some((fault, victim)) = match kind {
            SinkFault::Node(fault, victim) => Some((fault, victim)),
            SinkFault::LateTransaction => Some((Fault::Freeze, Victim::SinkRunner)),
            SinkFault::TargetCrash => None,
        } {
            let id = node_of(victim, mesh, &mesh.sql(0).await?).await?;
            let victims = testbed.victims(mesh, id, round).await?;
            println!("   at {victims}");
            let held = match kind {
                SinkFault::LateTransaction => {
                    Some(timeout(PATIENCE, self.relay.hold_transaction()).await??)
                }
                SinkFault::Node(..) | SinkFault::TargetCrash => None,
            };
            let outage = Outage::begin(fault, &victims, mesh)?;
            self.until_table_moves().await?;
            drop(held);
            // The answer to a late transaction should be there when its runner wakes up.
            sleep(20 * PACE).await;
            outage.end(mesh)?;
        } else {
            block_in_place(|| {
                target.stop();
                target.boot()
            });
        }
        mesh.wait_whole(PATIENCE).await?;
        self.upstream.catch_up(&mesh.sql(0).await?).await?;
        self.until_table_moves().await
    }

    async fn until_table_moves(&self) -> Result<()> {
        let moves = self.upstream.moves().await?;
        let later = async {
            while self.moves.get() <= moves {
                sleep(PACE).await;
            }
        };
        timeout(PATIENCE, later)
            .await
            .context("the sink stands still")
    }

    /// Returns the number of answers.
    async fn read_target(&self) -> Result<u64> {
        let query = format!(
            "select sum(n), sum(moves), (select upper from clusterd_sink_progress), {DIGEST} from accounts having count(*) > 0"
        );
        let mut count = 0;
        while !self.is_over.get() {
            sleep(PACE).await;
            let Ok(sql) = self.target.connect().await else {
                continue;
            };
            while !self.is_over.get()
                && let Ok(answer) = sql.rows(&query).await
            {
                let line = answer.line();
                match line.split('|').collect::<Vec<_>>()[..] {
                    [""] if count == 0 => break,
                    ["0", moves, upper, digest] => {
                        ensure!(
                            self.moves.replace(moves.parse()?) <= self.moves.get(),
                            "the table is in no state of the view, or in an earlier one: {line}"
                        );
                        let earlier = self
                            .seen
                            .borrow_mut()
                            .insert(upper.parse()?, digest.to_owned());
                        ensure!(
                            earlier.is_none_or(|earlier| earlier == digest),
                            "the table does not match its progress {upper}"
                        );
                    }
                    _ => bail!("the table is in no state of the view: {line}"),
                }
                count += 1;
                sleep(PACE / 5).await;
            }
        }
        Ok(count)
    }

    /// Returns the number of comparisons.
    async fn compare_history(&self, sql: &Sql) -> Result<usize> {
        let seen = self.seen.take();
        let some = seen.iter().step_by(1 + seen.len() / COMPARED_PER_ROUND);
        for (upper, digest) in some.clone() {
            let expected = sql
                .one(&format!(
                    "select {DIGEST} from accounts as of {}",
                    upper - 1
                ))
                .await?;
            ensure!(
                *digest == expected,
                "the table does not match its progress {upper}"
            );
        }
        Ok(some.count())
    }

    /// Returns the number of answers.
    async fn read_recent(&self, node: &Target) -> Result<u64> {
        let mut count = 0;
        while !self.is_over.get() {
            sleep(PACE * 10).await;
            let read = async {
                let sql = node.connect().await?;
                sql.run("set real_time_recency = on").await?;
                anyhow::Ok((
                    self.upstream.moves().await?,
                    sql.one("select moves from balance").await?,
                ))
            };
            if let Ok(Ok((committed, found))) = timeout(ANSWER_WITHIN, read).await {
                ensure!(
                    found.parse::<i64>()? >= committed,
                    "a recent read has {found} of {committed} transactions"
                );
                count += 1;
            }
        }
        Ok(count)
    }
}
