//! Many clients that change one row, and transactions that change the catalog at the same time,
//! beside PostgreSQL 15.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use harness::{Sql, Target};

use crate::measure::{counted_pgbench, fdatasync_us, load_average, median, must};
use crate::side_by_side::Pair;

/// The pgbench script of an increment.
const INCREMENT: &str = "UPDATE hot SET v = v + 1 WHERE k = 1;\n";
/// Sessions that replace views, and transactions of each.
const SESSIONS: usize = 4;
const TRANSACTIONS: usize = 12;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Where both servers keep their data; must be a disk, not memory.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Runs of each server, in turns.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of one run.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    #[arg(long, default_value_t = 10)]
    clients: usize,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.rounds > 0 && options.seconds > 0 && options.clients > 0,
        "nothing to measure"
    );
    let mut pair = Pair::start(&options.binary, &options.pg_bin, options.dir.as_deref())?;
    println!("| what | PostgreSQL 15 | clusterd | ratio | goal | load average | fdatasync p50 |");
    println!("|---|---|---|---|---|---|---|");
    increments(&mut pair, options).await?;
    catalog_changes(&mut pair).await?;
    pair.goals.finish()
}

/// Every increment must succeed, and count.
async fn increments(pair: &mut Pair, options: &Options) -> Result<()> {
    let sessions = pair.sessions().await?;
    for sql in &sessions {
        must(sql, "create table hot (k int primary key, v bigint)").await?;
        must(sql, "insert into hot values (1, 0)").await?;
    }
    let script = pair.script("increment.sql", INCREMENT)?;
    let mut rates = [Vec::new(), Vec::new()];
    let (mut disk, mut load) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        for ((target, sql), rates) in pair.targets().iter().zip(&sessions).zip(&mut rates) {
            disk.push(fdatasync_us(&pair.dir)?);
            rates.push(increment(&pair.pgbench, target, sql, &script, options).await?);
            load.push(load_average());
        }
    }
    let [postgres, clusterd] = rates.map(|mut rates| median(&mut rates));
    let what = format!("increments of one row, {} connections", options.clients);
    let ratio = clusterd / postgres;
    let goal = pair.goals.at_least(&what, ratio, 1.0, "x");
    println!(
        "| {what} | {postgres:.0}/s | {clusterd:.0}/s | {ratio:.2}x | {goal} | {} | {:.0} us |",
        load.join(" "),
        median(&mut disk)
    );
    Ok(())
}

async fn increment(
    program: &Path,
    target: &Target,
    sql: &Sql,
    script: &Path,
    options: &Options,
) -> Result<f64> {
    let count = "select v from hot";
    let before: u64 = sql.one(count).await?.parse()?;
    let run = counted_pgbench(
        program,
        target,
        script,
        "simple",
        options.clients,
        options.seconds,
    )?;
    let counted = sql.one(count).await?.parse::<u64>()? - before;
    ensure!(
        counted == run.transactions,
        "{} increments were acknowledged, and the row counts {counted}",
        run.transactions
    );
    Ok(run.tps)
}

/// What tools do that replace views, in several sessions at the same time. None may fail.
async fn catalog_changes(pair: &mut Pair) -> Result<()> {
    let mut seconds = Vec::new();
    for target in pair.targets() {
        let started = Instant::now();
        let sessions = (0..SESSIONS).map(|session| tokio::spawn(replace(target.clone(), session)));
        for session in sessions.collect::<Vec<_>>() {
            session.await??;
        }
        seconds.push(started.elapsed().as_secs_f64());
    }
    let count = SESSIONS * TRANSACTIONS;
    println!(
        "| {count} transactions of {SESSIONS} sessions, each with CREATE VIEW and ALTER VIEW | {:.3} s | {:.3} s | | no error | {} | |",
        seconds[0],
        seconds[1],
        load_average()
    );
    Ok(())
}

async fn replace(target: Target, session: usize) -> Result<()> {
    let sql = target.connect().await?;
    for n in 0..TRANSACTIONS {
        let name = format!("a{session}_{n}");
        must(&sql, "begin").await?;
        must(
            &sql,
            &format!("create view {name}_tmp as select v from hot"),
        )
        .await?;
        must(&sql, &format!("alter view {name}_tmp rename to {name}")).await?;
        must(&sql, "commit").await?;
    }
    Ok(())
}
