//! Enters the locks on which clients rely in the log, and releases them: advisory locks, and those of locking
//! clauses. The session has waited for them in the lock manager before.
//!
//! Each change of these locks is a log entry, and they end with the session whatever becomes of this node. A
//! commit of a session with such locks is conditional on still having them, and a read checks that in the state
//! that it reads. So no statement takes effect at a time when another session had the lock.

use crate::transaction::commit::next_token;
use crate::transaction::locks::{self, lock_timeout};
use crate::transaction::rejection;
use crate::transaction::scratch::empty_txn;
use node::outcome::last_attempt;
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Session;
use session::adapter::notification_hub::{Inbox, lost_locks};
use state::command::{CatalogOp, Check};
use state::lock::{LockRequest, LockScope, NotLocked, Unlock};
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
pub(crate) fn identity(session: &Session) -> catalog::session::Session {
    catalog::session::Session {
        gateway: session.adapter.gateway,
        number: session.key.number,
    }
}

pub(crate) fn inbox(session: &mut Session) -> Arc<Inbox> {
    let number = session.key.number;
    let inbox = &mut session.inbox;
    Arc::clone(inbox.get_or_insert_with(|| session.adapter.notification_hub.inbox(number)))
}

/// Fails if others may have got this session's locks before the state that a statement reads.
pub fn check_locks(session: &Session, state: &State) -> Result<()> {
    let Some(since) = session.durable_locks.since else {
        return Ok(());
    };
    let held = state.locks().since(&identity(session));
    if state.applied() >= since && held != Some(since) {
        Err(lost_locks())
    } else {
        Ok(())
    }
}

/// The condition for commits of a session with locks.
pub(crate) fn locks_held(session: &Session) -> Option<Check> {
    let since = session.durable_locks.since?;
    Some(Check::LocksHeld {
        session: identity(session),
        since,
    })
}

/// Commits changes of the session's locks.
async fn change_locks(
    session: &mut Session,
    ops: Vec<CatalogOp>,
    checks: Vec<Check>,
) -> Result<Outcome> {
    let txn = Txn {
        token: next_token(session),
        catalog_ops: ops,
        checks,
        ..empty_txn(&session.context)
    };
    // Its outcome is decided by the log, so it cannot be cancelled.
    let committing = session.cancel.commit();
    let outcome = session.adapter.committer.commit(txn).await;
    drop(committing);
    match outcome.map_err(not_a_commit)? {
        Outcome::NotLocked(NotLocked::Lost) | Outcome::TokenExpired => Err(lost_locks()),
        outcome => Ok(outcome),
    }
}

/// An entry about locks has no effect on the client's data, so its unknown outcome is not that of a commit.
/// Locks that it may have taken are released before the next statement.
fn not_a_commit(error: SqlError) -> SqlError {
    if error.sqlstate != SqlState::TRANSACTION_RESOLUTION_UNKNOWN || planted::is("h79") {
        return error;
    }
    SqlError::new(
        SqlState::CANNOT_CONNECT_NOW,
        "the environment has no reachable leader",
    )
    .with_detail(last_attempt(&error).to_owned())
}

pub(crate) async fn request_locks(
    session: &mut Session,
    request: LockRequest,
) -> Result<LockReply> {
    inbox(session);
    match request.scope {
        LockScope::Transaction => session.durable_locks.asked_in_transaction = true,
        LockScope::Session => {
            let target = request.choices.iter().flatten().next();
            session.durable_locks.asked = target.map(|target| (target.object, target.mode));
        }
    }
    let request = vec![CatalogOp::Lock(Box::new(request))];
    let checks = Vec::from_iter(locks_held(session));
    let ts = match change_locks(session, request, checks).await? {
        Outcome::Committed { ts } => ts,
        Outcome::NotLocked(why) => {
            session.durable_locks.asked = None;
            return Ok(LockReply::Refused(why));
        }
        other => {
            let state = session.adapter.env.storage().view();
            return Err(rejection::rejection(
                &session.context,
                &session.txn,
                other,
                &state,
            ));
        }
    };
    session.adapter.env.wait_for_time(ts).await?;
    let waits = {
        let view = session.adapter.env.storage().view();
        view.locks().is_waiting(&identity(session))
    };
    if waits {
        session.durable_locks.waits = true;
        return Ok(LockReply::Waits);
    }
    refresh_own_locks(session)?;
    Ok(LockReply::Locked)
}

/// Learns from ENV's state which locks the session has.
fn refresh_own_locks(session: &mut Session) -> Result<()> {
    let view = session.adapter.env.storage().view();
    let (locks, me) = (view.locks(), identity(session));
    let since = locks.since(&me);
    if since.is_none()
        && session.durable_locks.since.is_some()
        && !session.durable_locks.counts.is_empty()
    {
        return Err(lost_locks());
    }
    session.durable_locks.since = since;
    session.durable_locks.in_transaction = locks.holds_for_transaction(&me);
    Ok(())
}

/// Waits in the log's own queue. That happens below feature level 3, and if a new leader has granted a lock
/// before it had applied the entry of its holder.
pub async fn wait_in_log(session: &mut Session) -> Result<()> {
    let (inbox, me) = (inbox(session), identity(session));
    let clock = Arc::clone(&session.adapter.host.clock);
    let mut late = std::pin::pin!(lock_timeout(&session.adapter, &session.context));
    loop {
        let waits = {
            let view = session.adapter.env.storage().view();
            view.locks().is_waiting(&me)
        };
        if !waits {
            break;
        }
        tokio::select! {
            biased;
            error = session.cancel.ended_early() => return Err(error),
            () = inbox.news() => {}
            error = &mut late => return Err(error),
            () = clock.sleep(CONTACT_EVERY) => {
                if let Some(error) = session.adapter.env.cut_off().await {
                    return Err(error);
                }
            }
        }
    }
    session.durable_locks.waits = false;
    refresh_own_locks(session)?;
    match session.durable_locks.since {
        Some(_) => Ok(()),
        None => Err(lost_locks()),
    }
}

/// Gives back the locks of a transaction that has ended, and ends requests of statements that have
/// failed.
///
/// # Errors
/// Fatal ones: ENV cannot be told, so only the end of the session ends its locks.
pub async fn settle_locks(session: &mut Session) -> Result<()> {
    locks::settle(session);
    let ends = session.durable_locks.asked_in_transaction && session.txn.has_ended();
    let mut back = vec![];
    if session.durable_locks.waits {
        back.push(Unlock::Request);
    }
    if ends {
        back.push(Unlock::Transaction);
    }
    if let Some((object, mode)) = session.durable_locks.asked {
        back.push(Unlock::One(object, mode));
    }
    if back.is_empty() {
        return Ok(());
    }
    let back = back.into_iter().map(CatalogOp::Unlock).collect();
    let done = Box::pin(change_locks(session, back, vec![])).await;
    done.map_err(|error| error.into_fatal())?;
    (session.durable_locks.asked, session.durable_locks.waits) = (None, false);
    if ends {
        session.durable_locks.end_transaction()
    } else {
        session.durable_locks.forget_since()
    }
    Ok(())
}

/// Releases locks that do not end with the transaction.
///
/// # Errors
/// As [`settle_locks`].
pub(crate) async fn release_locks(session: &mut Session, what: Unlock) -> Result<()> {
    let done = change_locks(session, vec![CatalogOp::Unlock(what)], vec![]).await;
    done.map_err(|error| error.into_fatal())?;
    session.durable_locks.forget_since();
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
