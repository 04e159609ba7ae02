//! The cost of [fast sources](super::fast_source): for uninvolved nodes, and for the busiest node.
//!
//! Each round measures the idle mesh, creates the sources anew, and waits until their tables have
//! parts. It then measures while each source writes a fixed number of rows, so all rounds have about
//! the same merges to do. The bytes of rows are those of `clusterd_source_bytes_total`.
//!
//! - `fast-source` has seven nodes, and places the source's CLUSTER on three that do not lead ENV.
//!   The log bytes are those of the leader. The uninvolved nodes are the remaining three, and the one
//!   that receives most counts.
//! - `sources` runs one source on three nodes beside three sources on three of nine nodes each. Both
//!   meshes work at the same time, because a generator makes fewer and cheaper commits on a busier
//!   machine. The busiest node limits the rate of a mesh, so the rows a second are computed as the rows
//!   of all sources per processor second of that node: the rate with one core for each node.

use std::path::Path;

use anyhow::Result;
use futures::future::try_join_all;

use super::comparison::Comparison;
use super::comparison::RatioGoal::{AtLeast, AtMost};
use super::fast_source::{FLAGS, FastSource, ROWS_PER_SECOND};
use super::testbed::Testbed;
use super::usage::Counter::{LogBytes, ProcessorSeconds, ReceivedBytes, SourceBytes, SourceRows};
use super::usage::Usage;
use super::{MB, Options};
use crate::goals::Goals;
use crate::measure::median;

const NODES_PER_SOURCE: usize = 3;
/// Each source writes the rows of so many seconds during one measurement.
const MEASURED_SECONDS: usize = 10;
/// A source counts as fast from this rate on.
const FAST_MB_PER_SECOND: f64 = 2.0;

pub async fn fast_source(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let testbed = Testbed::form(options, dir, 7, &FLAGS).await?;
    // Both sets have two followers and a learner.
    let [placed, uninvolved] = [0, 1].map(|half| {
        let followers = &testbed.followers[2 * half..][..2];
        [followers, &[testbed.learners[half]]].concat()
    });
    let sources = [FastSource::place(&testbed, &placed).await?];
    let (mut rates, mut logged, mut received) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        let usage = measure(options, &[(&testbed, &sources)]).await?.remove(0);
        let bytes = usage.total(SourceBytes);
        rates.push(bytes / MB / usage.seconds);
        logged.push(100.0 * usage.nodes[testbed.leader][LogBytes] / bytes);
        received.push(100.0 * usage.max(ReceivedBytes, &uninvolved) / bytes);
    }
    println!("| a fast source on three of seven nodes | result | goal |");
    println!("|---|---|---|");
    let rate = median(&mut rates);
    let goal = goals.at_least("rate of the source", rate, FAST_MB_PER_SECOND, " MB/s");
    println!("| rate of the source | {rate:.1} MB/s | {goal} |");
    for (what, mut shares) in [
        ("log bytes", logged),
        ("mesh bytes that an uninvolved node receives", received),
    ] {
        let share = median(&mut shares);
        let goal = goals.at_most(what, share, 2.0, " %");
        println!("| {what} | {share:.2} % of the rows' bytes | {goal} |");
    }
    Ok(())
}

pub async fn sources(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let small = Testbed::form(options, dir, NODES_PER_SOURCE, &FLAGS).await?;
    let large = Testbed::form(options, dir, 3 * NODES_PER_SOURCE, &FLAGS).await?;
    let places = Vec::from_iter(0..large.mesh.count());
    let one = [FastSource::place(&small, &places[..NODES_PER_SOURCE]).await?];
    let placements = places.chunks(NODES_PER_SOURCE);
    let three = try_join_all(placements.map(|placed| FastSource::place(&large, placed))).await?;
    let sides = [(&small, &one[..]), (&large, &three[..])];
    let (mut time, mut capacity) = (Comparison::default(), Comparison::default());
    let mut rate_min = f64::INFINITY;
    for _ in 0..options.rounds {
        for (side, usage) in measure(options, &sides).await?.iter().enumerate() {
            let (places, sources) = (&places[..usage.nodes.len()], sides[side].1);
            let (busiest, rows) = (usage.max(ProcessorSeconds, places), usage.total(SourceRows));
            time.add(side, 1e6 * busiest / rows);
            capacity.add(side, rows / busiest / 1e3);
            let rate = usage.total(SourceBytes) / MB / usage.seconds / sources.len() as f64;
            rate_min = rate_min.min(rate);
        }
    }
    Comparison::print_header("fast sources", "1 on 3 nodes", "3 on 9 nodes");
    let what = "the busiest node's processor time per row";
    time.print(what, "us", AtMost(0.45), goals);
    let what = "rows a second with a core for each node";
    capacity.print(what, "thousand", AtLeast(2.2), goals);
    let what = "the lowest rate per source";
    let goal = goals.at_least(what, rate_min, FAST_MB_PER_SECOND, " MB/s");
    println!("{what}: {rate_min:.1} MB/s, goal {goal}");
    Ok(())
}

/// One round, on all these meshes at the same time.
async fn measure(options: &Options, sides: &[(&Testbed, &[FastSource<'_>])]) -> Result<Vec<Usage>> {
    let idle = sides
        .iter()
        .map(|(testbed, _)| Usage::idle(options, testbed));
    let idle = try_join_all(idle).await?;
    let all = || sides.iter().flat_map(|(_, sources)| *sources);
    for source in all() {
        source.create().await?;
    }
    try_join_all(all().map(FastSource::warm_up)).await?;
    let rows = options.sized(MEASURED_SECONDS * ROWS_PER_SECOND);
    let measurements = sides
        .iter()
        .zip(&idle)
        .map(async |((testbed, sources), idle)| {
            let work = try_join_all(sources.iter().map(|source| source.wait_for_rows(rows)));
            anyhow::Ok(Usage::net(testbed, idle, work).await?.0)
        });
    let usages = try_join_all(measurements).await?;
    for source in all() {
        source.remove().await?;
    }
    try_join_all(
        sides
            .iter()
            .map(|(testbed, _)| testbed.wait_until_applied()),
    )
    .await?;
    Ok(usages)
}
