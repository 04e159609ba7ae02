//! A source that writes about 5 MB of rows a second, in a CLUSTER of its own.
//!
//! It is the table `bid` of the load generator NEXMARK at its shortest tick interval: 46,000 rows a
//! second. A generator offers a fixed load, and needs no upstream server that would compete for the
//! cores. No view reads the table.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::cluster::PATIENCE;
use super::testbed::Testbed;
use super::usage::{Counter, NodeUsage};
use crate::measure::must;

/// Lets the table get parts within seconds. An eighth of it is still more than the largest batch of a
/// generator, so no commit bypasses the log for its size alone.
pub const FLAGS: [&str; 2] = ["--tail-bytes", "32MB"];
pub const ROWS_PER_SECOND: usize = 46_000;
/// Each question takes some of a node's processor time.
const POLL_EVERY: Duration = Duration::from_millis(500);

pub struct FastSource<'a> {
    testbed: &'a Testbed,
    /// Of the CLUSTER and of the source.
    name: String,
    places: &'a [usize],
}

impl<'a> FastSource<'a> {
    /// Creates only the CLUSTER, with one replica and a PLACEMENT of these nodes.
    pub async fn place(testbed: &'a Testbed, places: &'a [usize]) -> Result<FastSource<'a>> {
        let name = format!("ingest{}", places[0]);
        let placement = testbed.mesh.placement(places.iter().copied());
        must(
            &testbed.sql,
            &format!("create cluster {name} ({placement})"),
        )
        .await?;
        let source = FastSource {
            testbed,
            name,
            places,
        };
        source.set_replicas(1).await?;
        Ok(source)
    }

    /// Without a replica the source pauses. Afterwards it makes up for the missed ticks as fast as
    /// it can.
    pub async fn set_replicas(&self, count: usize) -> Result<()> {
        let options = format!("(replication factor {count}) with (wait until ready)");
        let alter = format!("alter cluster {} set {options}", self.name);
        must(&self.testbed.sql, &alter).await
    }

    pub async fn create(&self) -> Result<()> {
        let name = &self.name;
        let create = format!(
            "create source {name} in cluster {name} from load generator nexmark (tick interval '1ms') \
             for tables (bid as {name}_bid)"
        );
        must(&self.testbed.sql, &create).await
    }

    pub async fn remove(&self) -> Result<()> {
        let drop = format!("drop source {} cascade", self.name);
        must(&self.testbed.sql, &drop).await
    }

    /// Waits until the table has parts, and then for two more seconds of rows, in which the server
    /// can notice that the source is fast.
    pub async fn warm_up(&self) -> Result<()> {
        let query = format!(
            "select parts > 0 from mz_internal.mz_table_storage join mz_tables on id = object_id \
             where name = '{}_bid'",
            self.name
        );
        let started = Instant::now();
        while self.testbed.sql.one(&query).await? != "t" {
            ensure!(started.elapsed() < PATIENCE, "the table gets no parts");
            tokio::time::sleep(POLL_EVERY).await;
        }
        self.wait_for_rows(2 * ROWS_PER_SECOND).await
    }

    /// Waits until the source has written so many more rows.
    pub async fn wait_for_rows(&self, rows: usize) -> Result<()> {
        let (mut last, mut grown_at) = (self.rows()?, Instant::now());
        let wanted = last + rows as f64;
        while last < wanted {
            tokio::time::sleep(POLL_EVERY).await;
            let now = self.rows()?;
            ensure!(now >= last, "the runner of {} has restarted", self.name);
            if now > last {
                (last, grown_at) = (now, Instant::now());
            }
            ensure!(grown_at.elapsed() < PATIENCE, "{} stands still", self.name);
        }
        Ok(())
    }

    /// The rows that the present runner has written.
    pub fn rows(&self) -> Result<f64> {
        let read = |place: &usize| NodeUsage::from_metrics(&self.testbed.mesh, *place);
        let nodes = self.places.iter().map(read);
        nodes.map(|node| Ok(node?[Counter::SourceRows])).sum()
    }

    /// Whether the source is more than a second behind its ticks.
    pub fn is_behind(&self) -> bool {
        let lag = |place: &usize| (self.testbed.mesh).metric(*place, "clusterd_source_lag_seconds");
        self.places.iter().filter_map(lag).any(|lag| lag > 0.0)
    }
}
