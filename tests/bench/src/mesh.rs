//! Three nodes beside themselves: asking the leader and asking another gateway, one CLUSTER's
//! trouble and another's reads, many CLUSTERs at rest.

mod isolation;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Sql;
use harness::mesh::Mesh;

use crate::goals::Goals;
use crate::measure::{LOOKUP, load_average, make_keys, median, must, pgbench};
use isolation::isolation;

/// Nothing takes so long when all is well.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// pgbench of PostgreSQL 15.
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin/pgbench")]
    pgbench: PathBuf,
    #[arg(long)]
    dir: Option<PathBuf>,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// The parts to measure; all if not given.
    #[arg(long, value_delimiter = ',', value_parser = ["gateway", "isolation", "idle"])]
    only: Vec<String>,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.rounds > 0 && options.seconds > 0,
        "nothing to measure"
    );
    let dir = match &options.dir {
        Some(dir) => tempfile::tempdir_in(dir)?,
        None => tempfile::tempdir()?,
    };
    let wanted = |part: &str| options.only.is_empty() || options.only.iter().any(|o| o == part);
    let mut goals = Goals::default();
    if wanted("gateway") {
        gateway(options, &dir.path().join("gateway"), &mut goals).await?;
    }
    if wanted("isolation") {
        isolation(options, &dir.path().join("isolation"), &mut goals).await?;
    }
    if wanted("idle") {
        idle(options, &dir.path().join("idle"), &mut goals).await?;
    }
    goals.finish()
}

/// Point SELECTs of a materialized view at its CLUSTER's leader, and at a gateway that neither
/// leads it nor ENV and has no replica of its own to ask.
async fn gateway(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let sql = mesh.sql(0).await?;
    let leader = lone_cluster(&mesh, &sql).await?;
    make_keys(&sql).await?;
    let roles = mesh.roles(0, Some("kvm")).await?;
    ensure!(
        roles.cluster_leader == Some(leader),
        "the cluster's leader has changed"
    );
    let other = (0..mesh.count())
        .map(|place| mesh.id(place))
        .find(|id| *id != leader && *id != roles.env_leader)
        .context("no node without a lead")?;
    let script = dir.join("lookup.sql");
    std::fs::write(&script, LOOKUP)?;
    let at = |id: u64| mesh.place(id).map(|place| mesh.node(place).target());
    let targets = [leader, other].map(|id| at(id).context("an unknown node"));
    let [leading, forwarding] = targets;
    let (leading, forwarding) = (leading?, forwarding?);
    println!(
        "medians of {} rounds of {} s, alternating; ENV is led by node {}",
        options.rounds, options.seconds, roles.env_leader
    );
    println!(
        "| point SELECT of a view | at the CLUSTER's leader (node {leader}) | through node {other} | ratio | goal | load |"
    );
    println!("|---|---|---|---|---|---|");
    let place = mesh.place(other).context("an unknown node")?;
    let ping = format!(
        "select round_trip_seconds * 1000000 from mz_internal.mz_mesh_links where node_id = {leader} and lane = 'peek' and round_trip_seconds is not null"
    );
    let (mut extra_us, mut ping_us) = (0.0, f64::NAN);
    for clients in [1, 64] {
        let mut rates = [vec![], vec![]];
        for _ in 0..options.rounds {
            for (at, target) in [&leading, &forwarding].into_iter().enumerate() {
                rates[at].push(pgbench(
                    &options.pgbench,
                    target,
                    &script,
                    "prepared",
                    clients,
                    options.seconds,
                )?);
            }
        }
        let [a, b] = &mut rates;
        let (a, b) = (median(a), median(b));
        let what = format!("through another gateway, {clients} connections");
        let goal = goals.at_least(&what, b / a, 0.5, "x");
        println!(
            "| {clients} connections, prepared | {a:.0}/s ({:.0} us each) | {b:.0}/s ({:.0} us each) | {:.2}x | {goal} | {} |",
            1e6 * clients as f64 / a,
            1e6 * clients as f64 / b,
            b / a,
            load_average()
        );
        if clients == 1 {
            extra_us = 1e6 / b - 1e6 / a;
            // The median of pings, as that gateway has measured them meanwhile.
            ping_us = wait_for(&mesh.sql(place).await?, &ping).await?.parse()?;
        }
    }
    let goal = goals.at_most(
        "latency of another gateway",
        extra_us / ping_us,
        5.0,
        " pings",
    );
    println!(
        "p50 of the mesh's own ping between them: {ping_us:.0} us; another gateway adds {extra_us:.0} us to a single reader's latency, {:.1} of them (goal {goal})",
        extra_us / ping_us
    );
    Ok(())
}

/// Makes a CLUSTER whose only replica is where its leader is, and has the session use it: that
/// node.
async fn lone_cluster(mesh: &Mesh, sql: &Sql) -> Result<u64> {
    // Who is elected is a matter of chance.
    for number in 0..30 {
        let node = mesh.id(number % mesh.count());
        let name = format!("lone{number}");
        let options = format!("replication factor 1, placement ({node})");
        must(sql, &format!("create cluster {name} ({options})")).await?;
        must(sql, &format!("set cluster = {name}")).await?;
        must(sql, "create materialized view probe as select 1 as one").await?;
        wait_for(sql, "select one from probe").await?;
        let roles = mesh.roles(0, Some("probe")).await?;
        must(sql, "drop materialized view probe").await?;
        if roles.cluster_leader == Some(node) {
            return Ok(node);
        }
        must(sql, &format!("drop cluster {name}")).await?;
    }
    anyhow::bail!("no CLUSTER was led where its replica is")
}

/// CPU and memory of nodes that have nothing to do.
async fn idle(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let sql = mesh.sql(0).await?;
    println!(
        "| CLUSTERs at rest, 3 nodes, each in every group | CPU per node, of a core | goal | resident memory per node |"
    );
    println!("|---|---|---|---|");
    print_idle(&mesh, 1, goals).await?;
    for number in 0..63 {
        must(
            &sql,
            &format!("create cluster idle{number} (replication factor 3)"),
        )
        .await?;
    }
    wait_for_leaders(&sql, 64).await?;
    print_idle(&mesh, 64, goals).await
}

/// The value of a query, once it has one.
async fn wait_for(sql: &Sql, query: &str) -> Result<String> {
    let there = |value: &str| !matches!(value, "" | "NULL");
    Ok(sql.wait_for(query, PATIENCE, there).await?)
}

async fn wait_for_leaders(sql: &Sql, count: usize) -> Result<()> {
    let led = "select count(distinct cluster_id) from mz_internal.mz_cluster_leaders";
    let enough = |led: &str| led.parse::<usize>().is_ok_and(|led| led >= count);
    sql.wait_for(led, PATIENCE, enough).await?;
    Ok(())
}

async fn print_idle(mesh: &Mesh, clusters: usize, goals: &mut Goals) -> Result<()> {
    const REST: Duration = Duration::from_secs(3);
    const WATCHED: Duration = Duration::from_secs(10);
    tokio::time::sleep(REST).await;
    let pids: Vec<u32> = (0..mesh.count())
        .map(|place| mesh.node(place).pid())
        .collect();
    let before = pids
        .iter()
        .map(|pid| cpu_seconds(*pid))
        .collect::<Result<Vec<_>>>()?;
    tokio::time::sleep(WATCHED).await;
    let after = pids
        .iter()
        .map(|pid| cpu_seconds(*pid))
        .collect::<Result<Vec<_>>>()?;
    let used = before.iter().zip(&after);
    let used: Vec<f64> = used
        .map(|(before, after)| (after - before) / WATCHED.as_secs_f64() * 100.0)
        .collect();
    let most = used.iter().copied().fold(0.0, f64::max);
    let goal = goals.at_most("CPU of a node at rest", most, 15.0, " %");
    let cpu: Vec<String> = used.iter().map(|used| format!("{used:.1} %")).collect();
    let memory: Vec<String> = (0..mesh.count())
        .map(|place| {
            format!(
                "{} MiB",
                mesh.node(place).resident_bytes().unwrap_or(0) >> 20
            )
        })
        .collect();
    println!(
        "| {clusters} | {} | {goal} | {} |",
        cpu.join(", "),
        memory.join(", ")
    );
    Ok(())
}

/// CPU seconds that a process has used so far.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Behind the name, which may hold anything: utime and stime are the 14th and 15th field of all.
    let fields = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let field = |at: usize| {
        fields
            .split_whitespace()
            .nth(at)
            .and_then(|f| f.parse::<u64>().ok())
    };
    let ticks = field(11).unwrap_or(0) + field(12).unwrap_or(0);
    Ok(ticks as f64 / TICKS_PER_SECOND)
}
