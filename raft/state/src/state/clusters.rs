//! Catalog operations on CLUSTERs.

use catalog::size::ClusterSize;
use catalog::{Cluster, ClusterDefinition, PROCESSES_MAX};
use catalog_ops::{AssignedIds, check_name_is_free};
use repr::{ClusterId, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use super::ddl::invalid;
use crate::command::Outcome;

impl State {
    fn cluster_mut(&mut self, id: ClusterId) -> Result<&mut Cluster, Outcome> {
        self.catalog_mut()
            .cluster_mut(id)
            .ok_or(Outcome::CatalogMoved)
    }

    pub(super) fn create_cluster(
        &mut self,
        cluster: &ClusterDefinition,
        ids: &mut AssignedIds,
    ) -> Result<(), Outcome> {
        ids.take(cluster.id.0)?;
        check_name_is_free(
            self.catalog.cluster_by_name(&cluster.name).is_some(),
            &cluster.name,
        )?;
        cluster
            .replicas
            .iter()
            .try_for_each(|replica| ids.take(replica.0))?;
        self.catalog_mut()
            .clusters
            .insert(cluster.id, Arc::new(Cluster::new(cluster.clone())));
        Ok(())
    }

    pub(super) fn update_cluster(&mut self, cluster: &ClusterDefinition) -> Result<(), Outcome> {
        let old = self
            .catalog
            .clusters
            .get(&cluster.id)
            .ok_or(Outcome::CatalogMoved)?;
        if cluster.incarnation < old.incarnation {
            return Err(invalid(format!(
                "the incarnation of {} goes back",
                cluster.id
            )));
        }
        if cluster.name != old.name {
            check_name_is_free(
                self.catalog.cluster_by_name(&cluster.name).is_some(),
                &cluster.name,
            )?;
        }
        let elsewhere = self
            .catalog
            .clusters
            .values()
            .filter(|other| other.id != cluster.id);
        if elsewhere
            .flat_map(|other| &other.replicas)
            .any(|replica| cluster.replicas.contains(replica))
        {
            return Err(Outcome::CatalogMoved);
        }
        let workers = old.workers;
        let updated = old.with_definition(cluster.clone());
        let next_replica = cluster
            .replicas
            .iter()
            .map(|replica| replica.0 + 1)
            .max()
            .unwrap_or(0);
        let catalog = self.catalog_mut();
        catalog.next_id = catalog.next_id.max(next_replica);
        catalog.clusters.insert(cluster.id, Arc::new(updated));
        self.holds
            .raise_incarnation(cluster.id, cluster.incarnation);
        self.members
            .release_replicas(&self.catalog, cluster.id, workers);
        self.members.forget_ended_services(&self.catalog);
        Ok(())
    }

    /// Refused if one of the nodes was removed since planning.
    pub(super) fn allow_nodes(
        &mut self,
        id: ClusterId,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), Outcome> {
        let there = nodes
            .iter()
            .all(|node| self.members.present_node(*node).is_ok());
        if !there {
            return Err(Outcome::CatalogMoved);
        }
        self.cluster_mut(id)?.allowed_nodes.clone_from(nodes);
        Ok(())
    }

    pub(super) fn drop_cluster(&mut self, id: ClusterId) -> Result<(), Outcome> {
        if self
            .catalog
            .items
            .values()
            .any(|item| item.cluster() == Some(id))
        {
            return Err(invalid(format!("{id} is in use")));
        }
        let catalog = self.catalog_mut();
        let gone = catalog.clusters.remove(&id);
        gone.ok_or(Outcome::CatalogMoved)?;
        self.members.forget_cluster(&self.catalog, id);
        Ok(())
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
