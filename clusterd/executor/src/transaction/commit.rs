//! The commit: sends a transaction to the log, and turns its outcome into that of the statement.

use crate::transaction::block::reset_transaction;

use crate::transaction::claims::{commit_locks, locked_by_others};
use crate::transaction::durable_locks::locks_held;
use crate::transaction::load;
use crate::transaction::slots::{drop_slots, slots_of_dropped};
use crate::transaction::temporary::{created_schema, drop_temporary_tables};
use crate::transaction::{conflict, rejection, stage};
use crate::transaction::{legacy_locks, locks};
use catalog::ItemKind;
use node::env::commit::txn_bytes;
use node::maintenance::{build_trees, lacking_trees};
use node::outcome::unknown_outcome;
use repr::error::Result;
use repr::{GlobalId, SqlError};
use repr::{Notice, ShardId};
use session::registry::Committing;

use session::adapter::notification_hub::lost_locks;
use session::rights::rights_check;
use session::transaction::failure::{Failure, LockRetry, ReadConflict, WantedLocks};
use session::transaction::{Block, Queued, Transaction};
use session::{Session, audit};
use state::command::{CatalogOp, Check, Token};
use state::lock::{NotLocked, Unlock};
use state::shard::TreeKey;
use state::{Outcome, Txn};
use std::collections::BTreeMap;

use std::sync::Arc;

/// Larger transactions are staged in chunks of about this size. Applying a chunk takes about a
/// millisecond, in which nothing else can be applied.
pub const CHUNK_BYTES: usize = 256 * 1024;

/// Attempts to commit once: afterwards either the whole transaction is applied or nothing.
pub async fn send_transaction(session: &mut Session) -> Result<(), Failure> {
    drop_temporary_tables(session)?;
    if session.txn.loads.is_some() {
        Box::pin(load::replicate_loads(session)).await?;
    }
    let unlocked = lock_commit(session).await?;
    let depends_on_catalog = session.txn.depends_on_catalog();
    let _restarts = (session.adapter.sequences).begin_commit(&mut session.txn.sequences);
    let mut checks = session.txn.checks();
    if !unlocked.locks.is_empty() {
        checks.insert(0, Check::Locks(unlocked.locks.clone()));
    }
    checks.extend(locks_held(session));
    checks.extend(rights_check(&session.context, &session.txn));
    let loads = load::take_loads(session)?;
    let has_loads = !loads.is_empty();
    checks.extend(loads);
    let token = if has_loads {
        Box::pin(stage::staging_token(session)).await
    } else {
        next_token(session)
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
    if session.durable_locks.asked_in_transaction {
        catalog_ops.push(CatalogOp::Unlock(Unlock::Transaction));
    }
    catalog_ops.extend(audit::audited(session, &catalog_ops));
    let events = match catalog_ops.last() {
        Some(CatalogOp::Audit(events)) => events.clone(),
        _ => vec![],
    };
    let txn = Txn {
        token,
        schema: session.txn.reads.definitions().into_iter().collect(),
        catalog_ops,
        checks,
        writes,
        staged: 0,
    };
    let lacking = txn
        .catalog_ops
        .iter()
        .any(CatalogOp::changes_catalog)
        .then(|| lacking_trees(&session.adapter.env.storage().view()));
    let indexes = created_indexes(&txn.catalog_ops);
    let temporary_schema = created_schema(&txn.catalog_ops);
    let slots = slots_of_dropped(&session.adapter, &txn.catalog_ops);
    // A transaction that is not run again keeps a copy, which it sends after it has waited for its locks.
    let spare = (!session.txn.is_retried && !unlocked.locks.is_empty()).then(|| txn.clone());
    let (mut outcome, mut committing) = propose(session, txn).await?;
    if let (Outcome::NotLocked(NotLocked::Taken), Some(mut txn)) = (&outcome, spare) {
        drop(committing);
        let locks = unlocked.locks.clone();
        Box::pin(locks::wait(session, WantedLocks { locks, ..unlocked })).await?;
        txn.checks.remove(0);
        txn.token = next_token(session);
        (outcome, committing) = Box::pin(propose(session, txn)).await?;
    }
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
        Outcome::NotLocked(NotLocked::Taken) => {
            Some(Failure::Locking(LockRetry::Blocked(unlocked)))
        }
        Outcome::Conflict { shard: Some(shard) }
            if session.txn.block != Block::Auto && session.txn.reads.repeatable_count() == 0 =>
        {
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
        session.durable_locks.end_transaction();
    }
    if session.txn.block == Block::Auto {
        reset_transaction(session, Block::Auto);
    } else {
        // The effects were committed or rejected. The end of the block must not commit them
        // again.
        session.txn = Transaction::new(session.txn.block, session.txn.read_only);
        session.txn.failed = failed.is_some();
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

/// Waits for the locks that the commit needs, or returns them if they can be sent with it.
async fn lock_commit(session: &mut Session) -> Result<WantedLocks, Failure> {
    let (wanted, txn) = (commit_locks(session), &session.txn);
    // A large commit is not sent on trial, because a refusal would drop its chunks.
    let is_small = txn.write_bytes <= CHUNK_BYTES && txn.loads.is_none();
    let waits_in_log =
        !locks::has_table_locks(&session.adapter) && !locked_by_others(session).is_empty();
    if is_small && !waits_in_log {
        return Ok(wanted);
    }
    if matches!(txn.queued, Queued::InRound { .. }) {
        // The other statements of a round must not wait for this one.
        Box::pin(locks::lock_or_retry(session, wanted)).await?;
    } else {
        Box::pin(locks::wait(session, wanted)).await?;
    }
    if waits_in_log {
        Box::pin(legacy_locks::wait_for_written_rows(session)).await?;
    }
    Ok(vec![].into())
}

/// Sends the transaction to the log. The statement cannot be cancelled while the returned guard exists, because
/// the log decides its outcome.
async fn propose(session: &mut Session, mut txn: Txn) -> Result<(Outcome, Committing), Failure> {
    let committing = session.cancel.commit();
    if txn_bytes(&txn) > CHUNK_BYTES
        && let Err(error) = Box::pin(stage::stage(session, &mut txn)).await
    {
        Box::pin(stage::unstage(session)).await;
        return Err(error.into());
    }
    let outcome = session.adapter.committer.commit(txn).await;
    Ok((outcome.map_err(Failure::Final)?, committing))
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
