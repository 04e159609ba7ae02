//! The cost of learners that no client uses: for ENV's leader, and for themselves.
//!
//! All clients are at the leader, and the other nodes get no statement.
//!
//! - `leader` runs a mesh of 5 voters beside one with 11 more nodes. Both get
//!   [commits at a fixed rate](super::commits). Then each mesh gets INSERTs of 1,000 rows of 100
//!   bytes, which are small enough to go through the log. Their bytes are all that the leader sends
//!   and receives until every node has applied them.
//! - `learner` compares the mean processor time of two learners with that of the four followers of
//!   the same mesh, at 500 commits a second.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::commits::{CommitLoad, compare_commits};
use super::comparison::{Comparison, RatioGoal::AtMost};
use super::testbed::{Testbed, VOTERS_MAX};
use super::usage::Counter::{LogBytes, ProcessorSeconds, ReceivedBytes, SentBytes};
use super::usage::Usage;
use super::{MB, Options};
use crate::goals::Goals;
use crate::measure::must;

const NODES_MANY: usize = 16;
const LEARNER_COMMITS_PER_SECOND: u32 = 500;
const ROW_BYTES: usize = 100;
const ROWS_PER_INSERT: usize = 1000;
const INSERTS: usize = 30;
const INSERT_EVERY: Duration = Duration::from_millis(100);

pub async fn leader(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let few = Testbed::form(options, dir, VOTERS_MAX, &[]).await?;
    let many = Testbed::form(options, dir, NODES_MANY, &[]).await?;
    let testbeds = [&few, &many];
    let of_leader =
        |testbed: &Testbed, usage: &Usage| usage.nodes[testbed.leader][ProcessorSeconds];
    let time = compare_commits(options, testbeds, of_leader, goals).await?;
    let mut bytes = Comparison::default();
    for (side, testbed) in testbeds.into_iter().enumerate() {
        must(&testbed.sql, "create table bulk (n bigint, body text)").await?;
        let idle = Usage::idle(options, testbed).await?;
        for _ in 0..options.rounds {
            bytes.add(side, traffic_per_byte(options, testbed, &idle).await?);
        }
    }
    let [few_nodes, many_nodes] = [VOTERS_MAX, NODES_MANY].map(|count| format!("{count} nodes"));
    Comparison::print_header("ENV's leader", &few_nodes, &many_nodes);
    bytes.print("mesh bytes per MB written", "MB", AtMost(1.2), goals);
    let rate = options.commits_per_second;
    let what = format!("processor time per commit, at {rate}/s");
    time.print(&what, "us", AtMost(1.25), goals);
    Ok(())
}

/// The bytes that the leader sends and receives for each byte of rows.
async fn traffic_per_byte(options: &Options, testbed: &Testbed, idle: &Usage) -> Result<f64> {
    let inserts = options.sized(INSERTS);
    let digits = "md5(random()::text)";
    let body = format!("left({digits} || {digits} || {digits}, {})", ROW_BYTES - 8);
    let insert =
        format!("insert into bulk select n, {body} from generate_series(1, {ROWS_PER_INSERT}) n");
    let work = async {
        let mut ticks = tokio::time::interval(INSERT_EVERY);
        for _ in 0..inserts {
            ticks.tick().await;
            must(&testbed.sql, &insert).await?;
        }
        testbed.wait_until_applied().await
    };
    let leader = Usage::net(testbed, idle, work).await?.0.nodes[testbed.leader];
    let written = (inserts * ROWS_PER_INSERT * ROW_BYTES) as f64;
    // Hexadecimal digits cannot be compressed to less than half.
    ensure!(
        leader[LogBytes] > 0.4 * written,
        "the log has only {:.1} of {:.1} MB of rows",
        leader[LogBytes] / MB,
        written / MB
    );
    Ok((leader[SentBytes] + leader[ReceivedBytes]) / written)
}

pub async fn learner(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let testbed = Testbed::form(options, dir, VOTERS_MAX + 2, &[]).await?;
    let mut load = CommitLoad::new(options, &testbed, LEARNER_COMMITS_PER_SECOND).await?;
    let mut time = Comparison::default();
    for _ in 0..options.rounds {
        let (usage, commits) = load.measure().await?;
        for (side, places) in [&testbed.followers, &testbed.learners].iter().enumerate() {
            time.add(side, 1e6 * usage.mean(ProcessorSeconds, places) / commits);
        }
        testbed.wait_until_applied().await?;
    }
    let title = format!("{LEARNER_COMMITS_PER_SECOND} commits a second");
    Comparison::print_header(&title, "a follower", "an unused learner");
    time.print("processor time per commit", "us", AtMost(0.2), goals);
    load.check_rate(goals);
    Ok(())
}
