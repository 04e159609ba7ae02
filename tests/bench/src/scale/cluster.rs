//! A CLUSTER with one replica, on chosen nodes.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use harness::Sql;
use harness::mesh::Mesh;
use harness::replicas::{self, Process};

use crate::measure::must;

/// Nothing takes so long when all is well.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// The figures of a process are at most so old.
const REPORTED_WITHIN: Duration = Duration::from_secs(2);

pub struct Cluster {
    pub name: String,
    /// A session at place 0 that uses the CLUSTER.
    pub sql: Sql,
}

impl Cluster {
    /// Has a process at each of `places`, and is ready.
    pub async fn create(mesh: &Mesh, places: Range<usize>, workers: usize) -> Result<Cluster> {
        let processes = places.len();
        let name = format!("p{processes}_w{workers}");
        let placement = mesh.placement(places);
        let options = format!("processes {processes}, workers {workers}, {placement}");
        let sql = mesh.sql(0).await?;
        must(&sql, &format!("create cluster {name} ({options})")).await?;
        must(&sql, &format!("set cluster = {name}")).await?;
        must(
            &sql,
            &format!("set statement_timeout = {}", PATIENCE.as_millis()),
        )
        .await?;
        replicas::wait_hydrated(&sql, &name, 1, processes, PATIENCE).await?;
        Ok(Cluster { name, sql })
    }

    /// Runs `create`, and returns the seconds until `view` answers.
    pub async fn build(&self, view: &str, create: &str) -> Result<f64> {
        let started = Instant::now();
        must(&self.sql, create).await?;
        must(&self.sql, &format!("select 1 from {view} limit 1")).await?;
        Ok(started.elapsed().as_secs_f64())
    }

    /// The figures of each process, including all work that was done before the call.
    pub async fn processes(&self) -> Result<Vec<Process>> {
        tokio::time::sleep(REPORTED_WITHIN).await;
        let replicas = replicas::processes(&self.sql, &self.name).await;
        Ok(replicas.map_err(Error::msg)?.concat())
    }
}

/// The sum of a figure over processes.
pub fn total(processes: &[Process], figure: impl Fn(&Process) -> u64) -> f64 {
    processes.iter().map(figure).sum::<u64>() as f64
}
