//! pgbench's default script and sysbench's `oltp_read_write`, unchanged, beside PostgreSQL 15.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Target;
use harness::mesh::Mesh;
use tokio::net::{TcpListener, TcpStream};

use crate::measure::{fdatasync_us, load_average, median, must};
use crate::side_by_side::Pair;

const LARGE_UNIFORM: &[&str] = &["--table-size=1000000", "--rand-type=uniform"];
const STRICT: &str = "strict serializable";
const READ_COMMITTED: &str = "read committed";

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// Where the servers keep their data; must be a disk, not memory.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Runs of each server, in turns.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of one run.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// The parts to measure; all if not given.
    #[arg(long, value_delimiter = ',', value_parser = ["pgbench", "sysbench", "balancer"])]
    only: Vec<String>,
}

/// The transactions of one run.
pub struct TransactionTotals {
    pub per_second: f64,
    committed: f64,
    pub failed: f64,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.rounds > 0 && options.seconds > 0,
        "nothing to measure"
    );
    let mut pair = Pair::start(&options.binary, &options.pg_bin, options.dir.as_deref())?;
    println!(
        "| what | PostgreSQL 15 | failed | clusterd | failed | ratio | goal | load average | fdatasync p50 |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    let wanted = |name: &str| options.only.is_empty() || options.only.iter().any(|o| o == name);
    if wanted("pgbench") {
        compare_pgbench(&mut pair, options)?;
    }
    if wanted("sysbench") {
        compare_sysbench(&mut pair, options, LARGE_UNIFORM, &[STRICT, READ_COMMITTED]).await?;
        compare_sysbench(&mut pair, options, &[], &[READ_COMMITTED]).await?;
    }
    if wanted("balancer") {
        through_balancer(&mut pair, options).await?;
    }
    pair.goals.finish()
}

fn compare_pgbench(pair: &mut Pair, options: &Options) -> Result<()> {
    let program = pair.pgbench.clone();
    for scale in ["1", "10"] {
        for target in pair.targets() {
            pgbench(&program, &target, &["-i", "-q", "-s", scale])?;
        }
        for clients in ["16", "64"] {
            let what = format!("pgbench, scale {scale}, {clients} clients");
            let (failed, _) = compare(pair, options, &what, |target| {
                run_pgbench(&program, target, clients, options.seconds)
            })?;
            pair.goals.at_most(&what, failed, 0.0, " failed");
        }
    }
    Ok(())
}

async fn compare_sysbench(
    pair: &mut Pair,
    options: &Options,
    table: &[&str],
    levels: &[&str],
) -> Result<()> {
    for target in pair.targets() {
        sysbench(&target, table, &["cleanup"])?;
        sysbench(&target, table, &["prepare"])?;
    }
    let [postgres, clusterd] = pair.sessions().await?;
    must(&postgres, "vacuum analyze").await?;
    let time = format!("--time={}", options.seconds);
    for level in levels {
        must(
            &clusterd,
            &format!("alter database clusterd set clusterd.isolation = '{level}'"),
        )
        .await?;
        let what = format!("{}, {level}", [&["sysbench"], table].concat().join(" "));
        let deadlocks = pair.metric_sum("clusterd_deadlocks_total")?;
        let (failed, percent) = compare(pair, options, &what, |target| {
            let text = sysbench(target, table, &["--threads=16", &time, "run"])?;
            let committed = figure(&text, "transactions:")?;
            Ok(TransactionTotals {
                per_second: committed / figure(&text, "total time:")?,
                committed,
                failed: figure(&text, "ignored errors:")?,
            })
        })?;
        let deadlocks = pair.metric_sum("clusterd_deadlocks_total")? - deadlocks;
        if *level == STRICT {
            pair.goals.at_most(&what, percent, 3.0, " % failed");
        } else {
            pair.goals
                .at_most(&what, failed - deadlocks, 0.0, " failed without a deadlock");
        }
    }
    Ok(())
}

/// Prints a row. Returns the number and the percentage of clusterd's transactions that have failed.
fn compare(
    pair: &mut Pair,
    options: &Options,
    what: &str,
    run: impl Fn(&Target) -> Result<TransactionTotals>,
) -> Result<(f64, f64)> {
    let mut runs = [vec![], vec![]];
    for _ in 0..options.rounds {
        for (target, runs) in pair.targets().iter().zip(&mut runs) {
            runs.push(run(target)?);
        }
    }
    let [theirs, ours] = runs.map(|runs| TransactionTotals {
        per_second: median(&mut runs.iter().map(|run| run.per_second).collect::<Vec<_>>()),
        committed: runs.iter().map(|run| run.committed).sum(),
        failed: runs.iter().map(|run| run.failed).sum(),
    });
    let ratio = ours.per_second / theirs.per_second;
    let goal = pair.goals.at_least(what, ratio, 1.0, "x");
    println!(
        "| {what} | {} | {} | {ratio:.2}x | {goal} | {} | {:.0} us |",
        theirs.cells(),
        ours.cells(),
        load_average(),
        fdatasync_us(&pair.dir)?
    );
    Ok((ours.failed, ours.failed_percent()))
}

impl TransactionTotals {
    fn failed_percent(&self) -> f64 {
        100.0 * self.failed / (self.committed + self.failed)
    }

    fn cells(&self) -> String {
        format!(
            "{:.0}/s | {} ({:.2} %)",
            self.per_second,
            self.failed,
            self.failed_percent()
        )
    }
}

async fn through_balancer(pair: &mut Pair, options: &Options) -> Result<()> {
    let mesh = Mesh::form(&options.binary, &pair.dir.join("mesh"), 3).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let target = Target::clusterd(listener.local_addr()?);
    tokio::spawn(balance(listener, mesh.targets()));
    for scale in ["1", "10"] {
        pgbench(&pair.pgbench, &target, &["-i", "-q", "-s", scale])?;
        for clients in ["16", "64"] {
            let what = format!("pgbench over three nodes, scale {scale}, {clients} clients");
            let counts = run_pgbench(&pair.pgbench, &target, clients, options.seconds)?;
            let goal = pair.goals.at_most(&what, counts.failed, 0.0, " failed");
            println!(
                "| {what} | | | {} | | {goal} | {} | |",
                counts.cells(),
                load_average()
            );
        }
    }
    Ok(())
}

/// Forwards each connection to the next node.
async fn balance(listener: TcpListener, nodes: Vec<Target>) -> Result<()> {
    for node in nodes.iter().cycle() {
        let (mut client, _) = listener.accept().await?;
        let mut server = TcpStream::connect((node.host.as_str(), node.port)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
    }
    Ok(())
}

pub fn run_pgbench(
    program: &Path,
    target: &Target,
    clients: &str,
    seconds: u64,
) -> Result<TransactionTotals> {
    let text = pgbench(
        program,
        target,
        &["-c", clients, "-j", "2", "-T", &seconds.to_string()],
    )?;
    Ok(TransactionTotals {
        per_second: figure(&text, "tps =")?,
        committed: figure(&text, "number of transactions actually processed:")?,
        failed: figure(&text, "number of failed transactions:")?,
    })
}

pub fn pgbench(program: &Path, target: &Target, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(program);
    command.args([
        "-h",
        &target.host,
        "-p",
        &target.port.to_string(),
        "-U",
        &target.user,
    ]);
    output(command.args(arguments).arg(&target.dbname))
}

fn sysbench(target: &Target, table: &[&str], arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("sysbench");
    command
        .args(["oltp_read_write", "--db-driver=pgsql"])
        .args([
            format!("--pgsql-host={}", target.host),
            format!("--pgsql-port={}", target.port),
            format!("--pgsql-user={}", target.user),
            format!("--pgsql-db={}", target.dbname),
        ]);
    output(command.args(table).args(arguments))
}

fn output(command: &mut Command) -> Result<String> {
    // PostgreSQL's default configuration has no TLS.
    let output = command.env("PGSSLMODE", "disable").output();
    let output = output.with_context(|| format!("running {command:?}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{command:?}: {text:.2000}");
    Ok(text)
}

/// The number after `name` at the start of a line.
fn figure(text: &str, name: &str) -> Result<f64> {
    let rest = text.lines().find_map(|line| line.trim().strip_prefix(name));
    let word = rest.and_then(|rest| rest.split_whitespace().next());
    let word = word.with_context(|| format!("no \"{name}\" in\n{text}"))?;
    Ok(word.trim_end_matches('s').parse()?)
}
