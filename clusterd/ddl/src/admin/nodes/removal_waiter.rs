//! The waits of DROP NODE. Before the removal, it waits until other replicas have taken over from
//! those on a draining node. After the removal, it waits until no Raft group has the node as a
//! member. Until then the node counts for the group's majority: its vote may be needed even to
//! remove it, and stopping one more node may leave the group without a majority.

use catalog::Cluster;
use controller::placement::PATIENCE;
use host::Instant;
use protocol::cluster::LedCluster;
use repr::error::Result;
use repr::{ClusterId, NodeId, ReplicaId, SqlError, SqlState};
use session::adapter::Adapter;
use session::registry::CancelHandle;
use state::{NodeStatus, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Interval between two checks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Time limit for the groups to remove the node. It is long enough for a lost group to be replaced.
const GROUPS_WITHIN: Duration = Duration::from_secs(300);
/// Time limit for other replicas to take over. It is longer than [`PATIENCE`], after which the
/// leaving replicas are dismissed if the others make no progress.
const HANDOVER_WITHIN: Duration = PATIENCE.saturating_add(Duration::from_secs(120));

/// Time for the votes of a draining node to move.
const VOTES_WITHIN: Duration = Duration::from_secs(5);

/// Waits for other nodes on behalf of a statement.
pub(super) struct NodeRemovalWaiter<'a> {
    pub adapter: &'a Adapter,
    pub cancel: &'a Arc<CancelHandle>,
}

impl NodeRemovalWaiter<'_> {
    /// Waits until no replica on a draining node is needed any more. It does not wait for replicas
    /// that no other node can take over, nor if the node does not answer.
    ///
    /// # Errors
    /// If the statement is cancelled or takes too long. The node has not been removed.
    pub(super) async fn await_handover(&self, id: NodeId) -> Result<()> {
        let started = self.adapter.host().clock.now();
        loop {
            let state = self.adapter.env().storage().view();
            let serves = self.clusters_to_take_over(&state, id);
            if serves.is_empty() {
                return Ok(());
            }
            let late = "timed out waiting for other replicas to take over from a draining node";
            if let Err(ended) = self.go_on_waiting(started, HANDOVER_WITHIN, late) {
                let clusters = serves.join(", ");
                return Err(ended
                    .with_detail(format!(
                        "Node {} was not removed. It is draining, and its replicas of {clusters} are needed until others have taken over.",
                        id.0
                    ))
                    .with_hint("SHOW CLUSTER REPLICAS shows the progress. The node continues to drain."));
            }
            drop(state);
            self.adapter.host().clock.sleep(LOOK_EVERY).await;
        }
    }

    /// UNDRAIN ends the waits, and must not let the removal go ahead.
    pub(super) fn check_not_undrained(&self, id: NodeId) -> Result<()> {
        if self.adapter.env().storage().view().members().nodes()[&id].status != NodeStatus::Active {
            return Ok(());
        }
        let message = format!("node {} was undrained, and is not removed", id.0);
        Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ))
    }

    /// Refuses a removal after which most voters of ENV could be silent nodes.
    pub(super) fn check_majority_remains(&self, id: NodeId) -> Result<()> {
        let state = self.adapter.env().storage().view();
        let others = || {
            state
                .members()
                .core_nodes()
                .map(|node| node.id)
                .filter(|node| *node != id)
        };
        let majority = bootstrap::env_voters(others().count()) / 2 + 1;
        let silent = Vec::from_iter(
            others()
                .filter(|node| !self.answers(*node))
                .map(|node| node.0.to_string()),
        );
        let fit = state
            .members()
            .active_core_nodes()
            .filter(|node| *node != id && self.answers(*node));
        if silent.len() < majority || fit.count() >= majority {
            return Ok(());
        }
        let message = format!(
            "without node {}, the environment could lose its majority",
            id.0
        );
        let hint = format!(
            "First start or drop the nodes that do not answer: {}.",
            silent.join(", ")
        );
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint))
    }

    /// Gives the groups of CLUSTERs a moment to leave a draining node. If it stopped while a group's
    /// only vote moves, that group would have to be replaced.
    pub(super) async fn await_votes(&self, id: NodeId) {
        let clock = &self.adapter.host().clock;
        let started = clock.now();
        // One group remains: the node stays a member of ENV's.
        while self.answers(id) && self.holders(id).await.len() > 1 {
            if self.cancel.check().is_err() || clock.now().since(started) >= VOTES_WITHIN {
                return;
            }
            clock.sleep(LOOK_EVERY).await;
        }
    }

    /// The CLUSTERs whose replica stays on the node, because no other node can take it over.
    pub(super) fn stays_on(&self, state: &State, id: NodeId) -> Vec<String> {
        // If the user has not set the number of replicas, it follows the number of nodes, with a
        // minimum of one. So the replica can go without a successor.
        let fits = |cluster: &Cluster| {
            let others = takers(state, cluster).filter(|node| *node != id);
            state.members().is_sized_by_nodes(cluster.id)
                && others.count() >= cluster.processes as usize
        };
        let clusters = state.catalog().clusters.values();
        let stay = clusters.filter(|cluster| {
            let hosts = replica_on(state, cluster, id).is_some();
            hosts && !fits(cluster) && !self.has_successor(state, cluster, id)
        });
        stay.map(|cluster| quoted(cluster)).collect()
    }

    /// Whether enough other nodes can take over the CLUSTER's replica from node `id`: they accept
    /// replicas, answer, and have no other replica of this CLUSTER.
    fn has_successor(&self, state: &State, cluster: &Cluster, id: NodeId) -> bool {
        let Some(replica) = replica_on(state, cluster, id) else {
            return false;
        };
        let free = takers(state, cluster).filter(|node| {
            let is_free = replica_on(state, cluster, *node).is_none_or(|other| other == replica);
            *node != id && is_free && self.answers(*node)
        });
        state.members().is_pool_node(id) || free.count() >= cluster.processes as usize
    }

    pub(super) fn answers(&self, id: NodeId) -> bool {
        let known = self.adapter.neighbours().known();
        let neighbour = known.get(&id);
        id == self.adapter.env().node()
            || neighbour.is_some_and(|neighbour| neighbour.silent_since.is_none())
    }

    /// The CLUSTERs whose replicas on this node are yet to be taken over, if the node is draining.
    fn clusters_to_take_over(&self, state: &State, id: NodeId) -> Vec<String> {
        let drains = state.members().nodes().get(&id);
        let drains = drains.is_some_and(|node| node.status == NodeStatus::Draining);
        if !drains || !self.answers(id) {
            return vec![];
        }
        let clusters = state.catalog().clusters.values();
        let waits = clusters.filter(|cluster| {
            let mut leaving = state.members().leaving(cluster.id);
            leaving.any(|(replica, _)| {
                state
                    .members()
                    .replica_nodes(cluster.id, replica)
                    .contains(&id)
            }) || self.has_successor(state, cluster, id)
        });
        waits.map(|cluster| quoted(cluster)).collect()
    }

    /// Waits until no group has the node as a member.
    ///
    /// # Errors
    /// If the statement is cancelled or takes too long. The node has been removed from the
    /// environment, and leaves the groups later.
    pub(super) async fn await_departure(&self, id: NodeId) -> Result<()> {
        let started = self.adapter.host().clock.now();
        loop {
            let holders = self.holders(id).await;
            if holders.is_empty() {
                return Ok(());
            }
            let late = "timed out waiting for Raft groups to remove the node";
            if let Err(ended) = self.go_on_waiting(started, GROUPS_WITHIN, late) {
                return Err(ended
                    .with_detail(format!(
                        "Node {} was removed from the environment, but is still a member of {}.",
                        id.0,
                        holders.join(", ")
                    ))
                    .with_hint(format!(
                        "Do not stop another node yet. A group removes the node as soon as a majority of its voters answers. DROP NODE IF EXISTS {} waits for that.",
                        id.0
                    )));
            }
            self.adapter.host().clock.sleep(LOOK_EVERY).await;
        }
    }

    pub(super) fn go_on_waiting(
        &self,
        started: Instant,
        longest: Duration,
        late: &str,
    ) -> Result<()> {
        // Needed in addition to `check`, which ignores a shutdown because of `cancel.commit()`. The
        // change continues without this session.
        if self.cancel.is_stopping() {
            return Err(SqlError::shutdown());
        }
        self.cancel.check()?;
        if self.adapter.host().clock.now().since(started) >= longest {
            Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                late,
            ))
        } else {
            Ok(())
        }
    }

    /// The groups that have the node as a member, as far as known. Groups without a leader that
    /// answers are included.
    async fn holders(&self, id: NodeId) -> Vec<String> {
        let adapter = self.adapter;
        let state = adapter.env().storage().view();
        let me = adapter.env().node();
        let others = state.members().nodes().values();
        let others = others.filter(|node| node.status != NodeStatus::Removed && node.id != me);
        let others = others.map(|node| node.id).collect();
        let led = adapter.clusters().progress(others).await;
        // Read the state again: groups may have been placed in the meantime.
        let state = adapter.env().storage().view();
        let group = adapter.env().group();
        let in_env = group.status().borrow().members.contains_key(&id.0);
        let env = in_env.then(|| "the environment's own group".to_owned());
        let clusters = state.catalog().clusters.values();
        let clusters = clusters.filter_map(|cluster| held_by(&state, cluster, &led, id));
        env.into_iter().chain(clusters).collect()
    }
}

/// The nodes that accept replicas of the CLUSTER, whether or not they answer.
fn takers<'a>(state: &'a State, cluster: &'a Cluster) -> impl Iterator<Item = NodeId> + 'a {
    let nodes = state.members().core_nodes().filter(|node| {
        let active = node.status == NodeStatus::Active && node.incarnation > 0;
        active && cluster.allows(node.id)
    });
    nodes.map(|node| node.id)
}

/// The replica that has a process on the node, and is not leaving.
fn replica_on(state: &State, cluster: &Cluster, id: NodeId) -> Option<ReplicaId> {
    let mut replicas = cluster.replicas.iter().copied();
    replicas.find(|replica| {
        state
            .members()
            .replica_nodes(cluster.id, *replica)
            .contains(&id)
    })
}

/// Describes the CLUSTER's group if the node may be a member of it.
fn held_by(
    state: &State,
    cluster: &Cluster,
    led: &BTreeMap<ClusterId, LedCluster>,
    id: NodeId,
) -> Option<String> {
    let name = quoted(cluster);
    let placement = state.members().placements().get(&cluster.id)?;
    let led = led
        .get(&cluster.id)
        .filter(|led| led.epoch.incarnation == placement.incarnation);
    match led {
        None => Some(format!(
            "the group of {name}, whose leader is missing or does not answer"
        )),
        Some(led) if led.members.contains(&id) || placement.voters.contains(&id) => {
            Some(format!("the group of {name}"))
        }
        Some(_) => None,
    }
}

fn quoted(cluster: &Cluster) -> String {
    format!("cluster \"{}\"", cluster.name)
}
