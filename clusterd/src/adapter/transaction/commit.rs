//! The commit: sends a transaction to the log, and turns its outcome into that of the statement.

use crate::adapter::mail::lost_locks;
use crate::adapter::session::{Session, audit};
use crate::adapter::transaction::failure::{Failure, Lost};
use crate::adapter::transaction::fair::Contended;
use crate::adapter::transaction::temporary::created_schema;
use crate::adapter::transaction::{Block, Queued, ReadSet, SentAhead, Transaction};
use crate::env::commit::txn_bytes;
use crate::error::unknown_outcome;
use catalog::ItemKind;
use repr::GlobalId;
use repr::error::Result;
use state::command::{CatalogOp, Token};
use state::lock::{NotLocked, Unlock};
use state::{Outcome, Txn};
use std::collections::BTreeSet;
use std::time::Duration;

/// Larger transactions are staged in chunks of about this size. Applying a chunk takes about a
/// millisecond, in which nothing else can be applied.
pub(crate) const CHUNK_BYTES: usize = 256 * 1024;

/// How long a transaction waits for a statement with priority on the table. A statement that takes
/// longer may conflict again.
const AHEAD_MAX: Duration = Duration::from_secs(1);

impl Session {
    /// Proposes the transaction's effects to the log. Without effects there is nothing to commit.
    pub(crate) async fn commit(&mut self) -> Result<(), Failure> {
        if self.txn.block != Block::Auto {
            self.txn.end_savepoints();
        }
        if !self.txn.has_effects() && !self.txn.notifications.is_empty() {
            // What the transaction has read does not matter to those who are notified.
            self.txn.reads = ReadSet::default();
            self.txn.schema.clear();
            return self.send_transaction().await;
        }
        if self.txn.has_effects() {
            self.empty_temporary_tables()?;
        }
        if !self.txn.has_effects() {
            if self.txn.block == Block::Auto {
                self.reset_transaction(Block::Auto);
            }
            return Ok(());
        }
        self.settle_deferred()?;
        if self.txn.block != Block::Auto && self.txn.depends_on_catalog() {
            return self.commit_with_catalog().await;
        }
        self.send_transaction().await
    }

    /// Waits for statements that have priority on a table because they have conflicted with other
    /// writers repeatedly.
    async fn let_others_ahead(&self) {
        let fair = &self.adapter.fair;
        if !fair.is_busy() || self.txn.queued == Queued::Ahead {
            return;
        }
        // A use of a key of another table conflicts with writers of that table, too.
        let referenced = self.txn.references.tables();
        let written = self.txn.writes.keys().copied().chain(referenced);
        let written: BTreeSet<Contended> = written.map(Contended::writes).collect();
        for writes in written.into_iter().filter(|writes| fair.is_queued(*writes)) {
            tokio::select! {
                biased;
                turn = fair.turn(writes) => drop(turn),
                () = self.adapter.host.clock.sleep(AHEAD_MAX) => {}
            }
        }
    }

    /// Creates the token for the next attempt to write.
    pub(crate) fn next_token(&mut self) -> Token {
        self.token_seq += 1;
        Token {
            session: *self.context.session(),
            seq: self.token_seq,
            base: self.adapter.env.storage().view().applied(),
        }
    }

    /// Attempts to commit once: afterwards either the whole transaction is applied or nothing.
    pub(crate) async fn send_transaction(&mut self) -> Result<(), Failure> {
        self.drop_temporary_tables()?;
        self.let_others_ahead().await;
        let has_locked_rows = self.adapter.env.storage().view().locks().have_rows();
        if has_locked_rows && self.txn.sent_ahead.is_none() {
            Box::pin(self.wait_for_written_rows()).await?;
        }
        let depends_on_catalog = self.txn.depends_on_catalog();
        let mut checks = self.txn.checks();
        checks.extend(self.locks_held());
        checks.extend(self.rights_check());
        let bulks = self.txn.take_bulks();
        let _staging = (!bulks.is_empty()).then(|| self.cancel.commit());
        if !bulks.is_empty() {
            Box::pin(self.send_bulks(&bulks)).await?;
        }
        let sent = self.txn.sent_ahead.take();
        let sent = sent.unwrap_or_else(|| SentAhead {
            token: self.next_token(),
            chunks: 0,
        });
        // Sorting a million rows would block other sessions on this thread.
        let writes = match self.txn.write_bytes > CHUNK_BYTES {
            true => host::turn::block_in_place(|| self.txn.take_writes()),
            false => self.txn.take_writes(),
        };
        let hears_itself = self.inbox.is_some() && !self.txn.notifications.is_empty();
        let mut catalog_ops = std::mem::take(&mut self.txn.catalog_ops);
        catalog_ops.extend(self.txn.sequences.ops());
        catalog_ops.extend(self.txn.notifications.take_ops());
        if self.locks.asked_in_transaction {
            catalog_ops.push(CatalogOp::Unlock(Unlock::Transaction));
        }
        catalog_ops.extend(self.audited(&catalog_ops));
        let events = match catalog_ops.last() {
            Some(CatalogOp::Audit(events)) => events.clone(),
            _ => vec![],
        };
        let mut txn = Txn {
            token: sent.token,
            schema: std::mem::take(&mut self.txn.schema).into_iter().collect(),
            catalog_ops,
            checks,
            writes,
            staged: sent.chunks,
        };
        let indexes = created_indexes(&txn.catalog_ops);
        let temporary_schema = created_schema(&txn.catalog_ops);
        let slots = self.slots_of_dropped(&txn.catalog_ops);
        // From here on the statement cannot be cancelled: its outcome is decided by the log.
        let committing = self.cancel.commit();
        if txn_bytes(&txn) > CHUNK_BYTES
            && let Err(error) = Box::pin(self.stage(&mut txn)).await
        {
            Box::pin(self.unstage()).await;
            return Err(error.into());
        }
        let sent = self.adapter.committer.commit(txn).await;
        let outcome = sent.map_err(Failure::Final)?;
        let failed = match outcome {
            Outcome::Committed { ts } => {
                self.last_commit = ts;
                audit::log(&events);
                if hears_itself {
                    // As in PostgreSQL, it gets its own notifications before it can say anything else.
                    let _ = self.adapter.env.wait_for_time(ts).await;
                }
                if let Some(schema) = temporary_schema {
                    self.context.note_temporary_schema(schema, ts);
                }
                None
            }
            Outcome::Conflict { shard: table } => Some(Failure::Conflict(match table {
                Some(shard) => Lost {
                    of: self.txn.reads.contended(shard),
                    table,
                },
                None => Lost::CATALOG,
            })),
            Outcome::CatalogMoved if depends_on_catalog => Some(Failure::Conflict(Lost::CATALOG)),
            Outcome::CatalogMoved | Outcome::SequenceMoved { .. } => Some(Failure::CatalogMoved),
            Outcome::NotLocked(NotLocked::Lost) => Some(Failure::Final(lost_locks())),
            Outcome::TokenExpired => Some(Failure::Final(unknown_outcome())),
            other => {
                let state = self.adapter.env.storage().view();
                Some(Failure::Rejected(self.rejection(other, &state)))
            }
        };
        if failed.is_none() {
            self.numbers.committed();
            self.locks.end_transaction();
        }
        if self.txn.block == Block::Auto {
            self.reset_transaction(Block::Auto);
        } else {
            // The effects were committed or rejected. The end of the block must not commit them
            // again.
            self.txn = Transaction {
                failed: failed.is_some(),
                ..Transaction::new(self.txn.block, self.txn.read_only)
            };
        }
        if failed.is_none() && !indexes.is_empty() {
            Box::pin(self.adapter.clusters.settle_indexes(&indexes)).await;
        }
        if failed.is_none() && !slots.is_empty() {
            Box::pin(self.drop_slots(slots)).await;
        }
        drop(committing);
        failed.map_or(Ok(()), Err)
    }
}

/// The indexes that a transaction creates.
fn created_indexes(ops: &[CatalogOp]) -> Vec<GlobalId> {
    let created = ops.iter().filter_map(|op| match op {
        CatalogOp::CreateItem(item) if matches!(item.kind, ItemKind::Index(_)) => Some(item.id),
        _ => None,
    });
    created.collect()
}
