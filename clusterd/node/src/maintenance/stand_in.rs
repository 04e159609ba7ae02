//! Decides when a node does a job of another one that answers but makes no progress.
//!
//! Health checks do not show a hanging disk or a lagging log. So each node of a table's order waits one
//! more period than the node before it, and then does the job itself. If both finish, apply refuses the
//! second result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catalog::Catalog;
use host::Instant;
use repr::ShardId;

use crate::named;

/// For this long, a node that has stood in does the table's next jobs without waiting.
const STANDS_IN_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct StandIn {
    /// The job that each table waits for, and when this node first saw it.
    waiting: BTreeMap<ShardId, (u64, Instant)>,
    until: BTreeMap<ShardId, Instant>,
}

/// A table's job that some node has to do.
pub(super) struct DueJob {
    pub shard: ShardId,
    /// Differs between the consecutive jobs of a table.
    pub id: u64,
    /// The number of nodes whose turn comes before this one's.
    pub rank: usize,
}

impl StandIn {
    /// The tables for which this node stands in at present.
    pub fn tables(&self) -> impl Iterator<Item = ShardId> {
        self.until.keys().copied()
    }

    /// Takes all jobs that are due, and returns the tables whose jobs this node should do.
    pub fn own_turns(
        &mut self,
        catalog: &Catalog,
        jobs: impl Iterator<Item = DueJob>,
        period: Duration,
        now: Instant,
    ) -> BTreeSet<ShardId> {
        self.until.retain(|_, until| now < *until);
        let (before, mut own) = (std::mem::take(&mut self.waiting), BTreeSet::new());
        for DueJob { shard, id, rank } in jobs {
            let seen = before.get(&shard).filter(|(seen, _)| *seen == id);
            let from = seen.map_or(now, |(_, from)| *from);
            self.waiting.insert(shard, (id, from));
            if rank > 0
                && now.since(from) >= period * rank as u32
                && !self.until.contains_key(&shard)
            {
                let table = named::qualified_table(catalog, shard);
                tracing::warn!(
                    table,
                    "a flush or merge takes long on another node; this node stands in"
                );
                self.until.insert(shard, now + STANDS_IN_FOR);
            }
            if rank == 0 || self.until.contains_key(&shard) {
                own.insert(shard);
            }
        }
        own
    }
}
