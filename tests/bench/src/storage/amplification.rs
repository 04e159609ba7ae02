//! Bytes written per byte inserted: the log, snapshots, flushes and merges together.

use anyhow::{Context, Result};

use super::rows::{self, ROW_BYTES, SUMS, Sums, hash};
use super::subject::{PART_BYTES_WRITTEN, Subject, print_header};
use super::{Options, at_most};
use crate::goals::Goals;

/// Few enough to go through the log.
const BATCH_ROWS: i64 = 1000;

pub async fn run(options: &Options, goals: &mut Goals) -> Result<()> {
    let subject = Subject::clusterd(options).await?;
    let (sql, rows) = (&subject.sql, options.rows());
    rows::create(sql, "big").await?;
    let before = written_bytes(&subject)?;
    let insert = async {
        for first in (0..rows).step_by(BATCH_ROWS as usize) {
            let ids = (first..rows.min(first + BATCH_ROWS)).map(hash);
            sql.run(&rows::insert("big", ids)).await?;
        }
        Ok(rows as u64)
    };
    print_header();
    subject.phase("batched INSERT, random", insert).await?;
    subject
        .phase("merges", async {
            subject.settle().await.map(|()| rows as u64)
        })
        .await?;
    let written = written_bytes(&subject)? - before;
    let parts = subject.metric(PART_BYTES_WRITTEN)?;
    println!(
        "- {:.0} MB written, {:.0} MB of them to parts",
        written / 1e6,
        parts / 1e6
    );
    at_most(
        goals,
        "bytes written per byte inserted",
        written / (rows * ROW_BYTES) as f64,
        9.0,
        "",
    );
    at_most(
        goals,
        "longest step of apply with random keys",
        subject.longest_apply_ms()?,
        5.0,
        " ms",
    );
    goals.holds("a file system that counts writes", written > 0.0);
    Sums::of((0..rows).map(hash)).check(sql, SUMS).await?;
    Ok(())
}

fn written_bytes(subject: &Subject) -> Result<f64> {
    let pid = subject.node().context("not clusterd")?.pid();
    let io = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
    let bytes = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(bytes.context("no write_bytes")?.parse()?)
}
