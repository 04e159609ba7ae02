//! A workload derived from TPC-C, beside PostgreSQL 15 at SERIALIZABLE. It gives no official
//! result: `tests/bench/README.md` lists how it differs from the specification. Numbers of clauses
//! refer to revision 5.11.

mod consistency;
mod decimal;
mod input;
mod population;
mod random;
mod report;
mod terminal;
mod transactions;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use harness::Target;

use crate::measure::{fdatasync_us, load_average};
use crate::side_by_side::Pair;
use consistency::RowCounts;
use population::Scale;
use report::Comparison;
use terminal::{RunTotals, Workload};

/// In the order of [`Pair::targets`].
const SERVERS: [&str; 2] = ["PostgreSQL 15", "clusterd"];
/// The settings of each server's terminals. PostgreSQL would scan the small tables `warehouse` and
/// `district`, and so lock all their rows. Its JIT compiler only slows down such short statements.
const SETTINGS: [&str; 2] = ["set enable_seqscan = off; set jit = off", ""];

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Where both servers keep their data; must be a disk, not memory.
    #[arg(long)]
    dir: Option<PathBuf>,
    #[arg(long, value_delimiter = ',', default_value = "2,10", value_parser = value_parser!(i32).range(1..))]
    warehouses: Vec<i32>,
    #[arg(long, value_delimiter = ',', default_value = "8,32", value_parser = value_parser!(i32).range(1..))]
    clients: Vec<i32>,
    /// Runs of each server, in turns.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Length of one run.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// Divides the numbers of items, customers and orders, for a smoke test. A missed goal then
    /// does not fail the command.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(i32).range(1..=100))]
    shrink: i32,
    /// Draws the home warehouse for each transaction, instead of fixing it for each client as the
    /// specification does. Clients then meet even if there are more warehouses than clients.
    #[arg(long)]
    random_warehouse: bool,
    /// Decides the population and the inputs of the transactions.
    #[arg(long, default_value_t = 1)]
    seed: u32,
}

pub async fn run(options: &Options) -> Result<()> {
    println!(
        "derived from TPC-C, no official result; seed {}; {} rounds of {} s, alternating",
        options.seed, options.rounds, options.seconds
    );
    if options.random_warehouse {
        println!("unlike in the specification, each transaction draws its home warehouse");
    }
    let mut comparisons = Vec::new();
    for &warehouses in &options.warehouses {
        comparisons.extend(measure(options, Scale::new(warehouses, options.shrink)).await?);
    }
    let goals = report::print(&comparisons);
    if options.shrink == 1 {
        return goals.finish();
    }
    println!(
        "\nSMOKE TEST: the population is 1/{} of the specified one, so the goals do not apply",
        options.shrink
    );
    Ok(())
}

/// Loads two new servers, and compares them with each number of clients.
async fn measure(options: &Options, scale: Scale) -> Result<Vec<Comparison>> {
    let pair = Pair::start(&options.binary, &options.pg_bin, options.dir.as_deref())?;
    let mut seed = u64::from(options.seed) << 32;
    population::load(&pair.sessions().await?, scale, seed).await?;
    let mut comparisons = Vec::new();
    for &clients in &options.clients {
        let mut runs = [Vec::new(), Vec::new()];
        for round in 1..=options.rounds {
            seed += 1;
            let workload = Workload {
                scale,
                clients,
                random_warehouse: options.random_warehouse,
                duration: Duration::from_secs(options.seconds.into()),
                seed,
            };
            for (side, target) in pair.targets().iter().enumerate() {
                let (server, warehouses) = (SERVERS[side], scale.warehouses);
                let what =
                    format!("{server}, {warehouses} warehouses, {clients} clients, round {round}");
                let run = checked_run(target, SETTINGS[side], workload).await;
                let run = run.with_context(|| what.clone())?;
                println!(
                    "{what}: {:.0} commits/s, consistent; load average {}, fdatasync p50 {:.0} us",
                    run.commits_per_second(),
                    load_average(),
                    fdatasync_us(&pair.dir)?
                );
                runs[side].push(run);
            }
        }
        comparisons.push(Comparison {
            warehouses: scale.warehouses,
            clients,
            runs,
        });
    }
    Ok(comparisons)
}

async fn checked_run(target: &Target, settings: &str, workload: Workload) -> Result<RunTotals> {
    let sql = target.connect().await?;
    let before = RowCounts::read(&sql).await?;
    let totals = workload.run(target, settings).await?;
    before.check_growth(&sql, &totals).await?;
    consistency::check_conditions(&sql, workload.scale).await?;
    Ok(totals)
}
