//! Which node runs which connector of a CLUSTER.
//!
//! A connector stays on its node as long as that is fit, because a move costs a new connection and
//! may cost a copy. Otherwise it goes to the fit node with the fewest connectors. Nothing is
//! stored: a new leader asks the nodes for the last orders, and repeats them in its own epoch. They
//! could not stay as they are, because a node that does not answer may have a later one of the old
//! epoch.
//!
//! Time is counted in ticks, so a leader that was frozen does not find all others silent.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use protocol::Epoch;
use protocol::runners::{Orders, OrdersAnswer};
use repr::{GlobalId, NodeId, Timestamp};

/// A node is unfit after this many ticks without a good answer.
pub const SILENT_TICKS: u64 = 4;
/// A node whose tables are this far behind the leader's has no contact to ENV, or is catching up.
const BEHIND_US_MAX: u64 = 10_000_000;

/// The decisions of one leader.
pub struct Runners {
    orders: Orders,
    /// The latest orders of other leaders that a node has reported.
    earlier: Orders,
    hosts: BTreeMap<NodeId, Host>,
}

/// A node on which a replica is placed.
#[derive(Default)]
struct Host {
    /// The node has only a replica that is leaving.
    is_leaving: bool,
    has_answered: bool,
    silent_ticks: u64,
}

impl Host {
    fn is_fit(&self) -> bool {
        self.has_answered && self.silent_ticks < SILENT_TICKS
    }

    fn is_awaited(&self) -> bool {
        !self.has_answered && self.silent_ticks < SILENT_TICKS
    }
}

impl Runners {
    pub fn new(epoch: Epoch) -> Runners {
        Runners {
            orders: Orders {
                epoch,
                ..Orders::default()
            },
            earlier: Orders::default(),
            hosts: BTreeMap::new(),
        }
    }

    /// The orders to send to the nodes. `None` before the first decision.
    pub fn orders(&self) -> Option<&Orders> {
        (self.orders.version > 0).then_some(&self.orders)
    }

    /// The nodes of the replicas, each with whether its replica is leaving.
    pub fn place(&mut self, replicas: impl IntoIterator<Item = (NodeId, bool)>) {
        let mut before = std::mem::take(&mut self.hosts);
        for (node, is_leaving) in replicas {
            let host = self.hosts.entry(node).or_insert_with(|| Host {
                is_leaving,
                ..before.remove(&node).unwrap_or_default()
            });
            host.is_leaving &= is_leaving;
        }
    }

    /// Each node with a replica is asked once per tick.
    pub fn tick(&mut self) {
        self.hosts
            .values_mut()
            .for_each(|host| host.silent_ticks += 1);
    }

    /// `last_ts` is that of the leader's node.
    pub fn answered(&mut self, node: NodeId, answer: OrdersAnswer, last_ts: Timestamp) {
        if let Some(known) = answer
            .known
            .filter(|known| known.is_later_than(&self.earlier))
        {
            self.earlier = known;
        }
        let is_current = last_ts.saturating_sub(answer.last_ts) <= BEHIND_US_MAX;
        if let Some(host) = self.hosts.get_mut(&node)
            && answer.has_replica
            && is_current
        {
            (host.has_answered, host.silent_ticks) = (true, 0);
        }
    }

    /// Brings the orders up to date. Returns whether they have changed.
    pub fn decide(&mut self, connectors: &BTreeSet<GlobalId>) -> bool {
        // An awaited node's answer may show that it runs connectors, or that it can take some.
        if self.hosts.values().any(Host::is_awaited) {
            return false;
        }
        let version = self.orders.version + 1;
        let numbered = |(id, node): (GlobalId, NodeId)| {
            let same = self.orders.runners.get(&id).filter(|(old, _)| *old == node);
            (id, same.copied().unwrap_or((node, version)))
        };
        let runners = self.choose(connectors).into_iter().map(numbered).collect();
        if self.orders().is_some_and(|old| old.runners == runners) {
            return false;
        }
        (self.orders.version, self.orders.runners) = (version, runners);
        true
    }

    fn choose(&self, connectors: &BTreeSet<GlobalId>) -> BTreeMap<GlobalId, NodeId> {
        let mut load: BTreeMap<NodeId, usize> = self.candidates().map(|node| (node, 0)).collect();
        let before = self.orders().unwrap_or(&self.earlier);
        // If no node is fit, the old one may still be at work.
        let stays = |node: &NodeId| {
            if load.is_empty() {
                self.hosts.contains_key(node)
            } else {
                load.contains_key(node)
            }
        };
        let kept = connectors
            .iter()
            .filter_map(|id| Some((*id, before.of(*id)?.0)));
        let mut chosen: BTreeMap<_, _> = kept.filter(|(_, node)| stays(node)).collect();
        for node in chosen.values() {
            load.entry(*node).and_modify(|count| *count += 1);
        }
        for id in connectors {
            if !chosen.contains_key(id)
                && let Some((node, count)) = load.iter_mut().min_by_key(|(_, count)| **count)
            {
                *count += 1;
                chosen.insert(*id, *node);
            }
        }
        chosen
    }

    /// The fit nodes; those with a leaving replica only if there are no others.
    fn candidates(&self) -> impl Iterator<Item = NodeId> {
        let fit = self.hosts.iter().filter(|(_, host)| host.is_fit());
        let all_leave = fit.clone().all(|(_, host)| host.is_leaving);
        fit.filter(move |(_, host)| all_leave || !host.is_leaving)
            .map(|(node, _)| *node)
    }
}
