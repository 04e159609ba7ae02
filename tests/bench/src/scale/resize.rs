//! A resize while numbers are written. A reader and a subscriber must see each of them, once and in
//! order; any error ends the run.

use std::cell::Cell;
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use harness::mesh::Mesh;
use harness::replicas::wait_hydrated;

use super::Options;
use super::cluster::{Cluster, PATIENCE};
use crate::goals::Goals;
use crate::measure::{make_keys, must};

const WRITE_EVERY: Duration = Duration::from_millis(5);
/// How long the clients work before and after the resize.
const MARGIN: Duration = Duration::from_secs(2);

pub async fn run(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let cluster = Cluster::create(&mesh, 0..2, 1).await?;
    let Cluster { name, sql } = &cluster;
    must(sql, &format!("alter cluster {name} reset (placement)")).await?;
    // Gives the successor something to build.
    make_keys(sql).await?;
    must(sql, "create table event (n int primary key)").await?;
    cluster
        .build(
            "seen",
            "create materialized view seen as select n from event",
        )
        .await?;
    wait_hydrated(sql, name, 1, 2, PATIENCE).await?;
    let (subscriber, operator) = (mesh.sql(1).await?, mesh.sql(2).await?);
    must(&subscriber, &format!("set cluster = {name}")).await?;
    let mut changes = pin!(
        subscriber
            .client()
            .copy_out("copy (subscribe seen) to stdout")
            .await?
    );
    let is_over = Cell::new(false);
    let resize = async {
        tokio::time::sleep(MARGIN).await;
        let started = Instant::now();
        must(
            &operator,
            &format!("alter cluster {name} set (processes 3)"),
        )
        .await?;
        wait_hydrated(&operator, name, 1, 3, PATIENCE).await?;
        let took = started.elapsed();
        tokio::time::sleep(MARGIN).await;
        is_over.set(true);
        anyhow::Ok(took.as_secs_f64())
    };
    let clients = async {
        let (mut n, mut read_max, mut change_max) = (0, Duration::ZERO, Duration::ZERO);
        while !is_over.get() {
            n += 1;
            let started = Instant::now();
            must(sql, &format!("insert into event values ({n})")).await?;
            let read = async {
                let seen = sql.one("select count(*) from seen").await?;
                ensure!(seen == n.to_string(), "the view has {seen} of {n} rows");
                Ok(started.elapsed())
            };
            let change = async {
                let line = tokio::time::timeout(PATIENCE, changes.next()).await?;
                let line = line.context("the subscription has ended")??;
                let is_next = line.ends_with(format!("\t1\t{n}\n").as_bytes());
                ensure!(is_next, "the subscription sent {line:?} for {n}");
                Ok(started.elapsed())
            };
            let (read, change) = tokio::try_join!(read, change)?;
            (read_max, change_max) = (read_max.max(read), change_max.max(change));
            tokio::time::sleep(WRITE_EVERY).await;
        }
        Ok((n, [("reader", read_max), ("subscriber", change_max)]))
    };
    let (took, (commits, pauses)) = tokio::try_join!(resize, clients)?;
    println!(
        "| from 2 to 3 processes in {took:.2} s; {commits} commits, no error, no gap | longest pause | goal |"
    );
    println!("|---|---|---|");
    for (who, pause) in pauses {
        let pause = pause.as_secs_f64();
        let goal = goals.at_most(&format!("pause of the {who}"), pause, 1.0, " s");
        println!("| {who} | {pause:.3} s | {goal} |");
    }
    Ok(())
}
