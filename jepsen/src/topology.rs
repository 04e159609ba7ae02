//! The options `--zones` and `--pool`: core nodes in zones, and two pool nodes beside them.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use harness::Launch;
use harness::mesh::Mesh;

/// The CLUSTER of the source, in the commands that have one.
pub const SOURCE_CLUSTER: &str = "ingest";
const VIEW_CLUSTER: &str = "quickstart";
const POOL_NODES: usize = 2;

#[derive(Args, Clone, Copy, Default)]
#[command(next_help_heading = "Zones and pool nodes")]
pub struct Topology {
    /// Spreads the nodes over so many zones, and adds the loss of a whole zone to the faults.
    #[arg(long, value_parser = value_parser!(u8).range(3..))]
    zones: Option<u8>,
    /// Runs the two replicas of this CLUSTER on two pool nodes, in addition to --nodes.
    #[arg(long, value_enum)]
    pool: Option<PooledCluster>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum PooledCluster {
    /// The CLUSTER of the views.
    Views,
    /// The CLUSTER of the source and the sink. Pool nodes do not get the thresholds of --parts.
    Source,
}

impl Topology {
    pub fn has_zones(self) -> bool {
        self.zones.is_some()
    }

    pub fn has_pool(self) -> bool {
        self.pool.is_some()
    }

    /// Rejects options that a run with these nodes cannot follow.
    pub fn validate(self, nodes: usize, has_source: bool) -> Result<()> {
        ensure!(nodes >= 3, "fewer than three nodes survive no fault");
        let zones = usize::from(self.zones.unwrap_or_default());
        ensure!(zones <= nodes, "there are more zones than nodes");
        ensure!(
            has_source || self.pool != Some(PooledCluster::Source),
            "--pool source needs --source"
        );
        Ok(())
    }

    /// The zone of the core node at `place`.
    pub fn zone(self, place: usize) -> Option<String> {
        let zone = place % usize::from(self.zones?);
        Some(format!("zone{zone}"))
    }

    /// Changes the recipes of a new mesh, which must come in the order of their places.
    pub fn launcher(self) -> impl Fn(Launch) -> Launch {
        let next = Cell::new(0);
        move |mut launch| {
            if let Some(zone) = self.zone(next.replace(next.get() + 1)) {
                launch = launch.args(&["--zone", &zone]);
            }
            if self.has_pool() {
                launch = launch.args(&["--orchestrator=process", "--replica-size=one:memory=2GB"]);
            }
            launch
        }
    }

    /// Moves the chosen CLUSTER, which must exist, to pool nodes.
    pub async fn start_pool(self, mesh: &Mesh) -> Result<()> {
        let cluster = match self.pool {
            None => return Ok(()),
            Some(PooledCluster::Views) => VIEW_CLUSTER,
            Some(PooledCluster::Source) => SOURCE_CLUSTER,
        };
        let alter = format!(
            "alter cluster {cluster} set (size 'one', replication factor {POOL_NODES}) with (wait until ready)"
        );
        mesh.sql(0).await?.run(&alter).await.context(alter)?;
        let ids = Vec::from_iter(mesh.pool_nodes().await?.iter().map(|node| node.id));
        ensure!(ids.len() == POOL_NODES, "the pool nodes are {ids:?}");
        println!("CLUSTER {cluster} runs on the pool nodes {ids:?}");
        Ok(())
    }

    /// Waits until the mesh would survive the loss of any node, and that of any zone.
    pub async fn wait_whole(self, mesh: &Mesh, within: Duration) -> Result<()> {
        mesh.wait_whole(within).await?;
        let sql = mesh.sql(0).await?;
        if self.has_pool() {
            let running = "select count(*) from mz_internal.mz_cluster_replica_processes
              join mz_nodes on id = node where kind = 'pool' and mz_cluster_replica_processes.status = 'running'";
            let all_run = |count: &str| count == POOL_NODES.to_string();
            sql.wait_for(running, within, all_run).await?;
        }
        if self.has_zones() {
            let at_risk =
                "select zone, at_risk from mz_internal.mz_zones where survives_loss is not true";
            sql.wait_for(at_risk, within, str::is_empty).await?;
        }
        Ok(())
    }
}
