//! One attempt at a statement of a block. If the statement has to run again, the attempt is discarded before
//! the client has learned anything from it.
//!
//! An attempt only adds to the transaction, so it remembers where its additions begin. Nothing here costs
//! more in a long transaction.

use crate::adapter::read_point::ReadPoint;
use crate::transaction::Transaction;
use crate::transaction::claims::Claim;
use crate::transaction::reads::ReadScope;
use repr::ShardId;
use state::State;
use state::command::Check;
use std::sync::Arc;

/// The transaction before the running attempt.
pub(super) struct AttemptStart {
    reads: ReadScope,
    claims: usize,
    key_uses: usize,
    notifications: usize,
    /// `None` unless the attempt may be discarded after it has written.
    writes: Option<WritesBefore>,
}

struct WritesBefore {
    scratch: Option<Arc<State>>,
    tables: Vec<TableLengths>,
    bytes: usize,
}

/// The lengths of the lists in [`super::ShardWrites`].
struct TableLengths {
    shard: ShardId,
    updates: usize,
    unapplied: usize,
    loads: usize,
}

impl Transaction {
    pub fn begin_attempt(&mut self) {
        self.keep_attempt();
        self.attempt = Some(AttemptStart {
            reads: self.reads.open_scope(),
            claims: self.claims.len(),
            key_uses: self.references.use_count(),
            notifications: self.notifications.count(),
            writes: None,
        });
    }

    /// Lets the attempt be discarded after it has added updates or loads. This costs a copy of the scratch
    /// state's pointers, which plain inserts avoid.
    pub fn protect_writes(&mut self) {
        if self.attempt.is_none() {
            self.begin_attempt();
        }
        let lengths = self.writes.iter().map(|(shard, writes)| TableLengths {
            shard: *shard,
            updates: writes.updates.len(),
            unapplied: writes.unapplied,
            loads: writes.loads.len(),
        });
        let before = WritesBefore {
            scratch: self.scratch.clone(),
            tables: lengths.collect(),
            bytes: self.write_bytes,
        };
        if let Some(attempt) = &mut self.attempt {
            attempt.writes.get_or_insert(before);
        }
    }

    /// Whether the attempt's writes can be discarded, and are therefore locked before the statement ends.
    pub fn are_writes_protected(&self) -> bool {
        self.attempt
            .as_ref()
            .is_some_and(|attempt| attempt.writes.is_some())
    }

    /// The claims that the running attempt has added.
    pub fn attempt_claims(&self) -> &[Claim] {
        &self.claims[self.attempt_claims_start()..]
    }

    /// The conditions under which the rows that the attempt has read are still as they were at `point`.
    pub fn attempt_checks(&self, point: &ReadPoint) -> impl Iterator<Item = Check> {
        self.attempt
            .iter()
            .flat_map(move |attempt| self.reads.scope_checks(&attempt.reads, point))
    }

    /// The attempt's claims have their locks.
    pub fn settle_attempt_claims(&mut self) {
        self.claims.truncate(self.attempt_claims_start());
    }

    fn attempt_claims_start(&self) -> usize {
        self.attempt
            .as_ref()
            .map_or(0, |attempt| attempt.claims.min(self.claims.len()))
    }

    /// Makes the attempt part of the transaction. This also applies if it has failed: the error tells the
    /// client about rows, and a rollback to a savepoint removes only the writes.
    pub fn keep_attempt(&mut self) {
        if let Some(attempt) = self.attempt.take() {
            let reads = self.reads.close_scope(attempt.reads);
            self.reads.add(reads);
        }
    }

    /// Removes all that the attempt has added. It must not have truncated a table or changed the catalog.
    pub fn discard_attempt(&mut self) {
        let Some(AttemptStart {
            reads,
            claims,
            key_uses,
            notifications,
            writes,
        }) = self.attempt.take()
        else {
            return;
        };
        drop(self.reads.close_scope(reads));
        self.claims.truncate(claims);
        self.references.forget_uses(key_uses);
        self.notifications.truncate(notifications);
        let Some(WritesBefore {
            scratch,
            tables,
            bytes,
        }) = writes
        else {
            return;
        };
        self.writes.retain(|shard, writes| {
            let Ok(at) = tables.binary_search_by_key(shard, |table| table.shard) else {
                return false;
            };
            writes.loads.truncate(tables[at].loads);
            writes.updates.truncate(tables[at].updates);
            writes.unapplied = tables[at].unapplied;
            true
        });
        (self.scratch, self.write_bytes) = (scratch, bytes);
    }
}
