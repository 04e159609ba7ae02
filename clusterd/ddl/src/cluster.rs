//! CREATE CLUSTER and ALTER CLUSTER. ENV's leader decides which node runs a replica
//! (`controller::placement`), not this module.

use crate::admin::nodes::find_node;
use catalog::{Catalog, Cluster, DEFAULT_ROLE, Item, Subject};
use planner::plans::{AlterClusterPlan, CreateClusterPlan};
use repr::error::Result;
use repr::{ClusterId, Level, NodeId, Notice, ReplicaId, SqlError};
use session::Session;
use session::adapter::Adapter;
use session::messages::Messages;
use state::command::CatalogOp;
use state::{NodeStatus, State};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn create_cluster(
    session: &mut Session,
    create: &CreateClusterPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let state = session.adapter.env.storage().view();
    check_nodes(&state, &create.placement)?;
    let id = catalog.next_id;
    let replicas = u64::from(create.replication_factor.unwrap_or(1));
    let cluster = Cluster {
        id: ClusterId(id),
        name: create.name.clone(),
        incarnation: 1,
        workers: create.workers.unwrap_or(session.adapter.config.workers),
        memory_limit_bytes: create.memory_limit_bytes,
        replicas: (id + 1..=id + replicas).map(ReplicaId).collect(),
    };
    let processes = create.processes.unwrap_or(1);
    let shape = (cluster.replicas.len(), processes);
    note_waiting_replicas(
        &mut session.messages,
        &cluster.name,
        shape,
        &state,
        &create.placement,
    );
    let spread = (processes > 1).then_some(CatalogOp::SetProcesses {
        cluster: cluster.id,
        processes,
    });
    let allow = (!create.placement.is_empty()).then(|| CatalogOp::AllowNodes {
        cluster: cluster.id,
        nodes: create.placement.clone(),
    });
    // Usually it is the first superuser's, and older nodes know nothing else.
    let owner = catalog.role_by_name(session.context.role());
    let owner = owner.filter(|o| o.id != DEFAULT_ROLE && catalog.level >= Level(1));
    let give = owner.map(|owner| CatalogOp::SetOwner {
        on: Subject::Cluster(cluster.id),
        owner: owner.id,
    });
    let create = CatalogOp::CreateCluster(cluster);
    Ok(std::iter::once(create)
        .chain(spread)
        .chain(allow)
        .chain(give)
        .collect())
}

pub(super) fn alter_cluster(
    adapter: &Adapter,
    messages: &mut Messages,
    alter: &AlterClusterPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let AlterClusterPlan {
        id,
        processes,
        workers,
        memory_limit_bytes,
        replication_factor,
        placement,
    } = alter;
    let known = cluster(catalog, *id)?;
    let state = adapter.env.storage().view();
    if let Some(nodes) = placement {
        check_nodes(&state, nodes)?;
    }
    let named = placement.as_ref().or(catalog.allowed_nodes.get(id));
    let named = named.cloned().unwrap_or_default();
    let mut altered = Cluster {
        memory_limit_bytes: memory_limit_bytes.unwrap_or(known.memory_limit_bytes),
        ..Cluster::clone(known)
    };
    let mut next = (catalog.next_id..).map(ReplicaId);
    if let Some(wanted) = replication_factor {
        let wanted = *wanted as usize;
        let replicas = &mut altered.replicas;
        if wanted < replicas.len() {
            keep_best(&state, *id, replicas, wanted, &named);
        } else {
            let missing = wanted - replicas.len();
            replicas.extend(next.by_ref().take(missing));
        }
    }
    let is_resized = altered.replicas.len() != known.replicas.len();
    let is_sized_by_nodes = replication_factor.is_none() && state.is_sized_by_nodes(*id);
    let processes = processes.unwrap_or(catalog.processes_of(*id));
    let spread = (processes != catalog.processes_of(*id)).then_some(CatalogOp::SetProcesses {
        cluster: *id,
        processes,
    });
    if is_resized
        || spread.is_some()
        || placement.is_some() && (!is_sized_by_nodes || processes > 1)
    {
        let replicas = if is_sized_by_nodes {
            1
        } else {
            altered.replicas.len()
        };
        note_waiting_replicas(
            messages,
            &altered.name,
            (replicas, processes),
            &state,
            &named,
        );
    }
    altered.workers = workers.unwrap_or(known.workers);
    if altered.workers != known.workers || spread.is_some() {
        // The processes and workers of a replica are fixed, so all replicas are replaced. The old
        // ones serve until the new ones can.
        let count = altered.replicas.len();
        altered.replicas = next.take(count).collect();
    }
    // Recorded even if the number stays the same: from now on it is the user's choice, and does
    // not follow the number of nodes.
    let keep = replication_factor.map(|_| CatalogOp::KeepReplicas(*id));
    let update = (keep.is_some() || altered != **known).then_some(altered);
    let update = update.map(CatalogOp::UpdateCluster);
    let allow = placement.clone().map(|nodes| CatalogOp::AllowNodes {
        cluster: *id,
        nodes,
    });
    Ok(update
        .into_iter()
        .chain(spread)
        .chain(keep)
        .chain(allow)
        .collect())
}

/// Sends a notice if a CLUSTER gets more processes than there are nodes to run them.
fn note_waiting_replicas(
    messages: &mut Messages,
    name: &str,
    (wanted, processes): (usize, u32),
    state: &State,
    placement: &BTreeSet<NodeId>,
) {
    let nodes = active_nodes(state, placement);
    let processes = processes as usize;
    if wanted * processes <= nodes {
        return;
    }
    let are = if nodes == 1 { "is" } else { "are" };
    let s = if nodes == 1 { "" } else { "s" };
    let named = if placement.is_empty() {
        ""
    } else {
        " in its PLACEMENT"
    };
    let (has, waits) = if processes == 1 {
        (format!("{wanted} replicas"), "the others wait")
    } else if processes <= nodes {
        (
            format!("{wanted} replicas of {processes} processes"),
            "some replicas wait",
        )
    } else {
        (
            format!("{processes} processes per replica"),
            "its new replicas wait",
        )
    };
    messages.notice(Notice::plain(format!(
        "cluster \"{name}\" has {has}, but there {are} {nodes} active node{s}{named}: {waits} for more nodes"
    )));
}

fn check_nodes(state: &State, placement: &BTreeSet<NodeId>) -> Result<()> {
    let mut nodes = placement.iter();
    nodes.try_for_each(|node| find_node(state, *node).map(drop))
}

/// Whether a CLUSTER with this PLACEMENT may have replicas on the node. Without a PLACEMENT, all
/// nodes are allowed.
fn allows(placement: &BTreeSet<NodeId>, node: NodeId) -> bool {
    placement.is_empty() || placement.contains(&node)
}

/// Keeps `count` replicas. Those without a node or on a node outside the PLACEMENT are removed
/// first, then the youngest.
fn keep_best(
    state: &State,
    id: ClusterId,
    replicas: &mut Vec<ReplicaId>,
    count: usize,
    placement: &BTreeSet<NodeId>,
) {
    let stays = |node: &NodeId| allows(placement, *node);
    let goes = |replica: &ReplicaId| {
        let hosts = state.replica_nodes(id, *replica);
        hosts.is_empty() || !hosts.iter().all(stays)
    };
    replicas.sort_by_key(|replica| (goes(replica), *replica));
    replicas.truncate(count);
    replicas.sort();
}

/// Number of nodes that accept replicas of a CLUSTER with this PLACEMENT. An environment that was
/// created by an older version does not list its only node until that has restarted.
fn active_nodes(state: &State, placement: &BTreeSet<NodeId>) -> usize {
    let nodes = state.nodes().values();
    let active =
        nodes.filter(|node| node.status == NodeStatus::Active && allows(placement, node.id));
    active.count().max(usize::from(state.nodes().is_empty()))
}

/// Renames the CLUSTER, and updates its items, whose SQL texts contain the name.
pub(super) fn rename(
    catalog: &Catalog,
    id: ClusterId,
    name: &str,
    updates: &[Item],
) -> Result<Vec<CatalogOp>> {
    let renamed = Cluster {
        name: name.to_owned(),
        ..Cluster::clone(cluster(catalog, id)?)
    };
    let items = updates.iter();
    let items = items.map(|item| CatalogOp::UpdateItem(Arc::new(item.clone())));
    Ok(std::iter::once(CatalogOp::UpdateCluster(renamed))
        .chain(items)
        .collect())
}

fn cluster(catalog: &Catalog, id: ClusterId) -> Result<&Arc<Cluster>> {
    catalog.clusters.get(&id).ok_or_else(SqlError::conflict)
}
