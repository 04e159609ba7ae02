//! Small steady work for a long time: nothing may grow with it.
//!
//! Updates, reads, a subscriber, new connections, tables and views that are made and dropped, all
//! at a fixed rate. After a warm-up memory, open files and the disk are compared between the first
//! and the last quarter of the time.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use futures::StreamExt;
use harness::{Launch, Server, Target};
use tokio::task::JoinSet;

use crate::measure::{fill, must};

const ROWS: usize = 1_000;
/// Pauses of those who work.
const UPDATE_EVERY: Duration = Duration::from_millis(50);
const READ_EVERY: Duration = Duration::from_millis(50);
const CONNECT_EVERY: Duration = Duration::from_millis(500);
const MAKE_EVERY: Duration = Duration::from_secs(3);
/// How long a subscriber stays.
const SUBSCRIBE_FOR: Duration = Duration::from_secs(60);
/// A change that a subscriber has not heard of for so long is lost.
const HEARS_WITHIN: Duration = Duration::from_secs(10);
/// Files of the log at steady work, without the two in reserve: docs/operations/sizing.md, "Disk".
const LOG_FILES_MAX: f64 = 6.0;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value_t = 60.0)]
    minutes: f64,
    /// Minutes before anything is compared.
    #[arg(long, default_value_t = 10.0)]
    warm_up: f64,
    /// Growth allowed of memory and disk between the first and the last quarter.
    #[arg(long, default_value_t = 1.05)]
    growth_max: f64,
}

/// What the server occupies.
#[derive(Clone, Copy)]
struct Sample {
    minute: f64,
    resident_mb: f64,
    files: f64,
    /// Without the log, which has a bound of its own.
    disk_mb: f64,
    log_files: f64,
}

/// One of its figures.
type Figure = fn(&Sample) -> f64;

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.minutes > options.warm_up,
        "nothing is left after the warm-up"
    );
    let directory = tempfile::tempdir()?;
    let server = Launch::new(&options.binary, directory.path().join("data"))
        .alone()
        .start()?;
    let sql = server.target().connect().await?;
    must(&sql, "create table t (k int primary key, g int, v bigint)").await?;
    fill(&sql, "t", "x, x % 10, 0", ROWS).await?;
    must(
        &sql,
        "create materialized view sums as select g, sum(v) as s from t group by g",
    )
    .await?;
    let mut work = JoinSet::new();
    work.spawn(update(server.target()));
    work.spawn(read(server.target()));
    work.spawn(connect(server.target()));
    work.spawn(make_and_drop(server.target()));
    work.spawn(listen(server.target()));

    let started = Instant::now();
    let mut samples = vec![];
    println!(
        "| minute | resident MiB | open files | disk without the log, MiB | files of the log |\n|---|---|---|---|---|"
    );
    // Some sixty lines, however long it takes.
    let every = Duration::from_secs_f64(options.minutes);
    while started.elapsed().as_secs_f64() < options.minutes * 60.0 {
        tokio::select! {
            ended = work.join_next() => bail!("a client ended: {:?}", ended.context("no client")?),
            () = tokio::time::sleep(every) => {}
        }
        let sample = look(&server, started)?;
        println!(
            "| {:.1} | {:.0} | {} | {:.1} | {} |",
            sample.minute, sample.resident_mb, sample.files, sample.disk_mb, sample.log_files
        );
        samples.push(sample);
    }
    work.shutdown().await;
    samples.retain(|sample| sample.minute > options.warm_up);
    judge(&samples, options.growth_max)
}

fn judge(samples: &[Sample], growth_max: f64) -> Result<()> {
    ensure!(samples.len() >= 8, "too few samples after the warm-up");
    let quarter = samples.len() / 4;
    let (first, last) = (&samples[..quarter], &samples[samples.len() - quarter..]);
    let mean =
        |samples: &[Sample], of: Figure| samples.iter().map(of).sum::<f64>() / samples.len() as f64;
    let mut grown = vec![];
    let columns: [(&str, Figure); 3] = [
        ("resident memory", |of| of.resident_mb),
        ("open files", |of| of.files),
        ("disk", |of| of.disk_mb),
    ];
    for (what, of) in columns {
        let growth = mean(last, of) / mean(first, of);
        println!("{what}: {growth:.3}x between the first and the last quarter");
        if growth > growth_max {
            grown.push(what);
        }
    }
    let log_files = samples.iter().map(|of| of.log_files).fold(0.0, f64::max);
    println!("files of the log: at most {log_files}, the bound is {LOG_FILES_MAX}");
    ensure!(grown.is_empty(), "growing: {}", grown.join(", "));
    ensure!(log_files <= LOG_FILES_MAX, "the log is beyond its bound");
    Ok(())
}

fn look(server: &Server, started: Instant) -> Result<Sample> {
    let files = std::fs::read_dir(format!("/proc/{}/fd", server.pid()))?.count();
    let metrics = server.metrics()?;
    let log_bytes = disk_bytes(&server.data_dir().join("wal"))?;
    Ok(Sample {
        minute: started.elapsed().as_secs_f64() / 60.0,
        resident_mb: server.resident_bytes().context("resident memory")? as f64 / 1_048_576.0,
        files: files as f64,
        disk_mb: disk_bytes(server.data_dir())?.saturating_sub(log_bytes) as f64 / 1_048_576.0,
        log_files: metrics
            .get("clusterd_wal_segments")
            .copied()
            .context("log files")?,
    })
}

/// What the files below a directory occupy. One that goes meanwhile counts nothing.
fn disk_bytes(dir: &Path) -> Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(of) if of.is_dir() => disk_bytes(&entry.path()).unwrap_or(0),
            Ok(of) => of.blocks() * 512,
            Err(_) => 0,
        };
    }
    Ok(bytes)
}

async fn update(target: Target) -> Result<()> {
    let sql = target.connect().await?;
    for n in 0.. {
        let k = n % ROWS + 1;
        must(&sql, &format!("update t set v = v + 1 where k = {k}")).await?;
        tokio::time::sleep(UPDATE_EVERY).await;
    }
    Ok(())
}

async fn read(target: Target) -> Result<()> {
    let sql = target.connect().await?;
    for n in 0.. {
        sql.one(&format!("select s from sums where g = {}", n % 10))
            .await?;
        tokio::time::sleep(READ_EVERY).await;
    }
    Ok(())
}

async fn connect(target: Target) -> Result<()> {
    loop {
        let sql = target.connect().await?;
        ensure!(sql.one("select count(*) from t").await? == ROWS.to_string());
        drop(sql);
        tokio::time::sleep(CONNECT_EVERY).await;
    }
}

async fn make_and_drop(target: Target) -> Result<()> {
    let sql = target.connect().await?;
    for n in 0.. {
        for statement in [
            "create table {} (k int primary key, v text)",
            "insert into {} select x, repeat('x', 100) from generate_series(1, 1000) x",
            "create materialized view m{} as select length(v) as l, count(*) as n from {} group by 1",
            "create index i{} on {} (v)",
            "select n from m{}",
            "drop table {} cascade",
        ] {
            must(&sql, &statement.replace("{}", &format!("made{n}"))).await?;
        }
        tokio::time::sleep(MAKE_EVERY).await;
    }
    Ok(())
}

async fn listen(target: Target) -> Result<()> {
    loop {
        let sql = target.connect().await?;
        let changes = sql
            .client()
            .copy_out("copy (subscribe sums) to stdout")
            .await?;
        let mut changes = std::pin::pin!(changes);
        let since = Instant::now();
        while since.elapsed() < SUBSCRIBE_FOR {
            let change = tokio::time::timeout(HEARS_WITHIN, changes.next()).await;
            change
                .context("the subscriber hears nothing")?
                .context("the subscription ended")??;
        }
    }
}
