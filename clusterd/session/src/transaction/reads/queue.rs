//! Decides from the writes of a transaction whether its locking queries with LIMIT are queue reads.
//!
//! Such a query may take the next jobs of a queue, and then must not conflict with producers. But it
//! may also read the last entry of a ledger, and then must conflict with a newer entry. The two differ
//! in what follows: a worker uses up its rows, and a ledger gets a new one.

use crate::transaction::{ShardWrites, Transaction};
use fault_injection::Bug;
use repr::{Diff, Row, ShardId};
use std::collections::BTreeMap;

/// The rows that a locking query has returned from a table that may be a queue.
#[derive(Clone, Debug)]
pub struct TakenRows {
    pub shard: ShardId,
    pub space: u32,
    pub keys: Vec<Row>,
    pub fills_limit: bool,
}

/// The written keys of one key space, each with the change of its number of rows.
struct WrittenKeys {
    counts: BTreeMap<Row, Diff>,
    has_new_key: bool,
    is_truncated: bool,
}

impl Transaction {
    /// Called before the commit. Until then, all reads of such queries are kept.
    pub fn settle_queue_reads(&mut self) {
        let mut written = BTreeMap::new();
        for taken in self.reads.taken_rows() {
            let of = (taken.shard, taken.space);
            written.entry(of).or_insert_with(|| self.written_keys(of));
        }
        self.reads.settle_queue_reads(|taken| {
            let written = written[&(taken.shard, taken.space)].as_ref();
            written.is_some_and(|written| written.treat_as_queue(taken))
        });
    }

    /// `None` if the keys are not known: they are in a load, or the table has other columns now.
    fn written_keys(&self, (shard, space): (ShardId, u32)) -> Option<WrittenKeys> {
        let table = self.committed_shard(self.snapshot.read_point()?, shard)?;
        let space = table.key_spaces().get(space as usize)?;
        let none = ShardWrites::default();
        let writes = self.writes.by_shard().get(&shard).unwrap_or(&none);
        let mut counts = BTreeMap::<Row, Diff>::new();
        for (row, diff) in writes.updates.iter().filter(|(_, diff)| *diff != 0) {
            *counts.entry(space.key(row.as_ref())?).or_default() += diff;
        }
        writes.loads.is_empty().then(|| WrittenKeys {
            has_new_key: counts.values().any(|count| *count > 0),
            counts,
            is_truncated: writes.truncate,
        })
    }
}

impl WrittenKeys {
    fn treat_as_queue(&self, taken: &TakenRows) -> bool {
        let is_used_up = || taken.keys.iter().all(|key| self.counts.contains_key(key));
        (!self.has_new_key || Bug::InsertKeepsQueueRead.is_active())
            && (taken.fills_limit || self.is_truncated || is_used_up())
    }
}
