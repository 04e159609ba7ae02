//! Requests to the lock manager, and the one place in which a session waits for it.
//!
//! A statement first tries to get its locks (`lock_or_retry`). If they are not free, its attempt
//! is discarded, it [waits](wait), and it runs again at a later read point.
//!
//! If no leader answers, a statement goes on without its locks. Its commit then finds a leader and
//! is checked, or reports that there is none.

use crate::transaction::conflict::table_name;
use crate::transaction::durable_locks::refused;
use crate::transaction::{legacy_locks, speculation};
use fault_injection::Bug;
use node::env::locks as manager;
use protocol::locks::{AcquireRequest, Acquisition, LockAnswer, LockCommand};
use repr::error::Result;
use repr::{Feature, Level, ShardId, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::transaction::failure::{Failure, LockRetry, WaitManner, WantedLocks};
use state::State;
use state::lock::{Lock, LockMode, LockObject, NotLocked};
use std::sync::Arc;
use std::time::Duration;

/// Number of unanswered requests after which a statement continues without its locks.
const REQUESTS_MAX: usize = 3;
/// A transaction waits this long for a commit gate, and then goes on without it.
const GATE_WAIT_MAX: Duration = Duration::from_secs(1);

/// The feature level in use, which decides the locks that all nodes understand.
pub(crate) fn level(adapter: &Adapter) -> Level {
    adapter.env().storage().view().catalog().level
}

/// Whether DDL takes table locks, and all waits are in the lock manager.
pub fn has_table_locks(adapter: &Adapter) -> bool {
    level(adapter).has(Feature::TableLocks)
}

/// The locks as they are requested: each once, relations first and gates last. All statements use
/// this order, so that two of them do not deadlock.
pub(crate) fn in_order(mut locks: Vec<Lock>, level: Level) -> Vec<Lock> {
    if !level.has(Feature::TableLocks) {
        locks = legacy_locks::at_level(locks, level);
    }
    locks.sort_unstable_by_key(|lock| (!lock.object.is_relation(), *lock));
    locks.dedup_by(|next, kept| {
        if next.object == kept.object && next.mode.covers(kept.mode) {
            kept.mode = next.mode;
        }
        next.object == kept.object && kept.mode.covers(next.mode)
    });
    locks
}

/// The locks that the session still has to ask for, in order.
pub(crate) fn missing(attempt: &mut Attempt<'_>, locks: Vec<Lock>) -> Vec<Lock> {
    let locks = in_order(locks, level(attempt.adapter));
    attempt.held_locks_mut().missing(locks)
}

/// Takes the locks if they are free. Returns whether any of them is new.
///
/// # Errors
/// [`LockRetry::Blocked`]: the statement has to wait for them before its next attempt.
pub(crate) async fn lock_or_retry(
    attempt: &mut Attempt<'_>,
    mut wanted: WantedLocks,
) -> Result<bool, Failure> {
    wanted.locks = missing(attempt, wanted.locks);
    if wanted.locks.is_empty() {
        return Ok(false);
    }
    // A lock that is merely tried would not expire.
    if matches!(wanted.manner, WaitManner::Expiring(_))
        || !take_delegated(attempt, &wanted.locks)
            && try_choices(attempt, std::slice::from_ref(&wanted.locks), 1)
                .await?
                .is_empty()
    {
        return Err(Failure::Locking(LockRetry::Blocked(wanted)));
    }
    Ok(true)
}

/// Takes the locks if this node can grant them on the manager's behalf.
pub(super) fn take_delegated(attempt: &mut Attempt<'_>, locks: &[Lock]) -> bool {
    let (env, me) = (attempt.adapter.env(), *attempt.context.session());
    let is_granted =
        manager::acquire_delegated(env, me, attempt.key().pid, attempt.token_seq(), locks);
    if is_granted {
        note_granted(attempt, locks);
    }
    is_granted
}

/// Locks tables or sequences before a statement uses them. Returns whether any of the locks is new.
///
/// # Errors
/// [`Failure::Locking`]: the statement has to wait, or to be planned for a table's new definition.
pub async fn lock_relations(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    locks: Vec<Lock>,
) -> Result<bool, Failure> {
    let tables: Vec<ShardId> = locks
        .iter()
        .filter_map(|lock| lock.object.shard())
        .collect();
    let is_new = lock_or_retry(attempt, locks.into()).await?;
    if attempt.held_locks().are_newer() {
        check_definitions(point, &attempt.adapter.env().storage().view(), tables)?;
    }
    Ok(is_new)
}

/// Fails if DDL has changed one of the tables between the read point and the lock.
pub fn check_definitions(
    point: &ReadPoint,
    latest: &State,
    tables: impl IntoIterator<Item = ShardId>,
) -> Result<(), Failure> {
    let (then, now) = (point.state.catalog(), latest.catalog());
    let is_changed = |shard: &ShardId| {
        let table = then.items.owner_of(*shard).and_then(|id| then.item(id));
        table.is_some_and(|table| {
            now.item(table.id)
                .is_none_or(|item| item.version != table.version)
        })
    };
    match tables
        .into_iter()
        .find(|shard| then.version != now.version && is_changed(shard))
    {
        Some(shard) => Err(Failure::Locking(LockRetry::Changed(shard))),
        None => Ok(()),
    }
}

/// Takes the first `count` choices of which all locks are free, and returns their positions. The
/// locks of each choice are [in order](in_order).
pub(crate) async fn try_choices(
    attempt: &mut Attempt<'_>,
    choices: &[Vec<Lock>],
    count: usize,
) -> Result<Vec<usize>> {
    let wanted = Acquisition::Try {
        choices: choices.to_vec(),
        count,
    };
    let answer = request(attempt, wanted, Duration::ZERO).await?;
    attempt.held_locks_mut().end_request();
    let Some(LockAnswer::Chosen(mut chosen)) = answer else {
        return Ok((0..choices.len().min(count)).collect());
    };
    chosen.retain(|at| *at < choices.len());
    for at in &chosen {
        note_granted(attempt, &choices[*at]);
    }
    Ok(chosen)
}

/// Waits for locks in the middle of an attempt, for a statement that does not depend on what their
/// holders do.
pub async fn lock_and_wait(attempt: &mut Attempt<'_>, wanted: WantedLocks) -> Result<()> {
    // The statement keeps its turn and its gates unless it really has to wait.
    match lock_or_retry(attempt, wanted).await {
        Err(Failure::Locking(LockRetry::Blocked(wanted))) => wait(attempt, wanted).await,
        locked => locked.map(drop).map_err(Failure::into_error),
    }
}

/// As [`lock_and_wait`], but withdraws the request after `limit`. Returns whether the session has
/// the locks.
pub async fn lock_within(
    attempt: &mut Attempt<'_>,
    wanted: WantedLocks,
    limit: Duration,
) -> Result<bool> {
    let clock = Arc::clone(&attempt.adapter.host().clock);
    tokio::select! {
        biased;
        locked = lock_and_wait(attempt, wanted) => return locked.map(|()| true),
        () = clock.sleep(limit) => {}
    }
    release_unused(attempt);
    Ok(false)
}

/// As [`lock_within`], for locks that the statement can do without: `lock_timeout` and a deadlock only
/// end the wait.
pub(super) async fn try_within(
    attempt: &mut Attempt<'_>,
    wanted: WantedLocks,
    limit: Duration,
) -> Result<bool> {
    let gives_up = [SqlState::LOCK_NOT_AVAILABLE, SqlState::DEADLOCK_DETECTED];
    match lock_within(attempt, wanted, limit).await {
        Err(error) if gives_up.contains(&error.sqlstate) => {
            release_unused(attempt);
            Ok(false)
        }
        locked => locked,
    }
}

/// Keeps other transactions from committing to these tables for a short time, and waits for the
/// commits that are in flight.
pub async fn close_gates(
    attempt: &mut Attempt<'_>,
    tables: impl IntoIterator<Item = ShardId>,
) -> Result<()> {
    // Gates that the session has closed before may have expired.
    step_aside(attempt);
    let gate = |shard| Lock {
        object: LockObject::CommitGate { shard },
        mode: LockMode::Exclusive,
    };
    let within = attempt.adapter.env().with_round_trips(GATE_WAIT_MAX);
    lock_within(
        attempt,
        Vec::from_iter(tables.into_iter().map(gate)).into(),
        within,
    )
    .await
    .map(drop)
}

/// Returns the statement's turn, gates and expiring locks. A holder of the locks that it is about to
/// wait for may need them.
pub fn step_aside(attempt: &mut Attempt<'_>) {
    attempt.held_locks_mut().set_turn(None);
    attempt.held_locks_mut().mark_priority_unused();
    release_unused(attempt);
}

/// Waits until the session has the missing locks. `lock_timeout`, `statement_timeout` and a
/// cancel end the wait.
pub async fn wait(
    attempt: &mut Attempt<'_>,
    WantedLocks { locks, manner }: WantedLocks,
) -> Result<()> {
    if locks.is_empty() {
        return Ok(());
    }
    if speculation::has_deferred_locks(attempt) && !Bug::WaitsBeforeDeferredLocks.is_active() {
        Box::pin(speculation::take_deferred_locks(attempt)).await?;
    }
    step_aside(attempt);
    let _running = attempt.mark_running();
    let is_gate = |lock: &Lock| matches!(lock.object, LockObject::CommitGate { .. });
    // The usual wait at a gate is a part of the commit, which `lock_timeout` does not limit.
    let grace = if locks.iter().all(is_gate) {
        attempt.adapter.env().with_round_trips(2 * GATE_WAIT_MAX)
    } else {
        Duration::ZERO
    };

    let is_escalation = manner == WaitManner::Escalation;
    let wanted = match manner {
        _ if !has_table_locks(attempt.adapter) => Acquisition::Wait(locks.clone()),
        WaitManner::Escalation => Acquisition::Wait(locks.clone()),
        WaitManner::InOrder => Acquisition::Require(locks.clone()),
        WaitManner::Yielding => Acquisition::Yield(locks.clone()),
        WaitManner::Expiring(hold) => Acquisition::Expiring {
            locks: locks.clone(),
            hold_ms: u64::try_from(hold.as_millis()).unwrap_or(u64::MAX),
        },
    };
    let began = attempt.adapter.host().clock.now();
    let answer = request(attempt, wanted, grace).await;
    let waited = attempt.adapter.host().clock.now() - began;
    attempt.running_mut().add_lock_wait(waited);
    match answer? {
        Some(LockAnswer::Granted) => {
            note_granted(attempt, &locks);
            if matches!(manner, WaitManner::Expiring(_)) {
                attempt.held_locks_mut().note_expiring(&locks);
            }
        }
        Some(LockAnswer::Deadlock(object)) => {
            let whole_table = Lock {
                object,
                mode: LockMode::Exclusive,
            };
            if !(is_escalation && object.is_relation() && locks.contains(&whole_table)) {
                return Err(deadlock(attempt.adapter, object));
            }
            // The table's other writers may well have other rows. If not, a commit fails.
            note_granted(attempt, &[whole_table]);
        }
        Some(LockAnswer::Chosen(_) | LockAnswer::Delegated(_) | LockAnswer::Recalled(_)) | None => {
        }
    }
    attempt.held_locks_mut().end_request();
    Ok(())
}

pub(crate) fn note_granted(attempt: &mut Attempt<'_>, locks: &[Lock]) {
    let savepoints = attempt.txn.savepoints().count();
    attempt.held_locks_mut().add(locks, savepoints);
}

fn deadlock(adapter: &Adapter, object: LockObject) -> SqlError {
    let (state, mut error) = (adapter.env().storage().view(), refused(NotLocked::Deadlock));
    let what = if object.is_relation() {
        "table"
    } else {
        "rows of table"
    };
    error.context = object
        .shard()
        .map(|shard| format!("while locking {what} \"{}\"", table_name(&state, shard)));
    error
}

/// Returns the manager's answer, or `None` if there is no manager. `lock_timeout` ends no wait that is
/// shorter than `grace`.
async fn request(
    attempt: &mut Attempt<'_>,
    wanted: Acquisition,
    grace: Duration,
) -> Result<Option<LockAnswer>> {
    if !level(attempt.adapter).has(Feature::LockManager) {
        return Ok(None);
    }
    let limit = attempt.context.settings.lock_timeout();
    let timeout = timeout_after(attempt.adapter, limit.map(|limit| limit.max(grace)));
    let cancel = Arc::clone(attempt.cancel);
    let ask = async {
        for _ in 0..REQUESTS_MAX {
            let request = AcquireRequest {
                id: attempt.held_locks_mut().begin_request(wanted.locks()),
                pid: attempt.key().pid,
                token_seq: attempt.token_seq(),
                wanted: wanted.clone(),
            };
            if let Some(answer) =
                manager::acquire(attempt.adapter.env(), *attempt.context.session(), request).await
            {
                return Some(answer);
            }
            // This waits for the next leader.
            attempt.adapter.read_points().join().await.ok()?;
        }
        None
    };
    tokio::select! {
        biased;
        answer = ask => Ok(answer),
        error = cancel.ended_early() => Err(error),
        error = timeout => Err(error),
    }
}

/// Resolves when a wait that begins now has lasted for `lock_timeout`.
pub fn lock_timeout(
    adapter: &Adapter,
    context: &Context,
) -> impl Future<Output = SqlError> + use<> {
    timeout_after(adapter, context.settings.lock_timeout())
}

fn timeout_after(
    adapter: &Adapter,
    limit: Option<Duration>,
) -> impl Future<Output = SqlError> + use<> {
    let deadline = limit.map(|limit| {
        (
            Arc::clone(&adapter.host().clock),
            adapter.host().clock.now() + limit,
        )
    });
    async move {
        match deadline {
            Some((clock, deadline)) => clock.sleep_until(deadline).await,
            None => std::future::pending().await,
        }
        SqlError::new(
            SqlState::LOCK_NOT_AVAILABLE,
            "canceling statement due to lock timeout",
        )
    }
}

/// Releases the locks that only discarded attempts needed, and withdraws a request that has no
/// answer.
pub fn release_unused(attempt: &mut Attempt<'_>) {
    let Some(unused) = attempt.held_locks_mut().take_unused() else {
        return;
    };
    let command = if has_table_locks(attempt.adapter) {
        LockCommand::ReleaseModes(unused)
    } else {
        let objects = unused.into_iter().map(|lock| lock.object);
        LockCommand::Release(
            objects
                .filter(|object| !attempt.held_locks().is_locked(object))
                .collect(),
        )
    };
    manager::release(attempt.adapter.env(), *attempt.context.session(), command);
}

/// Releases locks at once. Unlike [`release_unused`], this keeps those that the attempt may still
/// need.
pub(crate) fn release(attempt: &mut Attempt<'_>, locks: &[Lock]) {
    let held = attempt.held_locks_mut().remove(locks.iter().copied());
    if !held.is_empty() {
        manager::release(
            attempt.adapter.env(),
            *attempt.context.session(),
            LockCommand::ReleaseModes(held),
        );
    }
}

/// ROLLBACK TO the savepoint with this number. Locks that are in the log remain.
pub fn roll_back(attempt: &mut Attempt<'_>, savepoint: u64) {
    attempt.held_locks_mut().roll_back(savepoint);
    release_unused(attempt);
}

/// Called between statements.
pub fn settle(attempt: &mut Attempt<'_>) {
    if attempt.txn.has_ended() {
        return attempt.release_locks();
    }
    // The next statement undoes at least this much.
    if let Some(savepoint) = attempt
        .txn
        .savepoints()
        .newest()
        .filter(|_| attempt.txn.status().has_failed())
    {
        attempt.held_locks_mut().roll_back(savepoint);
    }
    step_aside(attempt);
}
