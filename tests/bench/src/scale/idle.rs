//! The cost of CLUSTERs, views and nodes that have nothing to do.
//!
//! - `idle-clusters` runs two meshes of three nodes under
//!   [commits at a fixed rate](super::commits). One has 1 CLUSTER and the other 64, each with one
//!   replica and a view of a table that nobody writes. The figure is the processor time of all nodes.
//! - `idle-views` lets two lone nodes take turns, with 200 and with 10,000 materialized views. Each
//!   round measures the idle node, then creates some more views one by one and reads each, and then
//!   drops them one by one. Both measurements go on for a moment after the last statement, to include
//!   work that it has left to the background.
//! - `idle-node` measures the nodes of an idle mesh of twelve, by their roles.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::Options;
use super::commits::compare_commits;
use super::comparison::{Comparison, RatioGoal::AtMost};
use super::testbed::Testbed;
use super::usage::Counter::{ProcessorSeconds, SentBytes};
use super::usage::Usage;
use crate::goals::Goals;
use crate::measure::{median, must};
use crate::processor::wait_until_idle;
use crate::views::many;

const CLUSTERS_MANY: usize = 64;
const VIEWS_FEW: usize = 200;
const VIEWS_MANY: usize = 10_000;
const VIEWS_PER_TABLE: usize = 100;
/// The views that one round creates and drops.
const VIEWS_CHANGED: usize = 40;
/// How long a measurement of DDL goes on after its last statement.
const AFTER_DDL: Duration = Duration::from_millis(500);
const NODES_IDLE: usize = 12;

pub async fn clusters(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let one = with_clusters(options, dir, 1).await?;
    let many = with_clusters(options, dir, CLUSTERS_MANY).await?;
    let of_all_nodes = |_: &Testbed, usage: &Usage| usage.total(ProcessorSeconds);
    let time = compare_commits(options, [&one, &many], of_all_nodes, goals).await?;
    let many_clusters = format!("{CLUSTERS_MANY} idle CLUSTERs");
    Comparison::print_header("three nodes", "1 idle CLUSTER", &many_clusters);
    let rate = options.commits_per_second;
    let what = format!("processor time per commit, at {rate}/s");
    time.print(&what, "us", AtMost(1.1), goals);
    Ok(())
}

/// Three nodes with so many CLUSTERs, including the default one.
async fn with_clusters(options: &Options, dir: &Path, count: usize) -> Result<Testbed> {
    let testbed = Testbed::form(options, dir, 3, &[]).await?;
    let (sql, mut names) = (&testbed.sql, vec!["quickstart".to_owned()]);
    must(sql, "create table unchanged (n int)").await?;
    for name in (1..count).map(|n| format!("idle{n}")) {
        must(sql, &format!("create cluster {name}")).await?;
        names.push(name);
    }
    for name in &names {
        let view = format!("{name}_count in cluster {name} as select count(*) from unchanged");
        must(sql, &format!("create materialized view {view}")).await?;
    }
    for name in &names {
        must(sql, &format!("select * from {name}_count")).await?;
    }
    Ok(testbed)
}

pub async fn views(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let counts = [VIEWS_FEW, options.sized(VIEWS_MANY).max(VIEWS_FEW)];
    let mut testbeds = Vec::new();
    for count in counts {
        let testbed = Testbed::form(options, dir, 1, &[]).await?;
        many::create_names(&testbed.sql).await?;
        many::create(&testbed.sql, 0..count, VIEWS_PER_TABLE).await?;
        wait_until_idle(testbed.mesh.node(0).pid()).await?;
        testbeds.push(testbed);
    }
    let [mut created, mut dropped, mut resting] = <[Comparison; 3]>::default();
    let create = |n| {
        let query = format!("select k, sum(v) from t0 where id <> {n} group by 1");
        vec![
            format!("create materialized view extra{n} as {query}"),
            format!("select 1 from extra{n} limit 1"),
        ]
    };
    let drop = |n| vec![format!("drop materialized view extra{n}")];
    for _ in 0..options.rounds {
        for (side, testbed) in testbeds.iter().enumerate() {
            let idle = Usage::idle(options, testbed).await?;
            resting.add(side, 100.0 * idle.total(ProcessorSeconds) / idle.seconds);
            created.add(side, millis_per_view(testbed, &idle, create).await?);
            dropped.add(side, millis_per_view(testbed, &idle, drop).await?);
        }
    }
    let [few, many] = counts.map(|count| format!("{count} views"));
    Comparison::print_header("processor time", &few, &many);
    created.print("creating a view", "ms", AtMost(2.0), goals);
    dropped.print("dropping a view", "ms", AtMost(2.0), goals);
    resting.print("an idle node", "% of a core", AtMost(2.0), goals);
    Ok(())
}

/// The processor time of the statements for one of the changed views.
async fn millis_per_view(
    testbed: &Testbed,
    idle: &Usage,
    statements: impl Fn(usize) -> Vec<String>,
) -> Result<f64> {
    let work = async {
        for statement in (0..VIEWS_CHANGED).flat_map(statements) {
            must(&testbed.sql, &statement).await?;
        }
        tokio::time::sleep(AFTER_DDL).await;
        Ok(())
    };
    let (usage, ()) = Usage::net(testbed, idle, work).await?;
    Ok(1e3 * usage.total(ProcessorSeconds) / VIEWS_CHANGED as f64)
}

pub async fn node(options: &Options, dir: &Path) -> Result<()> {
    let testbed = Testbed::form(options, dir, NODES_IDLE, &[]).await?;
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        rounds.push(Usage::idle(options, &testbed).await?);
    }
    testbed.check_leader().await?;
    println!("| an idle node among {NODES_IDLE} | of a core | sends |");
    println!("|---|---|---|");
    for (role, places) in [
        ("ENV's leader", &vec![testbed.leader]),
        ("a follower", &testbed.followers),
        ("a learner", &testbed.learners),
    ] {
        let [cores, bytes] = [ProcessorSeconds, SentBytes].map(|counter| {
            let rate = |usage: &Usage| usage.mean(counter, places) / usage.seconds;
            median(&mut Vec::from_iter(rounds.iter().map(rate)))
        });
        let (percent, kilobytes) = (100.0 * cores, bytes / 1e3);
        println!("| {role} | {percent:.1} % | {kilobytes:.1} kB/s |");
    }
    Ok(())
}
