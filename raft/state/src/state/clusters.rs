//! Catalog operations that set the size of a CLUSTER.

use catalog::size::ClusterSize;
use catalog::{Cluster, PROCESSES_MAX};
use repr::ClusterId;

use super::State;
use crate::command::Outcome;

impl State {
    pub(super) fn cluster_mut(&mut self, id: ClusterId) -> Result<&mut Cluster, Outcome> {
        self.catalog_mut()
            .cluster_mut(id)
            .ok_or(Outcome::CatalogMoved)
    }

    pub(super) fn set_size(
        &mut self,
        id: ClusterId,
        size: Option<&ClusterSize>,
    ) -> Result<(), Outcome> {
        self.cluster_mut(id)?.size = size.cloned();
        Ok(())
    }

    pub(super) fn set_processes(&mut self, id: ClusterId, processes: u32) -> Result<(), Outcome> {
        if !self.catalog.clusters.contains_key(&id) {
            return Err(Outcome::CatalogMoved);
        }
        let placement = self.members.placements().get(&id);
        let is_placed = placement.is_some_and(|placement| !placement.replicas.is_empty());
        if is_placed || !(1..=PROCESSES_MAX).contains(&processes) {
            let reason = format!("the replicas of {id} cannot have {processes} processes");
            return Err(Outcome::Invalid { reason });
        }
        self.cluster_mut(id)?.processes = processes;
        Ok(())
    }

    pub(super) fn keep_replicas(&mut self, id: ClusterId) -> Result<(), Outcome> {
        if !self.catalog.clusters.contains_key(&id) {
            return Err(Outcome::CatalogMoved);
        }
        self.members.size_by_user(id);
        Ok(())
    }
}
