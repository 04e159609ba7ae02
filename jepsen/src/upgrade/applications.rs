//! Workloads that run on some nodes for one step of an upgrade. None of their statements may fail.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::mesh::Mesh;
use tokio::task::JoinSet;

use crate::endpoint::Endpoint;
use crate::release::FeatureLevel;
use crate::workloads::client::{Policy, Shared};
use crate::workloads::{Workload, Workloads};

/// Clients of each workload.
const CLIENTS: usize = 3;
const PROGRESS_WITHIN: Duration = Duration::from_secs(60);
/// Only the workload `rights` has a guest.
const GUEST: &str = "";
/// Runs differ by their timing, so one seed is enough.
const SEED: u64 = 0;

/// Workloads with their tables in a database of their own.
pub struct Applications {
    workloads: Workloads,
    database: &'static str,
}

/// The clients of [`Applications`] on some nodes.
pub struct RunningApplications<'a> {
    workloads: &'a Workloads,
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

impl Applications {
    /// Creates the database, with the tables of the workloads.
    pub async fn set_up(
        mesh: &Mesh,
        database: &'static str,
        chosen: &[Workload],
    ) -> Result<Applications> {
        let create = format!("create database {database}");
        mesh.sql(0).await?.run(&create).await?;
        let applications = Applications {
            workloads: Workloads::new(chosen, GUEST, SEED),
            database,
        };
        let nodes = applications.endpoints(mesh, &[0])?;
        applications.workloads.set_up(&nodes).await?;
        Ok(applications)
    }

    /// Starts clients on the nodes at these places, and waits until each workload has succeeded.
    pub async fn start(
        &self,
        mesh: &Mesh,
        places: &[usize],
        level: FeatureLevel,
    ) -> Result<RunningApplications<'_>> {
        let (workloads, nodes) = (&self.workloads, self.endpoints(mesh, places)?);
        let history = workloads.recorder(&nodes);
        let shared = Shared::new(history, nodes, Policy::NO_FAILURES, level);
        let clients = workloads.start(&shared, CLIENTS);
        workloads.wait_for_progress(&shared, PROGRESS_WITHIN).await;
        Ok(RunningApplications {
            workloads,
            shared,
            clients,
        })
    }

    fn endpoints(&self, mesh: &Mesh, places: &[usize]) -> Result<Vec<Endpoint>> {
        let endpoint = |place: &usize| {
            let node = Endpoint::local(&mesh.node(*place).target())?;
            Ok(node.with_database(self.database))
        };
        places.iter().map(endpoint).collect()
    }
}

impl RunningApplications<'_> {
    /// Waits until each workload has succeeded once more, stops the clients, and checks the tables
    /// through their nodes. Prints the counts of operations.
    pub async fn finish(self) -> Result<()> {
        let (workloads, shared) = (self.workloads, &self.shared);
        workloads.wait_for_progress(shared, PROGRESS_WITHIN).await;
        workloads.stop(shared, self.clients).await?;
        for place in 0..shared.endpoints.len() {
            workloads.check(shared, place).await?;
        }
        let (history, counts) = (shared.history.snapshot(), shared.show_counts());
        if !counts.is_empty() {
            println!("  {counts}");
        }
        let problems = [history.findings, history.gaps].concat();
        ensure!(problems.is_empty(), problems.join("\n"));
        Ok(())
    }
}
