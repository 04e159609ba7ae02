//! The number of replicas of a new environment's CLUSTER: as many as the allowed nodes can run, at
//! most three, until a user chooses another number.

use catalog::session::{Gateway, Session};
use catalog::{Cluster, ClusterDefinition};
use repr::ReplicaId;
use state::command::{CatalogOp, Check, Token, Txn};
use state::state::SYSTEM_NODE;
use state::{Batch, Command, NodeStatus, State};

use super::nodes::{Availability, Nodes};

const REPLICAS_MAX: usize = 3;

/// The change of the catalog, if the number of nodes requires one.
pub(super) fn adjust(state: &State, cluster: &Cluster, nodes: &Nodes) -> Option<Command> {
    if !state.members().is_sized_by_nodes(cluster.id) {
        return None;
    }
    let members = state.members().core_nodes();
    let active = members.filter(|node| {
        node.status == NodeStatus::Active && node.incarnation > 0 && cluster.allows(node.id)
    });
    let processes = cluster.processes as usize;
    let wanted = (active.count() / processes).clamp(1, REPLICAS_MAX);
    let mut replicas = cluster.replicas.clone();
    if replicas.len() == wanted {
        return None;
    }
    if replicas.len() > wanted {
        replicas
            .sort_by_key(|replica| (how_dispensable(state, cluster, nodes, *replica), *replica));
        replicas.truncate(wanted);
        replicas.sort();
    } else {
        let missing = (wanted - replicas.len()) as u64;
        let first = state.catalog().next_id;
        replicas.extend((first..first + missing).map(ReplicaId));
    }
    Some(update(
        state,
        ClusterDefinition {
            replicas,
            ..cluster.definition()
        },
    ))
}

fn how_dispensable(state: &State, cluster: &Cluster, nodes: &Nodes, replica: ReplicaId) -> u8 {
    let hosts = state.members().replica_nodes(cluster.id, replica).iter();
    let ranks = hosts.map(|node| match nodes.availability(*node) {
        _ if !nodes.allows(cluster.id, *node) => 2,
        Availability::Ready => 0,
        Availability::Silent => 1,
        Availability::Draining => 2,
        Availability::Lost | Availability::Gone => 3,
    });
    ranks.max().unwrap_or(4)
}

/// Changes the CLUSTER in an ordinary transaction, so that it is ordered with those of users and
/// increases the catalog's version. It belongs to no session: its token names a node that does not
/// exist and is numbered by the catalog's version. So it is executed at most once, however often it
/// is proposed.
pub(super) fn update(state: &State, cluster: ClusterDefinition) -> Command {
    let version = state.catalog().version;
    let session = Session {
        gateway: Gateway {
            node: SYSTEM_NODE,
            incarnation: 0,
        },
        number: cluster.id.0,
    };
    let txn = Txn {
        token: Token {
            session,
            seq: version,
            base: state.applied(),
        },
        schema: vec![],
        catalog_ops: vec![CatalogOp::UpdateCluster(cluster)],
        checks: vec![Check::CatalogUnchanged { version }],
        writes: vec![],
        staged: 0,
    };
    Command::Batch(Batch {
        wall_us: 0,
        txns: vec![txn],
    })
}
