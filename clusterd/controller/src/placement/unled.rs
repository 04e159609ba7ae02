//! Measures how long CLUSTERs have had no leader.
//!
//! The voters in S are only the intended ones: the group's own log may lag behind. For example, a
//! group founded by one node that was lost before others joined looks healthy in its placement, but
//! can never elect a leader. So ENV's leader regularly asks the nodes which CLUSTERs they lead.
//!
//! A leader that this node cannot reach counts as missing, although other voters may still follow
//! it. That does not last: such a leader has no contact to ENV's leader, which is this node, so it
//! transfers its leadership to a node that has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use repr::{ClusterId, NodeId};
use state::{Placement, State};

/// Maximum time counted between two rounds of answers, because the process may have been suspended
/// in between.
const STEP_MAX: Duration = Duration::from_secs(5);

/// How long groups have had no leader, according to the answers that one node got.
#[derive(Debug, Default)]
pub struct LeaderlessGroups {
    groups: BTreeMap<ClusterId, Group>,
}

#[derive(Debug)]
struct Group {
    /// Another incarnation is another group.
    incarnation: u64,
    without: Duration,
    /// The last time when no leader was found; `None` if too few voters answered then.
    last: Option<Duration>,
}

impl LeaderlessGroups {
    /// Processes the nodes' answers about the groups that they lead. `now` is the time of any
    /// monotonic clock.
    ///
    /// While too few voters answer, the time neither advances nor is reset: otherwise a busy node
    /// that misses an answer now and then could delay the result for ever.
    pub fn heard(
        &mut self,
        state: &State,
        answers: &BTreeMap<NodeId, BTreeSet<(ClusterId, u64)>>,
        now: Duration,
    ) {
        let placements = state.members().placements();
        self.groups.retain(|id, group| {
            let placement = placements.get(id);
            placement.is_some_and(|placement| placement.incarnation == group.incarnation)
        });
        for (id, placement) in placements {
            let incarnation = placement.incarnation;
            if answers
                .values()
                .any(|led| led.contains(&(*id, incarnation)))
            {
                self.groups.remove(id);
                continue;
            }
            let group = self.groups.entry(*id).or_insert(Group {
                incarnation,
                without: Duration::ZERO,
                last: None,
            });
            let heard = is_most_there(placement, answers).then_some(now);
            if let (Some(now), Some(last)) = (heard, group.last) {
                group.without += now.saturating_sub(last).min(STEP_MAX);
            }
            group.last = heard;
        }
    }

    /// How long each CLUSTER has had no leader.
    pub fn times(&self) -> BTreeMap<ClusterId, Duration> {
        let groups = self.groups.iter();
        groups.map(|(id, group)| (*id, group.without)).collect()
    }
}

fn is_most_there(
    placement: &Placement,
    answers: &BTreeMap<NodeId, BTreeSet<(ClusterId, u64)>>,
) -> bool {
    let voters = &placement.voters;
    let there = voters.iter().filter(|node| answers.contains_key(node));
    there.count() * 2 > voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::DEFAULT_CLUSTER;
    use state::{Command, NodeOp};

    const SECOND: Duration = Duration::from_secs(1);

    /// Three nodes that vote in the first CLUSTER's group, and the group's incarnation.
    fn three() -> (State, u64) {
        let mut state = State::new();
        let mut apply = |command| {
            let index = state.applied() + 1;
            state.apply(index, &command);
        };
        apply(Command::Init {
            environment: 1,
            generation: 0,
            wall_us: 1,
            superusers: vec![],
        });
        let nodes = [1, 2, 3].map(NodeId);
        for node in nodes {
            apply(Command::Node(NodeOp::Admit {
                node,
                public_key: vec![node.0 as u8],
                mesh_addr: String::new(),
                token_hash: None,
                wall_us: 1,
            }));
        }
        apply(Command::Place {
            cluster: DEFAULT_CLUSTER,
            placement: Placement {
                incarnation: 1,
                replicas: BTreeMap::new(),
                voters: nodes.into(),
            },
        });
        let incarnation = state.members().placements()[&DEFAULT_CLUSTER].incarnation;
        (state, incarnation)
    }

    fn answers(of: &[(u64, &[u64])]) -> BTreeMap<NodeId, BTreeSet<(ClusterId, u64)>> {
        let leads = |incarnations: &[u64]| {
            let led = incarnations.iter().map(|n| (DEFAULT_CLUSTER, *n));
            led.collect()
        };
        of.iter()
            .map(|(node, led)| (NodeId(*node), leads(led)))
            .collect()
    }

    #[test]
    fn time_counts_while_most_voters_are_there_and_nobody_leads() {
        let (state, incarnation) = three();
        let mut unled = LeaderlessGroups::default();
        let mut now = Duration::ZERO;
        let mut after = |seconds: u32, of: &[(u64, &[u64])]| {
            now += SECOND * seconds;
            unled.heard(&state, &answers(of), now);
            unled.times().get(&DEFAULT_CLUSTER).map(Duration::as_secs)
        };
        assert_eq!(after(1, &[(1, &[incarnation]), (2, &[])]), None);
        // The leader is gone. A leader of another incarnation belongs to another group.
        assert_eq!(after(2, &[(2, &[]), (3, &[incarnation - 1])]), Some(0));
        assert_eq!(after(2, &[(2, &[]), (3, &[])]), Some(2));
        assert_eq!(after(2, &[(1, &[]), (2, &[]), (3, &[])]), Some(4));
        // The two nodes that do not answer may be a leader and its follower.
        assert_eq!(after(2, &[(3, &[])]), Some(4));
        assert_eq!(after(90, &[(2, &[]), (3, &[])]), Some(4));
        assert_eq!(after(2, &[(2, &[]), (3, &[])]), Some(6));
        assert_eq!(
            after(90, &[(2, &[]), (3, &[])]),
            Some(11),
            "the process was suspended"
        );
        assert_eq!(after(2, &[(2, &[incarnation]), (3, &[])]), None);
    }

    #[test]
    fn a_new_incarnation_starts_from_zero() {
        let (mut state, incarnation) = three();
        let mut unled = LeaderlessGroups::default();
        let nobody = answers(&[(1, &[]), (2, &[]), (3, &[])]);
        unled.heard(&state, &nobody, SECOND);
        unled.heard(&state, &nobody, SECOND * 3);
        assert_eq!(unled.times()[&DEFAULT_CLUSTER], SECOND * 2);
        let placement = Placement {
            incarnation: incarnation + 1,
            ..Placement::clone(&state.members().placements()[&DEFAULT_CLUSTER])
        };
        let cluster = DEFAULT_CLUSTER;
        let index = state.applied() + 1;
        state.apply(index, &Command::Place { cluster, placement });
        unled.heard(&state, &nobody, SECOND * 5);
        assert_eq!(unled.times()[&cluster], Duration::ZERO);
    }
}
