//! Availability and load of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::Catalog;
use catalog::size::ServiceId;
use repr::{ClusterId, NodeId, ReplicaId};
use state::{NodeStatus, Placement, ProcessNodes, State};

use super::{GRACE, Liveness};

/// Whether a node can keep its work and take more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    /// Available for new work.
    Ready,
    /// Keeps its work but gets no more: unreachable for less than the grace time, or never started
    /// yet.
    Silent,
    /// Unreachable for longer: its work moves to other nodes, if there are any.
    Lost,
    /// Serves, but its work is being moved away.
    Draining,
    /// Removed, or unknown.
    Gone,
}

pub(super) struct Nodes {
    catalog: Arc<Catalog>,
    availability: BTreeMap<NodeId, Availability>,
    core: BTreeSet<NodeId>,
    services: BTreeMap<ServiceId, NodeId>,
    /// Includes the replicas that are being placed.
    processes: ProcessNodes,
    replicas: BTreeMap<NodeId, usize>,
    votes: BTreeMap<NodeId, usize>,
}

impl Nodes {
    pub(super) fn new(state: &State, liveness: &Liveness) -> Nodes {
        let availability = state.members().nodes().values().map(|node| {
            let availability = match (node.status, liveness.unreachable.get(&node.id)) {
                (NodeStatus::Removed, _) => Availability::Gone,
                (_, Some(silent)) if *silent >= GRACE => Availability::Lost,
                (NodeStatus::Draining, _) => Availability::Draining,
                (NodeStatus::Active, Some(_)) => Availability::Silent,
                (NodeStatus::Active, None) if node.incarnation == 0 => Availability::Silent,
                (NodeStatus::Active, None) => Availability::Ready,
            };
            (node.id, availability)
        });
        let mut nodes = Nodes {
            catalog: Arc::clone(state.catalog()),
            availability: availability.collect(),
            core: state.members().core_nodes().map(|node| node.id).collect(),
            services: state
                .members()
                .services()
                .iter()
                .filter_map(|(id, of)| Some((*id, of.node?)))
                .collect(),
            processes: state.members().process_nodes().clone(),
            replicas: BTreeMap::new(),
            votes: BTreeMap::new(),
        };
        for (cluster, placement) in state.members().placements() {
            let leaving = state
                .members()
                .leaving(*cluster)
                .map(|(replica, _)| replica);
            let replicas = placement.replicas.keys().copied().chain(leaving);
            let hosts =
                replicas.flat_map(|replica| state.members().replica_nodes(*cluster, replica));
            hosts.for_each(|node| nodes.count_replica(*node));
            nodes.count_voters(&Placement::default(), placement);
        }
        nodes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.availability.is_empty()
    }

    pub(super) fn availability(&self, node: NodeId) -> Availability {
        self.availability
            .get(&node)
            .copied()
            .unwrap_or(Availability::Gone)
    }

    /// Without pool nodes.
    fn ready(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.core
            .iter()
            .copied()
            .filter(|node| self.availability(*node) == Availability::Ready)
    }

    /// The replicas of such a CLUSTER never move. Crate `provisioner` replaces them.
    pub(super) fn is_pooled(&self, cluster: ClusterId) -> bool {
        self.catalog.pool_size(cluster).is_some()
    }

    /// The pool nodes of a replica, once all of them are ready.
    pub(super) fn ready_pool_nodes(
        &self,
        cluster: ClusterId,
        replica: ReplicaId,
    ) -> Option<Vec<NodeId>> {
        let ready = |process| {
            let node = *self.services.get(&ServiceId { replica, process })?;
            (self.availability(node) == Availability::Ready).then_some(node)
        };
        (0..self.catalog.processes_of(cluster)).map(ready).collect()
    }

    /// Whether the CLUSTER may run on the node according to its PLACEMENT, if it has one.
    pub(super) fn allows(&self, cluster: ClusterId, node: NodeId) -> bool {
        self.catalog.allows(cluster, node)
    }

    /// Whether the CLUSTER's replicas have several processes.
    pub(super) fn is_spread(&self, cluster: ClusterId) -> bool {
        self.catalog.processes_of(cluster) > 1
    }

    /// The nodes that run processes of these replicas, each with the number of its process.
    fn hosts(&self, placement: &Placement) -> BTreeMap<NodeId, usize> {
        let hosts = placement.replicas.iter().flat_map(|(replica, first)| {
            let all = self.processes.get(replica);
            let all = all.map_or(std::slice::from_ref(first), Vec::as_slice);
            all.iter().copied().zip(0..)
        });
        hosts.collect()
    }

    /// A node for each process of a new replica of this CLUSTER: of the ready and allowed nodes
    /// without one, those with the fewest replicas.
    pub(super) fn for_replica(
        &self,
        cluster: ClusterId,
        placement: &Placement,
    ) -> Option<Vec<NodeId>> {
        let taken = self.hosts(placement);
        let takes = |node: &NodeId| !taken.contains_key(node) && self.allows(cluster, *node);
        let mut free: Vec<NodeId> = self.ready().filter(takes).collect();
        free.sort_by_key(|node| (self.replicas.get(node).copied().unwrap_or(0), *node));
        let processes = self.catalog.processes_of(cluster) as usize;
        free.get(..processes).map(<[NodeId]>::to_vec)
    }

    /// Ready nodes that are not voters of this group yet, best first: those with process 0 of a
    /// replica of the CLUSTER, then those with the fewest votes in other groups. Further processes
    /// come last, one of each replica in turn, so that the nodes of one replica have no majority if
    /// that can be avoided.
    pub(super) fn for_votes(&self, placement: &Placement) -> Vec<NodeId> {
        let hosts = self.hosts(placement);
        let free = self.ready().filter(|node| !placement.voters.contains(node));
        let mut free: Vec<NodeId> = free.collect();
        free.sort_by_key(|node| {
            let process = hosts.get(node).copied();
            let votes = self.votes.get(node).copied().unwrap_or(0);
            (process != Some(0), process, votes, *node)
        });
        free
    }

    /// Notes the nodes of a replica that is being placed.
    pub(super) fn assign(&mut self, replica: ReplicaId, hosts: &[NodeId]) {
        hosts.iter().for_each(|node| self.count_replica(*node));
        if hosts.len() > 1 {
            self.processes.insert(replica, hosts.to_vec());
        }
    }

    fn count_replica(&mut self, node: NodeId) {
        *self.replicas.entry(node).or_default() += 1;
    }

    pub(super) fn uncount_replica(&mut self, node: NodeId) {
        if let Some(count) = self.replicas.get_mut(&node) {
            *count = count.saturating_sub(1);
        }
    }

    pub(super) fn count_voters(&mut self, old: &Placement, new: &Placement) {
        for node in new.voters.difference(&old.voters) {
            *self.votes.entry(*node).or_default() += 1;
        }
        for node in old.voters.difference(&new.voters) {
            if let Some(count) = self.votes.get_mut(node) {
                *count = count.saturating_sub(1);
            }
        }
    }
}
