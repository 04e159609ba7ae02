//! The home of a table: the nodes that get its new parts, and that flush and merge them.
//!
//! A small part is soon merged with others. If such parts were hashed over all nodes, each would
//! travel to three of them, and again to the node that merges. So they stay on three nodes in
//! different zones, near the table's writer if that is a source. The home follows from the state, and
//! is not stored. It affects only cost: any node may write, flush or merge any table.

use std::collections::BTreeSet;

use repr::{Feature, NodeId, ShardId};
use table_engine::shard::Shard;

use super::{COPIES, State};

/// The nodes of the CLUSTER whose source writes a table. Both sets are empty for other tables.
#[derive(Default)]
pub struct WriterNodes {
    /// One of these runs the source.
    runners: BTreeSet<NodeId>,
    /// The nodes of the CLUSTER's PLACEMENT.
    placement: BTreeSet<NodeId>,
}

impl WriterNodes {
    pub fn may_run_source(&self, node: NodeId) -> bool {
        self.runners.contains(&node)
    }

    /// Orders nodes for the home of a table, before zones and free space are considered.
    pub(super) fn home_rank(&self, shard: ShardId, node: NodeId) -> (u8, u64) {
        let distance = match (self.may_run_source(node), self.placement.contains(&node)) {
            (true, _) => 0,
            (false, true) => 1,
            (false, false) => 2,
        };
        (distance, shard_rank(shard, node))
    }

    /// Whether the table's large parts avoid this node, because the PLACEMENT can hold all copies.
    pub fn excludes(&self, node: NodeId) -> bool {
        self.placement.len() >= COPIES && !self.placement.contains(&node)
    }
}

/// The rank of a node for a table by rendezvous hashing.
pub fn shard_rank(shard: ShardId, node: NodeId) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(&shard.0.to_le_bytes(), node.0)
}

impl State {
    pub fn writer_nodes(&self, shard: ShardId) -> WriterNodes {
        let catalog = &self.catalog;
        let cluster = || {
            let table = catalog.items.owner_of(shard)?;
            let upstream = catalog.rules.upstream_of(table);
            let source = catalog.item(upstream.map_or(table, |upstream| upstream.source))?;
            source.origin()?;
            catalog.clusters.get(&source.cluster()?)
        };
        let Some(cluster) = cluster().filter(|_| catalog.level.has(Feature::Homes)) else {
            return WriterNodes::default();
        };
        let placed = self.members.placements().get(&cluster.id);
        let runners = placed.into_iter().flat_map(|of| of.replicas.values());
        let active = self.members.active_core_nodes();
        WriterNodes {
            runners: runners.copied().collect(),
            placement: active
                .filter(|node| cluster.allowed_nodes.contains(node))
                .collect(),
        }
    }

    /// All nodes that can store parts, beginning with the home of the table. The others stand in for
    /// it in this order.
    pub fn home_ranking(&self, shard: ShardId) -> Vec<NodeId> {
        let writers = self.writer_nodes(shard);
        let is_full = |node: &NodeId| self.full_nodes().contains_key(node);
        let mut nodes = self.storage_nodes();
        nodes.sort_by_key(|node| (is_full(node), writers.home_rank(shard, *node)));
        self.members.zones().spread(&mut nodes, 1);
        nodes.sort_by_key(is_full);
        nodes
    }

    /// The active core nodes that are not absent.
    pub(super) fn storage_nodes(&self) -> Vec<NodeId> {
        let nodes = self.members.active_core_nodes();
        nodes
            .filter(|node| !self.copy_policy().absent.contains(node))
            .collect()
    }

    /// Whether the table has had a load within this time. A merge erases the marks of loads, but a
    /// load also moves the horizon to its own time. A flush that no write has followed looks the same.
    pub(super) fn had_load_within(&self, shard: &Shard, us: u64) -> bool {
        let is_recent = |ts: u64| self.last_ts.saturating_sub(ts) < us;
        let mut parts = shard.forest().row_runs().iter().flat_map(|run| &*run.0);
        is_recent(shard.horizon())
            && (shard.horizon() == shard.last_write()
                || parts.any(|listed| listed.at.is_some_and(is_recent)))
    }
}
