//! Assigns a node to each replica of a CLUSTER. No node runs two replicas of one CLUSTER, because
//! both would be lost with it.

use catalog::Cluster;
use repr::{ClusterId, ReplicaId};
use state::Placement;

use super::nodes::{Nodes, Standing};

/// Assigns nodes to replicas without one, as far as there are enough nodes; the others wait.
pub(super) fn place_waiting(placement: &mut Placement, cluster: &Cluster, nodes: &mut Nodes) {
    for replica in &cluster.replicas {
        if placement.replicas.contains_key(replica) {
            continue;
        }
        let Some(node) = nodes.for_replica(cluster.id, placement) else {
            return;
        };
        placement.replicas.insert(*replica, node);
        nodes.count_replica(node);
    }
}

/// Moves one replica from a removed or lost node to another node. If no node is free, a replica of
/// a removed node is left without one, and waits.
pub(super) fn move_one(placement: &mut Placement, cluster: ClusterId, nodes: &mut Nodes) -> bool {
    let need = |standing| match standing {
        // Replicas on a draining node serve until their successor has been built.
        Standing::Ready | Standing::Silent | Standing::Draining => None,
        Standing::Lost => Some(1),
        Standing::Gone => Some(0),
    };
    let needy = placement.replicas.iter().filter_map(|(replica, node)| {
        let standing = nodes.standing(*node);
        Some((need(standing)?, *replica, *node, standing))
    });
    let Some((_, replica, from, standing)) =
        needy.min_by_key(|(need, replica, ..)| (*need, *replica))
    else {
        return false;
    };
    match nodes.for_replica(cluster, placement) {
        Some(to) => {
            nodes.uncount_replica(from);
            nodes.count_replica(to);
            placement.replicas.insert(replica, to);
            true
        }
        None => standing == Standing::Gone && forget(placement, replica),
    }
}

fn forget(placement: &mut Placement, replica: ReplicaId) -> bool {
    placement.replicas.remove(&replica).is_some()
}
