//! Decides about pool nodes.
//!
//! Each process of a pooled replica has one service, and each service at most one node, ever.
//! Whatever is wrong with a node is mended by replacing its replica: the successor has new ids, so
//! no late call about the old services can touch it.
//!
//! | the state has | the step |
//! |---|---|
//! | a replica in the catalog, without a node | commit a token, apply the service |
//! | its node lost, drained, removed or outdated | replace the replica |
//! | replicas that could be spread over more zones | replace one of them |
//! | a node whose replica has ended | remove the node |
//! | no such node any more | delete the services of ended replicas |

use std::collections::{BTreeMap, BTreeSet};

use catalog::Cluster;
use catalog::size::ReplicaSize;
use controller::placement::{GRACE, PATIENCE, replace_replica};
use orchestrator::{Listing, Service, ServiceId};
use repr::{ClusterId, NodeId, ReplicaId};
use state::{Command, NodeOp, NodeStatus, State};

use crate::decide::{Observation, Step, usable_hash};
use crate::zones;

/// A problem is part of the state.
const PROBLEM_CHARS_MAX: usize = 500;

pub(crate) fn steps(observed: &Observation<'_>) -> Vec<Step> {
    let state = observed.state;
    let in_use = BTreeSet::from_iter(state.members().services().values().filter_map(|of| of.node));
    let unused = state
        .members()
        .pool_nodes()
        .filter(|node| !in_use.contains(&node.id));
    let mut steps =
        Vec::from_iter(unused.map(|node| Step::set_status(node.id, NodeStatus::Removed)));
    let may_delete = steps.is_empty();
    let wanted = wanted_services(state);
    steps.extend(wanted.keys().filter_map(|id| report_problem(observed, *id)));
    let Ok(listing) = observed.listing else {
        return steps;
    };
    let ended = listing
        .services
        .keys()
        .filter(|id| may_delete && state.members().has_ended(state.catalog(), id.replica));
    steps.extend(ended.copied().map(Step::Delete));
    // One, because it needs an unchanged catalog.
    steps.extend(state.catalog().clusters.values().find_map(|cluster| {
        let replica = failed_replica(observed, cluster)
            .or_else(|| outdated_replica(state, listing, cluster))
            .or_else(|| {
                zones::crowded_replica(observed, listing, cluster)
                    .filter(|_| is_settled(state, cluster))
            })?;
        Some(Step::Propose(replace_replica(state, cluster, replica)))
    }));
    steps.extend(wanted.into_iter().filter_map(|(id, (cluster, size))| {
        let zone = zones::of_service(observed, listing, cluster, id);
        start(state, listing, service(state, id, cluster, size, zone))
    }));
    steps
}

/// The services of the replicas that are in the catalog or leaving.
pub(crate) fn wanted_services(state: &State) -> BTreeMap<ServiceId, (ClusterId, &ReplicaSize)> {
    let catalog = state.catalog();
    let current = catalog.sizes().flat_map(|(cluster, of)| {
        catalog
            .services_of(cluster)
            .map(move |id| (id, (cluster, &of.size)))
    });
    current
        .chain(
            state
                .members()
                .services()
                .iter()
                .map(|(id, of)| (*id, (of.cluster, &of.size))),
        )
        .collect()
}

pub(crate) fn node_of(state: &State, id: ServiceId) -> Option<NodeId> {
    state.members().services().get(&id)?.node
}

fn service(
    state: &State,
    id: ServiceId,
    cluster: ClusterId,
    size: &ReplicaSize,
    zone: Option<String>,
) -> Service {
    Service {
        id,
        cluster,
        processes: size.processes,
        cpu_millis: size.cpu_millis,
        memory_bytes: size.memory_bytes,
        disk_bytes: size.disk_bytes,
        zone,
        args: vec![
            format!("--memory-limit={}", size.node_memory_limit_bytes()),
            "--on-removal=wait".to_owned(),
        ],
        peers: state
            .members()
            .core_nodes()
            .map(|node| node.mesh_addr.clone())
            .collect(),
        token: None,
    }
}

fn start(state: &State, listing: &Listing, service: Service) -> Option<Step> {
    let listed = listing.services.get(&service.id);
    let has_token = listed
        .and_then(|of| usable_hash(state, of.token.as_ref()?))
        .is_some();
    match node_of(state, service.id) {
        None if !has_token => Some(Step::InviteService(service)),
        Some(node) if state.members().nodes()[&node].status == NodeStatus::Removed => None,
        None | Some(_) => listed
            .is_none_or(|of| !of.is_complete)
            .then_some(Step::Apply(service)),
    }
}

fn report_problem(observed: &Observation<'_>, service: ServiceId) -> Option<Step> {
    let runs = node_of(observed.state, service)
        .is_some_and(|node| observed.health.answering.contains(&node));
    let problem = match observed.listing {
        _ if runs => None,
        Err(error) => Some(error),
        Ok(listing) => observed
            .errors
            .get(&service)
            .or_else(|| listing.services.get(&service)?.problem.as_ref()),
    };
    let problem = problem.map(|text| text.chars().take(PROBLEM_CHARS_MAX).collect());
    let known = observed
        .state
        .members()
        .services()
        .get(&service)
        .and_then(|of| of.problem.as_ref());
    (known != problem.as_ref()).then_some(Step::Propose(Command::Node(NodeOp::ServiceProblem {
        service,
        problem,
    })))
}

fn failed_replica(observed: &Observation<'_>, cluster: &Cluster) -> Option<ReplicaId> {
    let has_failed = |id: NodeId| {
        let node = &observed.state.members().nodes()[&id];
        // A new node is silent until it has received the state.
        let grace = if node.incarnation == 0 {
            PATIENCE
        } else {
            GRACE
        };
        node.status != NodeStatus::Active || observed.health.is_silent_for(id, grace)
    };
    let mut services = observed.state.catalog().services_of(cluster.id);
    services
        .find(|id| node_of(observed.state, *id).is_some_and(has_failed))
        .map(|id| id.replica)
}

/// Replicas that serve are replaced one at a time. One that still waits goes at once: the change may
/// be what it has lacked.
fn outdated_replica(state: &State, listing: &Listing, cluster: &Cluster) -> Option<ReplicaId> {
    // Otherwise each change of the leader could change what counts as outdated.
    if BTreeSet::from_iter(state.members().core_nodes().map(|node| &node.version)).len() > 1 {
        return None;
    }
    let services = state.catalog().services_of(cluster.id);
    let outdated = services.filter(|id| listing.services.get(id).is_some_and(|of| of.is_outdated));
    outdated
        .map(|id| id.replica)
        .find(|replica| is_settled(state, cluster) || waits(state, cluster, *replica))
}

/// Whether all replicas of the CLUSTER have their nodes, and none is leaving.
fn is_settled(state: &State, cluster: &Cluster) -> bool {
    state.members().leaving(cluster.id).next().is_none()
        && !cluster
            .replicas
            .iter()
            .any(|replica| waits(state, cluster, *replica))
}

fn waits(state: &State, cluster: &Cluster, replica: ReplicaId) -> bool {
    state
        .members()
        .replica_nodes(cluster.id, replica)
        .is_empty()
}
