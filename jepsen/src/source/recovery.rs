//! A backup with its restore, and the recovery from a lost majority, while a fast source runs.
//!
//! Each round forms three nodes that follow a flooded [bank](super::bank), and does this at random
//! moments of floods:
//! 1. It takes a backup, into a file or a repository by turns, and restores it as a new environment.
//! 2. It kills all three nodes at once, and continues with one of them by `clusterd recover`.
//!
//! The tables of both new environments must be readable in full, and must be those that the upstream
//! server had after one transaction. That transaction may not be older than one that the node had
//! shown before. In the end both environments must have all upstream rows, after a REFRESH if their
//! source has reported that it cannot go on.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::mesh::Mesh;
use harness::{Launch, Server, Sql};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::block_in_place;

use super::PATIENCE;
use super::bank::UpstreamBank;
use crate::offloading::Offloading;
use crate::outage::{Fault, NodeSet, Outage};
use crate::parts::{Parts, SOURCE_TAIL_BYTES};

const NODES: usize = 3;

#[derive(Args)]
pub struct Options {
    #[arg(long)]
    binary: PathBuf,
    #[arg(long, default_value_t = 10)]
    rounds: usize,
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    parts: Parts,
    /// Three nodes have no learner, so the counters are only printed.
    #[arg(skip)]
    offloading: Offloading,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to check");
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen recovery: {} rounds, replay with --seed {seed}",
        options.rounds
    );
    let mut rng = StdRng::seed_from_u64(seed);
    for number in 1..=options.rounds {
        let dir = tempfile::tempdir()?;
        let change = |launch| options.parts.launch(launch, SOURCE_TAIL_BYTES);
        let mut mesh = Mesh::form_with(&options.binary, dir.path(), NODES, change).await?;
        if let Err(error) = round(options, number, dir.path(), &mut mesh, &mut rng).await {
            println!("the nodes printed (end):\n{}", mesh.output_ends());
            println!("data is kept at {}", dir.keep().display());
            return Err(error.context(format!("seed {seed}, round {number}")));
        }
    }
    options.parts.check()?;
    options.offloading.check()?;
    println!("OK");
    Ok(())
}

async fn round(
    options: &Options,
    number: usize,
    dir: &Path,
    mesh: &mut Mesh,
    rng: &mut StdRng,
) -> Result<()> {
    let bank = UpstreamBank::start(mesh, rng.random(), true).await?;
    let [through, survivor] = [(); 2].map(|()| rng.random_range(0..NODES));
    // Other nodes may show transactions that the recovery loses.
    let readers = vec![mesh.node(survivor).target()];
    let work = async {
        bank.catch_up(&mesh.sql(through).await?).await?;
        bank.wait_for_flood(rng).await;
        let shown = shown_moves(&mesh.sql(through).await?).await?;
        let restored = restore(options, number, dir, mesh, through)?;
        let sql = restored.target().connect().await?;
        let outcome = check_and_resume(&bank, &sql, shown).await;
        println!(
            "{number}: restored {}",
            outcome.context("after the restore")?
        );

        bank.wait_for_flood(rng).await;
        options.parts.observe_mesh(mesh);
        options.offloading.observe(mesh).await?;
        let shown = lose_majority(mesh, survivor).await?;
        let outcome = check_and_resume(&bank, &mesh.sql(survivor).await?, shown).await;
        println!(
            "{number}: recovered {}",
            outcome.context("after the recovery")?
        );
        Ok(restored)
    };
    let restored = bank.run_beside(readers, work).await?;
    let nodes = [restored.target(), mesh.node(survivor).target()];
    bank.check_equal(&nodes).await
}

/// Takes a backup through one node, and starts a new environment from it.
fn restore(
    options: &Options,
    round: usize,
    dir: &Path,
    mesh: &Mesh,
    through: usize,
) -> Result<Server> {
    let [backup, data] = ["backup", "restored"].map(|name| dir.join(name).display().to_string());
    let address = mesh.node(through).sql_addr().to_string();
    let destination = ["--to", "--out"][round % 2];
    block_in_place(|| {
        mesh.command(&["backup", "--sql-addr", &address, destination, &backup])?;
        mesh.command(&["restore", &backup, "--data-dir", &data])?;
        let launch = Launch::new(&options.binary, &data);
        Ok(options.parts.launch(launch, SOURCE_TAIL_BYTES).start()?)
    })
}

/// Kills all nodes, and starts one again as the only one. Returns the number of the last transaction
/// that it had shown.
async fn lose_majority(mesh: &mut Mesh, survivor: usize) -> Result<i64> {
    let all = NodeSet::all(mesh).await?;
    let shown = shown_moves(&mesh.sql(survivor).await?).await?;
    Outage::begin(Fault::Kill, &all, mesh)?;
    let data = mesh.node(survivor).data_dir().display().to_string();
    block_in_place(|| {
        let plan = mesh.command_output(&["recover", "plan", "--data-dir", &data])?;
        ensure!(
            !plan.contains("missing parts"),
            "the survivor lacks parts that its log names:\n{plan}"
        );
        let environment = plan
            .lines()
            .find_map(|line| line.strip_prefix("environment"));
        let environment = environment.context("the plan names no environment")?.trim();
        mesh.command(&[
            "recover",
            "apply",
            "--data-dir",
            &data,
            "--confirm",
            environment,
        ])?;
        mesh.spawn(survivor)?;
        mesh.node_mut(survivor).wait_ready()?;
        Ok(shown)
    })
}

async fn shown_moves(sql: &Sql) -> Result<i64> {
    Ok(sql.one("select max(id) from moves").await?.parse()?)
}

/// Checks the tables of a new environment, and gets its source going. Returns what happened, in words.
async fn check_and_resume(bank: &UpstreamBank, sql: &Sql, shown: i64) -> Result<String> {
    let moves = bank.check_prefix(sql).await?;
    ensure!(
        moves >= shown,
        "the tables end at transaction {moves}, but the node had shown {shown}"
    );
    // The slot is that of another environment, or has been told of commits that are lost.
    let progress = format!(
        "select case when (select max(id) from moves) > {} then 'goes on' else status end
         from mz_internal.mz_source_statuses where name = 'money'",
        bank.moves().await?
    );
    let is_decided = |status: &str| ["goes on", "failed"].contains(&status);
    let has_failed = sql.wait_for(&progress, PATIENCE, is_decided).await? == "failed";
    // A source that has skipped the lost commits must be found out before a REFRESH hides it.
    bank.check_prefix(sql).await?;
    if has_failed {
        sql.run("alter source money refresh").await?;
    }
    bank.catch_up(sql).await?;
    let how = if has_failed {
        "after a REFRESH"
    } else {
        "by itself"
    };
    Ok(format!(
        "at transaction {moves}, had shown {shown}; the source went on {how}"
    ))
}
