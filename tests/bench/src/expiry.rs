//! A webhook with a TTL takes rows for a long time. Its rows, the node's memory and its files must
//! level off: the last third of the run may need little more than each of the others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Launch;
use harness::server::http_request;

use crate::goals::Goals;
use crate::measure::must;

const REQUESTS_PER_SECOND: u32 = 10;
const GROWTH_MAX: f64 = 1.25;

#[derive(Args)]
pub struct Options {
    #[arg(long, default_value = "target/dist/clusterd")]
    binary: PathBuf,
    /// The TTL is a tenth of it.
    #[arg(long, default_value_t = 30)]
    minutes: u32,
    /// Each has about 500 random bytes.
    #[arg(long, default_value_t = 1000)]
    rows_per_second: u32,
}

pub async fn run(options: &Options) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let node = Launch::new(&options.binary, dir.path().join("node"))
        .alone()
        .start()?;
    let sql = node.target().connect().await?;
    must(
        &sql,
        &format!(
            "create source events from webhook body format json array include timestamp as at
        deduplicate by header 'id' with (ttl = '{} s', ttl_column = 'at')",
            6 * options.minutes
        ),
    )
    .await?;
    must(
        &sql,
        "create materialized view total as select count(*) from events",
    )
    .await?;
    let (mut ticks, mut peaks) = (
        tokio::time::interval(Duration::from_secs(1) / REQUESTS_PER_SECOND),
        [[0.0_f64; 3]; 3],
    );
    for of_third in &mut peaks {
        for _ in 0..20 * options.minutes {
            for _ in 0..REQUESTS_PER_SECOND {
                ticks.tick().await;
                let row =
                    |_| String::from_iter((0..16).map(|_| format!("{:x}", rand::random::<u128>())));
                let body = serde_json::to_string(&Vec::from_iter(
                    (0..options.rows_per_second / REQUESTS_PER_SECOND).map(row),
                ))?;
                let request = format!(
                    "POST /api/webhook/clusterd/public/events HTTP/1.0\r\nid: {}\r\ncontent-length: {}\r\n\r\n{body}",
                    rand::random::<u128>(),
                    body.len()
                );
                let (status, answer) = http_request(node.http_addr(), &request)?;
                ensure!(status == 200, "the webhook answers {status}: {answer}");
            }
            let now = [
                sql.one("table total").await?.parse()?,
                node.resident_bytes().context("the node's memory")? as f64 / 1e6,
                bytes_below(dir.path()) as f64 / 1e6,
            ];
            of_third
                .iter_mut()
                .zip(now)
                .for_each(|(peak, now)| *peak = peak.max(now));
        }
    }
    let mut goals = Goals::default();
    println!("| peak | first third | second | last | growth |\n|---|--:|--:|--:|---|");
    for (place, what) in ["rows", "memory, MB", "files, MB"].into_iter().enumerate() {
        let [first, second, last] = peaks.map(|of_third| of_third[place]);
        println!(
            "| {what} | {first:.0} | {second:.0} | {last:.0} | {} |",
            goals.at_most(what, last / first.min(second), GROWTH_MAX, "x")
        );
    }
    goals.finish()
}

/// Files may vanish meanwhile.
fn bytes_below(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries
            .flatten()
            .map(|entry| bytes_below(&entry.path()))
            .sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
