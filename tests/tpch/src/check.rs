//! The comparison: load, maintain, change, compare.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use harness::Answer;
use harness::replicas::wait_hydrated;
use harness::{Sql, Target, sql::error_text};
use tpch::data::{self, SCHEMA, copy};
use tpch::queries::{ALL, MAINTAINED};

use crate::change::Changes;
use crate::restarts::RestartedServer;

/// How long the processes of a new CLUSTER may take to start.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Cheap summaries of the tables themselves: they tell a wrong view from a wrong table.
const TABLE_SUMS: &str = "select count(*), sum(l_quantity), sum(l_extendedprice) from lineitem;
    select count(*), sum(o_totalprice), min(o_orderdate) from orders; select count(*), sum(c_acctbal) from customer";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Views {
    /// The views exist before the first row: they are maintained through the load.
    Before,
    /// The views are created over loaded tables: they hydrate.
    After,
    /// The subject keeps no views and answers the queries themselves.
    None,
}

#[derive(Args)]
pub struct Options {
    /// The server under test, as user@host:port/dbname.
    #[arg(long, required_unless_present = "restart")]
    subject: Option<String>,
    /// Instead, start this binary with all state of views on disk, and kill it after each batch. All views
    /// must resume.
    #[arg(long, conflicts_with_all = ["subject", "compare_only", "processes"])]
    restart: Option<PathBuf>,
    /// The server that is right: a PostgreSQL 15, as user@host:port/dbname.
    #[arg(long)]
    reference: String,
    #[arg(long, default_value_t = 0.01)]
    scale: f64,
    /// Batches of changes.
    #[arg(long, default_value_t = 20)]
    batches: usize,
    /// Changed rows per batch, about.
    #[arg(long, default_value_t = 100)]
    rows: usize,
    /// Whether the views are created before or after the load.
    #[arg(long, value_enum, default_value = "after")]
    views: Views,
    /// Seed of the changes; random if not given, printed in any case.
    #[arg(long)]
    seed: Option<u64>,
    /// Keep the tables that are there (a restarted server) and compare only, changing nothing.
    #[arg(long)]
    compare_only: bool,
    /// All 22 queries instead of eight.
    #[arg(long)]
    all: bool,
    /// Keep the views in a CLUSTER `tpch` of so many processes, which replaces one of that name.
    #[arg(long, conflicts_with = "compare_only")]
    processes: Option<usize>,
}

impl Options {
    fn queries(&self) -> &'static [(&'static str, &'static str)] {
        if self.all { &ALL } else { &MAINTAINED }
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    let start = |binary| RestartedServer::start(binary, options.queries().len());
    let mut server = options.restart.as_deref().map(start).transpose()?;
    let mut subject = match &server {
        Some(server) => server.connect().await?,
        None => connect(options.subject.as_deref().unwrap_or_default()).await?,
    };
    let reference = connect(&options.reference).await?;
    if options.compare_only {
        let waited = compare(&subject, &reference, options).await?;
        println!(
            "all {} answers equal in {waited:.3} s",
            options.queries().len()
        );
        return Ok(());
    }
    println!(
        "scale {}, seed {seed} (replay with --seed {seed})",
        options.scale
    );
    let mut changes = load(&subject, &reference, options, seed).await?;
    let (mut rows, mut longest) = (0, 0_f64);
    let started = Instant::now();
    for batch in 1..=options.batches {
        let statements = changes.batch(options.rows);
        let text = format!("begin; {}; commit", statements.join(";\n"));
        apply(&reference, "the reference", &text, &statements).await?;
        let now = Instant::now();
        apply(&subject, "the subject", &text, &statements).await?;
        if let Some(server) = &mut server {
            subject = server.restart().await?;
        }
        let waited = compare(&subject, &reference, options)
            .await
            .with_context(|| format!("after batch {batch}, seed {seed}"))?;
        longest = longest.max(now.elapsed().as_secs_f64());
        rows += options.rows;
        println!(
            "batch {batch}: {} statements, all {} answers equal (read in {waited:.3} s)",
            statements.len(),
            options.queries().len()
        );
    }
    println!(
        "OK: {} batches, about {rows} changed rows, {:.1} s, longest batch {longest:.2} s, seed {seed}",
        options.batches,
        started.elapsed().as_secs_f64()
    );
    Ok(())
}

pub async fn connect(text: &str) -> Result<Sql> {
    let target =
        Target::parse(text).with_context(|| format!("{text} is not user@host:port/dbname"))?;
    target
        .connect()
        .await
        .with_context(|| format!("connecting to {text}"))
}

async fn load(subject: &Sql, reference: &Sql, options: &Options, seed: u64) -> Result<Changes> {
    create_tables(subject, reference).await?;
    if let Some(processes) = options.processes {
        must(subject, "drop cluster if exists tpch cascade").await?;
        must(
            subject,
            &format!("create cluster tpch (processes {processes})"),
        )
        .await?;
        must(subject, "set cluster = tpch").await?;
        wait_hydrated(subject, "tpch", 1, processes, READY_WITHIN).await?;
    }
    if options.views == Views::Before {
        create_views(subject, options).await?;
    }
    fill_tables(subject, reference, options.scale).await?;
    if options.views == Views::After {
        create_views(subject, options).await?;
    }
    let waited = compare(subject, reference, options)
        .await
        .context("after the load")?;
    println!(
        "loaded: all {} answers equal (read in {waited:.3} s)",
        options.queries().len()
    );
    let key = |line: &str, field: usize| {
        line.split(',')
            .nth(field)
            .and_then(|f| f.parse::<i64>().ok())
            .expect("a key")
    };
    let lines = data::csv("lineitem", options.scale)
        .map(|l| (key(&l, 0), key(&l, 3)))
        .collect();
    let orders = data::csv("orders", options.scale)
        .map(|l| key(&l, 0))
        .collect();
    let customers = data::csv("customer", options.scale)
        .map(|l| key(&l, 0))
        .collect();
    let count = |table| data::csv(table, options.scale).count() as i64;
    Ok(Changes::new(
        seed,
        lines,
        orders,
        customers,
        count("part"),
        count("supplier"),
    ))
}

/// Makes the tables anew on both servers and fills them.
pub async fn load_tables(subject: &Sql, reference: &Sql, scale: f64) -> Result<()> {
    create_tables(subject, reference).await?;
    fill_tables(subject, reference, scale).await
}

async fn create_tables(subject: &Sql, reference: &Sql) -> Result<()> {
    for sql in [subject, reference] {
        for (name, _) in ALL {
            must(sql, &format!("drop materialized view if exists {name}")).await?;
        }
        for table in data::TABLES.iter().rev() {
            must(sql, &format!("drop table if exists {table} cascade")).await?;
        }
        must(sql, SCHEMA).await?;
    }
    Ok(())
}

async fn fill_tables(subject: &Sql, reference: &Sql, scale: f64) -> Result<()> {
    for table in data::TABLES {
        let rows = copy(reference, table, scale).await?;
        let started = Instant::now();
        ensure!(
            copy(subject, table, scale).await? == rows,
            "{table}: COPY counted other rows on the subject"
        );
        println!(
            "{table}: {rows} rows in {:.2} s",
            started.elapsed().as_secs_f64()
        );
    }
    must(reference, "analyze").await
}

async fn create_views(subject: &Sql, options: &Options) -> Result<()> {
    for (name, query) in options.queries() {
        let started = Instant::now();
        must(
            subject,
            &format!("create materialized view {name} as {query}"),
        )
        .await?;
        println!(
            "{name}: created in {:.3} s",
            started.elapsed().as_secs_f64()
        );
    }
    Ok(())
}

pub async fn read(sql: &Sql, query: &str) -> Result<Answer> {
    sql.rows(query)
        .await
        .map_err(|e| anyhow::anyhow!("{}", error_text(&e)))
}

pub async fn must(sql: &Sql, text: &str) -> Result<()> {
    sql.run(text)
        .await
        .map_err(|e| anyhow::anyhow!("{text:.200}: {}", error_text(&e)))
}

async fn apply(sql: &Sql, who: &str, text: &str, statements: &[String]) -> Result<()> {
    if let Err(error) = sql.run(text).await {
        bail!(
            "{who} refused a batch of {} statements: {}\n{text:.2000}",
            statements.len(),
            error_text(&error)
        );
    }
    Ok(())
}

/// Compares every answer; the seconds the subject took for its part.
async fn compare(subject: &Sql, reference: &Sql, options: &Options) -> Result<f64> {
    let mut waited = 0.0;
    for &(name, query) in [("tables", TABLE_SUMS)].iter().chain(options.queries()) {
        let asked = if options.views == Views::None || name == "tables" {
            query.to_owned()
        } else {
            format!("select * from {name}")
        };
        let started = Instant::now();
        let found = read(subject, &asked)
            .await
            .with_context(|| format!("{name} on the subject"))?;
        waited += started.elapsed().as_secs_f64();
        let right = read(reference, query)
            .await
            .with_context(|| format!("{name} on the reference"))?;
        // Others have so few rows at a small scale that a change can remove the last.
        ensure!(
            !right.is_empty() || !MAINTAINED.contains(&(name, query)),
            "{name} has no rows at all: nothing would be compared"
        );
        if let Some(difference) = found.difference(&right) {
            bail!("{name} differs (left: subject, right: reference): {difference}");
        }
    }
    Ok(waited)
}
