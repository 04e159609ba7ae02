//! A mesh whose nodes are known by their roles in ENV's Raft group.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::mesh::Mesh;
use harness::{Launch, Sql};

use super::Options;
use super::cluster::PATIENCE;
use crate::measure::must;
use crate::network::testbed::{as_deployed, leader};

/// ENV's group has at most so many voters.
pub const VOTERS_MAX: usize = 5;

pub struct Testbed {
    pub mesh: Mesh,
    /// The only session that the testbed keeps. It is at the leader, so all other nodes are unused.
    pub sql: Sql,
    pub leader: usize,
    pub followers: Vec<usize>,
    pub learners: Vec<usize>,
}

impl Testbed {
    /// Forms a mesh of `count` nodes with these flags, and waits until ENV has all its voters. The
    /// default CLUSTER runs only on the leader.
    pub async fn form(
        options: &Options,
        dir: &Path,
        count: usize,
        flags: &[&str],
    ) -> Result<Testbed> {
        let change = |launch: Launch| {
            let launch = as_deployed(launch).args(flags);
            launch.args(&["--election", &options.election])
        };
        let dir = tempfile::tempdir_in(dir)?.keep();
        let mesh = Mesh::form_with(&options.binary, &dir, count, change).await?;
        // The number of voters is odd.
        let wanted = VOTERS_MAX.min(count - 1 + count % 2);
        let voters = mesh.wait_for_voters(wanted, PATIENCE).await?;
        let leader = leader(&mesh).await?;
        let others = (0..count).filter(|place| *place != leader);
        let (followers, learners) = others.partition(|place| voters.contains(place));
        let testbed = Testbed {
            sql: mesh.sql(leader).await?,
            mesh,
            leader,
            followers,
            learners,
        };
        testbed.place_default_cluster(leader).await?;
        Ok(testbed)
    }

    async fn place_default_cluster(&self, place: usize) -> Result<()> {
        let placement = self.mesh.placement([place]);
        let options = format!("replication factor 1, {placement}");
        let alter = format!("alter cluster quickstart set ({options}) with (wait until ready)");
        must(&self.sql, &alter).await
    }

    /// All places: the leader, then the followers, then the learners.
    pub fn by_role(&self) -> Vec<usize> {
        [&[self.leader], &self.followers[..], &self.learners].concat()
    }

    /// Fails if the roles have changed, because figures would then belong to the wrong nodes.
    pub async fn check_leader(&self) -> Result<()> {
        let found = self.mesh.roles(self.leader, None).await?.env_leader;
        ensure!(
            found == self.mesh.id(self.leader),
            "ENV has another leader; use `--election dev` on a busy machine"
        );
        Ok(())
    }

    /// Waits until all nodes have applied what is committed now. Only the leader is asked.
    pub async fn wait_until_applied(&self) -> Result<()> {
        let committed = "select committed_index from mz_internal.mz_groups where name = 'env'";
        let committed = self.sql.one(committed).await?;
        let behind = format!(
            "select count(*) from mz_internal.mz_node_liveness where coalesce(applied_index, 0) < {committed}"
        );
        let applied = self.sql.wait_for(&behind, PATIENCE, |count| count == "0");
        applied.await.map(drop).context("a node stays behind")
    }
}
