//! Large writes through the log: their rate, and the bytes that they cause on the links.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::Sql;
use harness::mesh::Mesh;

use super::testbed::{self, Condition};
use super::{Options, Report};
use crate::measure::{median, must};

const ROW_BYTES: u64 = 250_000;
const MB: u64 = 1_000_000;
/// So many clients keep 8 MB in flight, so that they do not limit the rate.
pub const CLIENTS: usize = 32;
/// On the worst links, the rows of more clients would take minutes.
const BYTES_CLIENTS: usize = 4;
/// Keeps the table in memory, so that no parts are copied beside the log.
const LOG_ONLY: [&str; 2] = ["--tail-bytes", "1GB"];
const POLL_EVERY: Duration = Duration::from_millis(20);

pub async fn rate(options: &Options, condition: Condition, report: &mut Report<'_>) -> Result<()> {
    let mut rates = [vec![], vec![]];
    for _ in 0..options.rounds {
        for (condition, rates) in [condition, Condition::round_trip_ms(0)]
            .iter()
            .zip(&mut rates)
        {
            let dir = options.scratch()?;
            let mesh = testbed::form(options, dir.path(), &LOG_ONLY).await?;
            let leader = testbed::leader(&mesh).await?;
            let load = Load::prepare(&mesh, leader, CLIENTS).await?;
            condition.apply(&mesh, testbed::others(leader)[0]);
            let written = load.write(&mesh, options.bulk_mb, Duration::MAX).await?;
            rates.push(written.megabytes() / written.time.as_secs_f64());
        }
    }
    let [delayed, direct] = rates.map(|mut rates| median(&mut rates));
    let what = format!("{} MB through the log", options.bulk_mb);
    let measured = format!("{delayed:.1} MB/s, without delay {direct:.1} MB/s");
    report.ratio_at_least(&what, &measured, delayed / direct, 0.7);
    Ok(())
}

pub async fn bytes(options: &Options, condition: Condition, report: &mut Report<'_>) -> Result<()> {
    let dir = options.scratch()?;
    let mesh = testbed::form(options, dir.path(), &LOG_ONLY).await?;
    let leader = testbed::leader(&mesh).await?;
    let followers = testbed::others(leader);
    let load = Load::prepare(&mesh, leader, BYTES_CLIENTS).await?;
    condition.apply(&mesh, followers[0]);
    let sent_to = |to| -> u64 {
        let senders = testbed::others(to).into_iter();
        senders
            .map(|from| mesh.relay().traffic(from, to).sent_bytes)
            .sum()
    };
    let before = followers.map(sent_to);
    let written = load.write(&mesh, options.bulk_mb, options.time()).await?;
    for follower in followers {
        written.wait_at(&mesh, follower).await?;
    }
    let after = followers.map(sent_to);
    let most = (after[0] - before[0]).max(after[1] - before[1]) as f64 / MB as f64;
    let rate = written.megabytes() / written.time.as_secs_f64();
    let measured = format!(
        "{most:.1} MB for {:.1} MB at {rate:.2} MB/s",
        written.megabytes()
    );
    report.ratio_at_most(
        "bytes sent to a follower",
        &measured,
        most / written.megabytes(),
        1.3,
    );
    Ok(())
}

/// Sessions at one node that write rows which cannot be compressed.
pub struct Load {
    place: usize,
    sessions: Vec<Sql>,
}

pub struct Written {
    rows: u64,
    time: Duration,
}

impl Load {
    pub async fn prepare(mesh: &Mesh, place: usize, clients: usize) -> Result<Load> {
        let sessions = try_join_all((0..clients).map(|_| mesh.sql(place))).await?;
        must(
            &sessions[0],
            "create table bulk (k bigint primary key, v bytea)",
        )
        .await?;
        Ok(Load { place, sessions })
    }

    /// Writes so many megabytes, but begins no row after `time_max`.
    pub async fn write(self, mesh: &Mesh, megabytes: u64, time_max: Duration) -> Result<Written> {
        let mut data = vec![0_u8; (megabytes * MB) as usize];
        rand::fill(&mut data[..]);
        let logged = || {
            let bytes = mesh.metric(self.place, "clusterd_wal_written_bytes_total");
            bytes.context("the node does not report the size of its log")
        };
        let clients = || self.sessions.iter().map(Sql::client);
        let inserts = clients().map(|client| client.prepare("insert into bulk values ($1, $2)"));
        let inserts = try_join_all(inserts).await?;
        let (logged_before, next, began) = (logged()?, Cell::new(0), Instant::now());
        try_join_all(clients().zip(&inserts).map(async |(client, insert)| {
            while began.elapsed() < time_max
                && let Some(value) = data.chunks(ROW_BYTES as usize).nth(next.get())
            {
                let key = next.replace(next.get() + 1) as i64;
                client.execute(insert, &[&key, &value]).await?;
            }
            anyhow::Ok(())
        }))
        .await?;
        let (rows, time) = (next.get() as u64, began.elapsed());
        // The followers can commit the last rows before this node has written them.
        let surely_logged = rows.saturating_sub(self.sessions.len() as u64) * ROW_BYTES;
        ensure!(
            logged()? - logged_before >= surely_logged as f64,
            "the rows have bypassed the log"
        );
        Ok(Written { rows, time })
    }
}

impl Written {
    pub fn megabytes(&self) -> f64 {
        (self.rows * ROW_BYTES) as f64 / MB as f64
    }

    /// Waits until a node shows all rows. It may refuse sessions and queries while it is behind.
    pub async fn wait_at(&self, mesh: &Mesh, place: usize) -> Result<()> {
        loop {
            if let Ok(sql) = mesh.sql(place).await
                && let Ok(count) = sql.one("select count(*) from bulk").await
            {
                let rows = self.rows;
                ensure!(
                    count == rows.to_string(),
                    "a node has {count} of {rows} rows"
                );
                return Ok(());
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}
