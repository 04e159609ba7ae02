//! The latency of one CLUSTER's clients while the source of another CLUSTER runs as fast as it can.
//!
//! Of six nodes, ENV's leader and two followers are pinned to one core. They are a majority, and the
//! leader serves the clients: one looks up keys of a view, and one inserts 200 rows a second. The
//! clients run on that core, too. The other three nodes are pinned to a second core, and are the
//! PLACEMENT of a [fast source](super::fast_source). All nodes share one disk.
//!
//! Each round first measures the clients while the source's CLUSTER is stopped. The source then has
//! a backlog of ticks, and the clients are measured for as long as it works that off, at most for the
//! same time again.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Sql;
use tokio::time::Instant;

use super::Options;
use super::commits::{create_table, insert_periodically};
use super::comparison::{Comparison, RatioGoal::AtMost};
use super::fast_source::{FLAGS, FastSource};
use super::reads::lookups;
use super::testbed::Testbed;
use super::usage::SETTLE;
use crate::goals::Goals;
use crate::measure::{make_keys, median, percentile};
use crate::processor::{OwnPin, pin};

const WRITE_EVERY: Duration = Duration::from_millis(5);
const PHASE: Duration = Duration::from_secs(10);
/// The time between two checks whether the source still has a backlog.
const SLICE: Duration = Duration::from_millis(500);

pub async fn run(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let testbed = Testbed::form(options, dir, 6, &FLAGS).await?;
    let places = testbed.by_role();
    let (serving, flooded) = places.split_at(3);
    make_keys(&testbed.sql).await?;
    create_table(&testbed.sql).await?;
    let writer = testbed.mesh.sql(testbed.leader).await?;
    let source = FastSource::place(&testbed, flooded).await?;
    source.create().await?;
    source.warm_up().await?;
    for (places, cores) in [(serving, 0..1), (flooded, 1..2)] {
        for place in places {
            pin(testbed.mesh.node(*place).pid(), cores.clone())?;
        }
    }
    // On the source's core, the clients would measure their own waits for the processor.
    let _pinned = OwnPin::new(0..1)?;

    let (mut reads, mut writes) = (Comparison::default(), Comparison::default());
    let (time, mut rates) = (options.duration(PHASE), Vec::new());
    for _ in 0..options.rounds {
        source.set_replicas(0).await?;
        testbed.wait_until_applied().await?;
        tokio::time::sleep(SETTLE).await;
        let quiet = latencies(&testbed.sql, &writer, time, || true).await?;
        source.set_replicas(1).await?;
        source.wait_for_rows(1).await?;
        let (started, rows_before) = (Instant::now(), source.rows()?);
        let loaded = latencies(&testbed.sql, &writer, time, || source.is_behind()).await?;
        let rows = source.rows()? - rows_before;
        ensure!(rows > 0.0, "the source wrote nothing beside the clients");
        rates.push(rows / started.elapsed().as_secs_f64());
        testbed.check_leader().await?;
        for (side, [read, write]) in [quiet, loaded].into_iter().enumerate() {
            reads.add(side, read);
            writes.add(side, write);
        }
    }
    let beside = format!("beside {:.0} rows a second", median(&mut rates));
    Comparison::print_header("another CLUSTER's source", "stopped", &beside);
    reads.print("p99 of lookups", "ms", AtMost(2.0), goals);
    writes.print("p99 of small writes", "ms", AtMost(2.0), goals);
    Ok(())
}

/// The p99 of lookups and that of writes in milliseconds, during `time` or while `goes_on` holds.
async fn latencies(
    reader: &Sql,
    writer: &Sql,
    time: Duration,
    goes_on: impl Fn() -> bool,
) -> Result<[f64; 2]> {
    let (end, mut reads, mut writes) = (Instant::now() + time, Vec::new(), Vec::new());
    while Instant::now() < end && goes_on() {
        let now = Instant::now();
        let inserts = insert_periodically(writer, now, WRITE_EVERY, now + SLICE);
        let (read, written) = tokio::try_join!(lookups(reader, SLICE), inserts)?;
        reads.extend(read);
        writes.extend(written);
    }
    ensure!(!reads.is_empty(), "the source has no backlog");
    Ok([reads, writes].map(|mut micros| percentile(&mut micros, 99) / 1e3))
}
