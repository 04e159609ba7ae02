//! Chooses a zone for each pooled replica, among the zones of the core nodes. All its processes get
//! that zone, because a replica fails with any one of them.
//!
//! Decisions go by the zones that were requested, not by those in which the nodes run. Otherwise a
//! zone without room would have its replica replaced again and again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catalog::Cluster;
use orchestrator::{Listing, ServiceId};
use repr::{ClusterId, NodeId, ReplicaId};
use state::State;

use crate::decide::Observation;

/// A zone whose core nodes have all been silent for this long gets no new replicas.
const DOWN_AFTER: Duration = Duration::from_secs(10);

/// The zone of a service: that which its replica has, or that with the fewest replicas of the CLUSTER.
pub(crate) fn of_service(
    observed: &Observation<'_>,
    listing: &Listing,
    cluster: ClusterId,
    id: ServiceId,
) -> Option<String> {
    if let Some(listed) = listing.services.get(&id) {
        return listed.zone.clone();
    }
    let cluster = observed.state.catalog().clusters.get(&cluster)?;
    let mut zones = choices(observed.state, |node| {
        !observed.health.is_silent_for(node, DOWN_AFTER)
    });
    // CLUSTERs begin with different zones.
    let first = (cluster.id.0 as usize).checked_rem(zones.len())?;
    zones.rotate_left(first);
    let mut chosen = requested(listing, cluster);
    for replica in &cluster.replicas {
        let emptiest = zones
            .iter()
            .copied()
            .min_by_key(|zone| replicas_in(&chosen, zone));
        chosen.entry(*replica).or_insert(emptiest);
    }
    chosen.get(&id.replica)?.map(str::to_owned)
}

/// One of several replicas that has no zone, or whose successor would share its zone with fewer.
pub(crate) fn crowded_replica(
    observed: &Observation<'_>,
    listing: &Listing,
    cluster: &Cluster,
) -> Option<ReplicaId> {
    let requested = requested(listing, cluster);
    if requested.len() < 2 {
        return None;
    }
    let zones = choices(observed.state, |node| {
        observed.health.answering.contains(&node)
    });
    let fewest = zones
        .iter()
        .map(|zone| replicas_in(&requested, zone))
        .min()?;
    let is_crowded = |zone| replicas_in(&requested, zone) > fewest + 1;
    requested
        .iter()
        .find(|(_, zone)| zone.is_none_or(is_crowded))
        .map(|(replica, _)| *replica)
}

/// The zones with a core node that is up. Empty if there is only one, which leaves the choice to the
/// orchestrator.
fn choices(state: &State, is_up: impl Fn(NodeId) -> bool) -> Vec<&str> {
    let up = state
        .members()
        .active_core_nodes()
        .filter(|node| is_up(*node));
    let zones = BTreeSet::from_iter(up.filter_map(|node| state.members().zones().of(node)));
    if zones.len() < 2 {
        vec![]
    } else {
        Vec::from_iter(zones)
    }
}

/// The replicas of the CLUSTER that have a service, with the zone that was requested for it.
fn requested<'a>(listing: &'a Listing, cluster: &Cluster) -> BTreeMap<ReplicaId, Option<&'a str>> {
    let own = listing
        .services
        .iter()
        .filter(|(id, _)| cluster.replicas.contains(&id.replica));
    own.map(|(id, status)| (id.replica, status.zone.as_deref()))
        .collect()
}

fn replicas_in(replicas: &BTreeMap<ReplicaId, Option<&str>>, zone: &str) -> usize {
    replicas.values().filter(|of| **of == Some(zone)).count()
}
