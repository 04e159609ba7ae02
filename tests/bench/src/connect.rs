//! A source beside what PostgreSQL itself has for the purpose: `pg_dump | psql` for the first copy,
//! and a logical subscriber for changes. Then the way back (`connect/sink.rs`).

mod pgbench;
mod sink;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::{Launch, Server, Sql, Target};

use crate::goals::Goals;
use crate::measure::{fdatasync_us, fill, load_average, median, must, percentile};
use crate::postgres::Postgres;

/// Nothing takes so long when all is well.
const PATIENCE: Duration = Duration::from_secs(600);
pub const SOURCE: &str =
    "create source s from postgres connection pg (publication 'p') for all tables";
const STATUS: &str = "select status from mz_internal.mz_source_statuses where name = 's'";
/// The number of the last transaction. Each one writes it.
const LAST: &str = "select n from last where id = 1";

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Rows of the table.
    #[arg(long, default_value_t = 1_000_000)]
    rows: usize,
    /// Transactions that each side has to catch up with in a round. Each updates ten rows and a
    /// counter.
    #[arg(long, default_value_t = 20_000)]
    transactions: usize,
    /// Commits whose way into a view is timed.
    #[arg(long, default_value_t = 2_000)]
    commits: usize,
    /// Instead of all that: TPC-B upstream for so many seconds, with three joined views here.
    #[arg(long)]
    pgbench_seconds: Option<u64>,
}

/// The upstream server and the two that follow it.
struct Servers {
    node: Server,
    targets: [Target; 2],
    upstream: Sql,
    subscriber: Sql,
    clusterd: Sql,
}

pub async fn run(options: &Options) -> Result<()> {
    let Options {
        rounds,
        rows,
        transactions,
        commits,
        ..
    } = *options;
    ensure!(
        rounds > 0 && rows > 10 && transactions > 0 && commits > 0,
        "nothing to measure"
    );
    let dir = tempfile::tempdir()?;
    // PostgreSQL runs as another user and has to reach its directory.
    std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o755))?;
    let logical = "-c wal_level=logical -c wal_sender_timeout=0";
    let first = Postgres::start_with(&options.pg_bin, &dir.path().join("upstream"), logical)?;
    let second = Postgres::start(&options.pg_bin, &dir.path().join("subscriber"))?;
    let node = Launch::new(&options.binary, dir.path().join("clusterd"))
        .alone()
        .start()?;
    let servers = Servers {
        targets: [first.target(), second.target()],
        upstream: first.target().connect().await?,
        subscriber: second.target().connect().await?,
        clusterd: node.target().connect().await?,
        node,
    };
    create_connection(&servers.clusterd, &servers.targets[0]).await?;
    if let Some(seconds) = options.pgbench_seconds {
        return pgbench::run(&servers, &options.pg_bin, seconds).await;
    }
    servers.set_up(rows).await?;
    let mut goals = Goals::default();
    println!("medians of {rounds} rounds, alternating; all servers share the cores");
    println!("| what | PostgreSQL 15 | clusterd | ratio | goal |\n|---|---|---|---|---|");

    let [dump, source] = servers.copy(options).await?;
    let goal = goals.at_least("first copy", dump / source, 1.0, "x");
    println!(
        "| first copy of {rows} rows | {dump:.2} s | {source:.2} s | {:.2}x | {goal} |",
        dump / source
    );

    let [subscriber, source] = servers.catch_up(options).await?;
    let goal = goals.at_least("changes", source / subscriber, 1.0, "x");
    println!(
        "| changed rows a second | {subscriber:.0} | {source:.0} | {:.2}x | {goal} |",
        source / subscriber
    );

    let mut times = servers.delays(commits).await?;
    for (percent, ratio_max) in [(50, 1.0), (99, 3.0)] {
        let [commit, delay] = times.each_mut().map(|times| percentile(times, percent));
        let what = format!("p{percent} of a commit upstream, and from there into a view");
        let goal = goals.at_most(&what, delay / commit, ratio_max, "x");
        println!(
            "| {what} | {commit:.2} ms | {delay:.2} ms | {:.2}x | {goal} |",
            delay / commit
        );
    }
    sink::measure(&servers, options, dir.path(), &mut goals).await?;
    println!(
        "load average {}, fdatasync p50 {:.0} us",
        load_average(),
        fdatasync_us(dir.path())?
    );
    goals.finish()
}

impl Servers {
    async fn set_up(&self, rows: usize) -> Result<()> {
        let tables = "create table big (id int primary key, a int, b numeric(10, 2), t timestamptz, v text);
            create table last (id int primary key, n int); insert into last values (1, 0); create publication p for all tables";
        must(&self.upstream, tables).await?;
        fill(
            &self.upstream,
            "big",
            "x, x % 1000, x / 100.0, now(), md5(x::text)",
            rows,
        )
        .await?;
        must(&self.upstream, "vacuum analyze").await
    }

    /// Seconds of `pg_dump | psql` and of a source. Both have the tables afterwards.
    async fn copy(&self, options: &Options) -> Result<[f64; 2]> {
        let mut times = [vec![], vec![]];
        for _ in 0..options.rounds {
            must(&self.subscriber, "drop table if exists big, last").await?;
            must(&self.clusterd, "drop source if exists s cascade").await?;
            let began = Instant::now();
            dump(&options.pg_bin, &self.targets)?;
            times[0].push(began.elapsed().as_secs_f64());
            let began = Instant::now();
            must(&self.clusterd, SOURCE).await?;
            self.clusterd
                .wait_for(STATUS, PATIENCE, |status| status == "running")
                .await?;
            times[1].push(began.elapsed().as_secs_f64());
        }
        self.compare().await?;
        Ok(times.map(|mut times| median(&mut times)))
    }

    /// Rows a second with which the subscriber and the source apply what has piled up.
    async fn catch_up(&self, options: &Options) -> Result<[f64; 2]> {
        let Options {
            rows, transactions, ..
        } = *options;
        let port = self.targets[0].port;
        let subscribe = format!(
            "create subscription s connection 'host=127.0.0.1 port={port} user=clusterd dbname=postgres' publication p with (copy_data = false, enabled = false)"
        );
        must(&self.subscriber, &subscribe).await?;
        let changes = format!(
            "do $$ declare first int; begin for i in 1..{transactions} loop first := i::bigint * 7919 % ({rows} - 10) + 1;
               update big set a = a + 1 where id >= first and id < first + 10; update last set n = n + 1; commit; end loop; end $$"
        );
        let mut rates = [vec![], vec![]];
        for round in 0..options.rounds {
            ensure!(self.node.pause(), "clusterd does not stand still");
            must(&self.upstream, "set synchronous_commit = off").await?;
            must(&self.upstream, &changes).await?;
            must(&self.upstream, "reset synchronous_commit").await?;
            must(&self.upstream, "checkpoint").await?;
            let (before, after) = (round * transactions, (round + 1) * transactions);
            must(&self.subscriber, "alter subscription s enable").await?;
            rates[0].push(rate(&self.subscriber, before, after).await?);
            must(&self.subscriber, "alter subscription s disable").await?;
            self.node.resume();
            rates[1].push(rate(&self.clusterd, before, after).await?);
        }
        self.compare().await?;
        Ok(rates.map(|mut rates| median(&mut rates)))
    }

    /// Milliseconds of each commit upstream, and from its end until a view shows it.
    async fn delays(&self, commits: usize) -> Result<[Vec<f64>; 2]> {
        let view = "create materialized view m as select a, count(*) as c, sum(b) as b from big group by a";
        must(&self.clusterd, view).await?;
        must(&self.clusterd, "select count(*) from m").await?;
        let mut times = [vec![], vec![]];
        for number in 1..=commits {
            let began = Instant::now();
            must(
                &self.upstream,
                &format!("insert into big (id, a) values (-{number}, -1)"),
            )
            .await?;
            times[0].push(began.elapsed().as_secs_f64() * 1e3);
            let began = Instant::now();
            while self
                .clusterd
                .rows("select c from m where a = -1")
                .await?
                .line()
                != number.to_string()
            {
                ensure!(began.elapsed() < PATIENCE, "a commit does not arrive");
            }
            times[1].push(began.elapsed().as_secs_f64() * 1e3);
        }
        Ok(times)
    }

    /// A figure counts only if the work was done.
    async fn compare(&self) -> Result<()> {
        let sums = "select count(*), sum(a), sum(b) from big";
        let expected = self.upstream.rows(sums).await?.line();
        for sql in [&self.subscriber, &self.clusterd] {
            let found = sql.rows(sums).await?.line();
            ensure!(
                found == expected,
                "a copy has {found}, upstream has {expected}"
            );
        }
        Ok(())
    }
}

/// Rows a second from the first transaction that a server shows to the last one: a subscriber takes
/// seconds to start.
async fn rate(sql: &Sql, before: usize, after: usize) -> Result<f64> {
    let has_more = |than: usize| move |n: &str| n.parse().is_ok_and(|n: usize| n > than);
    let first: usize = sql
        .wait_for(LAST, PATIENCE, has_more(before))
        .await?
        .parse()?;
    let began = Instant::now();
    ensure!(first < after, "too few transactions to measure");
    sql.wait_for(LAST, PATIENCE, has_more(after - 1)).await?;
    Ok((after - first) as f64 * 11.0 / began.elapsed().as_secs_f64())
}

/// The connection that [`SOURCE`] uses.
pub async fn create_connection(clusterd: &Sql, upstream: &Target) -> Result<()> {
    let port = upstream.port;
    let connection = format!(
        "create connection pg to postgres (host '127.0.0.1', port {port}, user 'clusterd', database 'postgres')"
    );
    must(clusterd, &connection).await
}

/// `pg_dump | psql` from the first server into the second.
pub fn dump(pg_bin: &Path, targets: &[Target; 2]) -> Result<()> {
    let [mut from, mut to] =
        [("pg_dump", &targets[0]), ("psql", &targets[1])].map(|(program, target)| {
            let mut command = Command::new(pg_bin.join(program));
            command.args([
                "-h",
                &target.host,
                "-p",
                &target.port.to_string(),
                "-U",
                &target.user,
                "-d",
                &target.dbname,
            ]);
            command
        });
    let mut from = from
        .arg("--no-publications")
        .stdout(Stdio::piped())
        .spawn()?;
    let text = from.stdout.take().context("the output of pg_dump")?;
    let to = to
        .args(["-qX", "-v", "ON_ERROR_STOP=1"])
        .stdin(text)
        .stdout(Stdio::null());
    let (loaded, dumped) = (to.status()?, from.wait()?);
    ensure!(
        loaded.success() && dumped.success(),
        "pg_dump: {dumped}, psql: {loaded}"
    );
    Ok(())
}
