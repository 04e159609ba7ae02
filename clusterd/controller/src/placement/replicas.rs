//! Assigns nodes to each replica of a CLUSTER. No node runs two replicas of one CLUSTER, because
//! both would be lost with it.

use catalog::Cluster;
use repr::{ClusterId, ReplicaId};
use state::{Placement, ProcessNodes};

use super::nodes::{Availability, Nodes};

/// Assigns nodes to replicas without one, as far as there are enough nodes; the others wait.
/// Returns the nodes of those with several processes.
pub(super) fn place_waiting(
    placement: &mut Placement,
    cluster: &Cluster,
    nodes: &mut Nodes,
) -> ProcessNodes {
    let mut processes = ProcessNodes::new();
    for replica in &cluster.replicas {
        if placement.replicas.contains_key(replica) {
            continue;
        }
        let hosts = if nodes.is_pooled(cluster.id) {
            nodes.ready_pool_nodes(cluster.id, *replica)
        } else {
            nodes.for_replica(cluster.id, placement)
        };
        let Some(hosts) = hosts else { continue };
        placement.replicas.insert(*replica, hosts[0]);
        nodes.assign(*replica, &hosts);
        if hosts.len() > 1 {
            processes.insert(*replica, hosts);
        }
    }
    processes
}

/// Moves one replica from a removed or lost node to another node. If no node is free, a replica of
/// a removed node is left without one, and waits. Replicas of several processes never move.
pub(super) fn move_one(placement: &mut Placement, cluster: ClusterId, nodes: &mut Nodes) -> bool {
    if nodes.is_spread(cluster) || nodes.is_pooled(cluster) {
        return false;
    }
    let need = |availability| match availability {
        // Replicas on a draining node serve until their successor has been built.
        Availability::Ready | Availability::Silent | Availability::Draining => None,
        Availability::Lost => Some(1),
        Availability::Gone => Some(0),
    };
    let needy = placement.replicas.iter().filter_map(|(replica, node)| {
        let availability = nodes.availability(*node);
        Some((need(availability)?, *replica, *node, availability))
    });
    let Some((_, replica, from, availability)) =
        needy.min_by_key(|(need, replica, ..)| (*need, *replica))
    else {
        return false;
    };
    match nodes.for_replica(cluster, placement) {
        Some(to) => {
            nodes.uncount_replica(from);
            nodes.assign(replica, &to);
            placement.replicas.insert(replica, to[0]);
            true
        }
        None => availability == Availability::Gone && forget(placement, replica),
    }
}

fn forget(placement: &mut Placement, replica: ReplicaId) -> bool {
    placement.replicas.remove(&replica).is_some()
}
