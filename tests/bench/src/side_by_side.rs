//! clusterd beside PostgreSQL 15 in one run, as rows of a Markdown table.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use harness::{Launch, Server, Sql, Target};
use tempfile::TempDir;

use crate::goals::Goals;
use crate::measure::{
    INSERT, LOOKUP, OBJECT, UPSERT, fdatasync_us, fill, load_average, make_keys, median, must,
    percentile, pgbench,
};
use crate::postgres::Postgres;

/// Rows below the GROUP BY view.
const GROUPED_ROWS: usize = 1_000_000;
/// Updates that are timed until they are visible.
const UPDATES: usize = 200;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Where both servers keep their data; must be a disk, not memory.
    #[arg(long)]
    dir: Option<PathBuf>,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of one pgbench run.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// The parts to measure; all if not given.
    #[arg(long, value_delimiter = ',', value_parser = ["select", "insert", "application", "visible"])]
    only: Vec<String>,
}

/// The two servers of a run.
pub struct Pair {
    clusterd: Server,
    postgres: Postgres,
    pub dir: PathBuf,
    pub pgbench: PathBuf,
    pub goals: Goals,
    _temporary: TempDir,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.rounds > 0 && options.seconds > 0,
        "nothing to measure"
    );
    let mut pair = Pair::start(&options.binary, &options.pg_bin, options.dir.as_deref())?;
    println!(
        "medians of {} rounds of {} s, alternating; client and servers share the cores",
        options.rounds, options.seconds
    );
    println!("| what | PostgreSQL 15 | clusterd | ratio | goal | load average | fdatasync p50 |");
    println!("|---|---|---|---|---|---|---|");
    let wanted = |name: &str| options.only.is_empty() || options.only.iter().any(|o| o == name);
    if wanted("select") {
        select(&mut pair, options).await?;
    }
    if wanted("insert") {
        insert(&mut pair, options).await?;
    }
    if wanted("application") {
        application(&mut pair, options).await?;
    }
    if wanted("visible") {
        visible(&mut pair, options).await?;
    }
    pair.goals.finish()
}

impl Pair {
    /// Starts both below `dir`, or else in the system's directory for temporary files.
    pub fn start(binary: &Path, pg_bin: &Path, dir: Option<&Path>) -> Result<Pair> {
        Pair::start_with(binary, pg_bin, dir, "")
    }

    /// The same with further options of PostgreSQL.
    pub fn start_with(
        binary: &Path,
        pg_bin: &Path,
        dir: Option<&Path>,
        more: &str,
    ) -> Result<Pair> {
        let temporary = match dir {
            Some(dir) => tempfile::tempdir_in(dir)?,
            None => tempfile::tempdir()?,
        };
        // PostgreSQL runs as another user and has to reach its directory.
        std::fs::set_permissions(
            temporary.path(),
            std::os::unix::fs::PermissionsExt::from_mode(0o755),
        )?;
        Ok(Pair {
            clusterd: Launch::new(binary, temporary.path().join("clusterd"))
                .alone()
                .start()?,
            postgres: Postgres::start_with(pg_bin, &temporary.path().join("pg"), more)?,
            dir: temporary.path().to_owned(),
            pgbench: pg_bin.join("pgbench"),
            goals: Goals::default(),
            _temporary: temporary,
        })
    }

    pub async fn sessions(&self) -> Result<[Sql; 2]> {
        Ok([
            self.postgres.target().connect().await?,
            self.clusterd.target().connect().await?,
        ])
    }

    /// The sum of clusterd's series with this name.
    pub fn metric_sum(&self, name: &str) -> Result<f64> {
        let series = self.clusterd.metrics()?.into_iter();
        Ok(series
            .filter(|(of, _)| of.starts_with(name))
            .map(|(_, value)| value)
            .sum())
    }

    pub fn clusterd_pid(&self) -> u32 {
        self.clusterd.pid()
    }

    pub fn targets(&self) -> [Target; 2] {
        [self.postgres.target(), self.clusterd.target()]
    }

    /// Alternating runs of one script: the median of each server, the load and the disk while it
    /// ran.
    fn rounds(
        &mut self,
        what: &str,
        script: &Path,
        mode: &str,
        clients: usize,
        goal: Option<f64>,
        options: &Options,
    ) -> Result<()> {
        let mut rates = [Vec::new(), Vec::new()];
        let (mut disk, mut load) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            for (target, rates) in self.targets().iter().zip(&mut rates) {
                disk.push(fdatasync_us(&self.dir)?);
                rates.push(pgbench(
                    &self.pgbench,
                    target,
                    script,
                    mode,
                    clients,
                    options.seconds,
                )?);
                load.push(load_average());
            }
        }
        let [postgres, clusterd] = rates.map(|mut r| median(&mut r));
        let what = format!(
            "{what}, {clients} connection{}, {mode}",
            if clients == 1 { "" } else { "s" }
        );
        let ratio = clusterd / postgres;
        let goal = goal.map(|goal| self.goals.at_least(&what, ratio, goal, "x"));
        let goal = goal.unwrap_or_default();
        println!(
            "| {what} | {postgres:.0}/s | {clusterd:.0}/s | {ratio:.2}x | {goal} | {} | {:.0} us |",
            load.join(" "),
            median(&mut disk)
        );
        Ok(())
    }

    pub fn script(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        std::fs::write(&path, text)?;
        Ok(path)
    }
}

async fn select(pair: &mut Pair, options: &Options) -> Result<()> {
    for sql in pair.sessions().await? {
        make_keys(&sql).await?;
    }
    must(&pair.postgres.target().connect().await?, "vacuum analyze").await?;
    let script = pair.script("select.sql", LOOKUP)?;
    for (mode, clients, goal) in [
        ("simple", 1, Some(0.9)),
        ("simple", 128, Some(1.5)),
        ("prepared", 1, Some(0.9)),
        ("prepared", 128, Some(1.0)),
    ] {
        let what = "SELECT by key of an indexed materialized view of 100k rows";
        pair.rounds(what, &script, mode, clients, goal, options)?;
    }
    Ok(())
}

async fn insert(pair: &mut Pair, options: &Options) -> Result<()> {
    for sql in pair.sessions().await? {
        must(&sql, "create table ins (k bigint, v text)").await?;
    }
    let script = pair.script("insert.sql", INSERT)?;
    for (clients, goal) in [(1, 0.9), (128, 2.0)] {
        let what = "durable single-row INSERT";
        pair.rounds(what, &script, "simple", clients, Some(goal), options)?;
    }
    Ok(())
}

/// What object-relational mappers do, and counters that are made when they are first needed.
async fn application(pair: &mut Pair, options: &Options) -> Result<()> {
    for sql in pair.sessions().await? {
        let customer = "create table customer (id bigint generated by default as identity primary key, name text not null, visits int not null default 0)";
        must(&sql, customer).await?;
        must(
            &sql,
            "create table tally (k int primary key, n bigint not null)",
        )
        .await?;
    }
    let object = pair.script("object.sql", OBJECT)?;
    let upsert = pair.script("upsert.sql", UPSERT)?;
    for (clients, goal) in [(1, None), (64, Some(1.0))] {
        let what = "transaction of BEGIN, SAVEPOINT, INSERT RETURNING, SELECT, RELEASE, COMMIT";
        pair.rounds(what, &object, "simple", clients, goal, options)?;
        let what = "INSERT ... ON CONFLICT DO UPDATE, 100k keys";
        pair.rounds(what, &upsert, "simple", clients, goal, options)?;
    }
    Ok(())
}

/// One changed row of a million until the GROUP BY view shows it: by REFRESH there, at once here.
async fn visible(pair: &mut Pair, options: &Options) -> Result<()> {
    let [postgres, clusterd] = pair.sessions().await?;
    for sql in [&postgres, &clusterd] {
        must(sql, "create table big (id int primary key, g int, v int)").await?;
        fill(sql, "big", "x, x % 1000, x % 777", GROUPED_ROWS).await?;
        must(sql, "create materialized view grouped as select g, count(*) as n, sum(v) as s from big group by g").await?;
        must(sql, "create index grouped_g on grouped (g)").await?;
    }
    must(&postgres, "vacuum analyze").await?;
    let (mut refresh, mut change, mut disk) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..options.rounds {
        disk.push(fdatasync_us(&pair.dir)?);
        for n in 0..3 {
            refresh.push(
                until_visible(
                    &postgres,
                    round * 1000 + n,
                    Some("refresh materialized view grouped"),
                )
                .await?,
            );
        }
        for n in 0..UPDATES {
            change.push(until_visible(&clusterd, round * 1000 + n, None).await?);
        }
    }
    let (theirs, ours) = (median(&mut refresh), median(&mut change));
    let what = "one update of 1M rows until a GROUP BY view shows it";
    let goal = pair.goals.at_least(what, theirs / ours, 50.0, "x");
    println!(
        "| {what} | {:.1} ms (REFRESH) | {:.3} ms (p99 {:.3} ms) | {:.0}x | {goal} | {} | {:.0} us |",
        theirs * 1e3,
        ours * 1e3,
        percentile(&mut change, 99) * 1e3,
        theirs / ours,
        load_average(),
        median(&mut disk)
    );
    Ok(())
}

/// Seconds from sending an update to having read its effect.
async fn until_visible(sql: &Sql, n: usize, between: Option<&str>) -> Result<f64> {
    let id = n * 37 % GROUPED_ROWS + 1;
    let read = format!("select s from grouped where g = {}", id % 1000);
    let before: i64 = sql.one(&read).await?.parse()?;
    let started = Instant::now();
    must(sql, &format!("update big set v = v + 1 where id = {id}")).await?;
    if let Some(statement) = between {
        must(sql, statement).await?;
    }
    let after: i64 = sql.one(&read).await?.parse()?;
    let seconds = started.elapsed().as_secs_f64();
    ensure!(
        after == before + 1,
        "the view shows {after} after one more than {before}"
    );
    Ok(seconds)
}
