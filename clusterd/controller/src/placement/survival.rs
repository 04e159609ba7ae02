//! Whether the environment would survive the loss of each zone, as it is placed now.
//!
//! It survives if the other nodes that answer have a majority of each group, a copy of each part, and
//! a replica of each CLUSTER that has several. A CLUSTER with one replica has not asked for that.

use std::collections::{BTreeMap, BTreeSet};

use catalog::Cluster;
use repr::NodeId;
use state::State;
use state::state::Members;

/// The nodes of one zone, or all nodes whose zone is unknown.
#[derive(Debug)]
pub struct ZoneReport<'a> {
    pub zone: Option<&'a str>,
    pub nodes: Vec<NodeId>,
    pub survival: Survival,
    /// A likely mistake in the nodes' flags.
    pub warning: Option<&'static str>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Survival {
    Survives,
    /// The answer depends on nodes whose zone is unknown.
    Unknown,
    /// With a list of what would be lost.
    Fails(String),
}

/// One report for each zone. `silent` are the nodes that do not answer.
pub fn zone_reports<'a>(
    state: &'a State,
    env_voters: &BTreeSet<NodeId>,
    silent: &BTreeSet<NodeId>,
) -> Vec<ZoneReport<'a>> {
    let (members, zones) = (state.members(), state.members().zones());
    let all = Vec::from_iter(
        members
            .core_nodes()
            .chain(members.pool_nodes())
            .map(|node| node.id),
    );
    let survival = |zone| {
        let mut remaining = BTreeSet::from_iter(all.iter().copied());
        remaining.retain(|node| zones.of(*node) != Some(zone) && !silent.contains(node));
        let lost = losses(state, env_voters, &remaining);
        if !lost.is_empty() {
            return Survival::Fails(lost.join(", "));
        }
        let count = remaining.len();
        remaining.retain(|node| zones.of(*node).is_some());
        if remaining.len() == count || losses(state, env_voters, &remaining).is_empty() {
            Survival::Survives
        } else {
            Survival::Unknown
        }
    };
    let core = zones.group(members.core_nodes().map(|node| node.id));
    let report = |(zone, nodes): (Option<&'a str>, _)| ZoneReport {
        zone,
        nodes,
        survival: zone.map_or(Survival::Unknown, survival),
        warning: warning(zone, &core),
    };
    zones
        .group(all.iter().copied())
        .into_iter()
        .map(report)
        .collect()
}

/// Names everything that would be unavailable if only these nodes remained.
fn losses(
    state: &State,
    env_voters: &BTreeSet<NodeId>,
    remaining: &BTreeSet<NodeId>,
) -> Vec<String> {
    let members = state.members();
    let lacks_majority =
        |voters: &BTreeSet<NodeId>| voters.intersection(remaining).count() * 2 <= voters.len();
    let mut lost = vec![];
    if lacks_majority(env_voters) {
        lost.push("the majority of ENV".to_owned());
    }
    let has_copy = |node: &NodeId| remaining.contains(node) && !members.is_pool_node(*node);
    match state
        .parts()
        .values()
        .filter(|listed| !listed.holders.iter().any(has_copy))
        .count()
    {
        0 => {}
        1 => lost.push("all copies of 1 part".to_owned()),
        parts => lost.push(format!("all copies of {parts} parts")),
    }
    for cluster in state.catalog().clusters.values() {
        let Some(placement) = members.placements().get(&cluster.id) else {
            continue;
        };
        if cluster.replicas.len() > 1 && !keeps_replica(members, cluster, remaining) {
            lost.push(format!("all replicas of CLUSTER {}", cluster.name));
        } else if lacks_majority(&placement.voters) {
            lost.push(format!("the majority of CLUSTER {}", cluster.name));
        }
    }
    lost
}

fn keeps_replica(members: &Members, cluster: &Cluster, remaining: &BTreeSet<NodeId>) -> bool {
    let leaving = members.leaving(cluster.id).map(|(replica, _)| replica);
    let by_age = BTreeSet::from_iter(cluster.replicas.iter().copied().chain(leaving));
    // While replicas are leaving, the youngest ones are still being built.
    by_age
        .into_iter()
        .take(cluster.replicas.len())
        .any(|replica| {
            let hosts = members.replica_nodes(cluster.id, replica);
            !hosts.is_empty() && hosts.iter().all(|node| remaining.contains(node))
        })
}

/// Any name is a valid zone, so a misspelled one shows only by its size.
fn warning(zone: Option<&str>, core: &BTreeMap<Option<&str>, Vec<NodeId>>) -> Option<&'static str> {
    let own = core.get(&zone)?.len();
    let sizes = Vec::from_iter(
        core.iter()
            .filter_map(|(zone, nodes)| zone.map(|_| nodes.len())),
    );
    let largest = *sizes.iter().max()?;
    // Four or five nodes in three zones cannot be more even.
    let is_uneven = largest > 2 || largest == 2 && sizes.len() != 3;
    match zone {
        None => Some("some core nodes have no zone; start them with --zone"),
        Some(_) if own == 1 && is_uneven => {
            Some("it has only one core node; check the spelling of that node's --zone")
        }
        Some(_) => None,
    }
}
