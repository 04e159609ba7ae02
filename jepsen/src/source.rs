//! Several nodes follow a PostgreSQL server that is written to. The node of the runner, the leaders
//! of the source's and the view's CLUSTER and ENV's leader are killed, frozen and cut off, while
//! the source copies and while it streams. With zones, every third fault hits that node's whole zone.
//!
//! No reader may see half an upstream transaction, or fewer transactions than before. After each
//! fault the source has to go on, and at the end both sides are equal on every node.

pub mod bank;
pub mod recovery;
pub mod sink;
mod testbed;
mod transfers;
pub mod upstream;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Sql;
use harness::mesh::Mesh;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use crate::outage::{Fault, Outage};
use bank::UpstreamBank;
use testbed::Testbed;

/// Nothing takes so long when all is well.
const PATIENCE: Duration = Duration::from_secs(120);
/// A node that does not answer within this time may be the frozen one.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const PACE: Duration = Duration::from_millis(5);

#[derive(Args)]
pub struct Options {
    /// How many faults.
    #[arg(long, default_value_t = 200)]
    rounds: usize,
    /// After a fault during the stream, a new upstream transaction has to be in the view within
    /// this time. Slow links and syncs add to it.
    #[arg(long, default_value_t = 3000)]
    takeover_ms_max: u64,
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    testbed: Testbed,
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    SinkRunner,
    Runner,
    SourceLeader,
    ViewLeader,
    EnvLeader,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to check");
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen source: {} rounds, replay with --seed {seed}",
        options.rounds
    );
    let dir = tempfile::tempdir()?;
    let mut mesh = options.testbed.form(dir.path(), options.rounds).await?;
    let done = check(options, seed, &mut mesh).await;
    if done.is_err() {
        println!("the nodes printed (end):\n{}", mesh.output_ends());
        println!("data is kept at {}", dir.keep().display());
    }
    done.with_context(|| format!("seed {seed}"))
}

async fn check(options: &Options, seed: u64, mesh: &mut Mesh) -> Result<()> {
    let testbed = &options.testbed;
    let bank = testbed.start_bank(mesh, seed).await?;
    let _hangs = testbed.conditions.start(mesh)?;
    let nodes = mesh.targets();
    let faults = async {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut takeovers = vec![];
        for number in 1..=options.rounds {
            let took = round(number, testbed, mesh, &bank, &mut rng).await;
            takeovers.extend(took.with_context(|| format!("round {number}"))?);
        }
        Ok(takeovers)
    };
    let mut takeovers = UpstreamBank::check_beside(Some(&bank), nodes, faults).await?;
    takeovers.sort();
    if let Some(longest) = takeovers.last() {
        let median = takeovers[takeovers.len() / 2];
        println!(
            "from a fault until a new transaction is in the view: median {median:.2?}, longest {longest:.2?}"
        );
        let limit =
            Duration::from_millis(options.takeover_ms_max) + testbed.conditions.allowance()?;
        ensure!(*longest <= limit, "a takeover took longer than {limit:?}");
    }
    testbed.check_coverage(mesh).await?;
    println!("OK");
    Ok(())
}

/// One fault. Returns how long the source stood still, unless it had to copy.
async fn round(
    number: usize,
    testbed: &Testbed,
    mesh: &mut Mesh,
    bank: &UpstreamBank,
    rng: &mut StdRng,
) -> Result<Option<Duration>> {
    let victim = [
        Victim::Runner,
        Victim::Runner,
        Victim::SourceLeader,
        Victim::ViewLeader,
        Victim::EnvLeader,
    ][rng.random_range(0..5)];
    let fault = Fault::ALL[rng.random_range(0..3)];
    // A table that waits for its copy falls behind the others, so it is none of the view.
    let refresh =
        [None, None, Some("refresh"), Some("refresh table notes")][rng.random_range(0..4)];
    let delay = Duration::from_millis(rng.random_range(0..400));
    let sql = mesh.sql(0).await?;
    bank.catch_up(&sql).await?;
    testbed.prepare_fault(mesh).await?;
    let id = node_of(victim, mesh, &sql).await?;
    let victims = testbed.victims(mesh, id, number).await?;
    if let Some(refresh) = refresh {
        // Whether it has worked does not matter.
        sql.state(&format!("alter source money {refresh}")).await;
    }
    sleep(delay).await;
    let sql = mesh.sql(victims.other_places[0]).await?;
    let began = Instant::now();
    let outage = Outage::begin(fault, &victims, mesh)?;
    bank.catch_up(&sql).await?;
    let took = began.elapsed();
    println!(
        "{number}: {fault:?} of {victim:?} ({victims}) during {}: goes on after {took:.2?}",
        refresh.unwrap_or("the stream")
    );
    outage.end(mesh)?;
    Ok(refresh.is_none().then_some(took))
}

/// The id of the node that has this role.
async fn node_of(victim: Victim, mesh: &Mesh, sql: &Sql) -> Result<u64> {
    let began = Instant::now();
    loop {
        let view = match victim {
            Victim::SourceLeader => "beside_source",
            Victim::Runner | Victim::SinkRunner | Victim::ViewLeader | Victim::EnvLeader => {
                "balance"
            }
        };
        let roles = mesh.roles(0, Some(view)).await.ok();
        let runner = if matches!(victim, Victim::SinkRunner) {
            "select node_id from mz_internal.mz_sink_statuses"
        } else {
            "select node_id from mz_internal.mz_source_statuses where name = 'money'"
        };
        let node = match victim {
            Victim::Runner | Victim::SinkRunner => sql
                .one(runner)
                .await
                .ok()
                .and_then(|node| node.parse().ok()),
            Victim::SourceLeader | Victim::ViewLeader => {
                roles.and_then(|roles| roles.cluster_leader)
            }
            Victim::EnvLeader => roles.map(|roles| roles.env_leader),
        };
        if let Some(node) = node {
            return Ok(node);
        }
        ensure!(began.elapsed() < PATIENCE, "no node is the {victim:?}");
        sleep(PACE).await;
    }
}
