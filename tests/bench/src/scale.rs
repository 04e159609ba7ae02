//! The gain and the cost of further nodes: for one replica of several processes, for writes and
//! sources in a large mesh, and at rest.
//!
//! Each part forms a mesh of its own on this machine. With more processes than cores, the figures
//! show capacity and the division of work, not speed.

mod builds;
mod capacity;
mod cluster;
mod commits;
mod comparison;
mod fast_source;
mod flood;
mod idle;
mod ingest;
mod learners;
mod nodes;
mod reads;
mod resize;
mod testbed;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};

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
    /// Of `speed`, and of the parts from `leader` on; the median counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Of each node in `capacity`.
    #[arg(long, default_value_t = 512)]
    memory_limit_mb: usize,
    /// How long `isolation` loads the exchange lane.
    #[arg(long, default_value_t = 600)]
    isolation_seconds: u64,
    /// The load of `leader` and `idle-clusters`. On a saturated machine commits share entries, which
    /// hides their cost.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    commits_per_second: u32,
    /// The election time-outs of the parts from `leader` on. A busy machine may need `dev`, which
    /// also lowers the idle cost.
    #[arg(long, default_value = "lan", value_parser = ["lan", "dev", "wan"])]
    election: String,
}

impl Options {
    fn sized(&self, amount: usize) -> usize {
        (amount as f64 * self.size).ceil() as usize
    }

    /// The duration of a measurement. Less than a second would miss the nodes' periodic work.
    fn duration(&self, full: Duration) -> Duration {
        full.mul_f64(self.size).max(Duration::from_secs(1))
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
    /// The bytes and the processor time of ENV's leader, with 11 unused learners and without.
    Leader,
    /// The processor time of an unused learner, against that of a follower.
    Learner,
    /// The bytes of a fast source in the log, and at nodes outside its CLUSTER.
    FastSource,
    /// Three fast sources on nine nodes, against one on three.
    Sources,
    /// Lookups and small writes beside another CLUSTER's source that runs as fast as it can.
    Flood,
    /// A commit beside 64 idle CLUSTERs, and beside one.
    IdleClusters,
    /// Creating a view, dropping one and an idle node, among 10,000 views and among 200.
    IdleViews,
    /// An idle node among twelve.
    IdleNode,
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
            Part::Leader => learners::leader(options, dir, goals).await,
            Part::Learner => learners::learner(options, dir, goals).await,
            Part::FastSource => ingest::fast_source(options, dir, goals).await,
            Part::Sources => ingest::sources(options, dir, goals).await,
            Part::Flood => flood::run(options, dir, goals).await,
            Part::IdleClusters => idle::clusters(options, dir, goals).await,
            Part::IdleViews => idle::views(options, dir, goals).await,
            Part::IdleNode => idle::node(options, dir).await,
        };
        measured.with_context(|| format!("{part:?}"))?;
        println!("\nload average {}\n", load_average());
    }
    goals.finish()
}
