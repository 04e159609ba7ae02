//! Replicas that are being replaced: those on a draining node or on one that PLACEMENT does not
//! allow, those with another number of processes or workers, surplus ones, those of several
//! processes that have lost a node, and those that share a zone without need.
//!
//! The successor is built before the old replica goes. A leaving replica is no longer in the
//! catalog, but it runs and answers until every replica that stays is *level*: able to serve
//! everything that any replica can, as reported by the CLUSTER's leader. Only then is it dismissed.
//! The wait is limited: after [`PATIENCE`] without progress it is dismissed anyway, unless no other
//! replica is available. A successor that is replaced before it was level does not wait.
//!
//! A leader's report names replicas by id, which is never reused, with the node where they are
//! placed, and the group's incarnation; of several leaders, the one with the highest term counts.
//! So a late report does no harm, and a new leader of ENV simply asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catalog::Cluster;
use protocol::cluster::BuildProgress;
use protocol::compute::Epoch;
use repr::{ClusterId, GlobalId, NodeId, ReplicaId};
use state::{Command, Leaving, Placement, State};

use super::nodes::{Availability, Nodes};
use super::size::update;
use super::{GRACE, Liveness};

/// How long leaving replicas continue to serve while the replicas that stay are not level and make
/// no progress.
pub const PATIENCE: Duration = Duration::from_secs(600);
/// Maximum time counted between two reports, because the process may have been suspended in
/// between.
const STEP_MAX: Duration = Duration::from_secs(5);

/// A report of a CLUSTER's leader about its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    pub epoch: Epoch,
    /// The version of the catalog that the leader has acted on.
    pub catalog_version: u64,
    /// Level replicas, and the nodes on which they run.
    pub level: BTreeMap<ReplicaId, NodeId>,
    /// Replicas that have received all commands.
    pub ready: BTreeSet<ReplicaId>,
}

/// How long replicas have been leaving, and which replicas are level, according to the leaders'
/// reports.
#[derive(Debug, Default)]
pub struct Handovers {
    level: BTreeSet<ReplicaId>,
    waited: BTreeMap<ReplicaId, Duration>,
    /// The most that each build has ever read (in percent) and arranged (in bytes).
    furthest: BTreeMap<(ReplicaId, GlobalId), (u8, u64)>,
    /// Time of the last reports.
    last: Option<Duration>,
}

impl Handovers {
    /// Processes the leaders' reports. `now` is the time of any monotonic clock. `seen` is ENV's
    /// catalog version when the leaders were asked the previous time; a leader that has not acted
    /// on it is behind, and its report is ignored.
    pub fn heard(
        &mut self,
        state: &State,
        said: &BTreeMap<ClusterId, ReplicaReport>,
        seen: u64,
        now: Duration,
    ) {
        let passed = now.saturating_sub(self.last.unwrap_or(now));
        self.last = Some(now);
        let leaving = state.catalog().clusters.keys();
        let leaving: BTreeSet<ReplicaId> = leaving
            .flat_map(|cluster| state.members().leaving(*cluster))
            .map(|(replica, _)| replica)
            .collect();
        self.waited.retain(|replica, _| leaving.contains(replica));
        for replica in leaving {
            let waited = self.waited.entry(replica).or_default();
            *waited += passed.min(STEP_MAX);
        }
        self.furthest.retain(|(replica, _), _| {
            state
                .members()
                .placements()
                .values()
                .any(|of| of.replicas.contains_key(replica))
        });
        self.level.clear();
        for (cluster, placement) in state.members().placements() {
            let said = said.get(cluster).filter(|said| {
                said.epoch.incarnation == placement.incarnation && said.catalog_version >= seen
            });
            let has_successor = said
                .is_some_and(|said| placement.replicas.keys().any(|id| said.ready.contains(id)));
            let catalog = state.catalog();
            // The time in which pool nodes do not come is not the fault of a build.
            let lacks_nodes = catalog
                .services_of(*cluster)
                .any(|id| !placement.replicas.contains_key(&id.replica));
            // Processes on running nodes may never connect, for example if their builds differ.
            if catalog.processes_of(*cluster) > 1 && !has_successor || lacks_nodes {
                self.waited.extend(
                    state
                        .members()
                        .leaving(*cluster)
                        .map(|(replica, _)| (replica, Duration::ZERO)),
                );
            }
            let level = said.into_iter().flat_map(|said| &said.level);
            let there = level.filter(|(replica, node)| {
                state.members().replica_nodes(*cluster, **replica).first() == Some(node)
            });
            self.level.extend(there.map(|(replica, _)| *replica));
        }
    }

    /// Restarts the wait of leaving replicas if a build on a replica that stays has come further
    /// than ever before. A build that fails and starts again and again is thus no progress.
    pub fn note_builds(&mut self, state: &State, builds: &[BuildProgress]) {
        for build in builds.iter().filter(|build| !build.hydrated) {
            let placement = state.members().placements().get(&build.cluster);
            if !placement.is_some_and(|of| of.replicas.contains_key(&build.replica)) {
                continue;
            }
            let (percent, bytes) = self
                .furthest
                .entry((build.replica, build.dataflow))
                .or_default();
            if build.read_percent > *percent || build.bytes > *bytes {
                *percent = build.read_percent.max(*percent);
                *bytes = build.bytes.max(*bytes);
                let leaving = state.members().leaving(build.cluster);
                self.waited
                    .extend(leaving.map(|(replica, _)| (replica, Duration::ZERO)));
            }
        }
    }

    /// The level replicas, including leaving ones.
    pub fn level(&self) -> &BTreeSet<ReplicaId> {
        &self.level
    }

    /// How long each leaving replica has been waiting since the others last made progress.
    pub fn waited(&self) -> &BTreeMap<ReplicaId, Duration> {
        &self.waited
    }
}

/// The catalog with a new replica in place of one that has to go: one on a draining node, if
/// another node is free; one on a node that PLACEMENT does not allow, in any case. The new replica
/// may then have to wait for a node; the old one serves until another replica can take over.
///
/// A replica of several processes cannot move, so a lost node counts like a draining one for it, and
/// a removed node like one that is not allowed. Its successor may use its other nodes.
pub(super) fn replace(state: &State, cluster: &Cluster, nodes: &Nodes) -> Option<Command> {
    if nodes.is_pooled(cluster.id) {
        return None;
    }
    let placement = state.members().placements().get(&cluster.id)?;
    let is_spread = nodes.is_spread(cluster.id);
    let some_wait = placement.replicas.len() < cluster.replicas.len();
    if is_spread && some_wait && nodes.for_replica(cluster.id, placement).is_some() {
        // Unplaced replicas are placed first, or two successors would count on the same free nodes.
        return None;
    }
    let has_room = |replica: &ReplicaId| {
        let mut others = Placement::clone(placement);
        others.replicas.remove(replica);
        nodes.for_replica(cluster.id, &others).is_some()
    };
    let goes = |replica: &ReplicaId| {
        let mut hosts = state.members().replica_nodes(cluster.id, *replica).iter();
        hosts.any(|node| match nodes.availability(*node) {
            _ if !nodes.allows(cluster.id, *node) => true,
            Availability::Ready | Availability::Silent => false,
            Availability::Draining => has_room(replica),
            Availability::Lost => is_spread && has_room(replica),
            Availability::Gone => is_spread,
        })
    };
    let replaced = cluster.replicas.iter().find(|replica| goes(replica))?;
    Some(replace_replica(state, cluster, *replaced))
}

/// Replaces a replica whose successor would share fewer zones with the other replicas, if nothing
/// else is going on in the CLUSTER. Each replacement lowers the total overlap, so there is a last one.
pub(super) fn spread_over_zones(
    state: &State,
    cluster: &Cluster,
    nodes: &Nodes,
) -> Option<Command> {
    let members = state.members();
    let placement = members.placements().get(&cluster.id)?;
    let hosts = |replica: &ReplicaId| members.replica_nodes(cluster.id, *replica);
    let is_settled = members.leaving(cluster.id).next().is_none()
        && placement.replicas.len() == cluster.replicas.len()
        && cluster
            .replicas
            .iter()
            .flat_map(hosts)
            .all(|node| nodes.is_ready(*node));
    if !is_settled || nodes.is_pooled(cluster.id) {
        return None;
    }
    let crowded = cluster.replicas.iter().rfind(|replica| {
        let mut others = Placement::clone(placement);
        others.replicas.remove(*replica);
        let overlap = nodes.zone_overlap(hosts(replica), &others);
        overlap > 0
            && nodes
                .for_replica(cluster.id, &others)
                .is_some_and(|new| nodes.zone_overlap(&new, &others) < overlap)
    })?;
    Some(replace_replica(state, cluster, *crowded))
}

/// Gives a replica a successor, unless the catalog has changed since this state.
pub fn replace_replica(state: &State, cluster: &Cluster, replica: ReplicaId) -> Command {
    let mut cluster = cluster.definition();
    for id in cluster.replicas.iter_mut().filter(|id| **id == replica) {
        *id = ReplicaId(state.catalog().next_id);
    }
    update(state, cluster)
}

/// Ends the leaving replicas if the others can take over, or if they have waited long enough.
pub(super) fn dismiss(
    state: &State,
    cluster: &Cluster,
    liveness: &Liveness,
    nodes: &Nodes,
) -> Option<Command> {
    let there = successors(state, cluster, nodes);
    let is_gone = |node: &NodeId| nodes.availability(*node) == Availability::Gone;
    // The nodes of a pooled replica are on their way, so it is waited for, too.
    let awaited = if nodes.is_pooled(cluster.id) {
        &cluster.replicas
    } else {
        &there
    };
    let all_level = awaited
        .iter()
        .all(|replica| liveness.level.contains(replica));
    let superseded = superseded(state, cluster, liveness);
    let is_over = |(replica, _): &(ReplicaId, Leaving)| {
        let waited = liveness.waited.get(replica).copied().unwrap_or_default();
        // A lost pool node may hold the resources that its successor needs.
        let patience = if there.is_empty() { PATIENCE } else { GRACE };
        let is_lost = |node: &NodeId| {
            state.members().is_pool_node(*node) && liveness.unreachable.get(node) >= Some(&patience)
        };
        let served = !there.is_empty() && (all_level || waited >= PATIENCE);
        served
            || state
                .members()
                .replica_nodes(cluster.id, *replica)
                .iter()
                .any(is_lost)
            || superseded.contains(replica)
            || cluster.replicas.is_empty()
            || state
                .members()
                .replica_nodes(cluster.id, *replica)
                .iter()
                .any(is_gone)
    };
    let over = state.members().leaving(cluster.id).filter(is_over);
    let replicas: Vec<ReplicaId> = over.map(|(replica, _)| replica).collect();
    (!replicas.is_empty()).then_some(Command::Dismiss {
        cluster: cluster.id,
        replicas,
    })
}

/// Leaving replicas that are still building, while another leaving one serves. The oldest are exempt,
/// as many as the CLUSTER is to have: after a restart they are not level either, but they are its
/// redundancy.
fn superseded(state: &State, cluster: &Cluster, liveness: &Liveness) -> Vec<ReplicaId> {
    let by_age: BTreeSet<ReplicaId> = state
        .members()
        .leaving(cluster.id)
        .map(|(id, _)| id)
        .collect();
    let serves = |replica: &ReplicaId| {
        let mut hosts = state.members().replica_nodes(cluster.id, *replica).iter();
        liveness.level.contains(replica)
            && !hosts.any(|node| liveness.unreachable.contains_key(node))
    };
    if !by_age.iter().any(serves) {
        return vec![];
    }
    let younger = by_age.into_iter().skip(cluster.replicas.len());
    younger
        .filter(|replica| !liveness.level.contains(replica))
        .collect()
}

/// The replicas that take over. Replicas on lost nodes are not waited for.
fn successors(state: &State, cluster: &Cluster, nodes: &Nodes) -> Vec<ReplicaId> {
    let is_there = |node: &NodeId| match nodes.availability(*node) {
        Availability::Ready | Availability::Silent | Availability::Draining => true,
        Availability::Lost | Availability::Gone => false,
    };
    let there = cluster.replicas.iter().filter(|replica| {
        let hosts = state.members().replica_nodes(cluster.id, **replica);
        !hosts.is_empty() && hosts.iter().all(is_there)
    });
    there.copied().collect()
}
