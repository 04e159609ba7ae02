//! Reads and writes of others while a CLUSTER or its node is busy: with ad-hoc joins, and with a
//! view that needs more memory than the node has.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::mesh::Mesh;
use harness::{Sql, Target, sql::error_text};
use tokio::sync::watch;

use crate::goals::Goals;
use crate::measure::{fill, must, percentile};

/// Rows that each row of the join's table meets.
const MATCHES: usize = 1_000;
/// Between two operations of a client.
const PAUSE: Duration = Duration::from_millis(2);
/// How long the ad-hoc joins run, and the longest read of a view meanwhile, p99 in milliseconds.
const JOINS: Duration = Duration::from_secs(24);
const READ_MS_MAX: f64 = 20.0;
/// The view must have been given up for good by then.
const OFF_WITHIN: Duration = Duration::from_secs(300);

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Rows of the table that is joined with itself.
    #[arg(long, default_value_t = 1_000_000)]
    rows: usize,
    /// Of each node.
    #[arg(long, default_value = "2GB")]
    memory_limit: String,
    #[arg(long, default_value_t = 15)]
    seconds: u64,
}

/// 99th percentiles in milliseconds.
struct Seen {
    read: f64,
    write: f64,
}

pub async fn run(options: &Options) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let limit = |launch: harness::Launch| {
        launch
            .env("CLUSTERD_MEMORY_LIMIT", &options.memory_limit)
            .env("CLUSTERD_VIEW_DISK_BYTES", "0")
    };
    let mut mesh = Mesh::form_with(&options.binary, dir.path(), options.nodes, limit).await?;
    let sql = mesh.sql(0).await?;
    for statement in [
        "create table small (k int primary key, v int)",
        "create materialized view looked_up as select k, v from small",
        "create table big (id int primary key, k int, v int)",
    ] {
        must(&sql, statement).await?;
    }
    fill(&sql, "small", "x, 0", MATCHES).await?;
    let groups = (options.rows / MATCHES).max(1);
    fill(&sql, "big", &format!("x, x % {groups}, x"), options.rows).await?;
    let target = mesh.node(mesh.count() - 1).target();
    let time = Duration::from_secs(options.seconds);

    let calm = probe(&target, async |since: Instant| Ok(since.elapsed() >= time)).await?;
    // A replica on each node has one worker: as many programs that only compute.
    let burners = Burners::start(options.nodes)?;
    let beside = probe(&target, async |since: Instant| Ok(since.elapsed() >= time)).await?;
    drop(burners);
    let mut beside_joins = vec![];
    for execution in ["auto", "dataflow"] {
        let joins = tokio::spawn(join_ad_hoc(target.connect().await?, execution));
        let seen = probe(&target, async |since: Instant| Ok(since.elapsed() >= JOINS)).await?;
        joins.await??;
        beside_joins.push((execution, seen));
    }
    must(
        &sql,
        "create materialized view boom as select a.id, b.id as other, a.v + b.v as v from big a join big b on a.k = b.k",
    )
    .await?;
    let careless = probe(&target, async |since: Instant| {
        for place in 0..mesh.count() {
            ensure!(
                mesh.node_mut(place).is_alive(),
                "the node at place {place} has ended"
            );
        }
        ensure!(
            since.elapsed() < OFF_WITHIN,
            "the view is still being built"
        );
        is_off(&sql).await
    })
    .await?;

    println!(
        "| {} nodes, {} each | point read, p99 | write, p99 |\n|---|---|---|",
        options.nodes, options.memory_limit
    );
    for (what, seen) in [
        ("nothing else", &calm),
        ("programs that only compute", &beside),
        ("the careless view", &careless),
    ] {
        println!("| {what} | {:.1} ms | {:.1} ms |", seen.read, seen.write);
    }
    let peaks = (0..mesh.count()).filter_map(|place| mesh.node(place).peak_bytes());
    println!(
        "most memory of a node: {} MiB",
        peaks.max().unwrap_or(0) >> 20
    );
    let mut goals = Goals::default();
    for (execution, seen) in &beside_joins {
        let what = format!(
            "reads beside {} s of ad-hoc joins ({execution})",
            JOINS.as_secs()
        );
        let goal = goals.at_most(&what, seen.read, READ_MS_MAX, " ms");
        println!(
            "{what}: {:.1} ms, {goal}; writes {:.1} ms",
            seen.read, seen.write
        );
    }
    for (what, ratio) in [
        ("reads beside the view", careless.read / beside.read),
        ("writes beside the view", careless.write / beside.write),
    ] {
        println!(
            "{what}: {ratio:.2}x, {}",
            goals.at_most(what, ratio, 2.0, "x")
        );
    }
    goals.finish()
}

/// Runs one join after another until the time is over.
async fn join_ad_hoc(sql: Sql, execution: &str) -> Result<()> {
    must(&sql, &format!("set clusterd.execution = '{execution}'")).await?;
    let began = Instant::now();
    while let Some(left) = JOINS.checked_sub(began.elapsed()) {
        must(
            &sql,
            &format!("set statement_timeout = {}", left.as_millis().max(1)),
        )
        .await?;
        let join = "select count(*), max(a.v + b.v) from big a join big b on a.k = b.k where a.v <> b.v + 1";
        let state = sql.state(join).await;
        ensure!(
            ["00000", "57014"].contains(&state.as_str()),
            "a join ended with {state}"
        );
    }
    Ok(())
}

/// Whether the view is not tried any more.
async fn is_off(sql: &Sql) -> Result<bool> {
    match sql.one("select count(*) from boom where id = 1").await {
        Ok(_) => anyhow::bail!("the view fits: give it more rows or less memory"),
        Err(error) => Ok(error_text(&error).contains("is disabled")),
    }
}

/// Reads a view and changes the table behind it until somebody says that it is enough.
async fn probe(
    target: &Target,
    mut is_over: impl AsyncFnMut(Instant) -> Result<bool>,
) -> Result<Seen> {
    let (reader, writer) = (target.connect().await?, target.connect().await?);
    let stop = watch::Sender::new(false);
    let read = "select v from looked_up where k = ";
    let reads = tokio::spawn(repeat(reader, read, stop.subscribe()));
    let write = "update small set v = v + 1 where k = ";
    let writes = tokio::spawn(repeat(writer, write, stop.subscribe()));
    let since = Instant::now();
    while !is_over(since).await? {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    stop.send_replace(true);
    let (mut reads, mut writes) = (reads.await??, writes.await??);
    Ok(Seen {
        read: percentile(&mut reads, 99),
        write: percentile(&mut writes, 99),
    })
}

/// One statement for one key after another; how many milliseconds each took.
async fn repeat(sql: Sql, statement: &str, stop: watch::Receiver<bool>) -> Result<Vec<f64>> {
    let mut times = vec![];
    while !*stop.borrow() {
        let started = Instant::now();
        must(&sql, &format!("{statement}{}", times.len() % MATCHES + 1)).await?;
        times.push(started.elapsed().as_secs_f64() * 1e3);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(times)
}

/// Programs that only compute; dropping this ends them.
struct Burners(Vec<Child>);

impl Burners {
    fn start(count: usize) -> Result<Burners> {
        let mut burners = Burners(vec![]);
        for _ in 0..count {
            let mut shell = Command::new("sh");
            let shell = shell.args(["-c", "while :; do :; done"]);
            let burner = shell.stdin(Stdio::null()).spawn();
            burners.0.push(burner.context("running sh")?);
        }
        Ok(burners)
    }
}

impl Drop for Burners {
    fn drop(&mut self) {
        for burner in &mut self.0 {
            let _ = burner.kill();
            let _ = burner.wait();
        }
    }
}
