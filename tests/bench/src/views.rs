//! Whether an update of a materialized view costs what it changes.
//!
//! Each view is built alone, over some rows and over ten times as many. Then one row at a time is
//! written and the view is read. The figure is the processor time of the compute threads for that
//! pair: the commit itself would hide small costs. A write changes a few rows of the view at any
//! size, so the ideal growth is 1.

mod cost;
pub mod many;
pub mod queries;
pub mod tables;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use harness::{Launch, Sql};

use crate::goals::Goals;
use crate::measure::{load_average, must};
use cost::Meter;
use queries::View;

/// How many times as much an update may cost with ten times the rows, or among many views.
const GROWTH_MAX: f64 = 2.0;
/// The writes refer to customers and products that smaller tables lack.
const ROWS_MIN: usize = 1000;
/// What `--only` calls the case of many views.
const MANY: &str = "many";

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// Of the largest tables, at the smaller size.
    #[arg(long, default_value_t = 100_000)]
    rows: usize,
    /// The names of the views to measure; `many` is the case of many views.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// In the case of many views.
    #[arg(long, default_value_t = 1000)]
    views: usize,
    /// Updates of each view at each size; fewer if they take longer than a second in all.
    #[arg(long, default_value_t = 50)]
    updates: usize,
    /// Seconds that a view may take to be built, or for one update.
    #[arg(long, default_value_t = 60)]
    timeout: u64,
}

impl Options {
    fn selects(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == name)
    }
}

/// The tables at one size, in a schema of their own.
struct Size {
    sql: Sql,
    rows: usize,
}

/// What a view costs at one size.
struct Figures {
    update_ms: f64,
    build: Duration,
    /// The time of the same query, asked once, unless it was cancelled after half the build's time.
    once: Option<Duration>,
    /// By the server's own account.
    bytes: f64,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rows >= ROWS_MIN, "at least {ROWS_MIN} rows");
    let mut views = queries::all();
    for name in &options.only {
        let is_known = name == MANY || views.iter().any(|view| view.name == name);
        ensure!(is_known, "there is no view {name}");
    }
    views.retain(|view| options.selects(view.name));
    let dir = tempfile::tempdir()?;
    let server = Launch::new(&options.binary, dir.path().join("data"))
        .alone()
        .start()?;
    let meter = Meter::new(server.pid(), options.updates);
    let mut goals = Goals::default();
    if !views.is_empty() {
        let mut sizes = Vec::new();
        for rows in [options.rows, 10 * options.rows] {
            let sql = server.target().connect().await?;
            tables::create(&sql, rows).await?;
            sizes.push(Size { sql, rows });
        }
        let (small, large) = (sizes[0].rows, sizes[1].rows);
        println!(
            "| view | write | update at {small} rows | at {large} | growth | goal \
             | build at {small} | at {large} | asked once | memory at {small} | at {large} | load average |"
        );
        println!("|---|---|---|---|---|---|---|---|---|---|---|---|");
        for view in &views {
            let cells = compare(view, &sizes, &meter, options, &mut goals).await?;
            let (name, write, load) = (view.name, view.write.name, load_average());
            println!("| {name} | {write} | {cells} | {load} |");
        }
        println!();
    }
    if options.selects(MANY) {
        let sql = server.target().connect().await?;
        many::run(&sql, &meter, options.views, &mut goals).await?;
        many::run_readers(&sql, &meter).await?;
    }
    goals.finish()
}

/// The cells with the figures of a view. One that is refused or too slow misses its goal.
async fn compare(
    view: &View,
    sizes: &[Size],
    meter: &Meter,
    options: &Options,
    goals: &mut Goals,
) -> Result<String> {
    let mut figures = Vec::new();
    for size in sizes {
        let limit = format!("set statement_timeout = '{}s'", options.timeout);
        must(&size.sql, &limit).await?;
        let measured = measure(view, size, meter).await;
        must(&size.sql, "reset statement_timeout").await?;
        remove(view, size, meter).await?;
        match measured {
            Ok(measured) => figures.push(measured),
            Err(error) => {
                let goal = goals.at_most(view.name, f64::NAN, GROWTH_MAX, "x");
                let error = error.to_string().replace(['|', '\n'], " ");
                let rows = size.rows;
                return Ok(format!("at {rows} rows: {error} | | | {goal} | | | | |"));
            }
        }
    }
    let (small, large) = (&figures[0], &figures[1]);
    let growth = large.update_ms / small.update_ms;
    let goal = if view.changes_grow {
        "none: ten times as many rows change".to_owned()
    } else {
        goals.at_most(view.name, growth, GROWTH_MAX, "x")
    };
    let once = large.once.map_or("over half the build".to_owned(), |once| {
        format!("{:.2} s", once.as_secs_f64())
    });
    Ok(format!(
        "{:.2} ms | {:.2} ms | {growth:.1}x | {goal} | {:.2} s | {:.2} s | {once} | {:.1} MB | {:.1} MB",
        small.update_ms,
        large.update_ms,
        small.build.as_secs_f64(),
        large.build.as_secs_f64(),
        small.bytes / 1e6,
        large.bytes / 1e6,
    ))
}

async fn measure(view: &View, size: &Size, meter: &Meter) -> Result<Figures> {
    let Size { sql, rows } = size;
    for (n, key) in view.indexes.iter().enumerate() {
        cost::run(sql, &format!("create index index_{n} on {key}")).await?;
    }
    meter.wait_until_idle().await?;
    let read = "select 1 from v limit 1";
    let started = Instant::now();
    let create = format!("create materialized view v as {}", view.query);
    cost::run(sql, &create).await?;
    cost::run(sql, read).await?;
    let build = started.elapsed();
    let write = |n| (view.write.statement)(n, *rows);
    let update_ms = meter.update_ms(sql, &write, read).await?;
    let bytes = "select coalesce(sum(bytes), 0) from mz_internal.mz_hydration_statuses";
    Ok(Figures {
        update_ms,
        build,
        once: ask_once(view, sql, build / 2).await?,
        bytes: sql.one(bytes).await?.parse()?,
    })
}

/// The time that the query takes without sending its rows, unless that is more than `limit`.
async fn ask_once(view: &View, sql: &Sql, limit: Duration) -> Result<Option<Duration>> {
    must(
        sql,
        &format!("set statement_timeout = {}", limit.as_millis().max(50)),
    )
    .await?;
    let started = Instant::now();
    let answer = sql.run(&format!("explain analyze {}", view.query)).await;
    let elapsed = started.elapsed();
    must(sql, "reset statement_timeout").await?;
    match answer {
        Ok(()) => Ok(Some(elapsed)),
        Err(error) if harness::sql::sqlstate(&error) == "57014" => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Removes what [`measure`] has added, however far it got.
async fn remove(view: &View, size: &Size, meter: &Meter) -> Result<()> {
    let Size { sql, rows } = size;
    must(sql, "drop materialized view if exists v").await?;
    for n in 0..view.indexes.len() {
        must(sql, &format!("drop index if exists index_{n}")).await?;
    }
    let table = view.write.table;
    must(sql, &format!("delete from {table} where id > {rows}")).await?;
    meter.wait_until_idle().await
}
