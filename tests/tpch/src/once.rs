//! The 22 queries asked once each, over tables with their usual indexes, beside PostgreSQL.

use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use harness::Answer;
use harness::Sql;
use tpch::queries::ALL;

use crate::check::{connect, load_tables, must, read};

/// Foreign keys, which an application has indexes on.
const INDEXES: [&str; 6] = [
    "create index on lineitem (l_partkey, l_suppkey)",
    "create index on lineitem (l_suppkey)",
    "create index on orders (o_custkey)",
    "create index on partsupp (ps_suppkey)",
    "create index on customer (c_nationkey)",
    "create index on supplier (s_nationkey)",
];

#[derive(Args)]
pub struct Options {
    /// The server under test, as user@host:port/dbname.
    #[arg(long)]
    subject: String,
    /// A PostgreSQL 15, as user@host:port/dbname.
    #[arg(long)]
    reference: String,
    #[arg(long, default_value_t = 0.1)]
    scale: f64,
    /// How often each query is asked, by turns; the median counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Keep the tables that are there.
    #[arg(long)]
    loaded: bool,
    /// The most that the geometric mean of the ratios may be.
    #[arg(long)]
    ratio_max: Option<f64>,
    /// Only these, such as q17.
    #[arg(long)]
    only: Vec<String>,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to measure");
    let subject = connect(&options.subject).await?;
    let reference = connect(&options.reference).await?;
    if !options.loaded {
        load_tables(&subject, &reference, options.scale).await?;
        for sql in [&subject, &reference] {
            for index in INDEXES {
                must(sql, index).await?;
            }
            must(sql, "analyze").await?;
        }
    }
    println!(
        "scale {}, medians of {} rounds, by turns, in ms",
        options.scale, options.rounds
    );
    println!("| query | PostgreSQL | clusterd | ratio |");
    println!("|---|---|---|---|");
    let mut logarithms = vec![];
    for (name, query) in ALL {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        let (mut here, mut there) = (vec![], vec![]);
        for _ in 0..options.rounds {
            let right = timed(&reference, "reference", name, query, &mut there).await?;
            let found = timed(&subject, "subject", name, query, &mut here).await?;
            if let Some(difference) = found.difference(&right) {
                bail!("{name} differs (left: subject, right: reference): {difference}");
            }
        }
        let (here, there) = (median(&mut here), median(&mut there));
        logarithms.push((here / there).ln());
        println!("| {name} | {there:.1} | {here:.1} | {:.2}x |", here / there);
    }
    ensure!(!logarithms.is_empty(), "no query of that name");
    let mean = (logarithms.iter().sum::<f64>() / logarithms.len() as f64).exp();
    println!("all answers equal; geometric mean of the ratios {mean:.2}x");
    match options.ratio_max {
        Some(most) if mean > most => bail!("that is more than {most}x"),
        _ => Ok(()),
    }
}

async fn timed(
    sql: &Sql,
    who: &str,
    name: &str,
    query: &str,
    times: &mut Vec<f64>,
) -> Result<Answer> {
    let started = Instant::now();
    let rows = read(sql, query).await;
    times.push(started.elapsed().as_secs_f64() * 1e3);
    rows.with_context(|| format!("{name} on the {who}"))
}

fn median(times: &mut [f64]) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}
