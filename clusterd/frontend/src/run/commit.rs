//! COMMIT. It is here because a block may have to run statements again first: all of them for a
//! newer catalog ([`super::replay`]), or some of its queries for newer rows
//! ([`executor::query::advance`]).

use crate::run::replay::{notice_changed_rights, plan_again};
use crate::run::retry::{self, QUEUED_RETRIES_MAX, Retry, Retryable};
use crate::run::rollback::rollback_block;
use executor::notify::{begin_to_listen, settle_listening};
use executor::query::advance::{advance, check_passed_changes};
use executor::referential::settle_deferred;
use executor::transaction::block::{begin_chained, check_begun, end_single_statement, modes};
use executor::transaction::commit::send_transaction;
use executor::transaction::conflict;
use executor::transaction::temporary::empty_temporary_tables;
use executor::trigger::after::{Due, fire_deferred};
use repr::{ShardId, SqlState};
use session::Attempt;
use session::adapter::fair::{ContentionKey, QueueWaitOutcome};
use session::limits::statement_limits;

use repr::error::Result;
use session::Session;
use session::statement::output::Output;
use session::transaction::failure::{Failure, LockRetry, ReadConflict};
use session::transaction::{Transaction, TransactionBlock};

/// Commits the implicit transaction, if there is one.
pub async fn finish_pipeline(session: &mut Session) -> Result<()> {
    if session.txn().status().block() != TransactionBlock::Implicit {
        return Ok(());
    }
    let failed = session.txn().status().has_failed();
    let done = if failed {
        Ok(())
    } else {
        commit_or_error(&mut session.attempt()).await
    };
    session.end_block(!failed && done.is_ok());
    done
}

pub(crate) async fn commit_or_error(attempt: &mut Attempt<'_>) -> Result<()> {
    if attempt.txn.deferred_events().count() > 0 {
        let guard = statement_limits(attempt);
        let fired = async {
            fire_deferred(attempt, Due::All)
                .await
                .map_err(Failure::into_error)
        };
        guard.run(Box::pin(fired)).await?;
    }
    let listening = attempt.txn.take_listening();
    if listening.is_empty() {
        return commit(attempt).await.map_err(Failure::into_error);
    }
    let begun = Box::pin(begin_to_listen(attempt, &listening)).await?;
    let done = commit(attempt).await.map_err(Failure::into_error);
    settle_listening(attempt, &listening, begun, done.is_ok());
    done
}

pub(crate) async fn commit_block(session: &mut Session, chain: bool) -> Result<Output> {
    check_begun(&mut session.attempt(), "COMMIT", chain)?;
    if session.txn().status().is_single() {
        return Ok(Output::Complete("COMMIT".to_owned()));
    }
    if session.txn().status().has_failed() {
        return rollback_block(session, chain);
    }
    let next = chain.then(|| modes(session.context(), session.txn()));
    let done = commit_or_error(&mut session.attempt()).await;
    session.end_block(done.is_ok());
    done?;
    begin_chained(&mut session.attempt(), next)?;
    Ok(Output::Complete("COMMIT".to_owned()))
}

/// Proposes the transaction's effects to the log. Without effects there is nothing to commit.
pub(crate) async fn commit(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    if attempt.txn.status().is_block() {
        attempt.txn.end_savepoints();
    }
    attempt.txn.settle_queue_reads();
    if attempt.txn.has_effects() {
        empty_temporary_tables(attempt)?;
    }
    if !attempt.txn.has_effects() {
        return commit_without_effects(attempt).await;
    }
    settle_deferred(attempt).await?;
    notice_changed_rights(attempt);
    let txn = &*attempt.txn;
    let is_single = txn.status().is_single();
    if is_single && txn.catalog_changes().history().count() == 0
        || !txn.depends_on_catalog() && !txn.reads().has_repeatable()
    {
        return send_transaction(attempt).await;
    }
    let mut commit = RevalidatingCommit::default();
    let committed = Box::pin(retry::run(attempt, &mut commit)).await;
    committed.map_err(|error| {
        if is_single && error.sqlstate == SqlState::SERIALIZATION_FAILURE {
            // A single statement can still run again as a whole.
            Failure::Conflict(commit.lost.unwrap_or(ReadConflict::CATALOG))
        } else {
            Failure::Final(error)
        }
    })
}

/// Sends the commit of a block that has only read and written rows. Whatever fails, nothing runs
/// again here.
pub(super) async fn commit_once(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    attempt.txn.end_savepoints();
    empty_temporary_tables(attempt)?;
    settle_deferred(attempt).await?;
    send_transaction(attempt).await
}

async fn commit_without_effects(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    if attempt.txn.reads().separate_count() > 0 {
        Box::pin(check_passed_changes(attempt)).await?;
    }
    if attempt.txn.snapshot().has_older_catalog() {
        Box::pin(plan_again(attempt)).await?;
    }
    if !attempt.txn.notifications().is_empty() {
        // The transaction's reads do not matter to the listeners.
        attempt.txn.forget_reads();
        return Box::pin(send_transaction(attempt)).await;
    }
    end_single_statement(attempt);
    Ok(())
}

/// How often a block closes the gates of its tables. Once is enough, unless a gate expires or is
/// lost.
const GATES_MAX: u32 = 3;

/// The commit of a transaction whose answers may still hold although a check fails.
#[derive(Default)]
struct RevalidatingCommit {
    /// The transaction as it was sent; `None` if it is too large to be copied.
    kept: Option<Transaction>,
    turns: u32,
    /// Whether the block has repeated its queries without closing gates.
    has_repeated: bool,
    gates: u32,
    /// The table over which the last attempt has conflicted.
    changed: Option<ShardId>,
    /// The last conflict that the log has reported.
    lost: Option<ReadConflict>,
}

impl<'s> Retryable<Attempt<'s>> for &mut RevalidatingCommit {
    type Output = ();

    async fn attempt(
        &mut self,
        attempt: &mut Attempt<'s>,
        _: Option<QueueWaitOutcome>,
    ) -> Result<(), Failure> {
        if let Some(shard) = self.changed.take() {
            let advanced = advance(attempt).await;
            advanced.map_err(|why| conflict::at_statement(attempt, shard, why))?;
        } else if self.gates == 0
            && let Some(shard) = outdated_table(attempt)
        {
            return Err(Failure::Locking(LockRetry::Changed(shard)));
        }
        if attempt.txn.depends_on_catalog() {
            if self.turns == 0 && attempt.adapter.fair().is_queued(ContentionKey::CATALOG) {
                return Err(Failure::Queued(ContentionKey::CATALOG));
            }
            let version = attempt.adapter.env().storage().view().catalog().version;
            if self.turns > 0 || version != attempt.txn.catalog_version() {
                plan_again(attempt).await?;
            }
        }
        self.kept = attempt.txn.copy_for_retry();
        send_transaction(attempt).await
    }

    fn discard(&mut self, attempt: &mut Attempt<'s>, failure: Failure) -> Result<Retry> {
        if let Failure::Conflict(lost) = failure {
            self.lost = Some(lost);
        }
        let is_known_here = matches!(failure, Failure::Locking(_));
        let changed = match (failure, self.kept.take()) {
            (Failure::Queued(_), _) => None,
            (Failure::Locking(LockRetry::Changed(shard)), _) => Some(shard),
            (Failure::Conflict(lost), Some(kept)) if self.turns < QUEUED_RETRIES_MAX => {
                *attempt.txn = kept;
                lost.table
            }
            (failure, _) => return Err(failure.into_error()),
        };
        let Some(shard) = changed else {
            self.turns += 1;
            return Ok(Retry::Turn {
                of: ContentionKey::CATALOG,
                joins_round: false,
            });
        };
        let tables = attempt.txn.reads().repeatable_tables();
        if !tables.contains(&shard) || self.gates == GATES_MAX {
            return Err(conflict::at_commit(attempt, shard));
        }
        self.changed = Some(shard);
        // The reads of the repetition may be so narrow that no writer has to wait.
        if !std::mem::replace(&mut self.has_repeated, true) {
            return Ok(if is_known_here {
                Retry::Stale
            } else {
                Retry::CatchUp
            });
        }
        self.gates += 1;
        Ok(Retry::Gates(tables))
    }
}

/// A table of a repeatable query whose checks already fail on this node, so that sending the commit is
/// of no use.
fn outdated_table(attempt: &Attempt<'_>) -> Option<ShardId> {
    let (point, latest) = (
        attempt.txn.snapshot().read_point()?,
        attempt.adapter.env().storage().view(),
    );
    let outdated = attempt.txn.reads().outdated_queries(point, &latest);
    outdated.first()?.exec.shards.first().copied()
}
