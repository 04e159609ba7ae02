//! Availability and load of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::Catalog;
use repr::{ClusterId, NodeId};
use state::{NodeStatus, Placement, State};

use super::{GRACE, Liveness};

/// What a node may be used for.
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
    replicas: BTreeMap<NodeId, usize>,
    votes: BTreeMap<NodeId, usize>,
}

impl Nodes {
    pub(super) fn new(state: &State, liveness: &Liveness) -> Nodes {
        let availability = state.nodes().values().map(|node| {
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
            replicas: BTreeMap::new(),
            votes: BTreeMap::new(),
        };
        for placement in state.placements().values() {
            let hosts = placement.replicas.values();
            hosts.for_each(|node| nodes.count_replica(*node));
            nodes.count_voters(&Placement::default(), placement);
        }
        for cluster in state.placements().keys() {
            let leaving = state.leaving(*cluster);
            leaving.for_each(|(_, leaving)| nodes.count_replica(leaving.node));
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

    pub(super) fn ready(&self) -> impl Iterator<Item = NodeId> + '_ {
        let availability = self.availability.iter();
        let ready = availability.filter(|(_, availability)| **availability == Availability::Ready);
        ready.map(|(node, _)| *node)
    }

    /// Whether the CLUSTER may run on the node according to its PLACEMENT, if it has one.
    pub(super) fn allows(&self, cluster: ClusterId, node: NodeId) -> bool {
        self.catalog.allows(cluster, node)
    }

    /// The node for a new replica of this CLUSTER: of the ready and allowed nodes without one, the
    /// one with the fewest replicas.
    pub(super) fn for_replica(&self, cluster: ClusterId, placement: &Placement) -> Option<NodeId> {
        let taken: BTreeSet<NodeId> = placement.replicas.values().copied().collect();
        let takes = |node: &NodeId| !taken.contains(node) && self.allows(cluster, *node);
        let free = self.ready().filter(takes);
        free.min_by_key(|node| (self.replicas.get(node).copied().unwrap_or(0), *node))
    }

    /// Ready nodes that are not voters of this group yet, best first: those with a replica of the
    /// CLUSTER, then those with the fewest votes in other groups.
    pub(super) fn for_votes(&self, placement: &Placement) -> Vec<NodeId> {
        let free = self.ready().filter(|node| !placement.voters.contains(node));
        let mut free: Vec<NodeId> = free.collect();
        free.sort_by_key(|node| {
            let elsewhere = !placement.replicas.values().any(|host| host == node);
            (elsewhere, self.votes.get(node).copied().unwrap_or(0), *node)
        });
        free
    }

    pub(super) fn count_replica(&mut self, node: NodeId) {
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
