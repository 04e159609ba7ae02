//! What TLS and privileges cost a point SELECT.
//!
//! pgbench shares the cores with the node and has to encrypt, too. So beside the rate stands the
//! time that the node alone spends on the processor.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::{Launch, Server};

use crate::goals::Goals;
use crate::measure::{LOOKUP, Load, make_keys, median, must};

const CLIENTS: usize = 128;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin/pgbench")]
    pgbench: PathBuf,
    #[arg(long, default_value_t = 15)]
    rounds: usize,
    /// Length of one pgbench run.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to measure");
    let dir = tempfile::tempdir()?;
    let node = Launch::new(&options.binary, dir.path().join("data"));
    let node = node.alone().start()?;
    let sql = node.target().connect().await?;
    make_keys(&sql).await?;
    must(&sql, "create role readers").await?;
    must(&sql, "create role app login in role readers").await?;
    must(&sql, "grant select on kvm to readers").await?;
    let script = dir.path().join("select.sql");
    std::fs::write(&script, LOOKUP)?;
    let cases = [
        ("a superuser", "clusterd", false),
        ("a superuser, over TLS", "clusterd", true),
        ("a member of a role with SELECT", "app", false),
    ];
    let mut figures = cases.map(|_| (vec![], vec![]));
    for _ in 0..options.rounds {
        for ((_, user, tls), (rates, costs)) in cases.into_iter().zip(&mut figures) {
            let mut target = node.target();
            target.user = user.to_owned();
            let load = Load {
                script: &script,
                mode: "simple",
                clients: CLIENTS,
                seconds: options.seconds,
                tls,
            };
            let before = processor_us(&node)?;
            let done = load.run(&options.pgbench, &target)?;
            rates.push(done.tps);
            costs.push((processor_us(&node)? - before) / done.transactions as f64);
        }
    }
    let plain = figures[0].0.clone();
    let mut goals = Goals::default();
    println!(
        "| point SELECTs, {CLIENTS} connections | rate | ratio | goal | the node's processor time for each |"
    );
    println!("|---|---|---|---|---|");
    for ((what, _, tls), (mut rates, mut costs)) in cases.into_iter().zip(figures) {
        // Round by round, because the speed of a machine drifts.
        let ratios = rates.iter().zip(&plain).map(|(rate, plain)| rate / plain);
        let ratio = median(&mut ratios.collect::<Vec<_>>());
        let (rate, cost) = (median(&mut rates), median(&mut costs));
        let goal = tls.then(|| goals.at_least(what, ratio, 0.8, "x"));
        let goal = goal.unwrap_or_default();
        println!("| {what} | {rate:.0}/s | {ratio:.2}x | {goal} | {cost:.1} us |");
    }
    goals.finish()
}

/// What all threads of the node have spent on processors so far.
fn processor_us(node: &Server) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", node.pid()))?;
    let (_, fields) = stat.rsplit_once(')').context("the process's name")?;
    // utime and stime, in hundredths of a second.
    let ticks = fields.split_whitespace().skip(11).take(2);
    Ok(ticks.map(str::parse::<f64>).sum::<Result<f64, _>>()? * 1e4)
}
