//! Counts the instructions that the server executes for small workloads, and fails if they have
//! grown. Only timers and time slices make the counts depend on the load of the machine, by up to a
//! tenth. They leave out the kernel and cache misses.
//!
//! They do depend on the compiler and the processor. So the limits are ratios to release 0.3.0,
//! which is counted in the same run.

mod callgrind;
mod workloads;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;

use crate::goals::Goals;
use callgrind::CountedServer;
use workloads::Workload;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/quick/clusterd")]
    binary: PathBuf,
    /// Release 0.3.0, built with the same profile settings. Without it, nothing is judged.
    #[arg(long)]
    released: Option<PathBuf>,
    /// The names of the workloads to count.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// An empty folder that gets the profiles, for `callgrind_annotate`.
    #[arg(long)]
    profiles: Option<PathBuf>,
}

/// The threads whose instructions count.
#[derive(Clone, Copy)]
enum Threads {
    All,
    Compute,
}

const NEXMARK: &[&str] = &["q3", "q4", "q5", "q7", "q9", "q15", "q17", "q18", "q22"];
const BUILDS: &[&str] = &[
    "percentile",
    "top_3_rank",
    "lag",
    "newer_than_max",
    "inner_chain_6",
    "temporal_now",
];

/// Each with the greatest ratio of its instructions to those of the release.
const WORKLOADS: [(&str, Workload, Threads, f64); 11] = [
    (
        "nexmark-batches",
        Workload::Nexmark {
            views: NEXMARK,
            commits: 4,
            events: 10_000,
        },
        Threads::Compute,
        0.65,
    ),
    (
        "nexmark-live",
        Workload::Nexmark {
            views: NEXMARK,
            commits: 64,
            events: 100,
        },
        Threads::Compute,
        1.05,
    ),
    ("tpch", Workload::Tpch, Threads::Compute, 0.75),
    (
        "ingestion",
        Workload::Nexmark {
            views: &[],
            commits: 8,
            events: 10_000,
        },
        Threads::All,
        0.96,
    ),
    ("builds", Workload::Builds(BUILDS), Threads::Compute, 0.6),
    ("many-views", Workload::ManyViews, Threads::Compute, 0.8),
    (
        "lookup-1",
        Workload::Lookups {
            clients: 1,
            protocol: "prepared",
        },
        Threads::All,
        1.03,
    ),
    (
        "lookup-128-simple",
        Workload::Lookups {
            clients: 128,
            protocol: "simple",
        },
        Threads::All,
        1.15,
    ),
    (
        "lookup-128-prepared",
        Workload::Lookups {
            clients: 128,
            protocol: "prepared",
        },
        Threads::All,
        1.15,
    ),
    ("insert-1", Workload::Inserts, Threads::All, 1.15),
    ("pgbench", Workload::Pgbench, Threads::All, 0.97),
];

pub async fn run(options: &Options) -> Result<()> {
    for name in &options.only {
        ensure!(
            WORKLOADS.iter().any(|(known, ..)| known == name),
            "there is no workload {name}"
        );
    }
    callgrind::disable_auxv_call()?;
    let temporary = tempfile::tempdir()?;
    let profiles = options.profiles.as_deref().unwrap_or(temporary.path());
    let mut goals = Goals::default();
    println!("Instructions for each event, row or transaction.\n");
    println!("| workload | this build | the release | ratio | limit |\n|---|---|---|---|---|");
    for (name, workload, threads, ratio_max) in WORKLOADS {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        let ours = count(&options.binary, workload, threads, profiles.join(name)).await?;
        let Some(released) = &options.released else {
            println!("| {name} | {ours} | | | |");
            continue;
        };
        let theirs = count(
            released,
            workload,
            threads,
            profiles.join(format!("{name}-released")),
        )
        .await?;
        let ratio = ours as f64 / theirs as f64;
        println!(
            "| {name} | {ours} | {theirs} | {ratio:.2}x | {} |",
            goals.at_most(name, ratio, ratio_max, "x")
        );
    }
    goals.finish()
}

async fn count(
    binary: &Path,
    workload: Workload,
    threads: Threads,
    profiles: PathBuf,
) -> Result<u64> {
    let (counts, units) = workload
        .run(CountedServer::start(binary, profiles)?)
        .await?;
    let total = match threads {
        Threads::All => counts.server,
        Threads::Compute => counts.engine,
    };
    ensure!(
        total > 0,
        "no instructions were counted: {} needs its symbols",
        binary.display()
    );
    Ok(total / units)
}
