//! Availability and load of the nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::Catalog;
use catalog::size::ServiceId;
use repr::{ClusterId, NodeId, ReplicaId};
use state::{NodeStatus, Placement, ProcessNodes, State, Zones};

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
    zones: Zones,
    voters_max: usize,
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
            zones: state.members().zones().clone(),
            voters_max: state.members().voters_max(),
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

    pub(super) fn is_ready(&self, node: NodeId) -> bool {
        self.availability(node) == Availability::Ready
    }

    pub(super) fn zones(&self) -> &Zones {
        &self.zones
    }

    pub(super) fn voters_max(&self) -> usize {
        self.voters_max
    }

    /// Without pool nodes.
    fn ready(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.core
            .iter()
            .copied()
            .filter(|node| self.is_ready(*node))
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
            self.is_ready(node).then_some(node)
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
        self.hosts_by_replica(placement)
            .flat_map(|all| all.iter().copied().zip(0..))
            .collect()
    }

    fn hosts_by_replica<'a>(
        &'a self,
        placement: &'a Placement,
    ) -> impl Iterator<Item = &'a [NodeId]> {
        placement.replicas.iter().map(|(replica, first)| {
            let all = self.processes.get(replica);
            all.map_or(std::slice::from_ref(first), Vec::as_slice)
        })
    }

    /// For each zone of these nodes, the replicas that have a process there, added up. Processes
    /// that are about to be replaced do not count.
    pub(super) fn zone_overlap(&self, hosts: &[NodeId], others: &Placement) -> usize {
        let stays = |node: NodeId| match self.availability(node) {
            Availability::Ready | Availability::Silent => true,
            Availability::Draining | Availability::Lost | Availability::Gone => false,
        };
        let replicas_in = |zone| {
            let is_there = |node: &NodeId| self.zones.of(*node) == Some(zone) && stays(*node);
            self.hosts_by_replica(others)
                .filter(|all| all.iter().any(is_there))
                .count()
        };
        self.zones
            .group(hosts.iter().copied())
            .into_keys()
            .flatten()
            .map(replicas_in)
            .sum()
    }

    /// A node for each process of a new replica of this CLUSTER, of the ready and allowed nodes
    /// without one. They are away from the zones of the other replicas, then in few zones, because a
    /// replica fails with any of its processes, and then have the fewest replicas.
    pub(super) fn for_replica(
        &self,
        cluster: ClusterId,
        placement: &Placement,
    ) -> Option<Vec<NodeId>> {
        let taken = self.hosts(placement);
        let takes = |node: &NodeId| !taken.contains_key(node) && self.allows(cluster, *node);
        let mut free: Vec<NodeId> = self.ready().filter(takes).collect();
        let load = |node: &NodeId| self.replicas.get(node).copied().unwrap_or(0);
        free.sort_by_key(|node| (load(node), *node));
        let processes = self.catalog.processes_of(cluster) as usize;
        let mut by_zone = Vec::from_iter(self.zones.group(free).into_values());
        by_zone.sort_by_key(|nodes| (self.zone_overlap(nodes, placement), Reverse(nodes.len())));
        let across_zones = by_zone.concat();
        let choices = by_zone
            .iter()
            .chain([&across_zones])
            .filter_map(|nodes| nodes.get(..processes));
        let best = choices.min_by_key(|hosts| {
            let zones = self.zones.group(hosts.iter().copied()).len();
            (
                self.zone_overlap(hosts, placement),
                zones,
                hosts.iter().map(load).sum::<usize>(),
                *hosts,
            )
        });
        best.map(<[NodeId]>::to_vec)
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
