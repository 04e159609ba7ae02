//! Which nodes get the new parts of a table, and which one flushes and merges it.
//!
//! The [home](State::home_ranking) follows from the state. The choice within it also depends on which
//! nodes answer and which one leads, so nodes may disagree for a moment. Then a job is done twice, and
//! apply refuses the second result.

use super::Env;
use repr::{Feature, NodeId, ShardId};
use state::State;
use state::state::{COPIES, shard_rank};

impl Env {
    /// All nodes that can store parts, beginning with the one that maintains the table and the rest of
    /// its home.
    pub fn home_order(&self, state: &State, shard: ShardId) -> Vec<NodeId> {
        let mut nodes = state.home_ranking(shard);
        if state.catalog().level.has(Feature::Homes) {
            // ENV's leader and a source's runner have other work for this table's rows already.
            let (writers, leader) = (state.writer_nodes(shard), self.leader());
            let home = nodes.len().min(COPIES);
            nodes[..home].sort_by_key(|node| {
                let is_busy = (Some(*node) == leader, writers.may_run_source(*node));
                (is_busy, shard_rank(shard, *node))
            });
        }
        nodes.sort_by_cached_key(|node| {
            (self.is_silent(*node), state.full_nodes().contains_key(node))
        });
        nodes
    }

    /// Whether this node merges the table's runs and builds its trees.
    pub(crate) fn merges(&self, state: &State, shard: ShardId) -> bool {
        self.leader().is_some() && self.home_order(state, shard).first() == Some(&self.node())
    }

    /// Whether this node seals and flushes the table's tail. Nodes of older releases leave that to
    /// ENV's leader, so while there are any, only a leader without room leaves it to another node.
    pub(crate) fn flushes(&self, state: &State, shard: ShardId) -> bool {
        let has_room = |leader: &NodeId| !state.full_nodes().contains_key(leader);
        match self.leader().filter(has_room) {
            Some(leader) if !state.catalog().level.has(Feature::Homes) => leader == self.node(),
            Some(_) | None => self.merges(state, shard),
        }
    }

    /// The number of nodes that could take a copy of a part now.
    pub(super) fn storing_nodes(&self, state: &State) -> usize {
        let can_store =
            |node: &NodeId| !self.is_silent(*node) && !state.full_nodes().contains_key(node);
        state
            .members()
            .active_core_nodes()
            .filter(can_store)
            .count()
    }
}
