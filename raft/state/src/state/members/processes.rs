//! Replicas of several processes. Such a replica gets all its nodes at once, and keeps them until
//! it ends: its processes find each other by its id, so they must never disagree about its nodes.

use super::Members;
use crate::State;
use crate::command::Outcome;
use crate::node::{Placement, ProcessNodes};
use catalog::PROCESSES_MAX;
use repr::{ClusterId, NodeId, ReplicaId};
use std::collections::BTreeSet;

impl State {
    /// The nodes of a placed or leaving replica, in the order of its processes. Empty if it waits
    /// for nodes.
    pub fn replica_nodes(&self, cluster: ClusterId, replica: ReplicaId) -> &[NodeId] {
        let members = &self.members;
        if let Some(nodes) = members.processes.get(&replica) {
            return nodes;
        }
        let placed = || members.placements.get(&cluster)?.replicas.get(&replica);
        let leaving = || Some(&members.leaving.get(&cluster)?.get(&replica)?.node);
        placed()
            .or_else(leaving)
            .map(std::slice::from_ref)
            .unwrap_or_default()
    }

    /// The placed and leaving replicas of all CLUSTERs that have several processes.
    pub fn process_nodes(&self) -> &ProcessNodes {
        &self.members.processes
    }

    pub(in crate::state) fn set_processes(
        &mut self,
        id: ClusterId,
        processes: u32,
    ) -> Result<(), Outcome> {
        if !self.catalog.clusters.contains_key(&id) {
            return Err(Outcome::CatalogMoved);
        }
        let placement = self.members.placements.get(&id);
        let is_placed = placement.is_some_and(|placement| !placement.replicas.is_empty());
        if is_placed || !(1..=PROCESSES_MAX).contains(&processes) {
            let reason = format!("the replicas of {id} cannot have {processes} processes");
            return Err(Outcome::Invalid { reason });
        }
        let all = &mut self.catalog_mut().processes;
        match processes {
            1 => all.remove(&id),
            _ => all.insert(id, processes),
        };
        Ok(())
    }

    /// Whether placed replicas of several processes stay where they are, and `added` has a free
    /// node for each process of the others.
    pub(in crate::state) fn processes_fit(
        &self,
        id: ClusterId,
        new: &Placement,
        added: &ProcessNodes,
    ) -> bool {
        let processes = self.catalog.processes_of(id) as usize;
        if processes == 1 {
            return added.is_empty();
        }
        let old = self.members.placements.get(&id);
        let mut replicas = old.map(|old| old.replicas.clone()).unwrap_or_default();
        let taken = replicas
            .keys()
            .flat_map(|replica| self.replica_nodes(id, *replica));
        let mut taken: BTreeSet<NodeId> = taken.copied().collect();
        let mut take = |node: &NodeId| self.present_node(*node).is_ok() && taken.insert(*node);
        let are_complete = added.iter().all(|(replica, nodes)| {
            nodes.len() == processes
                && nodes.iter().all(&mut take)
                && replicas.insert(*replica, nodes[0]).is_none()
        });
        are_complete && replicas == new.replicas
    }
}

impl Members {
    /// Forgets the nodes of replicas that are neither placed nor leaving.
    pub(in crate::state) fn forget_ended_processes(&mut self) {
        self.processes.retain(|replica, _| {
            self.placements
                .values()
                .any(|of| of.replicas.contains_key(replica))
                || self.leaving.values().any(|of| of.contains_key(replica))
        });
    }
}
