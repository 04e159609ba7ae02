//! Enters the locks on which clients rely in the log, and releases them: advisory locks, and those
//! of locking clauses. The session has waited for them in the lock manager before.
//!
//! Each change of these locks is a log entry, and they end with the session whatever becomes of
//! this node. A commit of a session with such locks is conditional on still having them, and a read
//! checks that in the state that it reads. So no statement takes effect at a time when another
//! session had the lock.

use crate::transaction::locks::{self, lock_timeout};
use crate::transaction::rejection;
use crate::transaction::scratch::empty_txn;
use fault_injection::Bug;
use node::outcome::last_attempt;
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Attempt;
use session::adapter::notification_hub::lost_locks;
use state::command::{CatalogOp, Check};
use state::lock::{LockRequest, NotLocked, Unlock};
use state::{Outcome, State, Txn};
use std::sync::Arc;
use std::time::Duration;

/// How often a session that waits for a lock checks whether its node has lost the majority.
const CONTACT_EVERY: Duration = Duration::from_secs(10);

/// The answer to a request for locks.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LockReply {
    Locked,
    /// See [`wait_in_log`].
    Waits,
    Refused(NotLocked),
}

/// The name of this session in ENV's state.
pub(crate) fn identity(attempt: &Attempt<'_>) -> catalog::session::Session {
    catalog::session::Session {
        gateway: attempt.adapter.gateway(),
        number: attempt.key().number,
    }
}

/// Fails if others may have got this session's locks before the state that a statement reads.
pub fn check_locks(attempt: &Attempt<'_>, state: &State) -> Result<()> {
    let Some(since) = attempt.durable_locks().since() else {
        return Ok(());
    };
    let held = state.locks().since(&identity(attempt));
    if state.applied() >= since && held != Some(since) {
        Err(lost_locks())
    } else {
        Ok(())
    }
}

/// The condition for commits of a session with locks.
pub(crate) fn locks_held(attempt: &Attempt<'_>) -> Option<Check> {
    let since = attempt.durable_locks().since()?;
    Some(Check::LocksHeld {
        session: identity(attempt),
        since,
    })
}

/// Commits changes of the session's locks.
async fn change_locks(
    attempt: &mut Attempt<'_>,
    ops: Vec<CatalogOp>,
    checks: Vec<Check>,
) -> Result<Outcome> {
    let txn = Txn {
        token: attempt.next_token(),
        catalog_ops: ops,
        checks,
        ..empty_txn(attempt.context)
    };
    // The log decides the outcome, so the statement cannot be cancelled meanwhile.
    let committing = attempt.cancel.commit();
    let outcome = attempt
        .adapter
        .committer()
        .commit(attempt.writing_cluster(), txn)
        .await;
    drop(committing);
    match outcome.map_err(not_a_commit)? {
        Outcome::NotLocked(NotLocked::Lost) | Outcome::TokenExpired => Err(lost_locks()),
        outcome => Ok(outcome),
    }
}

/// An entry about locks has no effect on the client's data, so its unknown outcome is not that of a
/// commit. Locks that it may have taken are released before the next statement.
fn not_a_commit(error: SqlError) -> SqlError {
    if error.sqlstate != SqlState::TRANSACTION_RESOLUTION_UNKNOWN
        || Bug::UnknownLockAsCommit.is_active()
    {
        return error;
    }
    SqlError::new(
        SqlState::CANNOT_CONNECT_NOW,
        "the environment has no reachable leader",
    )
    .with_detail(last_attempt(&error).to_owned())
}

/// Enters locks that the manager has granted.
pub(crate) async fn request_locks(
    attempt: &mut Attempt<'_>,
    request: LockRequest,
) -> Result<LockReply> {
    request_with(attempt, request, None).await
}

/// As [`request_locks`], for rows with SKIP LOCKED for which the manager has not been asked. The leader
/// chooses among them when it takes the locks that an entry names, and no other node accepts the entry.
pub(crate) async fn offer_rows(
    attempt: &mut Attempt<'_>,
    request: LockRequest,
) -> Result<LockReply> {
    request_with(attempt, request, Some(Check::Locks(vec![]))).await
}

async fn request_with(
    attempt: &mut Attempt<'_>,
    request: LockRequest,
    named_locks: Option<Check>,
) -> Result<LockReply> {
    attempt.open_inbox();
    attempt.durable_locks_mut().begin_request(&request);
    let request = vec![CatalogOp::Lock(Box::new(request))];
    let checks = Vec::from_iter(named_locks.into_iter().chain(locks_held(attempt)));
    let ts = match change_locks(attempt, request, checks).await? {
        Outcome::Committed { ts } => ts,
        Outcome::NotLocked(why) => {
            attempt.durable_locks_mut().note_refused();
            return Ok(LockReply::Refused(why));
        }
        other => {
            let state = attempt.adapter.env().storage().view();
            return Err(rejection::rejection(
                attempt.context,
                attempt.txn,
                other,
                &state,
            ));
        }
    };
    attempt.adapter.env().wait_for_time(ts).await?;
    let waits = {
        let view = attempt.adapter.env().storage().view();
        view.locks().is_waiting(&identity(attempt))
    };
    if waits {
        attempt.durable_locks_mut().note_waiting();
        return Ok(LockReply::Waits);
    }
    refresh_own_locks(attempt)?;
    Ok(LockReply::Locked)
}

/// Learns from ENV's state which locks the session has.
fn refresh_own_locks(attempt: &mut Attempt<'_>) -> Result<()> {
    let view = attempt.adapter.env().storage().view();
    let (locks, me) = (view.locks(), identity(attempt));
    let are_kept = attempt
        .durable_locks_mut()
        .follow_log(locks.since(&me), locks.holds_for_transaction(&me));
    are_kept.then_some(()).ok_or_else(lost_locks)
}

/// Waits in the log's own queue. That happens below feature level 3, and if a new leader has
/// granted a lock before it had applied the entry of its holder.
pub async fn wait_in_log(attempt: &mut Attempt<'_>) -> Result<()> {
    let (inbox, me) = (attempt.open_inbox(), identity(attempt));
    let clock = Arc::clone(&attempt.adapter.host().clock);
    let mut late = std::pin::pin!(lock_timeout(attempt.adapter, attempt.context));
    loop {
        let waits = {
            let view = attempt.adapter.env().storage().view();
            view.locks().is_waiting(&me)
        };
        if !waits {
            break;
        }
        tokio::select! {
            biased;
            error = attempt.cancel.ended_early() => return Err(error),
            () = inbox.news() => {}
            error = &mut late => return Err(error),
            () = clock.sleep(CONTACT_EVERY) => {
                if let Some(error) = attempt.adapter.env().cut_off().await {
                    return Err(error);
                }
            }
        }
    }
    refresh_own_locks(attempt)?;
    match attempt.durable_locks().since() {
        Some(_) => Ok(()),
        None => Err(lost_locks()),
    }
}

/// Gives back the locks of a transaction that has ended, and ends requests of statements that have
/// failed.
///
/// # Errors
/// Fatal ones: ENV cannot be told, so only the end of the session ends its locks.
pub async fn settle_locks(attempt: &mut Attempt<'_>) -> Result<()> {
    locks::settle(attempt);
    let owed = attempt
        .durable_locks()
        .owed_releases(attempt.txn.has_ended());
    if !owed.is_empty() {
        Box::pin(release_locks(attempt, &owed)).await?;
    }
    Ok(())
}

/// Releases locks in the log.
///
/// # Errors
/// As [`settle_locks`].
pub(crate) async fn release_locks(attempt: &mut Attempt<'_>, releases: &[Unlock]) -> Result<()> {
    let ops = releases.iter().cloned().map(CatalogOp::Unlock).collect();
    let done = change_locks(attempt, ops, vec![]).await;
    done.map_err(|error| error.into_fatal())?;
    for released in releases {
        attempt.durable_locks_mut().note_released(released);
    }
    Ok(())
}

/// The error for a request that was refused for another reason than that others have the lock.
pub(crate) fn refused(why: NotLocked) -> SqlError {
    match why {
        NotLocked::Deadlock => SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
            .with_detail("The session would wait for others that wait for locks of this session.")
            .with_hint("Take locks in the same order everywhere, and run the transaction again."),
        NotLocked::TooMany => {
            let most = state::state::LOCKS_MAX;
            SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                "the session has too many locks",
            )
            .with_detail(format!("A session may have {most} locks."))
            .with_hint("Lock fewer rows at a time, for example with LIMIT.")
        }
        NotLocked::Taken => SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "could not obtain lock"),
        NotLocked::Changed => SqlError::conflict(),
        NotLocked::Lost => lost_locks(),
    }
}
