//! Checks view matching with random views, and queries that are derived from them.
//!
//! Half of the queries are near misses: one mutation may keep the view from answering them. Each query
//! runs with `clusterd.view_matching = always`, and must give the reference interpreter's rows, byte for
//! byte. The view must have answered each query that is no near miss.

mod query;
mod shape;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, value_parser};
use harness::answer::TextRow;
use harness::sql::error_text;
use harness::{Launch, Sql};

use crate::random::dice::Dice;
use query::Query;
use shape::Shape;

const QUERIES_PER_VIEW: u32 = 25;

const SCHEMA: &str = "
create table c (id int primary key, region text, rate numeric(4, 2) not null);
create table o (
  id int primary key, c int, status text, kind smallint not null, at timestamptz, day date,
  amount numeric(8, 2), n int, f float8, z numeric, ok bool);
create index on o (c);
insert into c select i, (array['north', 'south', null])[i % 3 + 1], i / 4.0 from generate_series(1, 9) i;
create role reader;
grant select on c, o to reader;
alter table o enable row level security;
create policy visible on o using (status <> 'void');
";

#[derive(Args)]
pub struct Options {
    /// The server binary; it is started on an empty directory.
    #[arg(long)]
    binary: PathBuf,
    #[arg(long, default_value_t = 50_000, value_parser = value_parser!(u32).range(1..))]
    queries: u32,
    #[arg(long)]
    seed: Option<u64>,
    /// Runs only the queries of the view with this number.
    #[arg(long, requires = "seed", conflicts_with = "queries")]
    view: Option<u32>,
    /// Enables this planted bug of a debug build. The run passes only if an answer is wrong.
    #[arg(long)]
    planted: Option<String>,
}

/// A session that prefers views, and one that interprets its queries on the tables.
struct Sessions {
    matching: Sql,
    reference: Sql,
    /// A planted bug may keep a view from answering.
    has_bug: bool,
}

/// Marks the error of a query whose two answers differ.
const WRONG_ANSWER: &str = "wrong answer";

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    say!("jepsen matching: seed {seed} (replay with --seed {seed})");
    let directory = tempfile::tempdir()?;
    let mut launch = Launch::new(&options.binary, directory.path().join("data"));
    if let Some(bug) = &options.planted {
        launch = launch.env("CLUSTERD_PLANTED", bug);
    }
    let server = launch.start()?;
    let sessions = Sessions {
        matching: server.target().connect().await?,
        reference: server.target().connect().await?,
        has_bug: options.planted.is_some(),
    };
    must(&sessions.matching, SCHEMA).await?;
    must(&sessions.matching, "set clusterd.view_matching = always").await?;
    must(&sessions.reference, "set clusterd.execution = interpreter").await?;

    let views = 0..options.queries.div_ceil(QUERIES_PER_VIEW);
    let mut tally = BTreeMap::new();
    for number in options.view.map_or(views, |number| number..number + 1) {
        let mut dice = Dice::new(seed ^ u64::from(number) << 32);
        let checked = check_view(&sessions, &mut dice, &mut tally).await;
        match (checked, &options.planted) {
            (Err(error), Some(bug)) if error.root_cause().to_string().starts_with(WRONG_ANSWER) => {
                say!("OK: the planted bug {bug} was noticed with view {number}: {error:#}");
                return Ok(());
            }
            (checked, _) => checked.with_context(|| format!("view {number}"))?,
        }
    }
    for (kind, [queries, matched]) in tally {
        say!("{kind}: the view has answered {matched} of {queries} queries");
    }
    ensure!(options.planted.is_none(), "the planted bug was not noticed");
    say!("OK: seed {seed}");
    Ok(())
}

async fn check_view(
    sessions: &Sessions,
    dice: &mut Dice,
    tally: &mut BTreeMap<&'static str, [u32; 2]>,
) -> Result<()> {
    let (sql, view) = (&sessions.matching, Shape::draw(dice));
    must(
        sql,
        &format!("delete from o; {}", shape::insert_orders(dice, 0)),
    )
    .await?;
    let (kind, index) = match dice.chance(80) {
        true => ("materialized view", ""),
        false => ("view", "create index on v (c0)"),
    };
    let create = format!("create {kind} v as {view}");
    must(sql, &create).await?;
    must(sql, index).await?;
    // An index answers once this node has heard that it is built.
    let explain = format!("explain {view}");
    let is_ready =
        async || Ok::<_, anyhow::Error>(sql.rows(&explain).await?.line().contains("Matched"));
    let ready = async {
        while !is_ready().await? {
            tokio::task::yield_now().await;
        }
        Ok::<_, anyhow::Error>(())
    };
    let ready = tokio::time::timeout(std::time::Duration::from_secs(20), ready).await;
    ready.with_context(|| format!("its own query does not match: {create}"))??;

    let mut uses = 0;
    for number in 1..=QUERIES_PER_VIEW {
        if dice.chance(10) {
            must(sql, &shape::write(dice, number)).await?;
        }
        let query = Query::draw(dice, &view, number);
        let context = || format!("{create};\n{query}");
        compare(sessions, &query).await.with_context(context)?;
        let count = "select uses from mz_internal.mz_view_usage where name = 'v'";
        let is_matched = std::mem::replace(&mut uses, sql.one(count).await?.parse()?) < uses;
        if !is_matched && query.must_match && !sessions.has_bug {
            let plan = sql.rows(&format!("explain {}", query.text)).await?;
            let lines = Vec::from_iter(plan.rows().iter().flatten().flatten().cloned());
            ensure!(
                lines.iter().all(|line| !line.contains("Get public.")),
                "the view has not answered: {}\n{}",
                context(),
                lines.join("\n")
            );
        }
        let [queries, matched] = tally.entry(query.kind).or_default();
        (*queries, *matched) = (*queries + 1, *matched + u32::from(is_matched));
    }
    must(sql, &format!("drop {kind} v")).await
}

async fn compare(sessions: &Sessions, query: &Query) -> Result<()> {
    let answer = async |sql: &Sql| -> Result<Vec<TextRow>> {
        must(sql, &query.before).await?;
        let rows = sql.rows(&query.text).await;
        must(sql, query.after).await?;
        let mut rows = rows.map_err(|of| anyhow!(error_text(&of)))?.rows().to_vec();
        if !query.is_ordered {
            rows.sort_unstable();
        }
        Ok(rows)
    };
    let (found, expected) = (
        answer(&sessions.matching).await?,
        answer(&sessions.reference).await?,
    );
    ensure!(
        found == expected,
        "{WRONG_ANSWER}: the view gives {found:?}, and the tables {expected:?}"
    );
    Ok(())
}

async fn must(sql: &Sql, script: &str) -> Result<()> {
    for statement in script.split(';').filter(|of| !of.trim().is_empty()) {
        let done = sql.run(statement).await;
        done.map_err(|error| anyhow!("{statement}: {}", error_text(&error)))?;
    }
    Ok(())
}
