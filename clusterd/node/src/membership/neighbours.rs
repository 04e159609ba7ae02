//! Health of the other nodes: every node sends a request to every other one twice a second.
//!
//! The answers are hints. They are used to compare clocks ([`crate::env::clocks`]), by ENV's leader
//! to know which nodes are reachable for placement, and for system relations. Only one part is more
//! than a hint: if two nodes have different states at the same index of ENV's log, one of them is
//! damaged, and a node stops unless others confirm its state.

use crate::env::Env;
use crate::env::clocks::Reading;
use crate::env::reports::Neighbour;
use bytes::Bytes;
use host::metrics::{IntGauge, gauge};
use host::{BoxFuture, Host, Instant};
use mesh::{Message, Request, Transport};
use parking_lot::Mutex;
use protocol::{Kind, Lane, NodeInfo};
use raft::Election;
use repr::NodeId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Interval between requests to each other node.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// Every second round, starting with the first, also pings the lanes. That opens the connections of
/// lanes that have not been used.
const PING_ROUNDS: u64 = 2;
/// Only the control lane's round trip decides anything. The others are pinged once in this many rounds,
/// when they have `PINGS_MIN` round trips.
const OTHER_PING_ROUNDS: u64 = 10;
const PINGS_MIN: usize = 3;
/// Number of recorded round trips per lane.
const PINGS_MAX: usize = 31;
/// Time for other nodes to confirm that they have the same state as this one.
const SUPPORT_WITHIN: Duration = Duration::from_secs(2);
/// An answer that takes this much longer than the round trip is not used for measuring the clock.
const ANSWER_WITHIN: Duration = Duration::from_millis(400);
/// A node whose disk hangs for this long fails its health checks. The others then treat it like a
/// dead one: they store parts elsewhere, and in the end move its replicas and its vote.
const DISK_WAIT_MAX: Duration = Duration::from_secs(10);
/// A link is reported when its round trip exceeds the limit of `--election` by this factor.
const SLOW_LINK_FACTOR: f64 = 1.2;

/// All other nodes of ENV's group.
pub struct Neighbours {
    env: Arc<Env>,
    host: Host,
    transport: Arc<dyn Transport>,
    draining: watch::Receiver<bool>,
    fatal: raft::FatalHook,
    /// For each node whose state differs from this node's: since when no other node has confirmed
    /// this node's state.
    alone: Mutex<BTreeMap<NodeId, Instant>>,
    /// The last round trips of each lane, newest last.
    pings: Mutex<BTreeMap<(NodeId, Lane), VecDeque<Duration>>>,
    verified_index: IntGauge,
}

/// Two nodes have different states at the same index.
#[derive(Debug, thiserror::Error)]
#[error(
    "this node's state and that of node {node} differ at entry {index} of the environment's log: one of them is damaged. \
     Remove the one that is wrong (clusterd node remove), empty its data directory and let it join as a new node; never replace it by an old copy"
)]
struct Diverged {
    node: NodeId,
    index: u64,
}

impl Neighbours {
    /// Registers the handler that answers other nodes. [`Neighbours::run`] sends the requests.
    pub fn new(
        env: Arc<Env>,
        host: Host,
        transport: Arc<dyn Transport>,
        draining: watch::Receiver<bool>,
        fatal: raft::FatalHook,
    ) -> Arc<Neighbours> {
        let neighbours = Arc::new(Neighbours {
            env,
            host,
            transport: Arc::clone(&transport),
            draining,
            fatal,
            alone: Mutex::default(),
            pings: Mutex::default(),
            verified_index: gauge(
                "clusterd_env_verified_index",
                "Log index at which this node last found that another node has the same state.",
            ),
        });
        let answering = Arc::clone(&neighbours);
        let answer = move |_: Request| -> BoxFuture<'static, Result<Bytes, mesh::Refusal>> {
            let answer = if answering.env.group().disk_wait() > DISK_WAIT_MAX {
                Err(mesh::Refusal::Busy)
            } else {
                Ok(Bytes::from(answering.own_info().encode()))
            };
            Box::pin(std::future::ready(answer))
        };
        transport.serve_calls(Lane::Control, Kind::NODE_INFO, Arc::new(answer));
        neighbours
    }

    /// The current state of each node.
    pub fn known(&self) -> BTreeMap<NodeId, Neighbour> {
        self.env.neighbours.lock().clone()
    }

    /// The median round trip of pings on a lane, of the control lane in the last half minute. Pings need
    /// no processing, so this is the pure network latency.
    pub fn round_trip(&self, node: NodeId, lane: Lane) -> Option<Duration> {
        let pings = self.pings.lock();
        let mut last: Vec<Duration> = pings.get(&(node, lane))?.iter().copied().collect();
        last.sort_unstable();
        last.get(last.len() / 2).copied()
    }

    /// Pings the lane if that is due in this round.
    async fn ping(&self, node: NodeId, lane: Lane, round: u64) {
        let recorded = self.pings.lock().get(&(node, lane)).map(VecDeque::len);
        let is_known = lane != Lane::Control && recorded >= Some(PINGS_MIN);
        if is_known && !round.is_multiple_of(OTHER_PING_ROUNDS) {
            return;
        }
        let (transport, clock) = (&*self.transport, &*self.host.clock);
        let Ok(round_trip) = mesh::ping(transport, clock, node, lane, ANSWER_WITHIN).await else {
            return;
        };
        let mut pings = self.pings.lock();
        let last = pings.entry((node, lane)).or_default();
        last.push_back(round_trip);
        if last.len() > PINGS_MAX {
            last.pop_front();
        }
    }

    fn own_info(&self) -> NodeInfo {
        NodeInfo {
            wall_us: self.host.clock.wall_us(),
            applied: self.env.storage().view().applied(),
            draining: *self.draining.borrow(),
            hash: self.env.newest_mark(),
        }
    }

    /// Sends requests for ever.
    pub async fn run(self: Arc<Self>) {
        let mut slow = BTreeSet::new();
        for round in 0_u64..=u64::MAX {
            let members = self.env.group().status().borrow().members.clone();
            let own = self.env.node();
            let others: Vec<NodeId> = members
                .keys()
                .map(|id| NodeId(*id))
                .filter(|id| *id != own)
                .collect();
            self.env
                .neighbours
                .lock()
                .retain(|id, _| others.contains(id));
            self.env.clocks().retain(&others);
            self.pings.lock().retain(|(id, _), _| others.contains(id));
            let asks = others.iter().map(|node| self.ask(*node));
            futures::future::join_all(asks).await;
            self.log_slow_links(&others, &mut slow);
            if round.is_multiple_of(PING_ROUNDS) {
                let lanes = |node: NodeId| Lane::PERMANENT.map(|lane| self.ping(node, lane, round));
                futures::future::join_all(others.into_iter().flat_map(lanes)).await;
            }
            self.host.clock.sleep(ASK_EVERY).await;
        }
    }

    /// The remedy for a link with this round trip, if it is too slow for this node's `--election`.
    pub fn slow_link_remedy(&self, round_trip: Duration) -> Option<&'static str> {
        let suits =
            |election: Election| round_trip <= election.round_trip_max().mul_f64(SLOW_LINK_FACTOR);
        if suits(self.env.group().election()) {
            None
        } else if suits(Election::Wan) {
            Some("start all nodes with --election wan")
        } else {
            Some(
                "repair the link or move the node: even --election wan is meant for at most 600 ms",
            )
        }
    }

    /// `slow`: the nodes whose links have been logged as too slow.
    fn log_slow_links(&self, others: &[NodeId], slow: &mut BTreeSet<NodeId>) {
        let from = self.env.node();
        for to in others {
            // After a start there are few pings, and a busy process delays them.
            let pinged = self.round_trip(*to, Lane::Control).unwrap_or_default();
            let round_trip = pinged.min(self.transport.round_trip(*to));
            let round_trip_ms = round_trip.as_millis();
            match self.slow_link_remedy(round_trip) {
                Some(remedy) if slow.insert(*to) => {
                    tracing::warn!(%from, %to, round_trip_ms, remedy, "a link between nodes is too slow")
                }
                None if slow.remove(to) => {
                    tracing::info!(%from, %to, round_trip_ms, "a link between nodes is fast enough again")
                }
                Some(_) | None => {}
            }
        }
    }

    async fn ask(&self, node: NodeId) {
        let clock = &self.host.clock;
        let (sent, sent_us) = (clock.now(), clock.boot_us());
        let message = Message::new(Lane::Control, Kind::NODE_INFO, Bytes::new());
        let answer = self.transport.call(node, message, ANSWER_WITHIN).await;
        let round_trip = clock.now().since(sent);
        let info = answer.ok().and_then(|bytes| NodeInfo::decode(&bytes).ok());
        if let Some(info) = &info {
            let boot_us = clock.boot_us();
            // The machine may have been suspended in between.
            let on_the_way = boot_us.saturating_sub(sent_us);
            let network = self
                .transport
                .round_trip(node)
                .min(Election::Wan.round_trip_max());
            if on_the_way <= (ANSWER_WITHIN + network).as_micros() as u64 {
                let wall_us = info.wall_us.saturating_add(on_the_way / 2);
                let reading = Reading { wall_us, boot_us };
                self.env.clocks().observe(node, reading);
            }
            self.compare(node, info);
        }
        let mut known = self.env.neighbours.lock();
        let neighbour = known.entry(node).or_insert(Neighbour {
            silent_since: None,
            round_trip: None,
            info: None,
        });
        match info {
            Some(info) => {
                *neighbour = Neighbour {
                    silent_since: None,
                    round_trip: Some(round_trip),
                    info: Some(info),
                }
            }
            None => {
                // Not the time of the request, because this process may have been suspended since.
                neighbour.silent_since.get_or_insert(clock.now());
            }
        }
    }

    /// Stops this node if its state differs from another node's and no other node confirms it.
    fn compare(&self, node: NodeId, info: &NodeInfo) {
        let Some(theirs) = info.hash else {
            return;
        };
        let others: Vec<Option<Mark>> = {
            let members = self.env.group().status().borrow().members.clone();
            let known = self.env.neighbours.lock();
            let others = members.into_keys().map(NodeId);
            let others = others.filter(|other| *other != node && *other != self.env.node());
            let mark = |other| known.get(&other)?.info.as_ref()?.hash;
            others.map(mark).collect()
        };
        let verdict = judge(|index| self.env.mark_at(index), theirs, &others);
        let diverged = Diverged {
            node,
            index: theirs.0,
        };
        let mut alone = self.alone.lock();
        let now = self.host.clock.now();
        let since = match verdict {
            Verdict::Unknown | Verdict::Same | Verdict::Supported => {
                alone.remove(&node);
                now
            }
            Verdict::Alone { .. } => *alone.entry(node).or_insert(now),
        };
        drop(alone);
        match verdict {
            Verdict::Unknown => {}
            Verdict::Same => self.verified_index.set(theirs.0 as i64),
            Verdict::Supported => {
                tracing::error!(%diverged, "another node's state differs; other nodes confirm this node's state")
            }
            Verdict::Alone { all_heard } if all_heard || now.since(since) >= SUPPORT_WITHIN => {
                (self.fatal)(&diverged)
            }
            Verdict::Alone { .. } => {
                tracing::error!(%diverged, "another node's state differs; waiting for the hashes of the other nodes")
            }
        }
    }
}

/// The hash of a node's state at an index of ENV's log.
type Mark = (u64, u64);

/// The result of comparing this node's state with another node's.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// This node has no hash for that index.
    Unknown,
    Same,
    /// The states differ, and another node has the same state as this one.
    Supported,
    /// The states differ, and no other node is known to have the same state, so this node may be
    /// the damaged one. `all_heard`: all others have a different state.
    Alone {
        all_heard: bool,
    },
}

/// Decides which of two different states is damaged: the one that no other node has. `own`: this
/// node's hash at an index, if it is still recorded. `others`: the known hashes of the other nodes.
fn judge(own: impl Fn(u64) -> Option<u64>, theirs: Mark, others: &[Option<Mark>]) -> Verdict {
    let (index, hash) = theirs;
    match own(index) {
        None => return Verdict::Unknown,
        Some(own) if own == hash => return Verdict::Same,
        Some(_) => {}
    }
    let same = |mark: &Option<Mark>| mark.and_then(|(index, hash)| Some(own(index)? == hash));
    let same: Vec<Option<bool>> = others.iter().map(same).collect();
    if same.contains(&Some(true)) {
        Verdict::Supported
    } else {
        Verdict::Alone {
            all_heard: !same.contains(&None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_states_that_differ_the_one_that_nobody_shares_is_damaged() {
        // This node no longer has hashes from before entry 10.
        let own = |index: u64| (index >= 10).then_some(index * 100);
        let verdict = |theirs, others: &[Option<Mark>]| judge(own, theirs, others);
        let alone = |all_heard| Verdict::Alone { all_heard };
        assert_eq!(verdict((12, 1200), &[]), Verdict::Same);
        assert_eq!(verdict((9, 1), &[]), Verdict::Unknown);
        assert_eq!(verdict((12, 1), &[]), alone(true));
        assert_eq!(verdict((12, 1), &[Some((11, 1100))]), Verdict::Supported);
        assert_eq!(verdict((12, 1), &[Some((11, 1))]), alone(true));
        // When all nodes have just started, the first answer must not decide.
        assert_eq!(verdict((12, 1), &[None]), alone(false));
        assert_eq!(
            verdict((12, 1), &[Some((11, 1)), Some((9, 900))]),
            alone(false)
        );
    }
}
