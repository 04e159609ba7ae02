//! Functions of advisory locks.
//!
//! A function may have to wait, and then its statement runs again. So each answer is kept until the
//! statement ends.

use crate::notify::own_database;
use crate::transaction::durable_locks::{
    LockReply, identity, refused, release_locks, request_locks,
};
use crate::transaction::locks::{self, lock_or_retry};
use catalog::lock_mode::RowLockMode;
use plan::scalar::sequence_calls::{LockAction, LockCall, LockFunction, SequenceCall};
use repr::{Notice, SqlError, SqlState};
use session::Attempt;
use session::transaction::failure::{Failure, LockRetry};
use state::lock::Lock;
use state::lock::{
    AdvisoryKey, IfLocked, LockObject, LockRequest, LockScope, LockTarget, NotLocked, Unlock,
};

/// Answers a call of `pg_advisory_lock` or one of its relatives.
pub(crate) async fn advisory_lock(
    attempt: &mut Attempt<'_>,
    call: LockCall,
) -> Result<Option<i64>, Failure> {
    attempt
        .context
        .settings
        .check_no_jwt("use advisory locks")?;
    let whole = SequenceCall::Lock(call);
    if let Some(answer) = attempt.durable_locks_mut().answered(&whole) {
        return Ok(answer);
    }
    let LockFunction {
        action,
        shared: _,
        of_transaction,
    } = call.function;
    let object = advisory_object(attempt, call.key)?;
    let mode = mode_of(call.function);
    let done = match (action, of_transaction) {
        (LockAction::Unlock, _) => unlock(attempt, object, mode).await?,
        (_, true) => lock_one(attempt, object, mode, LockScope::Transaction, action).await?,
        (_, false) => lock_for_session(attempt, object, mode, action).await?,
    };
    let answer = Some(i64::from(done));
    attempt.durable_locks_mut().remember(whole, answer);
    Ok(answer)
}

/// Releases the locks that earlier attempts at the statement took for rows that the last attempt
/// did not have.
pub async fn release_unused_locks(attempt: &mut Attempt<'_>) -> Result<(), SqlError> {
    for (call, answer) in attempt.durable_locks_mut().take_void() {
        let SequenceCall::Lock(LockCall { function, key }) = call else {
            continue;
        };
        // Transaction-level locks are released when the transaction ends.
        let has_lock = function.action != LockAction::Unlock && answer == Some(1);
        if has_lock && !function.of_transaction {
            let object = advisory_object(attempt, key)?;
            unlock(attempt, object, mode_of(function)).await?;
        }
    }
    Ok(())
}

fn advisory_object(attempt: &Attempt<'_>, key: (i64, Option<i32>)) -> Result<LockObject, SqlError> {
    let key = match key {
        (key, None) => AdvisoryKey::One(key),
        // In the two-key form, `first` was an int4.
        (first, Some(second)) => AdvisoryKey::Two(first as i32, second),
    };
    Ok(LockObject::Advisory {
        database: own_database(attempt)?,
        key,
    })
}

/// A session may take a lock several times, and has to give it back as often.
async fn lock_for_session(
    attempt: &mut Attempt<'_>,
    object: LockObject,
    mode: RowLockMode,
    action: LockAction,
) -> Result<bool, Failure> {
    let is_new = !attempt
        .durable_locks()
        .session_locks()
        .contains_key(&(object, mode));
    let scope = LockScope::Session;
    if is_new && !lock_one(attempt, object, mode, scope, action).await? {
        return Ok(false);
    }
    attempt.durable_locks_mut().add_session_lock((object, mode));
    Ok(true)
}

/// Takes a lock unless the session has it: it may have waited for it before.
async fn lock_one(
    attempt: &mut Attempt<'_>,
    object: LockObject,
    mode: RowLockMode,
    scope: LockScope,
    action: LockAction,
) -> Result<bool, Failure> {
    let is_held = {
        let view = attempt.adapter.env().storage().view();
        let asked = scope == LockScope::Transaction
            || attempt.durable_locks().has_asked_for((object, mode));
        asked && view.locks().holds(&identity(attempt), &object, mode, scope)
    };
    if is_held {
        attempt.durable_locks_mut().note_granted();
        return Ok(true);
    }
    let target = LockTarget {
        object,
        mode,
        read: None,
    };
    // A queue may have many jobs that others have locked. Asking for each would be a write.
    if action == LockAction::TryLock && attempt.running().knows_locks() {
        let view = attempt.adapter.env().storage().view();
        if !view.locks().free_for(&identity(attempt))(&target) {
            return Ok(false);
        }
    }
    let granted = Lock::of_durable(object, mode);
    match lock_or_retry(attempt, granted.clone().into()).await {
        Err(Failure::Locking(_)) if action == LockAction::TryLock => return Ok(false),
        locked => locked?,
    };
    let request = LockRequest {
        pid: attempt.key().pid,
        scope,
        choices: vec![vec![target]],
        otherwise: match action {
            LockAction::TryLock => IfLocked::Refuse,
            LockAction::Lock | LockAction::Unlock => IfLocked::Wait,
        },
    };
    let reply = request_locks(attempt, request).await;
    // From now on the manager follows the log.
    locks::release(attempt, &granted);
    match reply? {
        LockReply::Locked => {
            attempt.durable_locks_mut().note_granted();
            Ok(true)
        }
        LockReply::Waits => Err(Failure::Locking(LockRetry::WaitsInLog)),
        LockReply::Refused(NotLocked::Taken) => Ok(false),
        LockReply::Refused(why) => Err(refused(why).into()),
    }
}

async fn unlock(
    attempt: &mut Attempt<'_>,
    object: LockObject,
    mode: RowLockMode,
) -> Result<bool, SqlError> {
    let Some(left) = attempt
        .durable_locks_mut()
        .remove_session_lock((object, mode))
    else {
        let name = match mode {
            RowLockMode::Share => "ShareLock",
            _ => "ExclusiveLock",
        };
        let message = format!("you don't own a lock of type {name}");
        attempt
            .messages
            .notice(Notice::warning(SqlState::WARNING, message));
        return Ok(false);
    };
    if left == 0 {
        release_locks(attempt, &[Unlock::One(object, mode)]).await?;
    }
    Ok(true)
}

/// `pg_advisory_unlock_all()`
pub async fn unlock_all(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    if attempt.durable_locks_mut().clear_session_locks() {
        release_locks(attempt, &[Unlock::Session]).await?;
    }
    Ok(())
}

fn mode_of(function: LockFunction) -> RowLockMode {
    if function.shared {
        RowLockMode::Share
    } else {
        RowLockMode::Update
    }
}
