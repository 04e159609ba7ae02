//! The commit: sends a transaction to the log, and turns its outcome into that of the statement.

use protocol::monitoring::LoadPhase;

use crate::transaction::claims::{commit_locks, locked_by_others};
use crate::transaction::durable_locks::locks_held;

use crate::transaction::slots::{drop_slots, slots_of_dropped};
use crate::transaction::temporary::{created_schema, drop_temporary_tables};
use crate::transaction::{conflict, legacy_locks, locks, names, rejection, stage};
use catalog::ItemKind;
use node::env::commit::txn_bytes;
use node::maintenance::{build_trees, lacking_trees};
use node::outcome::unknown_outcome;
use repr::error::Result;
use repr::{GlobalId, Notice, ShardId, SqlError, SqlState};
use session::registry::Committing;

use session::adapter::notification_hub::lost_locks;
use session::rights::rights_check;
use session::transaction::failure::{Failure, LockRetry, ReadConflict, WantedLocks};
use session::transaction::{Transaction, TransactionBlock};
use session::{Attempt, audit};
use state::command::{CatalogOp, Check};
use state::lock::{Lock, LockMode, NotLocked, Unlock};
use state::{Outcome, Txn};
use std::collections::BTreeMap;
use table_engine::shard::TreeKey;

use std::sync::Arc;

/// Larger transactions are staged in chunks of about this size. Applying a chunk takes about a
/// millisecond, in which nothing else can be applied.
pub const CHUNK_BYTES: usize = 256 * 1024;

/// Attempts to commit once: afterwards either the whole transaction is applied or nothing.
pub async fn send_transaction(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    attempt.keep();
    drop_temporary_tables(attempt)?;
    if attempt.txn.writes().has_loads() {
        // The commit has no locks yet, and can still be cancelled.
        attempt.activity().set_load_phase(LoadPhase::Copying);
        Box::pin(
            attempt
                .txn
                .writes_mut()
                .replicate_loads(attempt.adapter.env()),
        )
        .await?;
    }
    let unlocked = lock_commit(attempt).await?;
    let depends_on_catalog = attempt.txn.depends_on_catalog();
    let _restarts = (attempt.adapter.sequences()).begin_commit(attempt.txn.sequences_mut());
    let mut checks = attempt.txn.checks();
    if !unlocked.locks.is_empty() {
        checks.insert(0, Check::Locks(unlocked.locks.clone()));
    }
    checks.extend(names::schema_checks(attempt.txn));
    checks.extend(locks_held(attempt));
    checks.extend(rights_check(attempt.context, attempt.txn));
    let loads = attempt
        .txn
        .take_loads(attempt.adapter, attempt.context.session())?;
    let has_loads = !loads.is_empty();
    checks.extend(loads);
    let token = if has_loads {
        Box::pin(stage::staging_token(attempt)).await
    } else {
        attempt.next_token()
    };
    if let Some(subject) = attempt.subject() {
        subject.charge_commit(attempt.txn.writes().bytes());
    }
    // Sorting a million rows would block other sessions on this thread.
    let writes = if attempt.txn.writes().bytes() > CHUNK_BYTES {
        host::block_in_place(|| attempt.txn.writes_mut().take())
    } else {
        attempt.txn.writes_mut().take()
    };
    let hears_itself = attempt.has_inbox() && !attempt.txn.notifications().is_empty();
    let mut catalog_ops = attempt.txn.catalog_changes_mut().take_ops();
    catalog_ops.extend(attempt.txn.sequences().ops());
    catalog_ops.extend(attempt.txn.notifications_mut().take_ops());
    if attempt.durable_locks().asked_in_transaction() {
        catalog_ops.push(CatalogOp::Unlock(Unlock::Transaction));
    }
    catalog_ops.extend(audit::audited(attempt, &catalog_ops));
    let events = match catalog_ops.last() {
        Some(CatalogOp::Audit(events)) => events.clone(),
        _ => vec![],
    };
    let txn = Txn {
        token,
        schema: attempt.txn.reads().definitions().collect(),
        catalog_ops,
        checks,
        writes,
        staged: 0,
    };
    let lacking = txn
        .catalog_ops
        .iter()
        .any(CatalogOp::changes_catalog)
        .then(|| lacking_trees(&attempt.adapter.env().storage().view()));
    let indexes = created_indexes(&txn.catalog_ops);
    let temporary_schema = created_schema(&txn.catalog_ops);
    let slots = slots_of_dropped(attempt.adapter, &txn.catalog_ops);
    // A transaction that is not run again keeps a copy, which it sends after it has waited for its
    // locks.
    let spare = (!attempt.txn.current().is_retried() && !unlocked.locks.is_empty())
        .then(|| Box::new(txn.clone()));
    let (mut outcome, mut committing) = propose(attempt, txn).await?;
    if let (Outcome::NotLocked(NotLocked::Taken), Some(mut txn)) = (&outcome, spare) {
        drop(committing);
        let locks = unlocked.locks.clone();
        Box::pin(wait_at_commit(attempt, WantedLocks { locks, ..unlocked })).await?;
        txn.checks.remove(0);
        txn.token = attempt.next_token();
        (outcome, committing) = Box::pin(propose(attempt, *txn)).await?;
    }
    let failed = match outcome {
        Outcome::Committed { ts } => {
            attempt.note_commit(ts);
            audit::log(&events);
            if hears_itself {
                // As in PostgreSQL, a client gets its own notifications before its next statement.
                let _ = Box::pin(attempt.adapter.env().wait_for_time(ts)).await;
            }
            if let Some(schema) = temporary_schema {
                attempt.context.note_temporary_schema(schema, ts);
            }
            None
        }
        Outcome::NotLocked(NotLocked::Taken) => {
            Some(Failure::Locking(LockRetry::Blocked(unlocked)))
        }
        Outcome::Conflict { shard: Some(shard) }
            if attempt.txn.status().is_block() && !attempt.txn.reads().has_repeatable() =>
        {
            Some(Failure::Rejected(conflict::at_commit(attempt, shard)))
        }
        // No check protects the rows that the transaction changes, and one of them is missing.
        Outcome::Invalid { .. } if attempt.txn.status().is_read_committed() => {
            Some(Failure::SnapshotTooOld(SqlError::conflict().with_detail(
                "The transaction has lost its locks, and another one has changed its rows.",
            )))
        }
        Outcome::Conflict { shard: table } => Some(Failure::Conflict(match table {
            Some(shard) => ReadConflict {
                of: attempt.txn.reads().contended(shard),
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
            let state = attempt.adapter.env().storage().view();
            Some(Failure::Rejected(rejection::rejection(
                attempt.context,
                attempt.txn,
                other,
                &state,
            )))
        }
    };
    if failed.is_none() {
        attempt.numbers_mut().committed();
        attempt
            .durable_locks_mut()
            .note_released(&Unlock::Transaction);
    }
    if attempt.txn.status().is_single() {
        attempt.reset_transaction(TransactionBlock::Auto);
    } else {
        // The effects were committed or rejected. The end of the block must not commit them
        // again.
        *attempt.txn = Transaction::new(
            attempt.txn.status().block(),
            attempt.txn.status().is_read_only(),
        );
        if failed.is_some() {
            attempt.txn.status_mut().fail();
        }
    }
    if let Some(before) = lacking.filter(|_| failed.is_none()) {
        Box::pin(wait_for_trees(attempt, before)).await;
    }
    if failed.is_none() && !indexes.is_empty() {
        Box::pin(attempt.adapter.clusters().settle_indexes(&indexes)).await;
    }
    if failed.is_none() && !slots.is_empty() {
        Box::pin(drop_slots(attempt.adapter, attempt.messages, slots)).await;
    }
    drop(committing);
    failed.map_or(Ok(()), Err)
}

/// Builds the trees that the DDL requires. The DDL is committed, so a cancel only ends the wait.
async fn wait_for_trees(attempt: &mut Attempt<'_>, lacked_before: BTreeMap<ShardId, Vec<TreeKey>>) {
    let env = Arc::clone(attempt.adapter.env());
    let mut lacking = lacking_trees(&env.storage().view());
    lacking.retain(|shard, wanted| lacked_before.get(shard) != Some(wanted));
    for shard in lacking.into_keys() {
        let built = tokio::select! {
        biased;
        built = build_trees(&env, shard) => built,
        reason = attempt.cancel.ended_early() => Err(reason),
        };
        if let Err(error) = built {
            let message = format!(
                "the index will be built in the background: {}",
                error.message
            );
            attempt
                .messages
                .notice(Notice::warning(error.sqlstate, message));
        }
    }
}

/// Whether the transaction's writes fit into the entry of its commit.
pub(super) fn is_small(txn: &Transaction) -> bool {
    txn.writes().bytes() <= CHUNK_BYTES && !txn.writes().has_loads()
}

/// Waits for the locks that the commit needs, or returns them if they can be sent with it.
async fn lock_commit(attempt: &mut Attempt<'_>) -> Result<WantedLocks, Failure> {
    let (mut wanted, txn) = (commit_locks(attempt), &*attempt.txn);
    // A large commit is not sent optimistically, because a refusal would drop its chunks.
    let is_small = is_small(txn);
    let waits_in_log =
        !locks::has_table_locks(attempt.adapter) && !locked_by_others(attempt).is_empty();
    if is_small && !waits_in_log {
        return Ok(wanted);
    }
    // The statement keeps its turn and its gates unless it really has to wait.
    while let Err(failure) = Box::pin(locks::lock_or_retry(attempt, wanted)).await {
        match failure {
            // The other statements of a round must not wait for this one.
            Failure::Locking(LockRetry::Blocked(blocked))
                if !attempt.txn.current().is_in_round() =>
            {
                Box::pin(wait_at_commit(attempt, blocked)).await?;
            }
            failure => return Err(failure),
        }
        // The wait has released the gates that the statement had closed, so it now needs a share in
        // them.
        wanted = commit_locks(attempt);
    }
    if waits_in_log {
        Box::pin(legacy_locks::wait_for_written_rows(attempt)).await?;
    }
    Ok(vec![].into())
}

/// In a table without a key, new rows wait for locking clauses on any row. A deadlock over that is
/// a phantom, not a fault in the client's order of locks.
async fn wait_at_commit(attempt: &mut Attempt<'_>, wanted: WantedLocks) -> Result<()> {
    let keyless = wanted.locks.iter().find_map(|lock| {
        lock.object
            .shard()
            .filter(|shard| *lock == Lock::all_rows(*shard, LockMode::RowExclusive))
    });
    locks::wait(attempt, wanted)
        .await
        .map_err(|error| match keyless {
            Some(shard)
                if error.sqlstate == SqlState::DEADLOCK_DETECTED
                    && attempt.txn.status().is_block() =>
            {
                conflict::at_commit(attempt, shard)
            }
            Some(_) | None => error,
        })
}

/// Sends the transaction to the log. The statement cannot be cancelled while the returned guard
/// exists, because the log decides its outcome.
async fn propose(
    attempt: &mut Attempt<'_>,
    mut txn: Txn,
) -> Result<(Outcome, Committing), Failure> {
    if attempt.adapter.env().is_flush_behind(&txn.writes) {
        Box::pin(wait_for_flush(attempt, &txn))
            .await
            .map_err(Failure::Final)?;
    }
    let committing = attempt.cancel.commit();
    if txn_bytes(&txn) > CHUNK_BYTES
        && let Err(error) = Box::pin(stage::stage(attempt, &mut txn)).await
    {
        Box::pin(stage::unstage(attempt)).await;
        return Err(error.into());
    }
    let outcome = attempt
        .adapter
        .committer()
        .commit(attempt.writing_cluster(), txn)
        .await;
    Ok((outcome.map_err(Failure::Final)?, committing))
}

async fn wait_for_flush(attempt: &Attempt<'_>, txn: &Txn) -> Result<()> {
    tokio::select! {
        biased;
        flushed = attempt.adapter.env().wait_for_flush(&txn.writes) => flushed,
        // A round also commits the statements of other sessions.
        reason = attempt.cancel.ended_early(), if !attempt.cancel.is_committing() => Err(reason),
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
