//! Thousands of sockets with five subscriptions each, under a membership policy. Costs are
//! processor time of the node; the clients share its cores.

mod board;
mod notified;
mod pages;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use board::{Deliveries, PAGE, TEAM_USERS, stamp};
use clap::Args;
use harness::mesh::Mesh;
use harness::{Launch, Server, Sql, jwt};
use pages::Pages;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::goals::Goals;
use crate::measure::{median, must};
use crate::postgres::Postgres;
use crate::processor::process_time;

/// Offered deliveries a second: a light load, the goal, and more than either system takes.
const RATES: [usize; 3] = [5_000, 20_000, 100_000];
const WRITES: usize = 3_000;
const IDLE: Duration = Duration::from_secs(10);
const LOOKUPS: usize = 5_000;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    #[arg(long, default_value = "/usr/lib/postgresql/15/bin")]
    pg_bin: PathBuf,
    /// A multiple of 100. For 10,000, the hard limit of open files must be at least 18,000.
    #[arg(long, default_value_t = 10_000)]
    sockets: usize,
    /// Measure only one node, without PostgreSQL and the failover.
    #[arg(long)]
    alone: bool,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(
        options.sockets > 0 && options.sockets.is_multiple_of(100),
        "--sockets must be a multiple of 100"
    );
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;
    let (dir, mut goals) = (tempfile::tempdir()?, Goals::default());
    println!(
        "{} sockets, {} subscriptions\n| what | figure | goal |\n|---|--:|---|",
        options.sockets,
        options.sockets * PAGE.len()
    );
    let server = Launch::new(&options.binary, dir.path().join("alone"))
        .alone()
        .start()?;
    let subject = Subject {
        sql: server.target().connect().await?,
        server,
        users: options.sockets,
        deliveries: Arc::default(),
    };
    subject.measure(&mut goals).await?;
    if !options.alone {
        let postgres = Postgres::start(&options.pg_bin, dir.path())?;
        for (rate, (reached, p99)) in RATES
            .iter()
            .zip(notified::measure(&postgres.target(), options.sockets, &RATES).await?)
        {
            println!(
                "| PostgreSQL, {rate} deliveries offered | {reached:.0}/s, p99 {p99:.1} ms | |"
            );
        }
        drop(postgres);
        failover(options, dir.path(), &mut goals).await?;
    }
    goals.finish()
}

fn report(goals: &mut Goals, what: &str, figure: f64, goal: f64, unit: &str) {
    println!(
        "| {what} | {figure:.2}{unit} | {} |",
        goals.at_most(what, figure, goal, unit)
    );
}

struct Subject {
    server: Server,
    sql: Sql,
    users: usize,
    deliveries: Arc<Deliveries>,
}

impl Subject {
    async fn measure(self, goals: &mut Goals) -> Result<()> {
        let (at, subscriptions) = (self.server.http_addr(), self.users * PAGE.len());
        board::create(&self.sql, self.users).await?;
        report(
            goals,
            "lookup under an equality policy",
            self.policy_cost().await?,
            1.2,
            "x",
        );
        let one = Pages::open(
            pages::connect(at, 0..1).await?,
            &PAGE[4..],
            &self.deliveries,
            &[],
        )
        .await?;
        let alone = self.write_ms().await?;
        one.close().await?;

        let kilobytes = || {
            self.server
                .resident_bytes()
                .map(|bytes| bytes as f64 / 1e3)
                .context("the node's memory")
        };
        let before = kilobytes()?;
        let sockets = pages::connect(at, 0..self.users).await?;
        let connected = kilobytes()?;
        let (pages, start_ms) = self
            .cost_ms(
                subscriptions,
                Pages::open(sockets, &PAGE, &self.deliveries, &[]),
            )
            .await?;
        report(goals, "start", start_ms, 0.3, " ms");
        let ((), idle_ms) = self
            .cost_ms(1, async {
                tokio::time::sleep(IDLE).await;
                Ok(())
            })
            .await?;
        report(
            goals,
            "idle, of a core",
            idle_ms / 10.0 / IDLE.as_secs_f64(),
            10.0,
            " %",
        );
        report(
            goals,
            "memory of a socket",
            (connected - before) / self.users as f64,
            32.0,
            " kB",
        );
        report(
            goals,
            "memory of a subscription",
            (kilobytes()? - connected) / subscriptions as f64,
            2.0,
            " kB",
        );
        report(
            goals,
            &format!("write that concerns one subscription ({alone:.2} ms without the others)"),
            self.write_ms().await? / alone,
            1.5,
            "x",
        );
        report(
            goals,
            "refresh of 20 rows",
            self.refresh_ms().await?,
            0.3,
            " ms",
        );
        for rate in RATES {
            let (reached, p99) = board::load(&self.sql, &self.deliveries, self.users, rate).await?;
            let goal = (rate == RATES[1]).then(|| {
                goals.holds(
                    "all, at most 50 ms",
                    reached >= 0.99 * rate as f64 && p99 <= 50.0,
                )
            });
            println!(
                "| {rate} deliveries offered | {reached:.0}/s, p99 {p99:.1} ms | {} |",
                goal.unwrap_or_default()
            );
        }
        ensure!(
            self.server.metrics()?["clusterd_subscription_dataflows"] == 0.0,
            "a subscription has a dataflow"
        );
        pages.close().await
    }

    /// A write to the note of one user, until it has arrived.
    async fn write_ms(&self) -> Result<f64> {
        let writes = async {
            for _ in 0..WRITES {
                must(
                    &self.sql,
                    &format!("update notes set text = '{}' where usr = 0", stamp()),
                )
                .await?;
                self.deliveries.take(1).await?;
            }
            Ok(())
        };
        Ok(self.cost_ms(WRITES, writes).await?.1)
    }

    /// A new event in each team, for each of its users. It includes a tenth of the write.
    async fn refresh_ms(&self) -> Result<f64> {
        let writes = async {
            for team in 0..self.users / TEAM_USERS {
                must(
                    &self.sql,
                    &format!(
                        "insert into events values ({}, {team}, '{}')",
                        1_000_000_000 + team,
                        stamp()
                    ),
                )
                .await?;
                self.deliveries.take(TEAM_USERS).await?;
            }
            Ok(())
        };
        Ok(self.cost_ms(self.users, writes).await?.1)
    }

    /// The cost of a prepared lookup under a policy, relative to that in an equal table without
    /// one.
    async fn policy_cost(&self) -> Result<f64> {
        for table in ["open", "guarded"] {
            must(&self.sql, &format!("create table {table} (k int primary key, owner int);
                insert into {table} select generate_series(0, {LOOKUPS}), 0; grant select on {table} to app_user")).await?;
        }
        must(&self.sql, "alter table guarded enable row level security; create policy own on guarded using (owner = user_id())").await?;
        let session = self
            .server
            .target()
            .connect_as("app_user", Some(&jwt::token(0)))
            .await?;
        let lookups = async |table: &str| {
            let query = session
                .client()
                .prepare(&format!("select owner from {table} where k = $1"))
                .await?;
            for key in 0..LOOKUPS as i32 {
                session.client().query_one(&query, &[&key]).await?;
            }
            Ok(())
        };
        let mut ratios = vec![];
        for _ in 0..7 {
            ratios.push(
                self.cost_ms(LOOKUPS, lookups("guarded")).await?.1
                    / self.cost_ms(LOOKUPS, lookups("open")).await?.1,
            );
        }
        Ok(median(&mut ratios))
    }

    /// The node's processor time for each of so many operations.
    async fn cost_ms<T>(
        &self,
        operations: usize,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, f64)> {
        let before = process_time(self.server.pid())?;
        let done = work.await?;
        Ok((
            done,
            (process_time(self.server.pid())? - before).as_secs_f64() * 1e3 / operations as f64,
        ))
    }
}

/// All sockets are on one of three nodes, which is killed. They connect to the others at once.
async fn failover(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mut mesh = Mesh::form(&options.binary, dir, 3).await?;
    board::create(&mesh.sql(0).await?, options.sockets).await?;
    let sockets = pages::connect(mesh.node(0).http_addr(), 0..options.sockets).await?;
    let mut pages = Pages::open(
        sockets,
        &PAGE,
        &Arc::default(),
        &[1, 2].map(|place| mesh.node(place).http_addr()),
    )
    .await?;
    let killed = Instant::now();
    mesh.node_mut(0).kill9();
    let resumed = pages.complete().await?;
    report(
        goals,
        &format!("all pages current after kill -9 ({resumed} subscriptions resumed)"),
        killed.elapsed().as_secs_f64(),
        20.0,
        " s",
    );
    Ok(())
}
