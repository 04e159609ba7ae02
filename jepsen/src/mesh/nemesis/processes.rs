//! Replicas of several processes, and the faults that only they have: resizes and changes of build.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Error, Result};
use harness::mesh::Mesh;
use harness::replicas;
use rand::RngExt;
use rand::seq::IteratorRandom;

use super::{Field, READY_WITHIN, shown};

const CLUSTER: &str = "quickstart";
/// One answers while a process of the other is down.
pub const REPLICAS: usize = 2;

/// Gives the CLUSTER of the views its replicas.
pub async fn set_up(mesh: &Mesh, processes: usize) -> Result<()> {
    alter(mesh, processes).await?;
    wait_hydrated(mesh, processes).await
}

async fn alter(mesh: &Mesh, processes: usize) -> Result<()> {
    let alter = format!(
        "alter cluster {CLUSTER} set (processes {processes}, replication factor {REPLICAS})"
    );
    mesh.sql(0).await?.run(&alter).await.context(alter)
}

pub async fn wait_hydrated(mesh: &Mesh, processes: usize) -> Result<()> {
    let sql = mesh.sql(0).await?;
    let waited = replicas::wait_hydrated(&sql, CLUSTER, REPLICAS, processes, READY_WITHIN).await;
    if waited.is_err() {
        let all = sql.rows("select * from mz_internal.mz_cluster_replica_processes");
        println!("the processes:\n{}", all.await?);
    }
    Ok(waited?)
}

/// A copy of `binary` in `dir` that counts as another build: builds are told apart by a hash of
/// their files.
pub fn other_build(binary: &Path, dir: &Path) -> Result<PathBuf> {
    let copy = dir.join("clusterd-other-build");
    std::fs::copy(binary, &copy).context("copying the binary")?;
    std::fs::File::options()
        .append(true)
        .open(&copy)?
        .write_all(&[0])?;
    Ok(copy)
}

impl Field<'_> {
    /// To another size and back. Half of the time a node is killed on the way back.
    pub(super) async fn resize(&mut self, victim: usize) -> Result<String> {
        let processes = self.processes.context("it needs --processes")?;
        let sizes = (1..=self.mesh.count() / REPLICAS).filter(|size| *size != processes);
        let other = sizes
            .choose(&mut self.rng)
            .context("too few nodes for another size")?;
        let begun = Instant::now();
        alter(self.mesh, other).await?;
        self.go_on(&self.all(), begun).await?;
        wait_hydrated(self.mesh, other).await?;
        alter(self.mesh, processes).await?;
        let meanwhile = if self.rng.random_bool(0.5) {
            // The node may have a process of an old replica and one of a new replica.
            self.views_may_stall = true;
            format!("; meanwhile {}", self.kill(&[victim]).await?)
        } else {
            String::new()
        };
        wait_hydrated(self.mesh, processes).await?;
        let took = shown(begun.elapsed());
        Ok(format!(
            "resized to {other} processes and back in {took}{meanwhile}"
        ))
    }

    /// Restarts all nodes with the other build, replica by replica: one with mixed builds is down,
    /// and the other must answer meanwhile.
    pub(super) async fn upgrade(&mut self) -> Result<String> {
        let processes = self.processes.context("it needs --processes")?;
        let build = self.other_build.take().context("no other build")?;
        self.other_build = Some(self.mesh.replace_binary(&build));
        let begun = Instant::now();
        let replicas = replicas::processes(&self.mesh.sql(0).await?, CLUSTER).await;
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for replica in replicas.map_err(Error::msg)? {
            let places = replica.iter().map(|process| self.mesh.place(process.node));
            groups.push(places.collect::<Option<_>>().context("an unknown node")?);
        }
        groups.push(self.others(&groups.concat()));
        for group in groups {
            for place in group {
                self.terminate(place)?;
                self.mesh
                    .spawn_changed(place, |launch| launch.binary(&build))?;
                self.wait_ready()?;
                self.go_on(&self.all(), Instant::now()).await?;
            }
            wait_hydrated(self.mesh, processes).await?;
        }
        Ok(format!("upgraded every node in {}", shown(begun.elapsed())))
    }
}
