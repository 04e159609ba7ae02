//! A node gets the data that it lacks over the narrow link, while the others take writes.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::bulk::{self, Load};
use super::latency::Writers;
use super::testbed::{self, Condition, NARROW_MBIT_PER_SECOND};
use super::{Options, Report};
use crate::etcd::load::{CREATE_TABLE, Side};
use crate::measure::{must, percentile};

/// Two on each of the other nodes. Their rows take little of the narrow link.
const WRITERS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// The node was down while the data was written.
    Restart,
    /// The node is new, and replaces a removed one.
    Join,
}

pub async fn run(
    options: &Options,
    condition: Condition,
    arrival: Arrival,
    report: &mut Report<'_>,
) -> Result<()> {
    let dir = options.scratch()?;
    let mut mesh = testbed::form(options, dir.path(), &[]).await?;
    let leader = testbed::leader(&mesh).await?;
    let [late, follower] = testbed::others(leader);
    let others = Side::Clusterd(
        [leader, follower]
            .map(|place| mesh.node(place).target())
            .into(),
    );
    must(&mesh.sql(leader).await?, CREATE_TABLE).await?;
    let load = Load::prepare(&mesh, leader, bulk::CLIENTS).await?;
    condition.apply(&mesh, late);
    let before = percentile(
        &mut Writers::run(&others, WRITERS, options.time()).await?,
        99,
    );

    mesh.node_mut(late).kill9();
    let written = load
        .write(&mesh, options.catch_up_mb, Duration::MAX)
        .await?;
    written.wait_at(&mesh, follower).await?;
    if arrival == Arrival::Join {
        mesh.remove(late, leader)?;
        std::fs::remove_dir_all(mesh.node(late).data_dir())?;
    }

    let writers = Writers::start(&others, WRITERS).await?;
    let began = Instant::now();
    let what = match arrival {
        Arrival::Restart => mesh.spawn(late).map(|()| "a node catches up")?,
        Arrival::Join => mesh
            .join_anew(late, leader)
            .await
            .map(|()| "a node joins")?,
    };
    written.wait_at(&mesh, late).await?;
    let rate = 8.0 * written.megabytes() / began.elapsed().as_secs_f64();
    let during = percentile(&mut writers.stop().await?, 99);

    let measured = format!("{} MB at {rate:.1} Mbit/s", written.megabytes());
    report.ratio_at_least(what, &measured, rate / NARROW_MBIT_PER_SECOND, 0.7);
    let measured = format!("{during:.1} ms, before {before:.1} ms");
    report.ratio_at_most(
        &format!("the others' p99 while {what}"),
        &measured,
        during / before,
        2.0,
    );
    Ok(())
}
