//! What a large mesh costs at rest and for each commit, beside a small one.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::mesh::Mesh;

use super::{MB, Options};
use crate::measure::{median, must};
use crate::processor::process_time;

/// Until the nodes of a new mesh have connected all their lanes.
const SETTLE: Duration = Duration::from_secs(3);
const IDLE: Duration = Duration::from_secs(5);

pub async fn run(options: &Options, dir: &Path) -> Result<()> {
    println!(
        "| nodes | formed in | an idle node: of a core | resident | a commit: p50 | processor time of all nodes, above idle |"
    );
    println!("|---|---|---|---|---|---|");
    for count in [3, 16] {
        let started = Instant::now();
        let mesh = Mesh::form(&options.binary, &dir.join(count.to_string()), count).await?;
        let formed = started.elapsed().as_secs_f64();
        let sql = mesh.sql(0).await?;
        must(&sql, "create table event (n int)").await?;
        must(
            &sql,
            "create materialized view events as select count(*) from event",
        )
        .await?;
        let nodes = || (0..count).map(|place| mesh.node(place));
        let used = || {
            nodes()
                .map(|node| Ok(process_time(node.pid())?.as_secs_f64()))
                .sum::<Result<f64>>()
        };

        tokio::time::sleep(SETTLE).await;
        let before = used()?;
        tokio::time::sleep(IDLE).await;
        let idle_cores = (used()? - before) / IDLE.as_secs_f64();
        let resident: u64 = nodes().filter_map(|node| node.resident_bytes()).sum();

        let (commits, mut millis) = (options.sized(1000), Vec::new());
        let (before, begun) = (used()?, Instant::now());
        for n in 0..commits {
            let started = Instant::now();
            must(&sql, &format!("insert into event values ({n})")).await?;
            millis.push(started.elapsed().as_secs_f64() * 1e3);
        }
        let seconds = used()? - before - idle_cores * begun.elapsed().as_secs_f64();
        for place in 0..count {
            let seen = mesh.sql(place).await?.one("select * from events").await?;
            ensure!(
                seen == commits.to_string(),
                "place {place} shows {seen} of {commits} rows"
            );
        }
        println!(
            "| {count} | {formed:.1} s | {:.1} % | {:.0} MB | {:.2} ms | {:.2} ms |",
            100.0 * idle_cores / count as f64,
            resident as f64 / MB / count as f64,
            median(&mut millis),
            1e3 * seconds / commits as f64
        );
    }
    Ok(())
}
