//! A search for queries that read far more rows than PostgreSQL does.
//!
//! Random selective queries run on both servers, over indexes that are drawn anew from time to time.
//! Half of them have their values as parameters. The answers must be equal. A query is a *cliff* if
//! EXPLAIN ANALYZE shows that it has read over ten times PostgreSQL's rows, plus 100.

mod condition;
mod query;
mod schema;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, value_parser};
use harness::sql::error_text;
use harness::text_values::{TextParam, declared_type, raw_values};
use harness::{Launch, Sql, Target};
use serde_json::Value;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

use crate::random::dice::Dice;
use query::Query;

/// The queries that run over one choice of indexes.
const QUERIES_PER_INDEXES: u32 = 200;
/// Of so many queries, less than one may be a cliff.
const QUERIES_PER_CLIFF: u32 = 200;

#[derive(Args)]
pub struct Options {
    /// The server binary; it is started on an empty directory.
    #[arg(long)]
    binary: PathBuf,
    /// A PostgreSQL 15 to compare with, as user@host:port/dbname, in the C locale. Its schema `cliffs`
    /// is dropped.
    #[arg(long)]
    reference: String,
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    queries: u32,
    #[arg(long)]
    seed: Option<u64>,
    /// Runs only the query with this number, and prints its indexes and both plans.
    #[arg(long, requires = "seed", conflicts_with = "queries")]
    query: Option<u32>,
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    say!("jepsen cliffs: seed {seed} (replay with --seed {seed})");
    let reference = Target::parse(&options.reference);
    let reference = reference.context("--reference is not user@host:port/dbname")?;
    let directory = tempfile::tempdir()?;
    let server = Launch::new(&options.binary, directory.path().join("data")).start()?;
    let servers = [reference.connect().await?, server.target().connect().await?];
    run_on_both(&servers, schema::TABLES).await?;
    let dice = |number: u32, stream: u64| Dice::new(seed ^ u64::from(number) << 32 ^ stream << 63);
    let numbers = (options.query).map_or(0..options.queries, |number| number..number + 1);
    let (mut indexes, mut cliffs) = (String::new(), BTreeMap::<_, u32>::new());
    for number in numbers.clone() {
        if number % QUERIES_PER_INDEXES == 0 || indexes.is_empty() {
            indexes = schema::draw_indexes(&mut dice(number / QUERIES_PER_INDEXES, 1));
            run_on_both(&servers, &indexes).await?;
        }
        let query = Query::draw(&mut dice(number, 0));
        let read = compare(&servers, &query, options.query.is_some()).await;
        let [theirs, ours] = read.with_context(|| format!("query {number}: {query}"))?;
        if ours > 10 * theirs + 100 {
            say!("query {number} reads {ours} rows, and {theirs} in PostgreSQL: {query}");
            *cliffs.entry(query.shape).or_default() += 1;
        }
    }
    if options.query.is_some() {
        say!("{indexes}");
    }
    let (count, queries) = (cliffs.values().sum::<u32>(), numbers.len() as u32);
    say!("{count} of {queries} queries are cliffs: {cliffs:?}");
    ensure!(
        count * QUERIES_PER_CLIFF < queries,
        "at least 1 in {QUERIES_PER_CLIFF} queries is a cliff"
    );
    say!("OK: seed {seed}");
    Ok(())
}

async fn run_on_both(servers: &[Sql; 2], script: &str) -> Result<()> {
    for statement in script.split_terminator(";\n") {
        let done = tokio::try_join!(servers[0].run(statement), servers[1].run(statement));
        done.map_err(|error| anyhow!("{statement}: {}", error_text(&error)))?;
    }
    Ok(())
}

/// The rows that PostgreSQL and clusterd read. Fails if their answers differ.
async fn compare(servers: &[Sql; 2], query: &Query, prints_plans: bool) -> Result<[u64; 2]> {
    let [postgres, clusterd] = servers;
    let both = async |prefixes: [&str; 2]| {
        tokio::try_join!(
            rows(postgres, prefixes[0], query),
            rows(clusterd, prefixes[1], query)
        )
    };
    let answers = <[_; 2]>::from(both(["", ""]).await?).map(|rows| {
        let mut rows = Vec::from_iter(rows.iter().map(raw_values));
        rows.sort_unstable();
        rows
    });
    ensure!(answers[0] == answers[1], "the answers differ");
    let text = |rows: &[Row]| {
        let lines = rows.iter().flat_map(raw_values).flatten();
        Vec::from_iter(lines.map(|line| String::from_utf8_lossy(&line).into_owned())).join("\n")
    };
    let explain = "explain (analyze, timing off) ";
    let (theirs, ours) = both(["explain (analyze, timing off, format json) ", explain]).await?;
    if prints_plans {
        say!(
            "{}\n\n{}",
            text(&rows(postgres, explain, query).await?),
            text(&ours)
        );
    }
    let theirs: Value = serde_json::from_str(&text(&theirs))?;
    Ok([
        read_by_postgres(&theirs[0]["Plan"]),
        read_by_clusterd(&text(&ours))?,
    ])
}

async fn rows(sql: &Sql, prefix: &str, query: &Query) -> Result<Vec<Row>> {
    let values = Vec::from_iter(query.params.iter().map(|of| TextParam(Some(of.clone()))));
    let params = values
        .iter()
        .map(|of| (of as &(dyn ToSql + Sync), declared_type(0)));
    let (text, params) = (format!("{prefix}{}", query.text), Vec::from_iter(params));
    let rows = sql.client().query_typed(&text, &params).await;
    rows.map_err(|error| anyhow!(error_text(&error)))
}

/// The rows that the scans of tables below a node have returned or removed.
fn read_by_postgres(node: &Value) -> u64 {
    let figure = |name| node[name].as_u64().unwrap_or(0);
    let in_a_loop = [
        "Actual Rows",
        "Rows Removed by Filter",
        "Rows Removed by Index Recheck",
    ];
    let own = match node.get("Relation Name") {
        Some(_) => in_a_loop.map(figure).iter().sum::<u64>() * figure("Actual Loops"),
        None => 0,
    };
    // PostgreSQL does not count the entries that it tests inside an index.
    let passed_over = (node["Index Name"].as_str().zip(node["Index Cond"].as_str()))
        .and_then(|(index, condition)| schema::rows_if_unbounded(index, condition));
    let own = own.max(passed_over.unwrap_or(0) * figure("Actual Loops"));
    let inputs = node["Plans"].as_array().into_iter().flatten();
    own + inputs.map(read_by_postgres).sum::<u64>()
}

/// A lookup of whole keys has no figure.
fn read_by_clusterd(plan: &str) -> Result<u64> {
    let figures = plan.split("read=").skip(1);
    let number = |text: &str| text.split(')').next().unwrap_or(text).parse::<u64>();
    figures
        .map(number)
        .sum::<Result<_, _>>()
        .context(plan.to_owned())
}
