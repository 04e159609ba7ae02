//! The nodes of `source` and `sink`, with the options that both commands have.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use harness::mesh::Mesh;

use super::PATIENCE;
use super::bank::UpstreamBank;
use crate::mesh::conditions::Conditions;
use crate::offloading::Offloading;
use crate::outage::NodeSet;
use crate::parts::{Parts, SOURCE_TAIL_BYTES};
use crate::topology::Topology;

const ROUNDS_PER_LOST_ZONE: usize = 3;

#[derive(Args)]
pub struct Testbed {
    #[arg(long)]
    binary: PathBuf,
    /// The number of core nodes.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// The upstream load alternates between trickles and floods, with ascending and random keys.
    #[arg(long)]
    flood: bool,
    #[command(flatten)]
    parts: Parts,
    #[command(flatten)]
    offloading: Offloading,
    #[command(flatten)]
    pub topology: Topology,
    #[command(flatten)]
    pub conditions: Conditions,
}

impl Testbed {
    /// Forms the mesh for a run of so many rounds.
    pub async fn form(&self, dir: &Path, rounds: usize) -> Result<Mesh> {
        ensure!(
            rounds >= ROUNDS_PER_LOST_ZONE || !self.topology.has_zones(),
            "so few rounds would lose no zone"
        );
        self.topology.validate(self.nodes, true)?;
        let locate = self.topology.launcher();
        let change = |launch| {
            locate(
                self.parts
                    .launch_in_mesh(launch, SOURCE_TAIL_BYTES, self.flood),
            )
        };
        let formed = self.conditions.form(&self.binary, dir, self.nodes, change);
        Ok(formed.await?)
    }

    pub async fn start_bank(&self, mesh: &Mesh, seed: u64) -> Result<UpstreamBank> {
        let bank = UpstreamBank::start(mesh, seed, self.flood).await?;
        self.topology.start_pool(mesh).await?;
        Ok(bank)
    }

    /// Waits until the mesh survives the next fault, and notes the counters that the fault may end.
    pub async fn prepare_fault(&self, mesh: &Mesh) -> Result<()> {
        self.topology.wait_whole(mesh, PATIENCE).await?;
        self.parts.observe_mesh(mesh);
        self.offloading.observe(mesh).await
    }

    /// The nodes that the fault of this round hits. With zones, every third round hits the whole
    /// zone of the node `id`.
    pub async fn victims(&self, mesh: &Mesh, id: u64, round: usize) -> Result<NodeSet> {
        if self.topology.has_zones() && round.is_multiple_of(ROUNDS_PER_LOST_ZONE) {
            NodeSet::zone_of(mesh, self.topology, id).await
        } else {
            NodeSet::node(mesh, id).await
        }
    }

    /// Checks at the end that the run has used the paths that its options ask for.
    pub async fn check_coverage(&self, mesh: &Mesh) -> Result<()> {
        self.prepare_fault(mesh).await?;
        self.parts.check()?;
        self.offloading.check()
    }
}
