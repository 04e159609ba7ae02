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

    /// The number of nodes that come before this one in merging the table and building its trees.
    /// `None` if this node is not to do that at all.
    pub(crate) fn merge_rank(&self, state: &State, shard: ShardId) -> Option<usize> {
        self.leader()?;
        let order = self.home_order(state, shard);
        order.iter().position(|node| *node == self.node())
    }

    /// Like [`Env::merge_rank`], for flushes. Nodes of older releases flush only while they lead ENV, so
    /// the leader comes first while there are any.
    pub(crate) fn flush_rank(&self, state: &State, shard: ShardId) -> Option<usize> {
        if state.catalog().level.has(Feature::Homes) {
            self.merge_rank(state, shard)
        } else if self.group.is_leader() {
            Some(0)
        } else {
            Some(self.merge_rank(state, shard)? + 1)
        }
    }

    /// Whether a core node could take a copy of a part now.
    pub(super) fn can_store(&self, node: NodeId) -> bool {
        !self.is_silent(node) && !self.storage.view().full_nodes().contains_key(&node)
    }

    /// The number of nodes that could take a copy of a part now.
    pub(super) fn storing_nodes(&self, state: &State) -> usize {
        let nodes = state.members().active_core_nodes();
        nodes.filter(|node| self.can_store(*node)).count()
    }
}
