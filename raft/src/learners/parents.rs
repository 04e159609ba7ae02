//! Chooses the member that delivers large appends to each learner.
//!
//! The parents form a tree below the voters, so that no node sends the log more than a few times. A
//! parent is in the learner's zone if one there has room, and otherwise as near to the voters as
//! possible. It is not much farther from the leader than its child. Learners join the tree in the order of
//! their ids, so it has no cycles.
//!
//! With voters 2 and 3 besides the leader, learners 4 to 11 are their children in turn, and learner 12
//! is a child of 4.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Instant;

use crate::group::GroupStatus;
use crate::machine::Shared;
use crate::peers::Peers;
use crate::types::Member;

const CHILDREN_MAX: usize = 4;
/// A parent may be this much farther from the leader than twice its child's distance.
const DETOUR_MAX: Duration = Duration::from_millis(20);
/// The tree follows the health and the zones of the members with this delay.
const REBUILD_AFTER: Duration = Duration::from_millis(500);

/// The leader's tree of parents.
#[derive(Debug, Default)]
pub(crate) struct Parents(Mutex<ParentTree>);

#[derive(Debug, Default)]
struct ParentTree {
    status: GroupStatus,
    parent_of: BTreeMap<u64, u64>,
    valid_until: Instant,
}

impl Parents {
    pub fn set_members(&self, status: &GroupStatus) {
        let mut tree = self.lock();
        if tree.status != *status {
            *tree = ParentTree {
                status: status.clone(),
                ..ParentTree::default()
            };
        }
    }

    /// How the group's membership describes a node; `None` if it is no member.
    pub fn member(&self, node: u64) -> Option<Member> {
        self.lock().status.members.get(&node).cloned()
    }

    pub fn of(&self, learner: u64, shared: &Shared, peers: &dyn Peers) -> Option<u64> {
        let (mut tree, now) = (self.lock(), shared.host.clock.now());
        if now >= tree.valid_until {
            let others = tree.status.members.keys().copied();
            let others =
                others.filter(|node| *node != shared.config.node && answers(shared, *node));
            let (voters, learners): (Vec<_>, Vec<_>) =
                others.partition(|node| tree.status.voters.contains(node));
            let round_trip = |node| peers.round_trip(node);
            tree.parent_of = build(&voters, &learners, round_trip, |a, b| {
                peers.are_in_one_zone(a, b)
            });
            tree.valid_until = now + REBUILD_AFTER;
        }
        tree.parent_of.get(&learner).copied()
    }

    fn lock(&self) -> MutexGuard<'_, ParentTree> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a member has answered a recent heartbeat of this leader.
pub(crate) fn answers(shared: &Shared, member: u64) -> bool {
    let (now, within) = (shared.host.clock.now(), shared.timeouts.quorum_contact());
    let sent = shared.check_quorum.last_heartbeat(member);
    sent.is_some_and(|sent| now.since(sent) <= within)
}

/// Returns the parents of the learners that have one. `round_trip` is that from the leader.
fn build(
    voters: &[u64],
    learners: &[u64],
    round_trip: impl Fn(u64) -> Duration,
    are_in_one_zone: impl Fn(u64, u64) -> bool,
) -> BTreeMap<u64, u64> {
    struct TreeNode {
        id: u64,
        round_trip: Duration,
        depth: usize,
        children: usize,
    }
    let leaf = |id, depth| TreeNode {
        id,
        round_trip: round_trip(id),
        depth,
        children: 0,
    };
    let mut tree = Vec::from_iter(voters.iter().map(|voter| leaf(*voter, 0)));
    let mut parent_of = BTreeMap::new();
    for learner in learners {
        let farthest = 2 * round_trip(*learner) + DETOUR_MAX;
        let with_room = (tree.iter_mut())
            .filter(|node| node.children < CHILDREN_MAX && node.round_trip <= farthest);
        let rank = |node: &&mut TreeNode| {
            let is_remote = !are_in_one_zone(node.id, *learner);
            (is_remote, node.depth, node.children)
        };
        let depth = with_room.min_by_key(rank).map_or(0, |parent| {
            parent.children += 1;
            parent_of.insert(*learner, parent.id);
            parent.depth + 1
        });
        tree.push(leaf(*learner, depth));
    }
    parent_of
}

#[cfg(test)]
mod tests {
    use super::*;

    fn depth(parent_of: &BTreeMap<u64, u64>, node: u64) -> usize {
        std::iter::successors(parent_of.get(&node), |node| parent_of.get(node)).count()
    }

    #[test]
    fn no_node_of_256_has_more_than_four_children_or_three_ancestors() {
        let learners = Vec::from_iter(6..=256);
        let parent_of = build(&[2, 3, 4, 5], &learners, |_| Duration::ZERO, |_, _| false);
        assert_eq!(parent_of.len(), learners.len());
        for node in 2..=256 {
            let children = parent_of.values().filter(|parent| **parent == node);
            assert!(children.count() <= CHILDREN_MAX);
            assert!(depth(&parent_of, node) <= 3);
        }
    }

    #[test]
    fn the_log_enters_each_zone_once() {
        // The zone of the leader, node 3, has no other voter.
        let parent_of = build(
            &[1, 2],
            &Vec::from_iter(4..=40),
            |_| Duration::ZERO,
            |a, b| a % 3 == b % 3,
        );
        let crossing = parent_of.iter().filter(|(a, b)| *a % 3 != *b % 3);
        assert_eq!(Vec::from_iter(crossing.map(|(learner, _)| *learner)), [6]);
    }

    #[test]
    fn the_only_voter_serves_one_learner_which_is_the_root_of_the_others() {
        let parent_of = build(&[], &[2, 3, 4], |_| Duration::ZERO, |_, _| false);
        assert_eq!(parent_of, BTreeMap::from([(3, 2), (4, 2)]));
    }

    #[test]
    fn a_distant_voter_is_no_parent_of_near_learners() {
        let round_trip = |node| Duration::from_millis(if node == 2 { 100 } else { 1 });
        let parent_of = build(&[2], &[3, 4], round_trip, |_, _| false);
        assert_eq!(parent_of, BTreeMap::from([(4, 3)]));
    }
}
