//! The costs of view matching, and of reading a view after the transaction's own writes.
//!
//! Each case times two statements in turn on one node, and divides their medians.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use clap::Args;
use harness::{Launch, Sql};

use crate::goals::Goals;
use crate::measure::{load_average, median, must};

const SCHEMA: &str = "
    create table customers (id int primary key, name text not null unique);
    create table orders (
        id int primary key, customer int not null, shop int not null, at timestamp not null, amount numeric(8, 2));
    insert into customers select i, 'n' || i from generate_series(0, :rows / 25) i;
    insert into orders
    select i, i / 25, i % 2, timestamp '2026-01-01' + i % 100 * interval '1 day', i % 997 / 10.0
    from generate_series(0, :rows - 1) i;
    create index on orders (customer);
    create table events as select id, customer, shop from orders where id < 1000;
    create index on events (customer);
    create materialized view by_customer as select customer, count(*), sum(amount) from orders group by 1;
    create materialized view by_shop as select shop, sum(amount) from orders group by 1;
    create materialized view by_day as select at::date as day, count(*), sum(amount) from orders group by 1;
    create materialized view by_name as
    select name, count(*), sum(amount) from orders join customers c on c.id = customer group by 1;
    create materialized view named as select o.id, customer, name from orders o join customers c on c.id = customer;
    create materialized view broken as select id % 3 as kind, count(*), sum(1 / id) from orders group by 1;
    select count(*) from by_shop, (select count(*) from by_customer) a, (select count(*) from by_day) b,
        (select count(*) from by_name) c, (select count(*) from named) d";
const OTHER_VIEWS: u32 = 200;

const ON: &str = "set clusterd.view_matching = on";
const OFF: &str = "set clusterd.view_matching = off";
const BLOCK: &str = "begin";
const WRITTEN: &str = "begin; update orders set amount = amount + 1 where id = 200";
const LOOSE_BLOCK: &str =
    "set clusterd.isolation = 'read committed'; begin isolation level read committed";
const LOOSE_WRITTEN: &str = "set clusterd.isolation = 'read committed'; begin isolation level read committed; update orders set amount = amount + 1 where id = 200";

/// A name, the largest ratio, and two queries, each after the statements that prepare its session.
type Case = (&'static str, f64, [(&'static str, &'static str); 2]);

const fn on_and_off(name: &'static str, goal: f64, query: &'static str) -> Case {
    (name, goal, [(ON, query), (OFF, query)])
}

const fn after_write(name: &'static str, query: &'static str) -> Case {
    (name, 4.0, [(WRITTEN, query), (BLOCK, query)])
}

/// The plan cache leaves a text with a comment alone.
const CASES: [Case; 13] = [
    (
        "matched: one group, against the view by name",
        1.3,
        [
            (
                ON,
                "select count(*), sum(amount) from orders where customer = 7 group by customer",
            ),
            (OFF, "select count, sum from by_customer where customer = 7"),
        ],
    ),
    (
        "matched: a roll-up of 100 groups, against the view by name",
        1.3,
        [
            (
                ON,
                "select sum(amount) from orders where at >= '2026-01-01'",
            ),
            (OFF, "select sum(sum) from by_day where day >= '2026-01-01'"),
        ],
    ),
    on_and_off(
        "unmatched beside 200 views of its table, cached",
        1.02,
        "select max(id) from events where customer = 7",
    ),
    on_and_off(
        "the same, planned each time",
        1.15,
        "select max(id) from events where customer = 7 /**/",
    ),
    on_and_off(
        "a query without groups, planned each time",
        1.15,
        "select id from events where customer = 7 /**/",
    ),
    on_and_off(
        "a view without a fitting index",
        1.2,
        "select name from orders join customers c on c.id = customer where customer between 7 and 46",
    ),
    on_and_off(
        "a view with an error",
        1.2,
        "select count(*) from orders group by id % 3",
    ),
    after_write(
        "after a write: another group of 25 rows",
        "select sum from by_customer where customer = 7",
    ),
    after_write(
        "after a write: its group of 25 rows",
        "select sum from by_customer where customer = 8",
    ),
    after_write(
        "after a write: its group of half the table",
        "select sum from by_shop where shop = 0",
    ),
    after_write(
        "after a write: a key `at::date`",
        "select sum from by_day where day = '2026-01-01'",
    ),
    after_write(
        "after a write: a key from a joined table",
        "select sum from by_name where name = 'n8'",
    ),
    (
        "the same under `read committed`",
        4.0,
        [
            (LOOSE_WRITTEN, "select sum from by_name where name = 'n8'"),
            (LOOSE_BLOCK, "select sum from by_name where name = 'n8'"),
        ],
    ),
];

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// Rows of the largest table.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(10_000..))]
    orders: u32,
    #[arg(long, default_value_t = 201, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

pub async fn run(options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let launch = Launch::new(&options.binary, directory.path().join("data"));
    let server = launch.env("CLUSTERD_MEMORY_LIMIT", "8GB").start()?;
    let sql = server.target().connect().await?;
    for statement in SCHEMA
        .replace(":rows", &options.orders.to_string())
        .split(';')
    {
        must(&sql, statement).await?;
    }
    for n in 0..OTHER_VIEWS {
        let query = format!("select shop, count(*) from events where id > {n} group by 1");
        must(
            &sql,
            &format!("create materialized view other_{n} as {query}"),
        )
        .await?;
    }
    println!("{} orders, load average {}", options.orders, load_average());
    println!("| case | ms | against, ms | ratio | goal |\n|---|--:|--:|--:|---|");
    let mut goals = Goals::default();
    for (name, goal, queries) in CASES {
        let mut sessions = vec![];
        for (setup, query) in queries {
            let sql = server.target().connect().await?;
            must(&sql, setup).await?;
            sessions.push((sql, query, vec![]));
        }
        for _ in 0..options.rounds {
            for (sql, query, times) in &mut sessions {
                times.push(milliseconds(sql, query).await?);
            }
        }
        let [own, other] = [0, 1].map(|at| median(&mut sessions[at].2));
        must(&sessions[0].0, "rollback").await?;
        let verdict = goals.at_most(name, own / other, goal, "x");
        println!(
            "| {name} | {own:.3} | {other:.3} | {:.2}x | {verdict} |",
            own / other
        );
    }
    goals.finish()
}

async fn milliseconds(sql: &Sql, query: &str) -> Result<f64> {
    let began = Instant::now();
    must(sql, query).await?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}
