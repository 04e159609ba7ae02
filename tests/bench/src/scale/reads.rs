//! What a reader notices of a second process: of its own replica, and of a busy one beside it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::Sql;
use harness::mesh::Mesh;

use super::capacity::prepare_wide_view;
use super::cluster::{Cluster, PATIENCE, total};
use super::{MB, Options};
use crate::goals::Goals;
use crate::measure::{KEYS, make_keys, median, must, percentile};

/// Between two lookups, so that the reader does not take a core.
const LOOKUP_PAUSE: Duration = Duration::from_millis(1);
/// Of the view that loads the lane: many times the lane's windows.
const EXCHANGED_VIEW_MB: usize = 64;

/// The microseconds of each lookup in `kvm` during `time`.
pub async fn lookups(sql: &Sql, time: Duration) -> Result<Vec<f64>> {
    must(sql, "select v from kvm where k = 1").await?;
    let lookup = sql
        .client()
        .prepare("select v from kvm where k = $1")
        .await?;
    let (begun, mut micros) = (Instant::now(), Vec::new());
    while begun.elapsed() < time {
        let key = i32::try_from(1 + micros.len() * 7919 % KEYS)?;
        let started = Instant::now();
        sql.client().query_one(&lookup, &[&key]).await?;
        micros.push(started.elapsed().as_secs_f64() * 1e6);
        tokio::time::sleep(LOOKUP_PAUSE).await;
    }
    Ok(micros)
}

/// The median milliseconds from sending a write until a view has shown it.
async fn until_visible(cluster: &Cluster, commits: usize) -> Result<f64> {
    let sql = &cluster.sql;
    must(sql, "create table event (n int)").await?;
    let create =
        "create materialized view latest as select n % 64 as k, max(n) as n from event group by 1";
    cluster.build("latest", create).await?;
    let mut millis = Vec::new();
    for n in 0..commits {
        let started = Instant::now();
        must(sql, &format!("insert into event values ({n})")).await?;
        let seen = sql
            .one(&format!("select n from latest where k = {}", n % 64))
            .await?;
        millis.push(started.elapsed().as_secs_f64() * 1e3);
        ensure!(seen == n.to_string(), "the view shows {seen} after {n}");
    }
    Ok(median(&mut millis))
}

/// The gateway has one of the processes. Half of the keys belong to the other, so the 75th
/// percentile of all lookups is the median of those that travel.
pub async fn latency(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let measure = async |processes| {
        let cluster = Cluster::create(&mesh, 0..processes, 1).await?;
        let sql = &cluster.sql;
        let visible = until_visible(&cluster, options.sized(2000)).await?;
        make_keys(sql).await?;
        let mut micros = lookups(sql, Duration::from_secs(4).mul_f64(options.size)).await?;
        must(sql, "drop table event, kv cascade").await?;
        anyhow::Ok((visible, percentile(&mut micros, 75)))
    };
    let (visible_one, lookup_one) = measure(1).await?;
    let (visible_two, lookup_two) = measure(2).await?;
    let ping = format!(
        "select round_trip_seconds * 1000000 from mz_internal.mz_mesh_links where node_id = {} and lane = 'peek'",
        mesh.id(1)
    );
    let sql = mesh.sql(0).await?;
    let ping: f64 = sql
        .wait_for(&ping, PATIENCE, |us| us.parse::<f64>().is_ok())
        .await?
        .parse()?;
    println!("| latency | p = 1 | p = 2 | more | goal |");
    println!("|---|---|---|---|---|");
    let more = visible_two - visible_one;
    let goal = goals.at_most("commit until visible", more, 2.0, " ms");
    println!(
        "| commit until visible, p50 | {visible_one:.2} ms | {visible_two:.2} ms | {more:.2} ms | {goal} |"
    );
    let more = (lookup_two - lookup_one) / ping;
    let goal = goals.at_most("a lookup", more, 1.0, " round trip");
    println!(
        "| a lookup, p75 | {lookup_one:.0} us | {lookup_two:.0} us | {more:.1} round trips of {ping:.0} us | {goal} |"
    );
    Ok(())
}

/// All rows of a wide view are replaced again and again, as fast as two processes can exchange
/// them. The reader's gateway is one of their nodes.
pub async fn isolation(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let reader = mesh.sql(0).await?;
    make_keys(&reader).await?;
    let busy = Cluster::create(&mesh, 0..2, 1).await?;
    let create = prepare_wide_view(&busy.sql, options.sized(EXCHANGED_VIEW_MB)).await?;
    busy.build("wide", &create).await?;
    mesh.wait_whole(PATIENCE).await?;
    let terms = || {
        let terms = (0..mesh.count()).map(|place| mesh.metric(place, "clusterd_raft_term"));
        terms
            .sum::<Option<f64>>()
            .context("a node does not show its terms")
    };
    let before = busy.processes().await?;
    let time = Duration::from_secs(options.isolation_seconds);
    let mut quiet = lookups(&reader, time.min(Duration::from_secs(10))).await?;
    let (terms_before, begun) = (terms()?, Instant::now());
    let load = async {
        while begun.elapsed() < time {
            must(&busy.sql, "update seed set version = version + 1").await?;
            must(&busy.sql, "select 1 from wide limit 1").await?;
        }
        Ok(begun.elapsed().as_secs_f64())
    };
    let (mut loaded, seconds) = tokio::try_join!(lookups(&reader, time), load)?;
    let after = busy.processes().await?;
    let sent = total(&after, |p| p.sent_bytes) - total(&before, |p| p.sent_bytes);
    let restarts = total(&after, |p| p.restarts) - total(&before, |p| p.restarts);
    println!(
        "| {seconds:.0} s at {:.0} MB/s on the exchange lane | result | goal |",
        sent / MB / seconds
    );
    println!("|---|---|---|");
    for (what, count) in [
        ("new Raft terms on all nodes", terms()? - terms_before),
        ("restarts of processes", restarts),
    ] {
        println!(
            "| {what} | {count} | {} |",
            goals.at_most(what, count, 0.0, "")
        );
    }
    let (quiet, loaded) = (percentile(&mut quiet, 99), percentile(&mut loaded, 99));
    let what = "p99 of another CLUSTER's lookups";
    let goal = goals.at_most(what, loaded / quiet, 2.0, "x");
    println!(
        "| {what} | {loaded:.0} us against {quiet:.0} us, {:.2}x | {goal} |",
        loaded / quiet
    );
    ensure!(sent > 0.0, "nothing was exchanged");
    Ok(())
}
