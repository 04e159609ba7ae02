//! A metamorphic test: other spellings of the views of `bench views` must have the same rows, and
//! may do at most three times the work.
//!
//! Work is counted in records, so it does not depend on the machine: the rows that all operators
//! have produced, for the build together with those that they keep, and for a few writes.

mod respell;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::{Launch, Sql};

use crate::goals::Goals;
use crate::measure::must;
use crate::views::queries::{self, View};
use crate::views::tables;

const WORK_MAX: f64 = 3.0;
/// More writes would give two quotes the same time, and spellings may break that tie differently.
const WRITES: usize = 6;
/// A write that changes no row of the view takes one or two records. It counts as this many.
const RECORDS_PER_WRITE_MIN: f64 = 4.0;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// Of the largest tables.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1000..))]
    rows: u32,
    /// The names of the views to respell.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
}

/// A materialized view at one time.
struct Observation {
    /// Of its rows, whatever the order of their columns.
    checksum: String,
    produced: f64,
    kept: f64,
}

pub async fn run(options: &Options) -> Result<()> {
    let (views, rows) = (queries::all(), options.rows as usize);
    for name in options
        .only
        .iter()
        .map(String::as_str)
        .chain(views.iter().filter_map(|view| view.same_as))
    {
        ensure!(
            views.iter().any(|view| view.name == name),
            "there is no view {name}"
        );
    }
    let dir = tempfile::tempdir()?;
    let server = Launch::new(&options.binary, dir.path().join("data"))
        .alone()
        .start()?;
    let sql = server.target().connect().await?;
    tables::create(&sql, rows).await?;
    for table in tables::names() {
        must(
            &sql,
            &format!("create view {table}_view as select * from {table}"),
        )
        .await?;
    }
    let mut goals = Goals::default();
    println!(
        "| view | spelling | rows | work of the build | of the writes |\n|---|---|---|---|---|"
    );
    for view in &views {
        if options.only.is_empty() || options.only.iter().any(|name| name == view.name) {
            let by_hand = views
                .iter()
                .filter(|other| other.same_as == Some(view.name));
            let mut spellings = vec![("original", view.query.to_owned())];
            spellings.extend(respell::spellings(view.query)?);
            spellings.extend(by_hand.map(|other| (other.name, other.query.to_owned())));
            compare(&sql, view, rows, &spellings, &mut goals).await?;
        }
    }
    goals.finish()
}

/// Compares the other spellings with the first.
async fn compare(
    sql: &Sql,
    view: &View,
    rows: usize,
    spellings: &[(&str, String)],
    goals: &mut Goals,
) -> Result<()> {
    let names = Vec::from_iter((0..spellings.len()).map(|n| format!("v{n}")));
    for (name, (_, query)) in names.iter().zip(spellings) {
        must(sql, &format!("create materialized view {name} as {query}")).await?;
    }
    let built = observe(sql, &names).await?;
    for write in 1..=WRITES {
        must(sql, &(view.write.statement)(write, rows)).await?;
    }
    let written = observe(sql, &names).await?;
    let build = |n: usize| built[n].produced + built[n].kept;
    let writes = |n: usize| {
        (written[n].produced - built[n].produced).max(RECORDS_PER_WRITE_MIN * WRITES as f64)
    };
    for (n, (kind, query)) in spellings.iter().enumerate().skip(1) {
        let is_equal = [&built, &written]
            .iter()
            .all(|all| all[n].checksum == all[0].checksum);
        goals.holds(&format!("the rows of {} from {query}", view.name), is_equal);
        let (build, writes) = (build(n) / build(0), writes(n) / writes(0));
        goals.at_most(&format!("the build of {query}"), build, WORK_MAX, "x");
        goals.at_most(&format!("the writes to {query}"), writes, WORK_MAX, "x");
        let rows = if is_equal { "equal" } else { "DIFFERENT" };
        println!(
            "| {} | {kind} | {rows} | {build:.1}x | {writes:.1}x |",
            view.name
        );
    }
    must(sql, &format!("drop materialized view {}", names.join(", "))).await?;
    must(
        sql,
        &format!("delete from {} where id > {rows}", view.write.table),
    )
    .await
}

async fn observe(sql: &Sql, names: &[String]) -> Result<Vec<Observation>> {
    let mut all = vec![];
    for name in names {
        let checksum = format!(
            "select coalesce(md5(string_agg(j, '' order by j)), '') \
             from (select to_jsonb({name})::text j from {name}) s"
        );
        let checksum = sql.one(&checksum).await?;
        let records = format!(
            "select sum(rows) || ' ' || sum(arranged_rows) \
             from mz_internal.mz_dataflow_operator_statistics \
             where object_id = (select id from mz_materialized_views where name = '{name}')"
        );
        let records = sql.one(&records).await?;
        let (produced, kept) = records
            .split_once(' ')
            .context("a view without statistics")?;
        all.push(Observation {
            checksum,
            produced: produced.parse()?,
            kept: kept.parse()?,
        });
    }
    Ok(all)
}
