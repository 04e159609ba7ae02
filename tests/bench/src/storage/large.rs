//! One large table with a primary key and a second index: loaded, read, changed, and read again
//! after `kill -9`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;

use super::rows::{self, SUMS, Sums, hash};
use super::subject::{Phase, Subject, print_header};
use super::{Options, at_least, at_most};
use crate::goals::Goals;
use crate::measure::must;

/// Connections that send point SELECTs. All other phases have one.
const READERS: i64 = 8;
const RANGE_ROWS: i64 = 10_000;
/// A prime above any number of rows: its multiples visit each gap between keys once.
const STRIDE: i64 = 2_654_435_761;
const VIEW: &str = "select * from sums";

pub async fn run(options: &Options, goals: &mut Goals) -> Result<()> {
    let ours = clusterd(options, goals).await?;
    if options.no_postgres {
        return Ok(());
    }
    let subject = Subject::postgres(options, "").await?;
    let theirs = Workload::new(&subject, options).run().await?;
    let point = ours.point.rows_per_second / theirs.point.rows_per_second;
    at_least(
        goals,
        "point SELECT, rate against PostgreSQL",
        point,
        0.7,
        "x",
    );
    let cold = ours.cold_point.rows_per_second / theirs.cold_point.rows_per_second;
    at_least(goals, "the same without the page cache", cold, 0.7, "x");
    let range = theirs.range.rows_per_second / ours.range.rows_per_second;
    at_most(goals, "key range, time against PostgreSQL", range, 1.5, "x");
    Ok(())
}

async fn clusterd(options: &Options, goals: &mut Goals) -> Result<Measurements> {
    let mut subject = Subject::clusterd(options).await?;
    let figures = Workload::new(&subject, options).run().await?;
    let apply = subject.longest_apply_ms()?;
    let killed = Instant::now();
    subject.restart().await?;
    let tag = subject.sql.one("select tag from big where id = 2").await?;
    let first = killed.elapsed().as_secs_f64();
    ensure!(tag == hash(2).to_string(), "a wrong row after kill -9");
    subject
        .phase(
            "GROUP BY view after kill -9",
            figures.sums.check(&subject.sql, VIEW),
        )
        .await?;
    let files = subject.part_files()?;
    println!(
        "- {} parts of {} MB in all",
        files.len(),
        files.iter().sum::<u64>() / 1_000_000
    );
    at_most(
        goals,
        "blocks from disk per point SELECT",
        figures.point.blocks_per_row,
        1.2,
        "",
    );
    at_least(
        goals,
        "ascending INSERT against an empty table",
        figures.ascending,
        0.9,
        "x",
    );
    at_least(
        goals,
        "random INSERT against an empty table",
        figures.random,
        0.7,
        "x",
    );
    at_most(goals, "longest step of apply", apply, 5.0, " ms");
    at_most(goals, "first SELECT after kill -9", first, 5.0, " s");
    Ok(figures)
}

struct Measurements {
    point: Phase,
    cold_point: Phase,
    range: Phase,
    /// Rates of INSERT, as multiples of those with an empty table.
    ascending: f64,
    random: f64,
    sums: Sums,
}

struct Workload<'a> {
    subject: &'a Subject,
    rows: i64,
    time: Duration,
}

impl<'a> Workload<'a> {
    fn new(subject: &'a Subject, options: &Options) -> Workload<'a> {
        Workload {
            subject,
            rows: options.rows(),
            time: Duration::from_secs(options.seconds),
        }
    }

    async fn run(&self) -> Result<Measurements> {
        let Workload { subject, rows, .. } = *self;
        let sql = &subject.sql;
        print_header();
        self.load().await?;
        let mut sums = Sums::of(rows::keys(rows));
        let point = subject
            .phase("point SELECT", self.lookups("id", "id", |id| id))
            .await?;
        subject
            .phase(
                "SELECT by the second index",
                self.lookups("tag", "tag", hash),
            )
            .await?;
        let range = subject
            .phase("ranges of 10,000 keys", self.ranges())
            .await?;
        // Before the view exists, because the empty table has none.
        let ascending = self
            .inserts("ascending", &mut sums, |n| 2 * (rows + n))
            .await?;
        let random = self
            .inserts("random", &mut sums, |n| 2 * (n * STRIDE % rows) + 1)
            .await?;
        let build = async {
            must(sql, &format!("create materialized view sums as {SUMS}")).await?;
            sums.check(sql, VIEW).await
        };
        subject.phase("GROUP BY view built", build).await?;
        subject
            .phase("single UPDATE", self.updates(&mut sums))
            .await?;
        subject
            .phase("duplicate refused", self.duplicates())
            .await?;
        subject
            .phase("UPDATE of 2 %", self.large_update(&mut sums))
            .await?;
        if subject.node().is_some() {
            subject
                .phase("GROUP BY view up to date", sums.check(sql, VIEW))
                .await?;
        }
        subject.empty_page_cache()?;
        let cold_point = subject
            .phase(
                "point SELECT, empty page cache",
                self.lookups("cold", "id", |id| id),
            )
            .await?;
        Ok(Measurements {
            point,
            cold_point,
            range,
            ascending,
            random,
            sums,
        })
    }

    async fn load(&self) -> Result<()> {
        let Workload { subject, rows, .. } = *self;
        let sql = &subject.sql;
        rows::create(sql, "big").await?;
        subject
            .phase("COPY", async {
                Ok(rows::copy(sql, rows::keys(rows)).await?)
            })
            .await?;
        let index = async {
            must(sql, "create index on big (tag)")
                .await
                .map(|()| rows as u64)
        };
        subject.phase("CREATE INDEX", index).await?;
        let settle = async { subject.settle().await.map(|()| rows as u64) };
        subject.phase("merges or checkpoint", settle).await?;
        Ok(())
    }

    /// Counts from 0 for the length of a phase.
    fn steps(&self) -> impl Iterator<Item = i64> {
        let until = Instant::now() + self.time;
        (0..).take_while(move |_| Instant::now() < until)
    }

    /// Random keys of loaded rows for the length of a phase. Each phase has its own seed, so that
    /// it does not find the blocks of another in the cache.
    fn random_keys(&self, seed: &str) -> impl Iterator<Item = i64> {
        let seed = seed
            .bytes()
            .fold(0, |seed, byte| hash(seed ^ i64::from(byte)));
        self.steps().map(move |n| 2 * (hash(seed ^ n) % self.rows))
    }

    async fn lookups(&self, seed: &str, column: &str, value: fn(i64) -> i64) -> Result<u64> {
        let readers = (0..READERS).map(|reader| async move {
            let sql = self.subject.target.connect().await?;
            let query = format!("select id, body from big where {column} = $1");
            let statement = sql.client().prepare(&query).await?;
            let mut done = 0;
            for id in self.random_keys(&format!("{seed} {reader}")) {
                let row = sql.client().query_one(&statement, &[&value(id)]).await?;
                ensure!(row.get::<_, i64>(0) == id, "another row than {id}");
                done += 1;
            }
            Ok(done)
        });
        Ok(try_join_all(readers).await?.iter().sum())
    }

    async fn ranges(&self) -> Result<u64> {
        let client = self.subject.sql.client();
        let statement = client
            .prepare("select * from big where id >= $1 and id < $2")
            .await?;
        let mut done = 0;
        for id in self.random_keys("ranges") {
            let first = id.min(2 * (self.rows - RANGE_ROWS));
            let found = client
                .query(&statement, &[&first, &(first + 2 * RANGE_ROWS)])
                .await?
                .len();
            ensure!(found as i64 == RANGE_ROWS, "{found} rows from key {first}");
            done += found as u64;
        }
        Ok(done)
    }

    /// The rate of lone INSERTs, as a multiple of that with an empty table.
    async fn inserts(&self, order: &str, sums: &mut Sums, key: impl Fn(i64) -> i64) -> Result<f64> {
        let sql = &self.subject.sql;
        let insert = async |table: &str| {
            let mut done = 0;
            for n in self.steps().take(self.rows as usize) {
                done += sql.count(&rows::insert(table, [key(n)])).await?;
            }
            anyhow::Ok(done)
        };
        rows::create(sql, "small").await?;
        must(sql, "create index on small (tag)").await?;
        let what = format!("lone INSERT, {order}");
        let empty = self
            .subject
            .phase(&format!("{what}, empty table"), insert("small"))
            .await?;
        must(sql, "drop table small").await?;
        let large = async {
            let done = insert("big").await?;
            (0..done as i64).for_each(|n| sums.insert(key(n)));
            Ok(done)
        };
        let large = self.subject.phase(&what, large).await?;
        Ok(large.rows_per_second / empty.rows_per_second)
    }

    async fn updates(&self, sums: &mut Sums) -> Result<u64> {
        let client = self.subject.sql.client();
        let statement = client
            .prepare("update big set amount = amount + 1 where id = $1")
            .await?;
        let mut done = 0;
        for id in self.random_keys("updates") {
            done += client.execute(&statement, &[&id]).await?;
            sums.increment(id);
        }
        Ok(done)
    }

    async fn duplicates(&self) -> Result<u64> {
        let mut done = 0;
        for id in self.random_keys("duplicates").take(1000) {
            let state = self.subject.sql.state(&rows::insert("big", [id])).await;
            ensure!(state == "23505", "a second key {id} gives {state}");
            done += 1;
        }
        Ok(done)
    }

    async fn large_update(&self, sums: &mut Sums) -> Result<u64> {
        let rows = self.rows / 50;
        rows::keys(rows).for_each(|id| sums.increment(id));
        let end = 2 * rows;
        let update = format!("update big set amount = amount + 1 where id < {end} and id % 2 = 0");
        Ok(self.subject.sql.count(&update).await?)
    }
}
