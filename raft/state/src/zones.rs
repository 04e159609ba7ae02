//! The zones of nodes, and the one rule by which voters and copies are spread over them.
//!
//! A caller ranks nodes by its own preferences, calls [`Zones::spread`], and takes the first few.
//! With one node per zone, `a1 a2 a3 b1 b2` becomes `a1 b1 a2 b2 a3`.
//!
//! A node whose zone is unknown shares it with no other node. So without zones the ranking stays as
//! it is, and the first node that gets a zone does not attract a copy of everything.

use std::collections::BTreeMap;

use repr::NodeId;
use serde::{Deserialize, Serialize};

/// The zone of each node that has announced one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zones(BTreeMap<NodeId, String>);

impl Zones {
    pub fn of(&self, node: NodeId) -> Option<&str> {
        self.0.get(&node).map(String::as_str)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether both nodes are known to be in one zone.
    pub fn are_same(&self, one: NodeId, other: NodeId) -> bool {
        self.of(one)
            .is_some_and(|zone| self.of(other) == Some(zone))
    }

    /// These nodes by zone, in their order. `None` has those whose zone is unknown.
    pub fn group(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> BTreeMap<Option<&str>, Vec<NodeId>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for node in nodes {
            groups.entry(self.of(node)).or_default().push(node);
        }
        groups
    }

    /// Moves the best `per_zone` nodes of each zone to the front. The rest follow, one of each zone
    /// in turn.
    pub fn spread(&self, ranked: &mut Vec<NodeId>, per_zone: usize) {
        if self.is_empty() {
            return;
        }
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        let mut rounds = Vec::from_iter(ranked.drain(..).map(|node| {
            let count = self.of(node).map_or(0, |zone| {
                let count = counts.entry(zone).or_default();
                *count += 1;
                *count
            });
            (count.saturating_sub(per_zone), node)
        }));
        rounds.sort_by_key(|(round, _)| *round);
        ranked.extend(rounds.into_iter().map(|(_, node)| node));
    }

    /// The best `count` nodes of which no zone has a majority, as far as that is possible.
    pub fn choose_voters(&self, mut ranked: Vec<NodeId>, count: usize) -> Vec<NodeId> {
        self.spread(&mut ranked, (count / 2).max(1));
        ranked.truncate(count);
        ranked
    }

    pub(crate) fn set(&mut self, node: NodeId, zone: Option<&str>) {
        match zone {
            Some(zone) => self.0.insert(node, zone.to_owned()),
            None => self.0.remove(&node),
        };
    }
}

impl FromIterator<(NodeId, String)> for Zones {
    fn from_iter<I: IntoIterator<Item = (NodeId, String)>>(zones: I) -> Zones {
        Zones(zones.into_iter().collect())
    }
}
