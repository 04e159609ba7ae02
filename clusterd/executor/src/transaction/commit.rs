//! The commit: sends a transaction to the log, and turns its outcome into that of the statement.

use crate::transaction::block::reset_transaction;
use crate::transaction::bulk::send_bulks;
use crate::transaction::load;
use crate::transaction::locks::{locked_by_others, locks_held, wait_for_written_rows};
use crate::transaction::slots::{drop_slots, slots_of_dropped};
use crate::transaction::temporary::{created_schema, drop_temporary_tables};
use crate::transaction::write_locks::{blocked, lock_commit};
use crate::transaction::{conflict, rejection, stage};
use catalog::ItemKind;
use node::env::commit::txn_bytes;
use node::maintenance::{build_trees, lacking_trees};
use node::outcome::unknown_outcome;
use repr::error::Result;
use repr::{GlobalId, SqlError};
use repr::{Notice, ShardId};
use session::adapter::Adapter;
use session::adapter::fair::Contended;
use session::adapter::notification_hub::lost_locks;
use session::rights::rights_check;
use session::transaction::failure::{Failure, ReadConflict};
use session::transaction::{Block, Queued, SentAhead, Transaction};
use session::{Session, audit};
use state::command::{CatalogOp, Check, Token};
use state::lock::{NotLocked, Unlock};
use state::shard::TreeKey;
use state::{Outcome, Txn};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Larger transactions are staged in chunks of about this size. Applying a chunk takes about a
/// millisecond, in which nothing else can be applied.
pub const CHUNK_BYTES: usize = 256 * 1024;

/// How long a transaction waits for a statement with priority on the table. A statement that takes
/// longer may conflict again.
const AHEAD_MAX: Duration = Duration::from_secs(1);

/// Attempts to commit once: afterwards either the whole transaction is applied or nothing.
pub async fn send_transaction(session: &mut Session) -> Result<(), Failure> {
    drop_temporary_tables(session)?;
    if session.txn.loads.is_some() {
        Box::pin(load::replicate_loads(session)).await?;
    }
    wait_for_priority_writers(&session.adapter, &session.txn).await;
    let must_wait = session.txn.sent_ahead.is_none() && !locked_by_others(session).is_empty();
    // Write locks come before those in ENV's state, and a large commit is not sent on trial.
    let is_small = session.txn.write_bytes <= CHUNK_BYTES
        && session.txn.loads.is_none()
        && session.txn.writes.values().all(|w| w.bulk.is_none());
    let unlocked = lock_commit(session, is_small && !must_wait).await?;
    if must_wait {
        Box::pin(wait_for_written_rows(session)).await?;
    }
    let depends_on_catalog = session.txn.depends_on_catalog();
    let mut checks = session.txn.checks();
    if !unlocked.is_empty() {
        checks.insert(0, Check::WriteLocks(unlocked.clone()));
    }
    checks.extend(locks_held(session));
    checks.extend(rights_check(&session.context, &session.txn));
    let loads = load::take_loads(session)?;
    let has_loads = !loads.is_empty();
    checks.extend(loads);
    let bulks = session.txn.take_bulks();
    let _staging = (!bulks.is_empty()).then(|| session.cancel.commit());
    if !bulks.is_empty() {
        Box::pin(send_bulks(session, &bulks)).await?;
    }
    let sent = match session.txn.sent_ahead.take() {
        Some(sent) => sent,
        None if has_loads => SentAhead {
            token: Box::pin(stage::staging_token(session)).await,
            chunks: 0,
        },
        None => SentAhead {
            token: next_token(session),
            chunks: 0,
        },
    };
    // Sorting a million rows would block other sessions on this thread.
    let writes = if session.txn.write_bytes > CHUNK_BYTES {
        host::block_in_place(|| session.txn.take_writes())
    } else {
        session.txn.take_writes()
    };
    let hears_itself = session.inbox.is_some() && !session.txn.notifications.is_empty();
    let mut catalog_ops = std::mem::take(&mut session.txn.catalog_ops);
    catalog_ops.extend(session.txn.sequences.ops());
    catalog_ops.extend(session.txn.notifications.take_ops());
    if session.locks.asked_in_transaction {
        catalog_ops.push(CatalogOp::Unlock(Unlock::Transaction));
    }
    catalog_ops.extend(audit::audited(session, &catalog_ops));
    let events = match catalog_ops.last() {
        Some(CatalogOp::Audit(events)) => events.clone(),
        _ => vec![],
    };
    let mut txn = Txn {
        token: sent.token,
        schema: std::mem::take(&mut session.txn.schema)
            .into_iter()
            .collect(),
        catalog_ops,
        checks,
        writes,
        staged: sent.chunks,
    };
    let lacking = txn
        .catalog_ops
        .iter()
        .any(CatalogOp::changes_catalog)
        .then(|| lacking_trees(&session.adapter.env.storage().view()));
    let indexes = created_indexes(&txn.catalog_ops);
    let temporary_schema = created_schema(&txn.catalog_ops);
    let slots = slots_of_dropped(&session.adapter, &txn.catalog_ops);
    // From here on the statement cannot be cancelled: its outcome is decided by the log.
    let committing = session.cancel.commit();
    if txn_bytes(&txn) > CHUNK_BYTES
        && let Err(error) = Box::pin(stage::stage(session, &mut txn)).await
    {
        Box::pin(stage::unstage(session)).await;
        return Err(error.into());
    }
    let sent = session.adapter.committer.commit(txn).await;
    let outcome = sent.map_err(Failure::Final)?;
    let failed = match outcome {
        Outcome::Committed { ts } => {
            session.last_commit = ts;
            audit::log(&events);
            if hears_itself {
                // As in PostgreSQL, it gets its own notifications before it can say anything else.
                let _ = session.adapter.env.wait_for_time(ts).await;
            }
            if let Some(schema) = temporary_schema {
                session.context.note_temporary_schema(schema, ts);
            }
            None
        }
        Outcome::NotLocked(NotLocked::Taken) => Some(blocked(session, unlocked)),
        Outcome::Conflict { shard: Some(shard) } if session.txn.block != Block::Auto => {
            Some(Failure::Rejected(conflict::at_commit(session, shard)))
        }
        // No check protects the rows that it changes, so the state has found one of them missing.
        Outcome::Invalid { .. } if session.txn.read_committed => {
            Some(Failure::SnapshotTooOld(SqlError::conflict().with_detail(
                "The transaction has lost its locks, and another one has changed its rows.",
            )))
        }
        Outcome::Conflict { shard: table } => Some(Failure::Conflict(match table {
            Some(shard) => ReadConflict {
                of: session.txn.reads.contended(shard),
                table,
            },
            None => ReadConflict::CATALOG,
        })),
        Outcome::CatalogMoved if depends_on_catalog => {
            Some(Failure::Conflict(ReadConflict::CATALOG))
        }
        Outcome::CatalogMoved | Outcome::SequenceMoved { .. } => Some(Failure::CatalogMoved),
        Outcome::NotLocked(NotLocked::Lost) => Some(Failure::Final(lost_locks())),
        Outcome::TokenExpired => Some(Failure::Final(unknown_outcome())),
        other => {
            let state = session.adapter.env.storage().view();
            Some(Failure::Rejected(rejection::rejection(
                &session.context,
                &session.txn,
                other,
                &state,
            )))
        }
    };
    if failed.is_none() {
        session.numbers.committed();
        session.locks.end_transaction();
    }
    if session.txn.block == Block::Auto {
        reset_transaction(session, Block::Auto);
    } else {
        // The effects were committed or rejected. The end of the block must not commit them
        // again.
        session.txn = Transaction {
            failed: failed.is_some(),
            ..Transaction::new(session.txn.block, session.txn.read_only)
        };
    }
    if let Some(before) = lacking.filter(|_| failed.is_none()) {
        Box::pin(wait_for_trees(session, before)).await;
    }
    if failed.is_none() && !indexes.is_empty() {
        Box::pin(session.adapter.clusters.settle_indexes(&indexes)).await;
    }
    if failed.is_none() && !slots.is_empty() {
        Box::pin(drop_slots(&session.adapter, &mut session.messages, slots)).await;
    }
    drop(committing);
    failed.map_or(Ok(()), Err)
}

/// Builds the trees that DDL has called for. It has been committed, so a cancel only ends the wait.
async fn wait_for_trees(session: &mut Session, lacked_before: BTreeMap<ShardId, Vec<TreeKey>>) {
    let env = Arc::clone(&session.adapter.env);
    let mut lacking = lacking_trees(&env.storage().view());
    lacking.retain(|shard, wanted| lacked_before.get(shard) != Some(wanted));
    for shard in lacking.into_keys() {
        let built = tokio::select! {
        biased;
        built = build_trees(&env, shard) => built,
        reason = session.cancel.ended_early() => Err(reason),
        };
        if let Err(error) = built {
            let message = format!(
                "the index will be built in the background: {}",
                error.message
            );
            session
                .messages
                .notice(Notice::warning(error.sqlstate, message));
        }
    }
}

/// Waits for statements that have priority on a table because they have conflicted with other
/// writers repeatedly.
async fn wait_for_priority_writers(adapter: &Adapter, txn: &Transaction) {
    let fair = &adapter.fair;
    if !fair.is_busy() || txn.queued == Queued::Ahead {
        return;
    }
    // A use of a key of another table conflicts with writers of that table, too.
    let referenced = txn.references.tables();
    let written = txn.writes.keys().copied().chain(referenced);
    let written: BTreeSet<Contended> = written.map(Contended::writes).collect();
    for writes in written.into_iter().filter(|writes| fair.is_queued(*writes)) {
        tokio::select! {
            biased;
            turn = fair.turn(writes) => drop(turn),
            () = adapter.host.clock.sleep(AHEAD_MAX) => {}
        }
    }
}

/// Creates the token for the next attempt to write.
pub(crate) fn next_token(session: &mut Session) -> Token {
    session.token_seq += 1;
    Token {
        session: *session.context.session(),
        seq: session.token_seq,
        base: session.adapter.env.storage().view().applied(),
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
