//! One replica on several nodes: what further processes bring, and what they cost.
//!
//! Each part forms a mesh of its own on this machine. With more processes than cores, the figures
//! show capacity and the division of work, not speed.

mod builds;
mod capacity;
mod cluster;
mod nodes;
mod reads;
mod resize;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};

use crate::goals::Goals;
use crate::measure::load_average;

pub use cluster::Cluster;

const MB: f64 = (1 << 20) as f64;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// The parts to measure, separated by commas; all if not given.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Multiplies the amounts of data and of samples.
    #[arg(long, default_value_t = 1.0)]
    size: f64,
    /// Of `speed`; the median counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Of each node in `capacity`.
    #[arg(long, default_value_t = 512)]
    memory_limit_mb: usize,
    /// How long `isolation` loads the exchange lane.
    #[arg(long, default_value_t = 600)]
    isolation_seconds: u64,
}

impl Options {
    fn sized(&self, amount: usize) -> usize {
        (amount as f64 * self.size).ceil() as usize
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// A view of twice a node's memory limit, with one process and with four.
    Capacity,
    /// Building views with one process, with two on a core each, and with two workers.
    Speed,
    /// Processor time and arrangements of the busiest of 2, 4 and 8 processes.
    Division,
    /// Bytes per exchanged update.
    Wire,
    /// A commit until it is visible, and a lookup.
    Latency,
    /// From two processes to three, under reads and a subscription.
    Resize,
    /// An idle node and a commit, among 3 and 16 nodes.
    Nodes,
    /// Elections and the reads of another CLUSTER, beside a loaded exchange lane.
    Isolation,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.rounds > 0 && options.size > 0.0,
        "nothing to measure"
    );
    let parts = if options.only.is_empty() {
        Part::value_variants()
    } else {
        &options.only
    };
    let mut goals = Goals::default();
    for part in parts {
        let dir = tempfile::tempdir()?;
        let (dir, goals) = (dir.path(), &mut goals);
        let measured = match part {
            Part::Capacity => capacity::run(options, dir, goals).await,
            Part::Speed => builds::speed(options, dir, goals).await,
            Part::Division => builds::division(options, dir, goals).await,
            Part::Wire => builds::wire(options, dir, goals).await,
            Part::Latency => reads::latency(options, dir, goals).await,
            Part::Resize => resize::run(options, dir, goals).await,
            Part::Nodes => nodes::run(options, dir).await,
            Part::Isolation => reads::isolation(options, dir, goals).await,
        };
        measured.with_context(|| format!("{part:?}"))?;
        println!("\nload average {}\n", load_average());
    }
    goals.finish()
}
