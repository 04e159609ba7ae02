//! Three nodes on slow links, beside three of etcd 3.4 or PostgreSQL 15 on the same links.
//!
//! Each measurement forms its own mesh in network namespaces ([`testbed`]). A measurement that fails
//! or stalls is a missed goal, and the run continues with the next one.

mod bulk;
mod catch_up;
mod latency;
mod loopback;
mod pgbench;
mod standbys;
pub mod testbed;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use harness::mesh::namespaces::Namespaces;
use tempfile::TempDir;

use crate::goals::Goals;
use crate::measure::{fdatasync_us, load_average};
use catch_up::Arrival;
use testbed::Condition;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// The last release, built with the same profile. `loopback` needs it.
    #[arg(long)]
    released: Option<PathBuf>,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Where the servers keep their data; must be a disk, not memory.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The measurements, separated by commas; all if not given.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Measurement>,
    /// The round trips of `pgbench`, `latency` and `bytes`.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 20, 60, 150])]
    round_trips_ms: Vec<u64>,
    /// The shares of lost packets in those measurements.
    #[arg(long, value_delimiter = ',', default_values_t = [0, 2], value_parser = value_parser!(u8).range(..100))]
    loss_percent: Vec<u8>,
    /// Leaves out the conditions with one node behind 16 Mbit/s.
    #[arg(long)]
    no_narrow_link: bool,
    /// The duration of pgbench in each condition.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    pgbench_seconds: u64,
    /// The duration of the other loads.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The alternating rounds of `bulk`, `standbys` and `loopback`.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..))]
    rounds: u64,
    /// The data of `bulk`, and the limit for that of `bytes`.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..=500))]
    bulk_mb: u64,
    /// The data that a node lacks in `catch-up` and `join`.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..=100))]
    catch_up_mb: u64,
    /// A measurement fails if it takes longer in one condition.
    #[arg(long, default_value_t = 600)]
    timeout_seconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Measurement {
    /// Failed statements and elections under pgbench, with a view and a subscriber.
    Pgbench,
    /// The median latency of writes beside etcd's.
    Latency,
    /// Rates under pgbench at 1 ms, beside PostgreSQL with two standbys.
    Standbys,
    /// The rate of large writes through the log at 20 ms.
    Bulk,
    /// The bytes sent to a follower during large writes.
    Bytes,
    /// A node that was down catches up over the narrow link.
    CatchUp,
    /// A new node joins over the narrow link.
    Join,
    /// One node and three without the relay, beside the last release.
    Loopback,
}

pub async fn run(options: &Options) -> Result<()> {
    let chosen = match &options.only[..] {
        [] => Measurement::value_variants(),
        only => only,
    };
    if chosen.contains(&Measurement::Loopback) {
        options.released()?;
    }
    if chosen != [Measurement::Loopback] {
        Namespaces::make(1).context("the benchmark needs root, iproute2 and nftables")?;
    }
    println!(
        "fdatasync p50 {:.0} us",
        fdatasync_us(options.scratch()?.path())?
    );
    println!("| condition | what | measured | goal | load average |\n|---|---|---|---|---|");
    let mut goals = Goals::default();
    for &measurement in chosen {
        for condition in options.conditions(measurement) {
            let mut report = Report {
                goals: &mut goals,
                condition,
            };
            let measured = measure(measurement, options, condition, &mut report);
            let measured = tokio::time::timeout(options.timeout(), measured).await;
            if let Err(error) = measured.context("it has stalled").flatten() {
                eprintln!("{measurement:?}, {condition}: {error:#}");
                report.at_most(&format!("{measurement:?}"), "FAILED", 1.0, 0.0, " errors");
            }
        }
    }
    goals.finish()
}

async fn measure(
    measurement: Measurement,
    options: &Options,
    condition: Condition,
    report: &mut Report<'_>,
) -> Result<()> {
    match measurement {
        Measurement::Pgbench => pgbench::run(options, condition, report).await,
        Measurement::Latency => latency::run(options, condition, report).await,
        Measurement::Standbys => standbys::run(options, condition, report).await,
        Measurement::Bulk => bulk::rate(options, condition, report).await,
        Measurement::Bytes => bulk::bytes(options, condition, report).await,
        Measurement::CatchUp => catch_up::run(options, condition, Arrival::Restart, report).await,
        Measurement::Join => catch_up::run(options, condition, Arrival::Join, report).await,
        Measurement::Loopback => loopback::run(options, report).await,
    }
}

impl Options {
    fn conditions(&self, measurement: Measurement) -> Vec<Condition> {
        match measurement {
            Measurement::Pgbench | Measurement::Latency | Measurement::Bytes => {
                let wide = self
                    .round_trips_ms
                    .iter()
                    .copied()
                    .map(Condition::round_trip_ms);
                let links = wide.chain((!self.no_narrow_link).then_some(Condition::NARROW));
                links
                    .flat_map(|link| {
                        self.loss_percent
                            .iter()
                            .map(move |loss| link.with_loss(*loss))
                    })
                    .collect()
            }
            Measurement::Standbys => vec![Condition::round_trip_ms(1)],
            Measurement::Bulk => vec![Condition::round_trip_ms(20)],
            Measurement::CatchUp | Measurement::Join => vec![Condition::NARROW],
            Measurement::Loopback => vec![Condition::round_trip_ms(0)],
        }
    }

    fn released(&self) -> Result<&PathBuf> {
        let path = self.released.as_ref();
        let path =
            path.context("`loopback` needs --released; --only selects other measurements")?;
        ensure!(path.is_file(), "{} is not a file", path.display());
        Ok(path)
    }

    fn scratch(&self) -> std::io::Result<TempDir> {
        self.dir
            .as_ref()
            .map_or_else(tempfile::tempdir, tempfile::tempdir_in)
    }

    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_seconds)
    }
}

/// Prints and judges the rows of one condition.
struct Report<'a> {
    goals: &'a mut Goals,
    condition: Condition,
}

impl Report<'_> {
    fn at_most(&mut self, what: &str, measured: &str, figure: f64, goal: f64, unit: &str) {
        let name = format!("{what} ({})", self.condition);
        let goal = self.goals.at_most(&name, figure, goal, unit);
        self.print(what, measured, &goal);
    }

    fn ratio_at_most(&mut self, what: &str, measured: &str, ratio: f64, goal: f64) {
        self.at_most(what, &format!("{measured}: {ratio:.2}x"), ratio, goal, "x");
    }

    fn ratio_at_least(&mut self, what: &str, measured: &str, ratio: f64, goal: f64) {
        let name = format!("{what} ({})", self.condition);
        let goal = self.goals.at_least(&name, ratio, goal, "x");
        self.print(what, &format!("{measured}: {ratio:.2}x"), &goal);
    }

    fn print(&self, what: &str, measured: &str, goal: &str) {
        let (condition, load) = (self.condition, load_average());
        println!("| {condition} | {what} | {measured} | {goal} | {load} |");
    }
}
