//! Which parts exist, and which nodes have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::session::Gateway;
use imbl::OrdMap;
use parts::{Part, PartId};
use repr::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::State;
use crate::Outcome;
use crate::command::{CopyPolicy, Holders};

/// Number of copies of a part, if there are enough nodes.
pub const COPIES: usize = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct Manifest {
    pub parts: OrdMap<PartId, ListedPart>,
    pub rules: Arc<ManifestRules>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ManifestRules {
    pub policy: CopyPolicy,
    /// The parts that the newest process of each node has abandoned.
    writers: BTreeMap<NodeId, Abandoned>,
    pub full: BTreeMap<NodeId, PartId>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Abandoned {
    incarnation: u64,
    below: u64,
    open: BTreeSet<u64>,
}

impl Abandoned {
    fn is_open(&self, number: u64) -> bool {
        number >= self.below || self.open.contains(&number)
    }
}

#[derive(Clone, Debug)]
pub struct ListedPart {
    pub part: Arc<Part>,
    pub shard: ShardId,
    /// May include nodes that were removed.
    pub holders: BTreeSet<NodeId>,
}

impl Manifest {
    pub fn add<'p>(
        &mut self,
        shard: ShardId,
        parts: impl IntoIterator<Item = &'p Arc<Part>>,
        holders: &Holders,
    ) {
        for part in parts {
            let holders = holders.get(&part.id).cloned().unwrap_or_default();
            self.parts.insert(
                part.id,
                ListedPart {
                    part: Arc::clone(part),
                    shard,
                    holders,
                },
            );
        }
    }

    pub fn remove<'p>(&mut self, parts: impl IntoIterator<Item = &'p Arc<Part>>) {
        parts
            .into_iter()
            .for_each(|part| drop(self.parts.remove(&part.id)));
    }

    /// An abandoned part stays abandoned, in whatever order the entries come.
    pub fn abandon(
        &mut self,
        Gateway { node, incarnation }: Gateway,
        below: u64,
        open: &BTreeSet<u64>,
    ) {
        let old = Arc::make_mut(&mut self.rules)
            .writers
            .entry(node)
            .or_default();
        let mut new = Abandoned {
            incarnation,
            below,
            open: open.clone(),
        };
        if old.incarnation == incarnation {
            new.open = old
                .open
                .union(open)
                .copied()
                .filter(|number| old.is_open(*number) && new.is_open(*number))
                .collect();
            new.below = below.max(old.below);
        }
        *old = new;
    }
}

impl State {
    pub fn parts(&self) -> &OrdMap<PartId, ListedPart> {
        &self.manifest.parts
    }

    /// The [`PartId::era`] of new parts.
    pub fn era(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.environment.to_le_bytes(), self.generation)
    }

    pub fn copy_policy(&self) -> &CopyPolicy {
        &self.manifest.rules.policy
    }

    /// The nodes that are short of disk space, each with the first part that it has written since.
    pub fn full_nodes(&self) -> &BTreeMap<NodeId, PartId> {
        &self.manifest.rules.full
    }

    /// Whether a table would lose rows with this node. Truncated rows do not count.
    pub(super) fn has_only_copy(&self, node: NodeId) -> bool {
        let is_other = |holder: &NodeId| *holder != node && self.members.counts_as_holder(*holder);
        let current = self.shards().flat_map(|shard| shard.forest().parts());
        current
            .filter_map(|part| self.parts().get(&part.id))
            .any(|listed| listed.holders.contains(&node) && !listed.holders.iter().any(is_other))
    }

    /// The holders that count and are not absent.
    pub fn live_holders(&self, listed: &ListedPart) -> impl Iterator<Item = NodeId> {
        listed.holders.iter().copied().filter(|node| {
            self.members.counts_as_holder(*node) && !self.copy_policy().absent.contains(node)
        })
    }

    /// Whether a later entry may still name this part for the first time.
    pub fn may_name(&self, part: PartId) -> bool {
        let PartId {
            era,
            node,
            incarnation,
            number,
        } = part;
        let abandoned = self
            .manifest
            .rules
            .writers
            .get(&node)
            .filter(|of| of.incarnation == incarnation);
        era == self.era()
            && !self.sessions.is_over(Gateway { node, incarnation })
            && abandoned.is_none_or(|abandoned| abandoned.is_open(number))
            && !self.parts().contains_key(&part)
    }

    pub(super) fn check_new_parts<'p>(
        &self,
        parts: impl IntoIterator<Item = &'p Arc<Part>>,
        holders: &Holders,
    ) -> Result<(), Outcome> {
        parts.into_iter().try_for_each(|part| {
            if !self.may_name(part.id) {
                return Err(Outcome::Invalid {
                    reason: format!("{} was abandoned", part.id),
                });
            }
            let copies = holders
                .get(&part.id)
                .into_iter()
                .flatten()
                .filter(|node| self.members.counts_as_holder(**node))
                .count();
            if copies < self.members.durable_copies() {
                Err(self.stale())
            } else {
                Ok(())
            }
        })
    }
}
