//! Which nodes should have a part.
//!
//! Rendezvous hashing ranks the nodes for each part, so a node that joins or leaves moves only its
//! own share. That is even only for many parts of a similar size. So ENV's leader overrides the
//! ranking for a few parts: it moves a part from the node with the most bytes of a table to the one
//! with the fewest, until none is far above the mean. An override lasts as long as its part, so
//! nothing moves back.
//!
//! A part that is a whole run will soon be merged, and is on the [home](super::homes) of its table
//! instead. The other parts of a source's table stay within the PLACEMENT of its CLUSTER.
//!
//! Zones come before all this: a part gets a second copy in a zone only if no further zone has
//! room.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parts::PartId;
use repr::{Feature, NodeId, ShardId};
use table_engine::shard::Shard;

use super::manifest::ManifestRules;
use super::{COPIES, ListedPart, State, WriterNodes};
use crate::Zones;

/// A node may have this much more of a table than the mean.
const TOLERANCE_PERCENT: u64 = 5;
/// Maximum number of moves in one call of [`PartPlacement::balanced_overrides`].
const MOVES_MAX: usize = 64;
/// All overrides are in one log entry.
const OVERRIDES_MAX: usize = 10_000;
/// A table is copied to all nodes only when it has had no load for this long. Otherwise all nodes
/// would receive every row of a fast source.
const EVERYWHERE_AFTER_US: u64 = 60_000_000;
/// The writer of a load keeps its small parts for this long, because it is likely to read them.
const KEPT_BY_WRITER_US: u64 = 5_000_000;

pub struct PartPlacement<'a> {
    candidates: Vec<NodeId>,
    everywhere: BTreeSet<ShardId>,
    /// Empty below [`Feature::Homes`].
    homes: BTreeMap<ShardId, TableHome>,
    state: &'a State,
}

/// The facts about a table that bind some of its parts to certain nodes.
struct TableHome {
    writers: WriterNodes,
    small_parts: BTreeSet<PartId>,
    is_being_loaded: bool,
    keeps_parts_at_writer: bool,
}

impl TableHome {
    fn of(state: &State, shard: &Shard) -> TableHome {
        let earlier = shard.earlier().iter().map(|(_, earlier)| &**earlier);
        let trees = earlier.chain([shard]).flat_map(|of| &of.forest().trees);
        let runs = trees.flat_map(|tree| &tree.runs);
        TableHome {
            writers: state.writer_nodes(shard.id),
            small_parts: runs
                .filter(|run| run.0.len() == 1)
                .map(|run| run.0[0].part.id)
                .collect(),
            is_being_loaded: state.had_load_within(shard, EVERYWHERE_AFTER_US),
            keeps_parts_at_writer: state.had_load_within(shard, KEPT_BY_WRITER_US),
        }
    }
}

/// What [`PartPlacement::balanced_overrides`] depends on. It names parts without keeping them alive.
#[derive(PartialEq)]
pub struct BalanceInputs {
    parts_hash: u64,
    catalog_version: u64,
    rules: Arc<ManifestRules>,
    nodes: Vec<NodeId>,
    zones: Zones,
}

impl State {
    pub fn balance_inputs(&self) -> BalanceInputs {
        let hashes = self
            .parts()
            .iter()
            .map(|(id, listed)| id.hash_with(listed.holders.len() as u64));
        BalanceInputs {
            parts_hash: hashes.fold(0, u64::wrapping_add),
            catalog_version: self.catalog.version,
            rules: Arc::clone(&self.manifest.rules),
            nodes: self.members.active_core_nodes().collect(),
            zones: self.members.zones().clone(),
        }
    }

    pub fn part_placement(&self) -> PartPlacement<'_> {
        let policy = self.copy_policy();
        let sizes = self.shards().map(|shard| {
            (
                shard
                    .parts()
                    .map(|part| part.bytes)
                    .fold(0, u64::saturating_add),
                shard.id,
            )
        });
        let mut total = 0u64;
        let smallest = BTreeSet::from_iter(sizes)
            .into_iter()
            .take_while(|(bytes, _)| {
                total = total.saturating_add(*bytes);
                total <= policy.everywhere_bytes
            });
        let has_homes = self.catalog.level.has(Feature::Homes);
        let with_home = self
            .shards()
            .filter(|shard| has_homes && shard.parts().next().is_some());
        PartPlacement {
            candidates: self.storage_nodes(),
            homes: with_home
                .map(|shard| (shard.id, TableHome::of(self, shard)))
                .collect(),
            everywhere: smallest.map(|(_, shard)| shard).collect(),
            state: self,
        }
    }
}

impl PartPlacement<'_> {
    /// The placement as a node sees it whose queries read these tables. It does not wait with its copies
    /// until their loads have ended. Other nodes accept the copies once the log has them.
    pub fn for_reader_of(mut self, tables: impl Iterator<Item = ShardId>) -> Self {
        for table in tables {
            if let Some(home) = self.homes.get_mut(&table) {
                home.is_being_loaded = false;
            }
        }
        self
    }

    /// The nodes that should have a copy. A full node gets one only if there are too few others.
    pub fn nodes_for(&self, listed: &ListedPart) -> Vec<NodeId> {
        let preferred = self.state.copy_policy().overrides.get(&listed.part.id);
        let lacks_room = |node: &NodeId| {
            self.state.full_nodes().get(node).is_some_and(|since| {
                // A full node keeps the parts that it writes only until other nodes have them.
                let id = listed.part.id;
                !listed.holders.contains(node)
                    || (id.era, id.node) == (since.era, *node) && id >= *since
            })
        };
        let (home, own_home) = (self.homes.get(&listed.shard), self.home_of_small(listed));
        let rank = |node: &NodeId| match own_home {
            Some(home) => home.writers.home_rank(listed.shard, *node),
            None => {
                let is_excluded = home.is_some_and(|home| home.writers.excludes(*node));
                let is_preferred = preferred.is_some_and(|nodes| nodes.contains(node));
                let distance = 2 * u8::from(is_excluded) + u8::from(!is_preferred);
                (distance, listed.part.id.hash_with(node.0))
            }
        };
        let mut nodes = self.candidates.clone();
        nodes.sort_by_key(|node| (lacks_room(node), rank(node)));
        self.state.members.zones().spread(&mut nodes, 1);
        nodes.sort_by_key(lacks_room);
        if self.everywhere.contains(&listed.shard) {
            nodes.truncate(COPIES.max(nodes.partition_point(|node| !lacks_room(node))));
        } else {
            nodes.truncate(COPIES);
        }
        if home.is_some_and(|home| home.is_being_loaded) && nodes.len() > COPIES {
            let further = nodes.split_off(COPIES).into_iter();
            nodes.extend(further.filter(|node| listed.holders.contains(node)));
        }
        nodes
    }

    /// The home of the part's table, if the part belongs there.
    fn home_of_small(&self, listed: &ListedPart) -> Option<&TableHome> {
        let home = self.homes.get(&listed.shard);
        home.filter(|home| home.small_parts.contains(&listed.part.id))
    }

    /// Whether the part has all its copies without that of this node.
    pub fn is_spare_copy(&self, listed: &ListedPart, node: NodeId) -> bool {
        let is_kept = |home: &TableHome| home.keeps_parts_at_writer && listed.part.id.node == node;
        let wanted = self.nodes_for(listed);
        !self.home_of_small(listed).is_some_and(is_kept)
            && wanted.len() >= self.state.members.durable_copies()
            && wanted
                .iter()
                .all(|wanted| *wanted != node && listed.holders.contains(wanted))
    }

    /// The next [`crate::command::CopyPolicy::overrides`]. Repeated calls reach a fixed point.
    pub fn balanced_overrides(&self) -> BTreeMap<PartId, Vec<NodeId>> {
        let mut overrides = self.state.copy_policy().overrides.clone();
        overrides.retain(|id, _| self.state.parts().contains_key(id));
        if self.candidates.len() <= COPIES {
            return overrides;
        }
        let mut tables: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for listed in self
            .state
            .parts()
            .values()
            .filter(|listed| !self.everywhere.contains(&listed.shard))
            .filter(|listed| self.home_of_small(listed).is_none())
        {
            tables.entry(listed.shard).or_default().push(PlacedPart {
                id: listed.part.id,
                bytes: listed.part.bytes,
                nodes: self.nodes_for(listed),
            });
        }
        let mut with_room = self.candidates.clone();
        with_room.retain(|node| !self.state.full_nodes().contains_key(node));
        let groups = interchangeable(self.state.members.zones(), &self.candidates, &with_room);
        let moves = tables.iter_mut().flat_map(|(shard, parts)| {
            let (home, mut moves) = (self.homes.get(shard), vec![]);
            for mut nodes in groups.clone() {
                nodes.retain(|node| !home.is_some_and(|home| home.writers.excludes(*node)));
                moves.extend(balance(parts, &nodes).take(MOVES_MAX));
            }
            moves
        });
        for (id, nodes) in moves.take(MOVES_MAX) {
            if overrides.len() < OVERRIDES_MAX || overrides.contains_key(&id) {
                overrides.insert(id, nodes);
            }
        }
        overrides
    }
}

/// Groups of nodes with room between which a copy can move without getting closer to another one:
/// each zone, and all nodes that share their zone with no other candidate.
fn interchangeable(zones: &Zones, candidates: &[NodeId], with_room: &[NodeId]) -> Vec<Vec<NodeId>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (zone, nodes) in zones.group(candidates.iter().copied()) {
        let group = groups.entry(zone.filter(|_| nodes.len() > 1)).or_default();
        group.extend(nodes.into_iter().filter(|node| with_room.contains(node)));
    }
    groups.into_values().collect()
}

struct PlacedPart {
    id: PartId,
    bytes: u64,
    nodes: Vec<NodeId>,
}

/// Moves parts between these nodes, and yields each with its new nodes. A move lowers the sum of
/// the squares of the loads, so there is a last one.
fn balance(
    parts: &mut [PlacedPart],
    nodes: &[NodeId],
) -> impl Iterator<Item = (PartId, Vec<NodeId>)> {
    let load = |node| {
        parts
            .iter()
            .filter(|part| part.nodes.contains(node))
            .map(|part| part.bytes)
            .sum()
    };
    let mut loads: Vec<(u64, NodeId)> = nodes.iter().map(|node| (load(node), *node)).collect();
    let mean = loads.iter().map(|(bytes, _)| bytes).sum::<u64>() / nodes.len().max(1) as u64;
    std::iter::from_fn(move || {
        loads.sort_unstable();
        let [(least, to), .., (most, from)] = &mut loads[..] else {
            return None;
        };
        if *most <= mean + mean * TOLERANCE_PERCENT / 100 {
            return None;
        }
        let gap = *most - *least;
        let movable = parts.iter_mut().filter(|part| {
            part.bytes < gap && part.nodes.contains(from) && !part.nodes.contains(to)
        });
        let part = movable.min_by_key(|part| part.bytes.abs_diff(gap / 2))?;
        part.nodes.retain(|node| node != from);
        part.nodes.push(*to);
        *most -= part.bytes;
        *least += part.bytes;
        Some((part.id, part.nodes.clone()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_moves_even_out_parts_of_any_sizes() {
        let six = Vec::from_iter((1..=6).map(NodeId));
        for count in 30..300 {
            let hashed = |number| {
                let id = PartId {
                    era: count,
                    node: six[0],
                    incarnation: 1,
                    number,
                };
                let mut nodes = six.clone();
                nodes.sort_by_key(|node| id.hash_with(node.0));
                nodes.truncate(COPIES);
                PlacedPart {
                    id,
                    bytes: 1 + id.hash_with(0) % (64 << 20),
                    nodes,
                }
            };
            let mut parts = Vec::from_iter((0..count).map(hashed));
            assert!(balance(&mut parts, &six).count() < 20, "{count} parts");
            assert_eq!(balance(&mut parts, &six).count(), 0);
            assert!(
                parts
                    .iter()
                    .all(|part| BTreeSet::from_iter(&part.nodes).len() == COPIES)
            );
            let all: u64 = parts.iter().map(|part| part.bytes).sum();
            for node in &six {
                let held = parts.iter().filter(|part| part.nodes.contains(node));
                assert!(
                    held.map(|part| part.bytes).sum::<u64>() <= all * 55 / 100,
                    "{count} parts"
                );
            }
        }
    }
}
