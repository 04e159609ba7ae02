//! Locks: requesting them from ENV, waiting, and releasing them.
//!
//! Locks are in ENV's state, so each change of them is a log entry, and they end with the session
//! whatever becomes of this node. A commit of a session with locks is conditional on still having
//! them, and a read checks it in the state that it reads. So no statement takes effect at a time
//! when another session had the lock.
//!
//! A statement that has to wait ends its attempt and gives its snapshot back. It runs again when it
//! has the lock.

use crate::transaction::block::reset_transaction;
use crate::transaction::commit::next_token;
use crate::transaction::refresh::refresh;
use crate::transaction::scratch::empty_txn;
use crate::transaction::{conflict, rejection, write_locks};
use catalog::lock_mode::LockMode;
use node::outcome::unknown_outcome;
use repr::error::Result;
use repr::{Diff, Row, ShardId, SqlError, SqlState};
use session::adapter::fair::Contended;
use session::adapter::notification_hub::{Inbox, lost_locks};
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::{Block, Queued};
use session::{Session, limits};
use state::command::{CatalogOp, Check};
use state::lock::{IfLocked, LockObject, LockRequest, LockScope, LockTarget, NotLocked, Unlock};
use state::{Outcome, State, Txn};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often a session that waits for a lock checks whether its node has lost the majority.
const CONTACT_EVERY: Duration = Duration::from_secs(10);

/// The answer to a request for locks.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LockReply {
    Locked,
    /// See [`wait_for_locks`].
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
    let Some(since) = session.locks.since else {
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
    let since = session.locks.since?;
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
    match outcome? {
        Outcome::NotLocked(NotLocked::Lost) => Err(lost_locks()),
        Outcome::TokenExpired => Err(unknown_outcome().into_fatal()),
        outcome => Ok(outcome),
    }
}

pub(crate) async fn request_locks(
    session: &mut Session,
    request: LockRequest,
) -> Result<LockReply> {
    inbox(session);
    match request.scope {
        LockScope::Transaction => session.locks.asked_in_transaction = true,
        LockScope::Session => {
            let target = request.choices.iter().flatten().next();
            session.locks.asked = target.map(|target| (target.object, target.mode));
        }
    }
    let request = vec![CatalogOp::Lock(Box::new(request))];
    let checks = Vec::from_iter(locks_held(session));
    let ts = match change_locks(session, request, checks).await? {
        Outcome::Committed { ts } => ts,
        Outcome::NotLocked(why) => {
            session.locks.asked = None;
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
        session.locks.waits = true;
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
    if since.is_none() && session.locks.since.is_some() && !session.locks.counts.is_empty() {
        return Err(lost_locks());
    }
    session.locks.since = since;
    session.locks.in_transaction = locks.holds_for_transaction(&me);
    Ok(())
}

/// Resolves when a wait that begins now has lasted for `lock_timeout`.
pub(super) fn lock_timeout(session: &Session) -> impl Future<Output = SqlError> + use<> {
    let clock = Arc::clone(&session.adapter.host.clock);
    let deadline = session
        .context
        .settings
        .lock_timeout()
        .map(|limit| clock.now() + limit);
    async move {
        match deadline {
            Some(deadline) => clock.sleep_until(deadline).await,
            None => std::future::pending().await,
        }
        SqlError::new(
            SqlState::LOCK_NOT_AVAILABLE,
            "canceling statement due to lock timeout",
        )
    }
}

/// Waits until the session has the locks that it has asked for.
pub(crate) async fn wait_for_locks(session: &mut Session) -> Result<()> {
    let (inbox, me) = (inbox(session), identity(session));
    let clock = Arc::clone(&session.adapter.host.clock);
    let mut late = std::pin::pin!(lock_timeout(session));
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
    session.locks.waits = false;
    refresh_own_locks(session)?;
    match session.locks.since {
        Some(_) => Ok(()),
        None => Err(lost_locks()),
    }
}

/// Prepares the next attempt at a statement that did not get its locks.
pub async fn try_again(session: &mut Session, why: LockRetry) -> Result<()> {
    session.numbers.use_again();
    session.locks.use_again();
    if session.txn.block == Block::Auto {
        // The snapshot would keep old rows in memory for as long as the session waits.
        let (effects_done, queued) = (session.txn.effects_done, session.txn.queued);
        reset_transaction(session, Block::Auto);
        (session.txn.effects_done, session.txn.queued) = (effects_done, queued);
    }
    match why {
        LockRetry::Waits => wait_for_locks(session).await?,
        LockRetry::Missed => {
            session.locks.misses += 1;
            // This node may not know yet who has locked the rows.
            session.adapter.read_points.join().await?;
        }
        LockRetry::Blocked => {
            let wanted = std::mem::take(&mut session.write_locks.wanted);
            write_locks::wait(session, wanted).await?;
        }
        LockRetry::Changed(_) | LockRetry::Outdated => {}
    }
    session.cancel.check()?;
    session.write_locks.use_again();
    match (refresh(session), why) {
        (Err(error), LockRetry::Changed(shard)) => {
            Err(conflict::at_statement(session, shard, error))
        }
        // The next attempt finds out whether its rows have changed.
        (_, _) => Ok(()),
    }
}

/// The rows that this transaction changes and others have locked in ENV's state.
pub(super) fn locked_by_others(session: &Session) -> BTreeSet<LockObject> {
    let view = session.adapter.env.storage().view();
    let me = identity(session);
    let locked = session.txn.writes.iter().flat_map(|(shard, writes)| {
        let changes_many = writes.truncate
            || writes.bulk.is_some()
            || writes.loads.iter().any(state::shard::Forest::has_deletions);
        view.locks_in_the_way(&me, *shard, changes_many, &writes.updates)
    });
    locked.collect()
}

/// Waits for sessions that have locked rows which this transaction changes.
pub(crate) async fn wait_for_written_rows(session: &mut Session) -> Result<(), Failure> {
    loop {
        let rows = locked_by_others(session);
        if rows.is_empty() {
            return Ok(());
        }
        // The others in a round must not wait for this one.
        if matches!(session.txn.queued, Queued::InRound { .. }) {
            let table = session.txn.writes.keys().next();
            let of = table.map_or(Contended::CATALOG, |table| Contended::writes(*table));
            return Err(Failure::LeavesRound(of));
        }
        // The end of a pipeline does not run under a guard.
        let _running = (!session.cancel.is_running()).then(|| limits::mark_sending(session));
        if request_row_locks(session, rows).await? == LockReply::Waits {
            // Whoever has the locks may wait for this statement's turn.
            if session.txn.queued != Queued::No {
                return Err(Failure::Unlocked(LockRetry::Waits));
            }
            wait_for_locks(session).await?;
        }
    }
}

/// Waits in a block for sessions that have locked rows which its statement is about to change.
/// For feature levels without write locks.
///
/// # Errors
/// After that, the statement runs again, to see what the others have made of the rows.
pub(crate) async fn lock_changed_rows(
    session: &mut Session,
    table: ShardId,
    updates: &[(Row, Diff)],
) -> Result<(), Failure> {
    let rows = {
        let view = session.adapter.env.storage().view();
        view.locks_in_the_way(&identity(session), table, false, updates)
    };
    if rows.is_empty() {
        return Ok(());
    }
    Err(Failure::Unlocked(
        match request_row_locks(session, rows).await? {
            LockReply::Waits => LockRetry::Waits,
            LockReply::Locked | LockReply::Refused(_) => LockRetry::Missed,
        },
    ))
}

async fn request_row_locks(session: &mut Session, rows: BTreeSet<LockObject>) -> Result<LockReply> {
    let target = |object| LockTarget {
        object,
        mode: LockMode::Update,
        read: None,
    };
    let request = LockRequest {
        pid: session.key.pid,
        scope: LockScope::Transaction,
        choices: vec![rows.into_iter().map(target).collect()],
        otherwise: IfLocked::Wait,
    };
    match request_locks(session, request).await? {
        LockReply::Refused(why) => Err(refused(why)),
        asked => Ok(asked),
    }
}

/// Gives back the locks of a transaction that has ended, and ends requests of statements that have
/// failed.
///
/// # Errors
/// Fatal ones: ENV cannot be told, so only the end of the session ends its locks.
pub async fn settle_locks(session: &mut Session) -> Result<()> {
    write_locks::settle(session);
    let ends = session.locks.asked_in_transaction && session.txn.has_ended();
    let mut back = vec![];
    if session.locks.waits {
        back.push(Unlock::Request);
    }
    if ends {
        back.push(Unlock::Transaction);
    }
    if let Some((object, mode)) = session.locks.asked {
        back.push(Unlock::One(object, mode));
    }
    if back.is_empty() {
        return Ok(());
    }
    let back = back.into_iter().map(CatalogOp::Unlock).collect();
    let done = Box::pin(change_locks(session, back, vec![])).await;
    done.map_err(|error| error.into_fatal())?;
    (session.locks.asked, session.locks.waits) = (None, false);
    if ends {
        session.locks.end_transaction()
    } else {
        session.locks.forget_since()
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
    session.locks.forget_since();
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
