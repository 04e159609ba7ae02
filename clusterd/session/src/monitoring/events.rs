//! Elections, and what happens to nodes.
//!
//! Every node notes all that it observes, so an event outlives the node that it is about. [`merge`]
//! keeps the first observation of each.

use crate::adapter::Adapter;
use parking_lot::Mutex;
use protocol::monitoring::{Change, Event};
use repr::{ClusterId, NodeId};
use state::NodeStatus;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

const EVENTS_MAX: usize = 1000;
/// A single late answer is no event.
const SILENT_FOR: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct EventLog(Mutex<VecDeque<Event>>);

impl EventLog {
    pub(super) fn report(&self) -> Vec<Event> {
        self.0.lock().iter().cloned().collect()
    }
}

/// Detects events by comparison with the last observed state.
pub(super) struct EventDetector {
    /// The last term that had a leader, by group.
    terms: BTreeMap<Option<(ClusterId, u64)>, u64>,
    /// Incarnation and status.
    nodes: BTreeMap<NodeId, (u64, NodeStatus)>,
    silent: BTreeSet<NodeId>,
}

impl EventDetector {
    pub(super) fn new(adapter: &Adapter) -> EventDetector {
        let incarnation = adapter.gateway().incarnation;
        note(
            adapter,
            adapter.gateway().node,
            Change::Started { incarnation },
        );
        let state = adapter.env().storage().view();
        EventDetector {
            terms: BTreeMap::new(),
            nodes: state
                .members()
                .nodes()
                .values()
                .map(|node| (node.id, (node.incarnation, node.status)))
                .collect(),
            silent: BTreeSet::new(),
        }
    }

    pub(super) fn observe(&mut self, adapter: &Adapter) {
        self.observe_nodes(adapter);
        self.observe_elections(adapter);
    }

    fn observe_nodes(&mut self, adapter: &Adapter) {
        for node in adapter.env().storage().view().members().nodes().values() {
            let (incarnation, status) = (node.incarnation, node.status);
            let before = self.nodes.insert(node.id, (incarnation, status));
            let (old_incarnation, old_status) = before.unwrap_or((0, NodeStatus::Active));
            if incarnation != old_incarnation {
                note(adapter, node.id, Change::Started { incarnation });
            }
            if status != old_status {
                note(adapter, node.id, Change::Status(status));
            }
        }
        for (node, neighbour) in adapter.neighbours().known() {
            let has_changed = match neighbour.silent_since {
                // The node has never answered this process, so its silence is not a new event.
                Some(_) if neighbour.info.is_none() => false,
                Some(since) => {
                    adapter.host().clock.now().since(since) >= SILENT_FOR
                        && self.silent.insert(node)
                }
                None => self.silent.remove(&node),
            };
            if has_changed {
                note(
                    adapter,
                    node,
                    Change::Reachable(neighbour.silent_since.is_none()),
                );
            }
        }
    }

    fn observe_elections(&mut self, adapter: &Adapter) {
        let env = (None, adapter.env().group().status().borrow().clone());
        let clusters = adapter.clusters().groups().into_iter();
        let clusters = clusters.map(|of| (Some((of.cluster, of.incarnation)), of.status));
        let before = std::mem::take(&mut self.terms);
        for (group, status) in std::iter::once(env).chain(clusters) {
            let mut known = before.get(&group).copied();
            let term = status.term;
            if let Some(leader) = status.leader
                && known.replace(term) != Some(term)
            {
                note(adapter, NodeId(leader), Change::Elected { group, term });
            }
            self.terms.extend(known.map(|term| (group, term)));
        }
    }
}

fn note(adapter: &Adapter, node: NodeId, change: Change) {
    let unix_us = adapter.env().wall_us();
    let mut events = adapter.monitor().events.0.lock();
    if events.len() >= EVENTS_MAX {
        events.pop_front();
    }
    events.push_back(Event {
        unix_us,
        node,
        change,
    });
}

/// Each event once, oldest first, with the node that noticed it first.
pub fn merge(mut observed: Vec<(NodeId, Event)>) -> Vec<(NodeId, Event)> {
    observed.sort_by_key(|(_, event)| event.unix_us);
    let (mut elections, mut starts) = (BTreeSet::new(), BTreeSet::new());
    let (mut statuses, mut silent) = (BTreeMap::new(), BTreeSet::new());
    observed.retain(|(_, Event { node, change, .. })| match *change {
        Change::Elected { group, term } => elections.insert((group, term, *node)),
        Change::Started { incarnation } => {
            let is_new = starts.insert((*node, incarnation));
            if is_new {
                silent.remove(node);
            }
            is_new
        }
        Change::Status(status) => statuses.insert(*node, status) != Some(status),
        Change::Reachable(false) => silent.insert(*node),
        Change::Reachable(true) => silent.remove(node),
    });
    observed
}
