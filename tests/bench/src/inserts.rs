//! INSERTs of many rows, as literals and as array parameters, beside PostgreSQL 15.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use harness::Sql;

use crate::measure::{median, must};
use crate::side_by_side::Pair;

const ROWS: i64 = 1_000;
/// The time of the literals, relative to that of the arrays.
const RATIO_MAX: f64 = 1.5;

/// Each table with the columns that the statements leave to their defaults.
const TABLES: [(&str, &str); 3] = [
    ("plain", ""),
    ("keyed", ", primary key (k)"),
    (
        "with_defaults",
        ", id bigserial primary key, at timestamptz default now()",
    ),
];

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    #[arg(long)]
    dir: Option<PathBuf>,
    #[arg(long, default_value_t = 101)]
    rounds: i64,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to measure");
    let mut pair = Pair::start(&options.binary, &options.pg_bin, options.dir.as_deref())?;
    let sessions = pair.sessions().await?;
    println!(
        "medians of {} rounds, alternating, in ms; {ROWS} rows each",
        options.rounds
    );
    println!(
        "| table | PostgreSQL 15: literals | arrays | clusterd: literals | arrays | ratio | goal |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (table, rest) in TABLES {
        let columns = "k bigint, n int, price numeric(10,2), name text";
        let mut times = [const { Vec::new() }; 4];
        for sql in &sessions {
            must(sql, &format!("create table {table} ({columns}{rest})")).await?;
        }
        for round in 0..options.rounds {
            for (sql, times) in sessions.iter().zip(times.chunks_mut(2)) {
                times[0].push(as_literals(sql, table, Batch::new(2 * round)).await?);
                times[1].push(as_arrays(sql, table, Batch::new(2 * round + 1)).await?);
            }
        }
        let [postgres_literals, postgres_arrays, literals, arrays] =
            times.map(|mut times| median(&mut times));
        let ratio = literals / arrays;
        let goal = pair.goals.at_most(table, ratio, RATIO_MAX, "x");
        println!(
            "| {table} | {postgres_literals:.2} | {postgres_arrays:.2} | {literals:.2} | {arrays:.2} \
             | {ratio:.2}x | {goal} |"
        );
    }
    pair.goals.finish()
}

/// The values of one statement, by column.
struct Batch {
    keys: Vec<i64>,
    numbers: Vec<i32>,
    prices: Vec<f64>,
    names: Vec<String>,
}

impl Batch {
    fn new(number: i64) -> Batch {
        let keys = || number * ROWS..(number + 1) * ROWS;
        Batch {
            keys: keys().collect(),
            numbers: keys().map(|k| (k * 7919 % 100_003) as i32).collect(),
            prices: keys().map(|k| (k % 9973) as f64 / 4.0).collect(),
            names: keys().map(|k| format!("customer number {k}")).collect(),
        }
    }
}

async fn as_literals(sql: &Sql, table: &str, batch: Batch) -> Result<f64> {
    let row = |i: usize| {
        let (k, n, price) = (batch.keys[i], batch.numbers[i], batch.prices[i]);
        format!("({k}, {n}, {price:.2}, '{}')", batch.names[i])
    };
    let rows = Vec::from_iter((0..batch.keys.len()).map(row)).join(", ");
    let insert = format!("insert into {table} (k, n, price, name) values {rows}");
    let started = Instant::now();
    sql.run(&insert).await?;
    Ok(started.elapsed().as_secs_f64() * 1e3)
}

/// The time leaves out preparing the statement. The driver has no numeric, so prices are sent as text.
async fn as_arrays(sql: &Sql, table: &str, batch: Batch) -> Result<f64> {
    let insert = format!(
        "insert into {table} (k, n, price, name) select k, n, price::numeric, name \
         from unnest($1::int8[], $2::int4[], $3::text[], $4::text[]) r (k, n, price, name)"
    );
    let insert = sql.client().prepare(&insert).await?;
    let prices = Vec::from_iter(batch.prices.iter().map(|price| format!("{price:.2}")));
    let started = Instant::now();
    sql.client()
        .execute(
            &insert,
            &[&batch.keys, &batch.numbers, &prices, &batch.names],
        )
        .await?;
    Ok(started.elapsed().as_secs_f64() * 1e3)
}
