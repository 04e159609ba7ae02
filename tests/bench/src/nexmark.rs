//! Events per processor second of the Nexmark queries, beside Feldera's engine.
//!
//! Each query is the only view of a new server with one worker. Events arrive through COPY, first
//! in large transactions, then live in a small one every 10 ms. *End to end* counts the processor
//! time of the whole server, which parses the events and makes them durable. *Engine* counts only
//! its compute threads. That is the figure to compare with the crate `dbsp`, which gets the same
//! transactions already parsed and in memory, and must arrive at the same rows.
//!
//! With `--state-memory-mib`, both engines keep most of their state on disk (see [`state`]).
//! *Engine* then also counts the time that the other threads take beyond a run without a view.

pub mod events;
mod feldera;
pub mod queries;
mod server;
mod state;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};

use crate::goals::Goals;
use crate::measure::load_average;
use events::{Commit, EVENTS_MAX, EVENTS_PER_SECOND};
use feldera::Feldera;
use queries::Query;
use server::Outcome;
pub use server::load;
#[cfg(target_os = "linux")]
pub use server::{SCHEMA, Writer};
use state::{StateMemory, StateSize};

/// Between two live commits.
const TICK: Duration = Duration::from_millis(10);
/// Thousands of events per processor second, end to end and in large batches.
const RATE_WITHOUT_VIEW_MIN: f64 = 320.0;
const RATE_WITH_VIEW_MIN: f64 = 90.0;
/// The rate of our engine over that of dbsp: of each query, and the geometric mean.
const RATIO_MIN: f64 = 0.9;
const MEAN_RATIO_MIN: f64 = 1.5;
/// The ratio of each query when the state is on disk.
const RATIO_ON_DISK_MIN: f64 = 1.0;
/// What `--only` calls the run without a view.
const NONE: &str = "none";

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// The program with the queries on dbsp.
    #[arg(long, default_value = "tests/bench/feldera/target/release/feldera")]
    feldera: PathBuf,
    /// Measure only clusterd.
    #[arg(long)]
    without_feldera: bool,
    /// The queries to measure, such as `q3,q4`; `none` is the run without a view.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The memory of each engine for state and cache. Five times as much must end up on disk.
    #[arg(long, value_parser = value_parser!(u64).range(2..1 << 20))]
    state_memory_mib: Option<u64>,
    /// In large batches.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..EVENTS_MAX / 2))]
    events: u64,
    /// Events in a large batch.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(1..EVENTS_MAX))]
    batch: u64,
    /// For how long live events follow, 10,000 a second.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..86_400))]
    live_seconds: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Seconds that the server may take for the events of one query.
    #[arg(long, default_value_t = 300)]
    timeout: u64,
    /// The server listens on this port and the next two, instead of on any free ones.
    #[arg(long, value_parser = value_parser!(u16).range(1..65_534))]
    port: Option<u16>,
}

impl Options {
    fn selects(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == name)
    }

    fn state_memory(&self) -> Option<StateMemory> {
        self.state_memory_mib.map(|mib| StateMemory { mib })
    }

    fn commits(&self) -> Phases<Vec<Commit>> {
        let end = self.events + self.live_seconds * EVENTS_PER_SECOND;
        let per_tick = EVENTS_PER_SECOND * TICK.as_millis() as u64 / 1000;
        Phases {
            batches: events::commits(self.seed, 0..self.events, self.batch),
            live: events::commits(self.seed, self.events..end, per_tick),
        }
    }
}

/// Something for each of the two parts of a run.
#[derive(Default)]
struct Phases<T> {
    batches: T,
    live: T,
}

pub async fn run(options: &Options) -> Result<()> {
    let mut queries = queries::all();
    for name in &options.only {
        let is_known = name == NONE || queries.iter().any(|query| query.name == name);
        ensure!(is_known, "there is no query {name}");
    }
    queries.retain(|query| options.selects(query.name));
    let commits = options.commits();
    let compares = !options.without_feldera && queries.iter().any(|q| q.compared().is_some());
    let feldera = compares.then(|| Feldera::new(&options.feldera, &commits));
    let baseline = match options.state_memory() {
        Some(_) => Some(server::run(options, None, &commits).await?),
        None => None,
    };
    let mut run = Run {
        options,
        feldera: feldera.transpose()?,
        commits,
        baseline,
        state_lines: Vec::new(),
        goals: Goals::default(),
        ratios: Phases::default(),
    };
    println!("Thousands of events per processor second.\n");
    println!(
        "| query | rows | batches: end to end | goal | engine | dbsp | ratio \
         | live: end to end | engine | dbsp | ratio | load average |"
    );
    println!("|---|---|---|---|---|---|---|---|---|---|---|---|");
    let without_view = options.selects(NONE).then_some(None);
    for query in without_view.into_iter().chain(queries.iter().map(Some)) {
        let name = query.map_or(NONE, |query| query.name);
        let cells = run.measure(name, query).await?;
        println!("| {name} | {cells} | {} |", load_average());
    }
    run.finish()
}

struct Run<'a> {
    options: &'a Options,
    feldera: Option<Feldera>,
    commits: Phases<Vec<Commit>>,
    /// The run without a view, if the state is on disk.
    baseline: Option<Outcome>,
    /// The sizes of the state, which are printed below the table.
    state_lines: Vec<String>,
    goals: Goals,
    ratios: Phases<Vec<f64>>,
}

impl Run<'_> {
    /// The cells with the figures of a query. One that fails or is too slow misses its goal.
    async fn measure(&mut self, name: &str, query: Option<&Query>) -> Result<String> {
        let what = format!("{name} end to end");
        let memory = self.options.state_memory();
        let rate_min = match (memory, query) {
            // With state on disk, any rate will do end to end, but the query must not fail.
            (Some(_), _) => 0.0,
            (None, Some(_)) => RATE_WITH_VIEW_MIN,
            (None, None) => RATE_WITHOUT_VIEW_MIN,
        };
        let ours = match server::run(self.options, query, &self.commits).await {
            Ok(ours) => ours,
            Err(error) => {
                let goal = self.goals.at_least(&what, f64::NAN, rate_min, "k");
                let error = error.to_string().replace(['|', '\n'], " ");
                return Ok(format!("| {error:.200} | {goal} | | | | | | |"));
            }
        };
        let whole = self.rates(&ours.process);
        let engine = match &self.baseline {
            Some(baseline) => self.rates(&ours.time_with_files(baseline)),
            None => self.rates(&ours.compute),
        };
        if query.is_some() {
            self.judge_state(&format!("{name} on clusterd"), ours.state);
        }
        let goal = self.goals.at_least(&what, whole.batches, rate_min, "k");
        let (batches, live) = match (&self.feldera, ours.digest) {
            (Some(feldera), Some(digest)) => {
                let (times, state, expected) = feldera.run(name, memory)?;
                ensure!(digest == expected, "{name}: {digest}, on dbsp {expected}");
                self.judge_state(&format!("{name} on dbsp"), state);
                let dbsp = self.rates(&times);
                self.ratios.batches.push(engine.batches / dbsp.batches);
                self.ratios.live.push(engine.live / dbsp.live);
                (
                    self.compare(&format!("{name} in batches"), engine.batches, dbsp.batches),
                    self.compare(&format!("{name} live"), engine.live, dbsp.live),
                )
            }
            _ if query.is_none() => ("| |".to_owned(), "| |".to_owned()),
            _ => (
                format!("{:.0} | |", engine.batches),
                format!("{:.0} | |", engine.live),
            ),
        };
        Ok(format!(
            "{} | {:.0} | {goal} | {batches} | {:.0} | {live}",
            ours.rows, whole.batches, whole.live
        ))
    }

    /// Thousands of events per second.
    fn rates(&self, times: &Phases<Duration>) -> Phases<f64> {
        let rate = |commits: &[Commit], time: Duration| {
            let events: u64 = commits.iter().map(|commit| commit.events).sum();
            events as f64 / 1e3 / time.as_secs_f64()
        };
        Phases {
            batches: rate(&self.commits.batches, times.batches),
            live: rate(&self.commits.live, times.live),
        }
    }

    /// The cells with both rates and their ratio.
    fn compare(&mut self, what: &str, ours: f64, dbsp: f64) -> String {
        let ratio = ours / dbsp;
        let memory = self.options.state_memory();
        let ratio_min = memory.map_or(RATIO_MIN, |_| RATIO_ON_DISK_MIN);
        let goal = self.goals.at_least(what, ratio, ratio_min, "x");
        format!("{ours:.0} | {dbsp:.0} | {ratio:.2}x (goal {goal})")
    }

    fn judge_state(&mut self, what: &str, size: StateSize) {
        if let Some(memory) = self.options.state_memory() {
            let line = memory.judge(&mut self.goals, what, size);
            self.state_lines.push(line);
        }
    }

    fn finish(mut self) -> Result<()> {
        for line in &self.state_lines {
            println!("\n{line}");
        }
        let Phases { batches, live } = self.ratios;
        for (phase, ratios) in [("in batches", batches), ("live", live)] {
            if ratios.is_empty() {
                continue;
            }
            let logarithms: f64 = ratios.iter().map(|ratio| ratio.ln()).sum();
            let mean = (logarithms / ratios.len() as f64).exp();
            let what = format!("geometric mean {phase}");
            let goal = self.goals.at_least(&what, mean, MEAN_RATIO_MIN, "x");
            println!("\nEngine against dbsp, {what}: {mean:.2}x (goal {goal})");
        }
        self.goals.finish()
    }
}
