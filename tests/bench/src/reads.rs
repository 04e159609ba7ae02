//! What applications ask of tables and materialized views, beside PostgreSQL 15 with the same
//! indexes.
//!
//! Each query goes to both servers in turn, over the simple protocol and with other literals in each
//! round. The answers must be equal. Each size of the data gets servers of its own.

mod literals;
mod queries;
mod recorded;
mod schema;
mod servers;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use harness::sql::error_text;
use harness::{Answer, Sql};

use crate::goals::Goals;
use crate::measure::{load_average, median};
use literals::Literals;
use queries::{QUERIES, Query};
use servers::{Servers, Topology};

/// Clusterd's time for one query, divided by PostgreSQL's.
const RATIO_MAX: f64 = 2.0;
const MEAN_RATIO_MAX: f64 = 1.0;
/// Clusterd's time with the most orders, divided by its time with the fewest.
const GROWTH_MAX: f64 = 1.5;
/// A query may read twice the blocks that it needs from the disk, and so many more.
const EXTRA_BLOCKS_MAX: u32 = 20;
/// No query reads more than one view.
const ROUNDS_MAX: f64 = 1.0;
/// A query that has used this much time gets no more than `ROUNDS_MIN` rounds.
const QUERY_TIME_MAX: Duration = Duration::from_secs(3);
const ROUNDS_MIN: usize = 3;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Where the servers keep their data.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Rows of the largest table. Several sizes, separated by commas, also show the growth of the
    /// times.
    #[arg(long, value_delimiter = ',', default_value = "400000",
          value_parser = clap::value_parser!(u32).range(4_000..=100_000_000))]
    orders: Vec<u32>,
    /// Asks only the queries whose names contain one of these texts, separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Where the data is. `local` has goals for the times, `disk` for the blocks, and the others for
    /// the round trips.
    #[arg(long, value_enum, default_value_t = Topology::Local)]
    topology: Topology,
    /// How often each query is timed. A slow query gets fewer rounds.
    #[arg(long, default_value_t = 101)]
    rounds: usize,
    /// Asks the recorded statements of four ORMs instead, on their own schema.
    #[arg(long)]
    recorded: bool,
}

impl Options {
    fn is_chosen(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|text| name.contains(text))
    }
}

/// The medians of one query, in milliseconds.
struct Timing {
    postgres_ms: f64,
    clusterd_ms: f64,
    /// The means of [`Servers::counters`].
    counters: [f64; 3],
}

pub async fn run(options: &Options) -> Result<()> {
    if options.recorded {
        return recorded::run(options).await;
    }
    let is_chosen = |query: &&Query| options.is_chosen(query.name());
    let queries: Vec<&Query> = QUERIES.iter().filter(is_chosen).collect();
    ensure!(
        options.rounds > 0 && !queries.is_empty(),
        "nothing to measure"
    );
    let mut sizes = options.orders.clone();
    sizes.sort_unstable();
    sizes.dedup();
    let (mut goals, mut timings) = (Goals::default(), Vec::new());
    for orders in &sizes {
        let measured = measure_size(options, *orders as usize, &queries, &mut goals).await;
        timings.push(measured.with_context(|| format!("with {orders} orders"))?);
    }
    if let ([fewest, .., most], [small, .., large]) = (&sizes[..], &timings[..]) {
        println!("| growth from {fewest} to {most} orders | PostgreSQL 15 | clusterd | goal |");
        println!("|---|--:|--:|---|");
        for (query, (small, large)) in queries.iter().zip(small.iter().zip(large)) {
            print_growth(query, small, large, &mut goals);
        }
    }
    goals.finish()
}

async fn measure_size(
    options: &Options,
    orders: usize,
    queries: &[&Query],
    goals: &mut Goals,
) -> Result<Vec<Timing>> {
    let servers = Servers::start(options, orders).await?;
    let [postgres, clusterd] = servers.sessions();
    tokio::try_join!(
        schema::create(postgres, orders),
        schema::create(clusterd, orders)
    )?;
    schema::wait_for_indexes(clusterd).await?;
    let mut judge = |what: &str, figure, max, unit| {
        goals.at_most(&format!("{what}, {orders} orders"), figure, max, unit)
    };
    println!(
        "| {orders} orders, medians in ms | PostgreSQL 15 | clusterd | ratio | blocks | from disk | \
         round trips | goal |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|---|");
    let (mut timings, mut logarithms) = (Vec::new(), 0.0);
    for query in queries {
        let name = query.name();
        let timing = measure_query(&servers, query, orders, options.rounds).await;
        let timing = timing.context(name)?;
        let ratio = timing.clusterd_ms / timing.postgres_ms;
        let [blocks, from_disk, rounds] = timing.counters;
        let blocks_max = f64::from(2 * query.blocks() + EXTRA_BLOCKS_MAX);
        let goal = match options.topology {
            Topology::Local => judge(name, ratio, RATIO_MAX, "x"),
            Topology::Disk => judge(name, from_disk, blocks_max, " blocks"),
            Topology::Remote | Topology::Processes => {
                judge(name, rounds, ROUNDS_MAX, " round trip")
            }
        };
        println!(
            "| {name} | {:.2} | {:.2} | {ratio:.2}x | {blocks:.0} | {from_disk:.0} | {rounds:.1} | {goal} |",
            timing.postgres_ms, timing.clusterd_ms,
        );
        logarithms += ratio.ln();
        timings.push(timing);
    }
    let mean = (logarithms / queries.len() as f64).exp();
    let goal = (options.topology == Topology::Local)
        .then(|| judge("geometric mean", mean, MEAN_RATIO_MAX, "x"));
    let goal = goal.unwrap_or_default();
    println!("| geometric mean | | | {mean:.2}x | | | | {goal} |");
    println!("\nload average {}\n", load_average());
    Ok(timings)
}

async fn measure_query(
    servers: &Servers,
    query: &Query,
    orders: usize,
    rounds: usize,
) -> Result<Timing> {
    let text = |round| query.text(&Literals::new(orders, round));
    // The first execution plans the query and fills caches, so it is not counted.
    compare(servers, &text(0)).await?;
    let (started, before) = (Instant::now(), servers.counters()?);
    let (mut postgres_ms, mut clusterd_ms) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let [postgres, clusterd] = compare(servers, &text(round)).await?;
        postgres_ms.push(postgres);
        clusterd_ms.push(clusterd);
        if round >= ROUNDS_MIN && started.elapsed() > QUERY_TIME_MAX {
            break;
        }
    }
    let after = servers.counters()?;
    Ok(Timing {
        counters: std::array::from_fn(|at| (after[at] - before[at]) / clusterd_ms.len() as f64),
        postgres_ms: median(&mut postgres_ms),
        clusterd_ms: median(&mut clusterd_ms),
    })
}

/// The milliseconds of PostgreSQL and of clusterd. Fails if their rows or their orders differ.
async fn compare(servers: &Servers, text: &str) -> Result<[f64; 2]> {
    let [postgres, clusterd] = servers.sessions();
    let (expected, postgres_ms) = timed(postgres, text).await.context("PostgreSQL")?;
    let (found, clusterd_ms) = timed(clusterd, text).await.context("clusterd")?;
    ensure!(
        found == expected,
        "the answers differ: {text}\nPostgreSQL: {:.1000}\nclusterd: {:.1000}",
        expected.line(),
        found.line()
    );
    Ok([postgres_ms, clusterd_ms])
}

async fn timed(sql: &Sql, text: &str) -> Result<(Answer, f64)> {
    let started = Instant::now();
    let answer = sql.rows(text).await;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    let answer = answer.map_err(|error| anyhow!("{text}: {}", error_text(&error)))?;
    Ok((answer, ms))
}

fn print_growth(query: &Query, small: &Timing, large: &Timing, goals: &mut Goals) {
    let (name, growth) = (query.name(), large.clusterd_ms / small.clusterd_ms);
    let goal = if query.needs_more_rows_of_more_data() {
        String::new()
    } else {
        goals.at_most(&format!("growth of {name}"), growth, GROWTH_MAX, "x")
    };
    let of_postgres = large.postgres_ms / small.postgres_ms;
    println!("| {name} | {of_postgres:.2}x | {growth:.2}x | {goal} |");
}
