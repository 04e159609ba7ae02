//! Views larger than memory.
//!
//! One view at a time is built over a table of each size, updated, read, and dropped. Each phase begins
//! with an empty page cache. Every view has one row for each row of the table, with a payload that hardly
//! compresses, and keeps it twice: in its operator and in its result. All answers are checked.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::{Launch, Server, Sql};

use crate::goals::Goals;
use crate::measure::{evict, median, must};

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// Sizes of the table, separated by commas. 5M rows give a view about 1 GB of state. The data is
    /// below TMPDIR.
    #[arg(long, value_delimiter = ',', default_value = "5000000,50000000")]
    rows: Vec<u64>,
    /// Names of views, separated by commas; all if not given.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    #[arg(long, default_value = "1GB")]
    memory_limit: String,
    /// Also measure the time from a start after SIGKILL until a new write shows.
    #[arg(long)]
    restart: bool,
}

/// Each has the columns `id` and `amount` of `events`.
const VIEWS: [(&str, &str); 6] = [
    (
        "join",
        "select e.id, amount, payload, name from events e join users u on u.id = e.owner",
    ),
    (
        "sum",
        "select id, sum(amount) amount, count(*), payload from events group by id, payload",
    ),
    (
        "distinct",
        "select distinct id, amount, payload from events",
    ),
    (
        "top-k",
        "select distinct on (id) id, amount, payload from events order by id, amount desc",
    ),
    (
        "window",
        "select id, amount, payload, lag(amount) over (partition by owner order by id) from events",
    ),
    (
        "temporal",
        "select id, amount, payload from events where mz_now() < 4000000000000000 + id",
    ),
];
/// A prime. It gives the ids another order than the table has, so that no operator gets sorted input.
const SHUFFLE: u64 = 2_654_435_761;
const EVENTS_PER_USER: u64 = 10;
/// Updates, and lookups, of each view.
const PROBES: u64 = 200;
const GROWTH_MAX: f64 = 1.5;

/// The figures that must not grow with the size.
struct Costs {
    build_us_per_row: f64,
    peak_mb: f64,
}

pub async fn run(options: &Options) -> Result<()> {
    let is_chosen = |(name, _): &&(&str, &str)| {
        options.only.is_empty() || options.only.iter().any(|only| only == name)
    };
    let views: Vec<_> = VIEWS.iter().filter(is_chosen).collect();
    ensure!(
        views.len() >= options.only.len(),
        "--only has an unknown name"
    );
    ensure!(
        options.rows.iter().all(|rows| *rows >= 1000),
        "--rows must be at least 1000"
    );
    println!(
        "| view | rows | build, s | us/row | peak MB | disk MB | written MB | update, ms | lookup, ms | blocks | restart, s |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|");
    let (mut goals, mut by_size) = (Goals::default(), vec![]);
    for &rows in &options.rows {
        let dir = tempfile::tempdir()?;
        let launch = Launch::new(&options.binary, dir.path().join("data"));
        let server = launch
            .args(&["--memory-limit", &options.memory_limit])
            .start()?;
        let mut subject = Subject {
            sql: server.target().connect().await?,
            server,
            rows,
            amount: 0,
        };
        subject.load().await?;
        let mut costs = vec![];
        for view in &views {
            let measured = subject.measure(view, options.restart, &mut goals).await;
            costs.push(measured.with_context(|| {
                format!(
                    "{}; the server printed:\n{}",
                    view.0,
                    subject.server.output_end()
                )
            })?);
        }
        by_size.push(costs);
    }
    if let [small, .., large] = &by_size[..] {
        for (((name, _), small), large) in views.iter().zip(small).zip(large) {
            let time = large.build_us_per_row / small.build_us_per_row;
            goals.at_most(
                &format!("{name}: growth of the time per row"),
                time,
                GROWTH_MAX,
                "x",
            );
            goals.at_most(
                &format!("{name}: growth of memory"),
                large.peak_mb / small.peak_mb,
                GROWTH_MAX,
                "x",
            );
        }
    }
    goals.finish()
}

struct Subject {
    server: Server,
    sql: Sql,
    rows: u64,
    /// The value of the last update. Rows that have had none have 0.
    amount: u64,
}

impl Subject {
    /// `id` is no key of the table, or the optimizer would remove the operators.
    async fn load(&self) -> Result<()> {
        let (rows, users) = (self.rows, self.rows / EVENTS_PER_USER);
        for statement in [
            "create table users (id bigint primary key, name text not null)",
            "create table events (number bigint primary key, id bigint not null, owner bigint not null, amount int not null, payload text not null)",
            &format!("insert into users select x, 'user ' || x from generate_series(1, {users}) x"),
        ] {
            must(&self.sql, statement).await?;
        }
        const ROWS_PER_LOAD: u64 = 5_000_000;
        for first in (1..=rows).step_by(ROWS_PER_LOAD as usize) {
            let last = rows.min(first + ROWS_PER_LOAD - 1);
            let columns = format!(
                "x, x * {SHUFFLE} % {rows}, x * 7919 % {users} + 1, 0, encode(sha512(x::text::bytea), 'base64')"
            );
            must(&self.sql, &format!("insert into events select {columns} from generate_series({first}::bigint, {last}) x")).await?;
        }
        Ok(())
    }

    async fn measure(
        &mut self,
        (name, query): &(&str, &str),
        restart: bool,
        goals: &mut Goals,
    ) -> Result<Costs> {
        evict(self.server.data_dir())?;
        std::fs::write(format!("/proc/{}/clear_refs", self.server.pid()), "5")?;
        let (rows, began, written) = (
            self.rows,
            Instant::now(),
            self.metric("written_bytes_total")?,
        );
        must(&self.sql, &format!("create materialized view v as {query}")).await?;
        self.look_up(1).await?;
        let build = began.elapsed().as_secs_f64();
        let written_mb = (self.metric("written_bytes_total")? - written) / 1e6;
        let (update, lookup, blocks) = self.probe().await?;
        let count = self.sql.one("select count(*) from v").await?;
        ensure!(count == rows.to_string(), "the view has {count} rows");
        let disk_mb = self.metric("disk_bytes")? / 1e6;
        let peak_mb = self.server.peak_bytes().context("no peak of memory")? as f64 / 1e6;
        let build_us_per_row = build * 1e6 / rows as f64;
        goals.at_most(&format!("{name}, {rows} rows: update"), update, 2.0, " ms");
        goals.at_most(&format!("{name}, {rows} rows: lookup"), lookup, 2.0, " ms");
        let mut restarted = String::new();
        if restart {
            let seconds = self.restart().await?;
            goals.at_most(&format!("{name}, {rows} rows: restart"), seconds, 5.0, " s");
            restarted = format!("{seconds:.1}");
        }
        println!(
            "| {name} | {rows} | {build:.1} | {build_us_per_row:.2} | {peak_mb:.0} | {disk_mb:.0} | {written_mb:.0} | {update:.2} | {lookup:.2} | {blocks:.1} | {restarted} |"
        );
        must(&self.sql, "drop materialized view v").await?;
        let began = Instant::now();
        while self.metric("disk_bytes")? > 0.0 {
            ensure!(
                began.elapsed() < Duration::from_secs(120),
                "the files of the dropped view stay"
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(Costs {
            build_us_per_row,
            peak_mb,
        })
    }

    /// The medians in milliseconds of an update until it shows and of a lookup, and the blocks that a
    /// lookup reads from disk.
    async fn probe(&mut self) -> Result<(f64, f64, f64)> {
        let (mut updates, mut lookups, step) = (vec![], vec![], self.rows / PROBES);
        evict(self.server.data_dir())?;
        for probe in 0..PROBES {
            let began = Instant::now();
            self.update(1 + probe * step).await?;
            updates.push(began.elapsed().as_secs_f64() * 1e3);
        }
        evict(self.server.data_dir())?;
        let blocks = self.metric("block_reads_total")?;
        for probe in 0..PROBES {
            let began = Instant::now();
            ensure!(
                self.look_up(2 + probe * step).await? == "0",
                "a row has changed by itself"
            );
            lookups.push(began.elapsed().as_secs_f64() * 1e3);
        }
        let blocks = (self.metric("block_reads_total")? - blocks) / PROBES as f64;
        Ok((median(&mut updates), median(&mut lookups), blocks))
    }

    async fn restart(&mut self) -> Result<f64> {
        self.server.kill9();
        evict(self.server.data_dir())?;
        let began = Instant::now();
        self.server.restart()?;
        self.sql = self.server.target().connect().await?;
        self.update(1).await?;
        Ok(began.elapsed().as_secs_f64())
    }

    /// Changes an event, and reads it from the view.
    async fn update(&mut self, number: u64) -> Result<()> {
        self.amount += 1;
        must(
            &self.sql,
            &format!(
                "update events set amount = {} where number = {number}",
                self.amount
            ),
        )
        .await?;
        let found = self.look_up(number).await?;
        ensure!(
            found == self.amount.to_string(),
            "event {number} has {found}, not {}",
            self.amount
        );
        Ok(())
    }

    async fn look_up(&self, number: u64) -> Result<String> {
        let id = number * SHUFFLE % self.rows;
        Ok(self
            .sql
            .one(&format!("select amount from v where id = {id}"))
            .await?)
    }

    fn metric(&self, name: &str) -> Result<f64> {
        let name = format!("clusterd_view_{name}");
        self.server
            .metrics()?
            .get(&name)
            .copied()
            .with_context(|| format!("no metric {name}"))
    }
}
