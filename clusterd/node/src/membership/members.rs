//! Maintains the members and voters of ENV's group, as a duty of its leader.
//!
//! Every node of the environment is a member, so that each has the whole catalog and all tables;
//! only some are voters. The leader compares the nodes in S with the group's membership and makes
//! one change at a time: a new node becomes a learner, caught-up learners become voters until there
//! are enough, and a removed node leaves. A voter that is only silent stays a voter until another
//! node can replace it. Votes also move to preferred leaders, and out of a zone that has a majority.

use super::Neighbours;
use crate::env::Env;
use bootstrap::env_voters;
use host::Host;
use mesh::Transport;
use raft::{GroupStatus, Member};
use repr::NodeId;
use state::{Node, NodeStatus, State, Zones};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A voter that is silent for longer is replaced when another node is available.
const GRACE: Duration = Duration::from_secs(60);
/// Time limit for a change, which is then retried.
const CHANGE_WITHIN: Duration = Duration::from_secs(120);

/// One change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    Learner(NodeId),
    Voters(BTreeSet<u64>),
    Leave(NodeId),
}

/// Whether a node can be a voter of ENV's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VoterEligibility {
    /// Reachable: may become a voter.
    Good,
    /// Silent for less than the grace time: stays a voter if it is one.
    Doubtful,
    /// Draining, or silent for longer: stays a voter only until it can be replaced.
    Unfit,
    /// The node's disk was reset to an older copy: it must not vote until it has caught up.
    Older,
    /// A pool node is always a learner.
    Pool,
}

/// The inputs to the choice of voters that come from the nodes' flags.
struct VoterPolicy<'a> {
    zones: &'a Zones,
    voters_max: usize,
    preferred: BTreeSet<NodeId>,
}

impl VoterPolicy<'_> {
    fn of(state: &State) -> VoterPolicy<'_> {
        let members = state.members();
        VoterPolicy {
            zones: members.zones(),
            voters_max: members.voters_max(),
            preferred: members
                .active_core_nodes()
                .filter(|node| members.prefers_leader(*node))
                .collect(),
        }
    }
}

/// The best voters. As far as zones allow, they are the preferred leaders, this leader, the other
/// current voters (first those that answer), and then other nodes. Unfit voters stay only if there
/// are no better candidates.
fn choose_voters(
    nodes: &BTreeMap<NodeId, VoterEligibility>,
    policy: &VoterPolicy<'_>,
    status: &GroupStatus,
    me: NodeId,
) -> BTreeSet<u64> {
    let voter = |id: &NodeId| status.voters.contains(&id.0);
    let good = |id: &NodeId| nodes[id] == VoterEligibility::Good;
    let core = nodes.values().filter(|of| **of != VoterEligibility::Pool);
    let wanted = env_voters(core.count()).min(policy.voters_max);
    let mut ranked = Vec::from_iter(nodes.keys().copied());
    ranked.retain(|id| good(id) || voter(id) && nodes[id] == VoterEligibility::Doubtful);
    ranked.sort_by_key(|id| (*id != me, !voter(id), !good(id)));

    let mut by_preference = ranked.clone();
    by_preference.sort_by_key(|id| !policy.preferred.contains(id));
    let spread = policy.zones.choose_voters(by_preference, wanted);
    // The policy must not leave the majority to voters that are silent now.
    let has_majority = spread.iter().filter(|id| good(id)).count() * 2 > spread.len();
    let fit = if has_majority { spread } else { ranked };
    let unfit = nodes
        .keys()
        .filter(|id| voter(id) && nodes[*id] == VoterEligibility::Unfit);
    fit.iter()
        .chain(unfit)
        .take(wanted)
        .map(|id| id.0)
        .collect()
}

/// The next change, if one is needed. `nodes`: the nodes that should be members.
fn next_change(
    nodes: &BTreeMap<NodeId, VoterEligibility>,
    policy: &VoterPolicy<'_>,
    status: &GroupStatus,
    me: NodeId,
) -> Option<Change> {
    let member = |id: &NodeId| status.members.contains_key(&id.0);
    if let Some(new) = nodes.keys().find(|id| !member(id)) {
        return Some(Change::Learner(*new));
    }
    let mut chosen = choose_voters(nodes, policy, status, me);
    // An even number of voters tolerates no more failures than the odd number below it.
    if chosen.len().is_multiple_of(2)
        && let Some(newest) = chosen
            .iter()
            .rev()
            .find(|id| !status.voters.contains(id))
            .copied()
    {
        chosen.remove(&newest);
    }
    // Finish a membership change that was left incomplete when its leader failed.
    if (chosen != status.voters || status.joint) && !chosen.is_empty() {
        return Some(Change::Voters(chosen));
    }
    let gone = status.members.keys().map(|id| NodeId(*id));
    gone.into_iter()
        .find(|id| !nodes.contains_key(id))
        .map(Change::Leave)
}

/// The node to which this leader should transfer its leadership, because it drains or will not be a
/// voter any more. If it removed itself, the others would have no leader until an election.
fn successor(
    nodes: &BTreeMap<NodeId, VoterEligibility>,
    change: Option<&Change>,
    status: &GroupStatus,
    me: NodeId,
) -> Option<u64> {
    let stays = match change {
        Some(Change::Voters(voters)) => voters.clone(),
        Some(Change::Learner(_) | Change::Leave(_)) | None => status.voters.clone(),
    };
    let leaves = nodes.get(&me) != Some(&VoterEligibility::Good) || !stays.contains(&me.0);
    let is_good = |id: &&u64| nodes.get(&NodeId(**id)) == Some(&VoterEligibility::Good);
    let mut successors = status.voters.iter().filter(|id| **id != me.0);
    let successor = successors
        .find(|id| stays.contains(id) && is_good(id))
        .copied();
    successor.filter(|_| leaves && !status.joint)
}

/// If none of the future voters votes yet, keeps this node as a voter: one of them has to vote
/// before it can take over the leadership.
fn with_leader(change: Change, status: &GroupStatus, me: NodeId) -> Change {
    match change {
        Change::Voters(mut voters) if !status.joint && voters.is_disjoint(&status.voters) => {
            voters.insert(me.0);
            Change::Voters(voters)
        }
        change => change,
    }
}

/// Adjusts the nodes' fitness by what the leader knows about their logs.
fn weigh(env: &Env, status: &GroupStatus, nodes: &mut BTreeMap<NodeId, VoterEligibility>) {
    let older = env.group().older_disks();
    for (node, fitness) in nodes {
        if older.contains(&node.0) && *fitness != VoterEligibility::Pool {
            *fitness = VoterEligibility::Older;
        } else if *fitness == VoterEligibility::Good
            && !status.voters.contains(&node.0)
            && !env.group().is_level(node.0)
        {
            // Waiting for it to catch up would also block other changes.
            *fitness = VoterEligibility::Doubtful;
        }
    }
}

/// The nodes that should be members, and their fitness.
fn wanted(
    state: &State,
    silent_for: impl Fn(NodeId) -> Option<Duration>,
) -> BTreeMap<NodeId, VoterEligibility> {
    let fitness = |id| match silent_for(id) {
        Some(Duration::ZERO) => VoterEligibility::Good,
        // A node that has not been asked yet counts as silent for a moment.
        None => VoterEligibility::Doubtful,
        Some(silence) if silence <= GRACE => VoterEligibility::Doubtful,
        Some(_) => VoterEligibility::Unfit,
    };
    let member = |(id, node): (&NodeId, &Arc<Node>)| match node.status {
        NodeStatus::Active | NodeStatus::Draining if state.members().is_pool_node(*id) => {
            Some((*id, VoterEligibility::Pool))
        }
        NodeStatus::Active => Some((*id, fitness(*id))),
        NodeStatus::Draining => Some((*id, VoterEligibility::Unfit)),
        NodeStatus::Removed => None,
    };
    state.members().nodes().iter().filter_map(member).collect()
}

/// Keeps the addresses of all nodes and the common feature level up to date, also on a node that is
/// still joining: a node that has joined since its last state may be the leader.
pub async fn follow_addresses(env: Arc<Env>, host: Host, transport: Arc<dyn Transport>) {
    let mut known = BTreeMap::new();
    loop {
        learn_addresses(&env.storage().view(), &env, &*transport, &mut known);
        env.follow_level();
        host.clock.sleep(LOOK_EVERY).await;
    }
}

/// Maintains the membership while this node leads.
pub async fn run(env: Arc<Env>, host: Host, neighbours: Arc<Neighbours>) {
    loop {
        let state = env.storage().view();
        let status = env.group().status().borrow().clone();
        if status.is_leader && !state.members().nodes().is_empty() {
            let now = host.clock.now();
            let known = neighbours.known();
            let mut nodes = wanted(&state, |node| {
                if node == env.node() {
                    return Some(Duration::ZERO);
                }
                let neighbour = known.get(&node)?;
                let silence = neighbour.silent_since.map(|since| now.since(since));
                Some(silence.unwrap_or_default())
            });
            weigh(&env, &status, &mut nodes);
            let change = next_change(&nodes, &VoterPolicy::of(&state), &status, env.node());
            let change = change.map(|change| with_leader(change, &status, env.node()));
            if let Some(successor) = successor(&nodes, change.as_ref(), &status, env.node()) {
                tracing::info!(successor, "transferring the environment's leadership");
                env.hand_over_to(successor).await;
            }
            if let Some(change) = change.filter(|_| env.group().is_leader()) {
                tracing::info!(
                    ?change,
                    "changing the membership of the environment's group"
                );
                carry_out(&env, &host, &state, change).await;
            }
        }
        drop(state);
        host.clock.sleep(LOOK_EVERY).await;
    }
}

/// Passes the nodes' addresses to the transport, and which nodes it must refuse.
fn learn_addresses(
    state: &State,
    env: &Env,
    transport: &dyn Transport,
    known: &mut BTreeMap<NodeId, Option<String>>,
) {
    let members = env.group().status().borrow().members.clone();
    let from_raft = members
        .iter()
        .map(|(id, member)| (NodeId(*id), Some(member.addr.clone())));
    let mut current: BTreeMap<NodeId, Option<String>> = from_raft.collect();
    for node in state.members().nodes().values() {
        let is_member = members.contains_key(&node.id.0);
        // A removed node that is still a member may be needed to commit the entry that ends its
        // membership.
        let address = match node.status {
            NodeStatus::Removed if !is_member => None,
            NodeStatus::Active | NodeStatus::Draining | NodeStatus::Removed => {
                Some(node.mesh_addr.clone())
            }
        };
        // An address announced by the node itself is newer than the one with which it was admitted.
        if address.as_deref() != Some("") {
            current.insert(node.id, address);
        }
    }
    for (id, address) in current {
        if id == env.node() || known.get(&id) == Some(&address) {
            continue;
        }
        match &address {
            Some(address) if address.is_empty() => continue,
            Some(address) => transport.set_peer(id, address),
            None => transport.remove_peer(id),
        }
        known.insert(id, address);
    }
}

async fn carry_out(env: &Env, host: &Host, state: &State, change: Change) {
    let group = env.group();
    let done = async {
        match &change {
            Change::Learner(node) => {
                let addr = state
                    .members()
                    .nodes()
                    .get(node)
                    .map(|n| n.mesh_addr.clone());
                let member = Member {
                    addr: addr.unwrap_or_default(),
                };
                group.add_learner(node.0, member).await
            }
            Change::Voters(voters) => group.change_voters(voters.clone()).await,
            Change::Leave(node) => group.remove_member(node.0).await,
        }
    };
    tokio::select! {
        biased;
        done = done => if let Err(error) = done {
            tracing::warn!(?change, %error, "changing the membership failed");
        },
        () = host.clock.sleep(CHANGE_WITHIN) => tracing::warn!(?change, "changing the membership timed out"),
    }
}

#[cfg(test)]
mod tests {
    use super::VoterEligibility::{Doubtful, Good, Older, Unfit};
    use super::*;

    fn status(voters: &[u64], members: &[u64]) -> GroupStatus {
        let member = |id: &u64| {
            (
                *id,
                Member {
                    addr: format!("n{id}"),
                },
            )
        };
        GroupStatus {
            term: 1,
            leader: voters.first().copied(),
            is_leader: true,
            voters: voters.iter().copied().collect(),
            joint: false,
            members: members.iter().map(member).collect(),
        }
    }

    fn next(nodes: &[(u64, VoterEligibility)], voters: &[u64], members: &[u64]) -> Option<Change> {
        let nodes = nodes.iter().map(|(id, fit)| (NodeId(*id), *fit)).collect();
        let policy = VoterPolicy {
            zones: &Zones::default(),
            voters_max: 5,
            preferred: BTreeSet::new(),
        };
        next_change(&nodes, &policy, &status(voters, members), NodeId(1))
    }

    /// Each letter is the zone of a node. A capital one says that the node is silent.
    fn next_in_zones(
        letters: &str,
        voters_max: usize,
        preferred: &[u64],
        voters: &[u64],
    ) -> Option<Change> {
        let all = || (1..).map(NodeId).zip(letters.chars());
        let fitness = |zone: char| if zone.is_uppercase() { Doubtful } else { Good };
        let nodes = all().map(|(id, zone)| (id, fitness(zone))).collect();
        let policy = VoterPolicy {
            zones: &all()
                .map(|(id, zone)| (id, zone.to_lowercase().to_string()))
                .collect(),
            voters_max,
            preferred: preferred.iter().copied().map(NodeId).collect(),
        };
        let members = Vec::from_iter(all().map(|(id, _)| id.0));
        next_change(&nodes, &policy, &status(voters, &members), NodeId(1))
    }

    fn voters(ids: &[u64]) -> Option<Change> {
        Some(Change::Voters(ids.iter().copied().collect()))
    }

    #[test]
    fn no_zone_keeps_a_majority() {
        let (first, spread) = ([1, 2, 3, 4, 5], [1, 2, 4, 5, 7]);
        assert_eq!(next_in_zones("aaabbbccc", 5, &[], &first), voters(&spread));
        assert_eq!(next_in_zones("aaabbbccc", 5, &[], &spread), None);
        assert_eq!(next_in_zones("aaaBBBccc", 5, &[], &spread), None);
        assert_eq!(next_in_zones("aaabbb", 5, &[], &first), None);
        assert_eq!(next_in_zones("aaabc", 3, &[], &first), voters(&[1, 4, 5]));
        assert_eq!(next_in_zones("aaaBC", 3, &[], &first), voters(&[1, 2, 3]));
    }

    #[test]
    fn preferred_leaders_vote_as_far_as_zones_allow() {
        assert_eq!(
            next_in_zones("abca", 5, &[4], &[1, 2, 3]),
            voters(&[2, 3, 4])
        );
        assert_eq!(next_in_zones("abcc", 5, &[3, 4], &[1, 2, 3]), None);
        assert_eq!(next_in_zones("abcC", 5, &[4], &[1, 2, 3]), None);
        assert_eq!(next_in_zones("abcC", 5, &[4], &[1, 2, 4]), None);
    }

    #[test]
    fn an_environment_grows_one_change_at_a_time() {
        let two = [(1, Good), (2, Good)];
        assert_eq!(next(&two, &[1], &[1]), Some(Change::Learner(NodeId(2))));
        assert_eq!(next(&two, &[1], &[1, 2]), None);
        let three = [(1, Good), (2, Good), (3, Good)];
        assert_eq!(next(&three, &[1], &[1, 2, 3]), voters(&[1, 2, 3]));
        let six: Vec<_> = (1..=6).map(|id| (id, Good)).collect();
        assert_eq!(
            next(&six, &[1, 2, 4], &[1, 2, 3, 4, 5, 6]),
            voters(&[1, 2, 3, 4, 5])
        );
    }

    #[test]
    fn a_silent_voter_is_replaced_only_if_another_node_is_available() {
        let three = [(1, Good), (2, Unfit), (3, Good)];
        assert_eq!(next(&three, &[1, 2, 3], &[1, 2, 3]), None);
        let four = [(1, Good), (2, Unfit), (3, Good), (4, Good)];
        assert_eq!(next(&four, &[1, 2, 3], &[1, 2, 3, 4]), voters(&[1, 3, 4]));
    }

    #[test]
    fn a_leader_that_drains_or_loses_its_vote_transfers_its_leadership() {
        let successor =
            |nodes: &[(u64, VoterEligibility)], change: Option<Change>, status: &GroupStatus| {
                let nodes = nodes.iter().map(|(id, fit)| (NodeId(*id), *fit)).collect();
                super::successor(&nodes, change.as_ref(), status, NodeId(1))
            };
        let three = status(&[1, 2, 3], &[1, 2, 3, 4]);
        let good = [(1, Good), (2, Doubtful), (3, Good), (4, Good)];
        assert_eq!(successor(&good, None, &three), None);
        assert_eq!(successor(&good, voters(&[1, 3, 4]), &three), None);
        let drains = [(1, Unfit), (2, Doubtful), (3, Good)];
        assert_eq!(successor(&drains, None, &three), Some(3));
        assert_eq!(successor(&drains, voters(&[2]), &three), None);
        let removed = [(2, Good), (3, Good)];
        assert_eq!(successor(&removed, voters(&[2, 3]), &three), Some(2));
        // A membership change in progress has to be finished first.
        let joint = GroupStatus {
            joint: true,
            ..three.clone()
        };
        assert_eq!(successor(&drains, None, &joint), None);
        // A node that is not a voter yet cannot lead.
        let lone = status(&[1], &[1, 2]);
        assert_eq!(
            successor(&[(1, Unfit), (2, Good)], voters(&[2]), &lone),
            None
        );
        let instead = with_leader(Change::Voters(BTreeSet::from([2])), &lone, NodeId(1));
        assert_eq!(Some(instead), voters(&[1, 2]));
    }

    #[test]
    fn fewer_voters_are_first_those_that_answer() {
        let four = [(1, Good), (2, Doubtful), (3, Doubtful), (5, Good)];
        assert_eq!(
            next(&four, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]),
            voters(&[1, 2, 5])
        );
    }

    #[test]
    fn a_node_that_does_not_answer_gets_no_vote() {
        let three = [(1, Good), (2, Good), (3, Doubtful)];
        assert_eq!(next(&three, &[1], &[1, 2, 3]), None);
    }

    #[test]
    fn a_node_with_an_older_disk_loses_its_vote_at_once() {
        let three = [(1, Good), (2, Older), (3, Doubtful)];
        assert_eq!(next(&three, &[1, 2, 3], &[1, 2, 3]), voters(&[1, 3]));
        assert_eq!(next(&three, &[1, 3], &[1, 2, 3]), None);
        let again = [(1, Good), (2, Good), (3, Good)];
        assert_eq!(next(&again, &[1, 3], &[1, 2, 3]), voters(&[1, 2, 3]));
        let four = [(1, Good), (2, Older), (3, Good), (4, Good)];
        assert_eq!(next(&four, &[1, 2, 3], &[1, 2, 3, 4]), voters(&[1, 3, 4]));
    }

    #[test]
    fn a_removed_node_first_loses_its_vote() {
        let two = [(1, Good), (3, Good)];
        assert_eq!(next(&two, &[1, 2, 3], &[1, 2, 3]), voters(&[1]));
        assert_eq!(next(&two, &[1], &[1, 2, 3]), Some(Change::Leave(NodeId(2))));
    }
}
