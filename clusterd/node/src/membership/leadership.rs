//! Moves leaderships to voters that are better placed. (A leader whose disk hangs hands over by
//! itself, in crate `raft`.)
//!
//! A voter is better than the leader if it has `--prefer-leader` and the leader has not, which counts
//! for ENV only. Among equally preferred nodes, it is better if it reaches a majority in less than
//! half the time. It takes over when it has been better, and healthy, at every check for a minute.
//!
//! A leader's own traffic can lengthen its round trips, and that would move with the leadership. So
//! the minute doubles with each hand-over after which the node's own round trip to a majority has
//! halved. Without that halving, no cycle of nodes can each be twice as fast as the one before. A
//! successor may also lose the leadership again and again, so frequent hand-overs count too.

use crate::env::Env;
use crate::lead::Clusters;
use bytes::Bytes;
use futures::future::join_all;
use host::{BoxFuture, Instant};
use mesh::{Message, Refusal, Request};
use protocol::{Kind, Lane, LeaderFitness};
use raft::GroupStatus;
use repr::{ClusterId, Feature, NodeId};
use state::NodeStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const BETTER_FOR: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 7;
/// So many hand-overs of a day may be due to ordinary elections.
const ORDINARY_HANDOVERS: usize = 4;
/// Hand-overs that are older than this do not lengthen the wait.
const REMEMBERED_FOR: Duration = Duration::from_secs(24 * 3600);
/// A smaller gain may be no more than the load on the leader, which would move with the leadership.
const GAIN_US_MIN: u64 = 10_000;
/// A node whose disk takes longer for a write would soon have to hand over again.
const DISK_WAIT_MAX: Duration = Duration::from_secs(1);

/// A group that this node leads: a CLUSTER's, or else ENV's.
type LedGroup = (Option<ClusterId>, GroupStatus);

/// How well a node would lead one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LeaderRank {
    is_preferred: bool,
    /// The round trip to a majority, in microseconds.
    majority_us: u64,
}

impl LeaderRank {
    /// `None` if the node does not reach a majority.
    fn of(
        env: &Env,
        group: &LedGroup,
        node: NodeId,
        fitness: &LeaderFitness,
    ) -> Option<LeaderRank> {
        Some(LeaderRank {
            majority_us: majority_us(&group.1.voters, fitness)?,
            ..LeaderRank::at_best(env, group, node)
        })
    }

    /// The node's rank if it had no distance from the others.
    fn at_best(env: &Env, (cluster, _): &LedGroup, node: NodeId) -> LeaderRank {
        LeaderRank {
            is_preferred: cluster.is_none() && env.storage().view().members().prefers_leader(node),
            majority_us: 0,
        }
    }

    fn is_better_than(self, leader: LeaderRank) -> bool {
        if self.is_preferred != leader.is_preferred {
            return self.is_preferred;
        }
        leader.majority_us.saturating_sub(self.majority_us) > self.majority_us.max(GAIN_US_MIN)
    }
}

/// A node's round trip to a majority of the voters, if it reaches one.
fn majority_us(voters: &BTreeSet<u64>, fitness: &LeaderFitness) -> Option<u64> {
    let round_trip = |voter: &u64| fitness.round_trips_us.get(&NodeId(*voter)).copied();
    let mut round_trips: Vec<u64> = voters.iter().filter_map(round_trip).collect();
    round_trips.sort_unstable();
    round_trips.get(voters.len() / 2).copied()
}

/// The recent hand-overs of this node to closer voters.
#[derive(Default)]
struct PastHandovers(Vec<Handover>);

struct Handover {
    cluster: Option<ClusterId>,
    voters: BTreeSet<u64>,
    at: Instant,
    /// This node's round trip to a majority while it led.
    majority_us: u64,
    /// Whether that round trip has halved soon afterwards.
    was_needless: bool,
}

impl PastHandovers {
    fn note(
        &mut self,
        cluster: Option<ClusterId>,
        voters: &BTreeSet<u64>,
        own: &LeaderFitness,
        at: Instant,
    ) {
        self.0
            .extend(majority_us(voters, own).map(|majority_us| Handover {
                cluster,
                voters: voters.clone(),
                at,
                majority_us,
                was_needless: false,
            }));
    }

    /// Finds the needless hand-overs, and forgets old ones.
    fn review(&mut self, own: &LeaderFitness, now: Instant) {
        self.0.retain(|past| now.since(past.at) < REMEMBERED_FOR);
        for past in self
            .0
            .iter_mut()
            .filter(|past| now.since(past.at) <= BETTER_FOR)
        {
            let current = majority_us(&past.voters, own);
            past.was_needless |= current.is_some_and(|us| 2 * us < past.majority_us);
        }
    }

    /// For how long a voter has to be closer before the next hand-over.
    fn wait(&self, cluster: Option<ClusterId>) -> Duration {
        let of_group = self
            .0
            .iter()
            .filter(|past| past.cluster == cluster)
            .enumerate();
        let doublings =
            of_group.filter(|(earlier, past)| past.was_needless || *earlier >= ORDINARY_HANDOVERS);
        BETTER_FOR * (1 << DOUBLINGS_MAX.min(doublings.count() as u32))
    }
}

/// Answers other leaders, and looks for successors in the groups that this node leads. Never returns.
pub async fn run(env: Arc<Env>, clusters: Arc<Clusters>) {
    serve(&env);
    let clock = &env.host().clock;
    let mut better_since: BTreeMap<(Option<ClusterId>, NodeId), Instant> = BTreeMap::new();
    let mut past = PastHandovers::default();
    loop {
        clock.sleep(CHECK_EVERY).await;
        if !env
            .storage()
            .view()
            .catalog()
            .level
            .has(Feature::LeaderHandover)
        {
            continue;
        }
        let (groups, own_fitness) = (led_groups(&env, &clusters), fitness(&env));
        past.review(&own_fitness, clock.now());
        let better = better_voters(&env, &groups, &own_fitness).await;
        better_since.retain(|voter, _| better.contains_key(voter));
        let now = clock.now();
        let mut due = Vec::from_iter(better);
        let is_preferred = env.storage().view().members().prefers_leader(env.node());
        let by_preference = |rank: &LeaderRank| rank.is_preferred && !is_preferred;
        due.retain(|(voter, rank)| {
            let wait = if by_preference(rank) {
                BETTER_FOR
            } else {
                past.wait(voter.0)
            };
            now.since(*better_since.entry(*voter).or_insert(now)) >= wait
        });
        due.sort_by_key(|((cluster, _), rank)| (*cluster, !rank.is_preferred, rank.majority_us));
        due.dedup_by_key(|((cluster, _), _)| *cluster);
        for ((cluster, successor), rank) in due {
            better_since.retain(|(of, _), _| *of != cluster);
            if !by_preference(&rank)
                && let Some((_, status)) = groups.iter().find(|(of, _)| *of == cluster)
            {
                past.note(cluster, &status.voters, &own_fitness, now);
            }
            tracing::info!(
                cluster = cluster.map(tracing::field::display),
                %successor,
                preferred = rank.is_preferred,
                round_trip_to_majority_ms = rank.majority_us / 1000,
                "transferring leadership to a node that is better placed"
            );
            match cluster {
                None => env.hand_over_to(successor.0).await,
                Some(cluster) => clusters.hand_over_to(cluster, successor).await,
            }
        }
    }
}

fn led_groups(env: &Env, clusters: &Clusters) -> Vec<LedGroup> {
    let of_clusters = clusters
        .groups()
        .into_iter()
        .map(|of| (Some(of.cluster), of.status));
    let all = std::iter::once((None, env.group().status().borrow().clone())).chain(of_clusters);
    all.filter(|(_, status)| status.is_leader && !status.joint)
        .collect()
}

/// The healthy voters that are better than this node, by group. Asks only those that could be.
async fn better_voters(
    env: &Env,
    groups: &[LedGroup],
    own_fitness: &LeaderFitness,
) -> BTreeMap<(Option<ClusterId>, NodeId), LeaderRank> {
    let mut candidates = vec![];
    for group in groups {
        let Some(own) = LeaderRank::of(env, group, env.node(), own_fitness) else {
            continue;
        };
        for node in group.1.voters.iter().copied().map(NodeId) {
            let has_log = group.0.is_some() || env.group().is_level(node.0);
            if node != env.node()
                && has_log
                && LeaderRank::at_best(env, group, node).is_better_than(own)
            {
                candidates.push((group, node, own));
            }
        }
    }
    let nodes: BTreeSet<NodeId> = candidates.iter().map(|(_, node, _)| *node).collect();
    let answers = join_all(nodes.into_iter().map(|node| ask_if_healthy(env, node))).await;
    let healthy: BTreeMap<NodeId, LeaderFitness> = answers.into_iter().flatten().collect();
    let better = candidates.into_iter().filter_map(|(group, node, own)| {
        let rank = LeaderRank::of(env, group, node, healthy.get(&node)?)?;
        rank.is_better_than(own).then_some(((group.0, node), rank))
    });
    better.collect()
}

async fn ask_if_healthy(env: &Env, node: NodeId) -> Option<(NodeId, LeaderFitness)> {
    let message = Message::new(Lane::Control, Kind::LEADER_FITNESS, Bytes::new());
    let answer = env.request_report(node, message, CHECK_EVERY).await?;
    let fitness = LeaderFitness::decode(&answer).ok()?;
    fitness.is_healthy.then_some((node, fitness))
}

fn serve(env: &Arc<Env>) {
    let own = Arc::clone(env);
    let answer = move |_: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
        Box::pin(std::future::ready(Ok(fitness(&own).encode().into())))
    };
    env.transport()
        .serve_calls(Lane::Control, Kind::LEADER_FITNESS, Arc::new(answer));
}

fn fitness(env: &Env) -> LeaderFitness {
    let (state, group, own) = (env.storage().view(), env.group(), env.node());
    let nodes = state.members().nodes();
    let members = Vec::from_iter(group.status().borrow().members.keys().copied().map(NodeId));
    let answering = members.into_iter().filter(|node| !env.is_silent(*node));
    let round_trip = |node| (node, env.transport().round_trip(node).as_micros() as u64);
    LeaderFitness {
        is_healthy: nodes
            .get(&own)
            .is_some_and(|node| node.status == NodeStatus::Active)
            && !state.full_nodes().contains_key(&own)
            && !group.disk_low()
            && group.disk_wait() < DISK_WAIT_MAX
            && env.check_progress().is_ok(),
        round_trips_us: answering.map(round_trip).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 at this distance from nodes 2 and 3.
    fn at_ms(ms: u64) -> LeaderFitness {
        let round_trips = [(1, 0), (2, 1000 * ms), (3, 1000 * ms)];
        LeaderFitness {
            is_healthy: true,
            round_trips_us: round_trips.map(|(node, us)| (NodeId(node), us)).into(),
        }
    }

    #[test]
    fn each_needless_handover_of_a_day_doubles_the_wait_for_the_next() {
        let (mut past, now) = (PastHandovers::default(), Instant::default());
        for minutes in [1, 2, 4, 8, 16, 32, 64, 128, 128] {
            assert_eq!(past.wait(None).as_secs(), 60 * minutes);
            past.note(None, &[1, 2, 3].into(), &at_ms(150), now);
            past.review(&at_ms(20), now);
        }
        assert_eq!(past.wait(Some(ClusterId(1))), BETTER_FOR);
        past.review(&at_ms(20), now + REMEMBERED_FOR);
        assert_eq!(past.wait(None), BETTER_FOR);
    }

    #[test]
    fn a_node_that_stays_distant_hands_over_as_soon_the_next_time() {
        let (mut past, now) = (PastHandovers::default(), Instant::default());
        past.note(None, &[1, 2, 3].into(), &at_ms(150), now);
        for (minutes, ms) in [(0, 140), (1, 140), (2, 1)] {
            past.review(&at_ms(ms), now + minutes * BETTER_FOR);
            assert_eq!(past.wait(None), BETTER_FOR);
        }
    }

    #[test]
    fn handovers_that_do_not_last_become_rare() {
        let mut past = PastHandovers::default();
        for minutes in [1, 1, 1, 1, 1, 2, 4, 8] {
            assert_eq!(past.wait(None).as_secs(), 60 * minutes);
            past.note(None, &[1, 2, 3].into(), &at_ms(150), Instant::default());
        }
    }

    #[test]
    fn preference_counts_first_and_then_only_a_large_gain() {
        let rank = |is_preferred, ms: u64| LeaderRank {
            is_preferred,
            majority_us: 1000 * ms,
        };
        for (voter, leader, is_better) in [
            (rank(false, 1), rank(false, 150), true),
            (rank(false, 80), rank(false, 150), false),
            (rank(false, 0), rank(false, 8), false),
            (rank(true, 150), rank(false, 1), true),
            (rank(true, 1), rank(true, 1), false),
            (rank(true, 1), rank(true, 150), true),
        ] {
            assert_eq!(
                voter.is_better_than(leader),
                is_better,
                "{voter:?} against {leader:?}"
            );
            assert!(
                !leader.is_better_than(voter),
                "{leader:?} against {voter:?}"
            );
        }
    }
}
