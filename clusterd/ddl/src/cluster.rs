//! CREATE CLUSTER and ALTER CLUSTER. ENV's leader decides which node runs a replica
//! (`controller::placement`), not this module.

mod settings;
pub(super) mod wait;

use crate::admin::nodes::find_node;
use catalog::{Catalog, Cluster, ClusterDefinition, DEFAULT_ROLE, Item, Subject};
use planner::plans::{AlterClusterPlan, CreateClusterPlan};
use repr::error::Result;
use repr::{ClusterId, Feature, NodeId, Notice, ReplicaId, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::messages::Messages;
use settings::{ClusterSettings, ResourceOptions};
use state::State;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn create_cluster(
    attempt: &mut Attempt<'_>,
    create: &CreateClusterPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let state = attempt.adapter.env().storage().view();
    check_nodes(&state, &create.placement)?;
    let id = ClusterId(catalog.next_id);
    let old = ClusterSettings::empty(attempt.adapter.config().workers);
    let options = ResourceOptions {
        size: create.size.as_deref().map(Some),
        processes: create.processes,
        workers: create.workers,
        memory_limit_bytes: create.memory_limit_bytes.map(Some),
    };
    let new = ClusterSettings {
        replicas: create.replication_factor.unwrap_or(1) as usize,
        placement: create.placement.clone(),
        ..old.with_resources(&options, attempt.adapter)?
    };
    new.check_pool(&old, attempt.adapter, catalog)?;
    note_waiting_replicas(attempt.messages, &create.name, new.replicas, &new, &state);
    let mut ops = vec![CatalogOp::CreateCluster(ClusterDefinition {
        id,
        name: create.name.clone(),
        incarnation: 1,
        workers: new.workers,
        memory_limit_bytes: new.memory_limit_bytes,
        replicas: (id.0 + 1..).take(new.replicas).map(ReplicaId).collect(),
    })];
    ops.extend(new.option_ops(&old, id));
    // Usually it is the first superuser's, and older nodes know nothing else.
    let owner = catalog.role_by_name(attempt.context.role());
    let owner = owner.filter(|o| o.id != DEFAULT_ROLE && catalog.level.has(Feature::AccessControl));
    ops.extend(owner.map(|owner| CatalogOp::SetOwner {
        on: Subject::Cluster(id),
        owner: owner.id,
    }));
    Ok(ops)
}

pub(super) fn alter_cluster(
    adapter: &Adapter,
    messages: &mut Messages,
    alter: &AlterClusterPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let known = cluster(catalog, alter.id)?;
    let state = adapter.env().storage().view();
    if let Some(nodes) = &alter.placement {
        check_nodes(&state, nodes)?;
    }
    let old = ClusterSettings::of(known);
    let new = old.altered(alter, adapter)?;
    new.check_pool(&old, adapter, catalog)?;
    // Recorded even if the number stays the same: from now on it is the user's choice, and does
    // not follow the number of nodes.
    let keeps_replicas = alter.replication_factor.is_some() || new.pool_size().is_some();
    let is_sized_by_nodes = !keeps_replicas && state.members().is_sized_by_nodes(alter.id);
    if (new.replicas, new.processes, new.pool_size())
        != (old.replicas, old.processes, old.pool_size())
        || alter.placement.is_some() && (!is_sized_by_nodes || new.processes > 1)
    {
        let replicas = if is_sized_by_nodes { 1 } else { new.replicas };
        note_waiting_replicas(messages, &known.name, replicas, &new, &state);
    }
    let mut ops = change_ops(adapter, catalog, known, &new);
    ops.extend(keeps_replicas.then_some(CatalogOp::KeepReplicas(alter.id)));
    Ok(ops)
}

/// Gives a CLUSTER these settings.
fn change_ops(
    adapter: &Adapter,
    catalog: &Catalog,
    known: &Cluster,
    new: &ClusterSettings,
) -> Vec<CatalogOp> {
    let old = ClusterSettings::of(known);
    let mut replicas = known.replicas.clone();
    if (new.workers, new.processes, new.pool_size())
        != (old.workers, old.processes, old.pool_size())
    {
        // These settings are fixed for a replica, so all replicas are replaced. The old ones serve
        // until the new ones can.
        replicas.clear();
    } else if new.replicas < replicas.len() {
        keep_best(
            adapter,
            known.id,
            &mut replicas,
            new.replicas,
            &new.placement,
        );
    }
    let missing = new.replicas - replicas.len();
    replicas.extend((catalog.next_id..).take(missing).map(ReplicaId));
    let altered = ClusterDefinition {
        workers: new.workers,
        memory_limit_bytes: new.memory_limit_bytes,
        replicas,
        ..known.definition()
    };
    let update = (altered != known.definition() || new.size != old.size)
        .then_some(CatalogOp::UpdateCluster(altered));
    update
        .into_iter()
        .chain(new.option_ops(&old, known.id))
        .collect()
}

/// Sends a notice if a CLUSTER gets more processes than there are nodes to run them.
fn note_waiting_replicas(
    messages: &mut Messages,
    name: &str,
    wanted: usize,
    settings: &ClusterSettings,
    state: &State,
) {
    let (placement, processes) = (&settings.placement, settings.processes as usize);
    let nodes = active_nodes(state, placement);
    if settings.pool_size().is_some() || wanted * processes <= nodes {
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
    if let Some(node) = placement
        .iter()
        .find(|node| state.members().is_pool_node(**node))
    {
        let message = format!(
            "node {} is a pool node, which runs only its own replica",
            node.0
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let mut nodes = placement.iter();
    nodes.try_for_each(|node| find_node(state, *node).map(drop))
}

/// Whether a CLUSTER with this PLACEMENT may have replicas on the node. Without a PLACEMENT, all
/// nodes are allowed.
fn allows(placement: &BTreeSet<NodeId>, node: NodeId) -> bool {
    placement.is_empty() || placement.contains(&node)
}

/// Keeps `count` replicas. Replicas without a node, on a silent one or outside the PLACEMENT are
/// removed first, then the youngest.
fn keep_best(
    adapter: &Adapter,
    id: ClusterId,
    replicas: &mut Vec<ReplicaId>,
    count: usize,
    placement: &BTreeSet<NodeId>,
) {
    let state = adapter.env().storage().view();
    let stays = |node: &NodeId| allows(placement, *node) && !adapter.env().is_silent(*node);
    let goes = |replica: &ReplicaId| {
        let hosts = state.members().replica_nodes(id, *replica);
        hosts.is_empty() || !hosts.iter().all(stays)
    };
    replicas.sort_by_key(|replica| (goes(replica), *replica));
    replicas.truncate(count);
    replicas.sort();
}

/// Number of nodes that accept replicas of a CLUSTER with this PLACEMENT. An environment that was
/// created by an older version does not list its only node until that has restarted.
fn active_nodes(state: &State, placement: &BTreeSet<NodeId>) -> usize {
    let active = state
        .members()
        .active_core_nodes()
        .filter(|node| allows(placement, *node));
    active
        .count()
        .max(usize::from(state.members().nodes().is_empty()))
}

/// Renames the CLUSTER, and updates its items, whose SQL texts contain the name.
pub(super) fn rename(
    catalog: &Catalog,
    id: ClusterId,
    swapped: Option<ClusterId>,
    name: &str,
    updates: &[Item],
) -> Result<Vec<CatalogOp>> {
    let named = |id, name: &str| {
        cluster(catalog, id).map(|old| {
            CatalogOp::UpdateCluster(ClusterDefinition {
                name: name.to_owned(),
                ..old.definition()
            })
        })
    };
    let mut ops = match swapped {
        Some(other) => vec![
            named(id, crate::NAME_DURING_SWAP)?,
            named(other, &cluster(catalog, id)?.name)?,
        ],
        None => vec![],
    };
    ops.push(named(id, name)?);
    let items = updates.iter();
    let items = items.map(|item| CatalogOp::UpdateItem(Arc::new(item.clone())));
    ops.extend(items);
    Ok(ops)
}

fn cluster(catalog: &Catalog, id: ClusterId) -> Result<&Arc<Cluster>> {
    catalog.clusters.get(&id).ok_or_else(SqlError::conflict)
}
