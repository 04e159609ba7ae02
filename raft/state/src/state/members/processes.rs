//! Replicas of several processes. Such a replica gets all its nodes at once, and keeps them until
//! it ends: its processes find each other by its id, so they must never disagree about its nodes.

use super::Members;
use crate::node::{Placement, ProcessNodes};
use catalog::Catalog;
use repr::{ClusterId, NodeId, ReplicaId};
use std::collections::BTreeSet;

impl Members {
    /// The nodes of a placed or leaving replica, in the order of its processes. Empty if it waits
    /// for nodes.
    pub fn replica_nodes(&self, cluster: ClusterId, replica: ReplicaId) -> &[NodeId] {
        if let Some(nodes) = self.processes.get(&replica) {
            return nodes;
        }
        let placed = || self.placements.get(&cluster)?.replicas.get(&replica);
        let leaving = || Some(&self.leaving.get(&cluster)?.get(&replica)?.node);
        placed()
            .or_else(leaving)
            .map(std::slice::from_ref)
            .unwrap_or_default()
    }

    /// The placed and leaving replicas of all CLUSTERs that have several processes.
    pub fn process_nodes(&self) -> &ProcessNodes {
        &self.processes
    }

    /// Whether placed replicas of several processes stay where they are, and `added` has a free
    /// node for each process of the others.
    pub(super) fn processes_fit(
        &self,
        catalog: &Catalog,
        id: ClusterId,
        new: &Placement,
        added: &ProcessNodes,
    ) -> bool {
        let processes = catalog.processes_of(id) as usize;
        if processes == 1 {
            return added.is_empty();
        }
        let old = self.placements.get(&id);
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

    /// Forgets the nodes of replicas that are neither placed nor leaving.
    pub(super) fn forget_ended_processes(&mut self) {
        self.processes.retain(|replica, _| {
            self.placements
                .values()
                .any(|of| of.replicas.contains_key(replica))
                || self.leaving.values().any(|of| of.contains_key(replica))
        });
    }
}
