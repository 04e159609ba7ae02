//! Makes the writers of a row wait for each other.
//!
//! A statement of a block runs first, and notes what it writes as claims. Then it asks for all their
//! locks at once ([`lock_statement`]). If they are free and the rows are still those that it has
//! read, it is done. Otherwise it is taken back, waits, and runs again at a later read point.
//!
//! A single statement sends its locks with its commit, and waits only if that is refused
//! ([`lock_commit`]). Plain INSERTs of a serializable block read nothing, so they are locked only by
//! its commit, too.

use crate::transaction::conflict::table_name;
use crate::transaction::locks::{lock_timeout, refused};
use catalog::Item;
use node::env::write_locks::{self as leader, SINCE};
use protocol::write_locks::{AcquireRequest, Acquisition, LockAnswer, LockCommand};
use repr::error::Result;
use repr::{Diff, Row, ShardId};
use session::adapter::read_point::ReadPoint;
use session::transaction::claims::{Claim, ClaimTarget, is_reference};
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::undo::keep_statement;
use session::transaction::{Block, Queued, Transaction};
use session::{Session, limits};
use state::command::CatalogOp;
use state::lock::{LockObject, NotLocked, WriteLock, WriteMode};
use state::{Shard, State};

/// A transaction that would have more locks on rows locks their table instead.
const LOCKS_MAX: usize = 100_000;
/// Beyond so many locks, inserted rows get none: loads into one table must not exclude each other.
const INSERT_LOCKS_MAX: usize = 1_000;
/// After so many requests without an answer, a statement goes on without its locks.
const ATTEMPTS_MAX: usize = 3;

/// How a table is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// New rows that the statement does not read afterwards.
    Insert,
    Change,
    /// The table is truncated first.
    Replace,
}

/// Notes the locks that changes of a table need.
pub(crate) fn claim(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    updates: &[(Row, Diff)],
    kind: WriteKind,
) {
    let Some(table) = shared_table(&session.txn, point, item) else {
        return;
    };
    let own = updates.len() * table.key_spaces().len().max(1);
    let unlocked = session.txn.claim_count() + own;
    let is_full = session.write_locks.count() + unlocked > LOCKS_MAX;
    let claims = &mut session.txn.claims;
    let target = match kind {
        WriteKind::Insert if is_full || unlocked > INSERT_LOCKS_MAX => ClaimTarget::NewRows,
        WriteKind::Change if is_full => ClaimTarget::Table,
        WriteKind::Replace => ClaimTarget::Table,
        WriteKind::Insert | WriteKind::Change => return Claim::of_updates(table, updates, claims),
    };
    claims.push(Claim {
        shard: table.id(),
        target,
    });
}

/// The same for a load.
pub(super) fn claim_many(session: &mut Session, point: &ReadPoint, item: &Item, deletes: bool) {
    let target = if deletes {
        ClaimTarget::Table
    } else {
        ClaimTarget::NewRows
    };
    let claim = shared_table(&session.txn, point, item).map(|table| Claim {
        shard: table.id(),
        target,
    });
    session.txn.claims.extend(claim);
}

/// The table, if other transactions can write the same rows.
fn shared_table<'a>(txn: &Transaction, point: &'a ReadPoint, item: &Item) -> Option<&'a Shard> {
    let is_temporary = point.state.catalog().temporary_schema_of(item).is_some();
    let table = txn.committed_shard(point, item.shard()?)?;
    (!is_temporary).then_some(&**table)
}

/// Whether all nodes know write locks.
pub(crate) fn are_supported(txn: &Transaction) -> bool {
    (txn.read_point.as_ref()).is_some_and(|point| point.state.catalog().level >= SINCE)
}

/// Locks what the running statement has written.
///
/// # Errors
/// [`Failure::Unlocked`]: the statement has to be taken back, and run again.
pub async fn lock_statement(session: &mut Session, point: &ReadPoint) -> Result<(), Failure> {
    let locks = locks_of(&session.txn.claims, WriteMode::Exclusive);
    lock_or_retry(session, locks).await?;
    let (txn, latest) = (&mut session.txn, session.adapter.env.storage().view());
    if latest.last_ts() > point.ts {
        if session.write_locks.are_newer {
            check_current(&txn.claims, point, &latest)?;
        }
        // Only once: without locks, these rows may change again and again.
        if !session.write_locks.is_rerun
            && txn
                .reads
                .checks(point)
                .any(|check| latest.check(&check).is_err())
        {
            return Err(Failure::Unlocked(LockRetry::Outdated));
        }
    }
    txn.claims.clear();
    release_unused(session);
    Ok(())
}

/// Locks a whole table before a change that cannot be taken back. The change names rows by their
/// positions or not at all, so its commit depends on the whole table.
pub(crate) async fn lock_table(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    shard: ShardId,
) -> Result<(), Failure> {
    session.txn.reads.shards.insert(shard);
    claim(session, point, item, &[], WriteKind::Replace);
    if session.txn.undo.is_some() {
        lock_statement(session, point).await?;
        keep_statement(&mut session.txn);
    }
    Ok(())
}

/// Waits for the tables' writers, and excludes new ones.
pub async fn exclude_writers(
    session: &mut Session,
    point: &ReadPoint,
    tables: &[ShardId],
    nowait: bool,
) -> Result<(), Failure> {
    let committed = tables
        .iter()
        .filter(|shard| point.state.shard(**shard).is_some());
    let claims: Vec<_> = committed
        .map(|&shard| Claim {
            shard,
            target: ClaimTarget::Table,
        })
        .collect();
    session.write_locks.needs_table = true;
    let locked = lock_or_retry(session, locks_of(&claims, WriteMode::Exclusive)).await;
    if nowait && locked.is_err() {
        session.write_locks.wanted.clear();
        return Err(refused(NotLocked::Taken).into());
    }
    locked?;
    check_current(&claims, point, &session.adapter.env.storage().view())
}

fn check_current(claims: &[Claim], point: &ReadPoint, latest: &State) -> Result<(), Failure> {
    let changed = claims.iter().find(|claim| !claim.is_current(point, latest));
    changed.map_or(Ok(()), |claim| {
        Err(Failure::Unlocked(LockRetry::Changed(claim.shard)))
    })
}

/// Locks what the transaction has written and not locked so far. With `may_defer`, it may return the
/// locks instead, to be sent with the commit.
pub async fn lock_commit(
    session: &mut Session,
    may_defer: bool,
) -> Result<Vec<WriteLock>, Failure> {
    let txn = &mut session.txn;
    let claims = std::mem::take(&mut txn.claims);
    // DDL waits for no writer. Those that it affects fail the checks of their commits.
    if claims.is_empty()
        || !are_supported(txn)
        || txn.catalog_ops.iter().any(CatalogOp::changes_catalog)
    {
        return Ok(vec![]);
    }
    let mode = if txn.block == Block::Auto {
        WriteMode::Autocommit
    } else {
        WriteMode::Exclusive
    };
    let locks = locks_of(&claims, mode);
    if may_defer && txn.is_retried {
        return Ok(locks);
    }
    if txn.queued != Queued::No {
        // The holders may wait for this statement's turn, so it has to give that up first.
        lock_or_retry(session, locks).await?;
    } else if !has_all(session, &locks) {
        // The end of a pipeline does not run under a guard.
        let _running = (!session.cancel.is_running()).then(|| limits::mark_sending(session));
        Box::pin(wait(session, locks)).await?;
    }
    Ok(vec![])
}

fn locks_of(claims: &[Claim], changes: WriteMode) -> Vec<WriteLock> {
    in_order(
        claims
            .iter()
            .flat_map(|claim| claim.locks(changes))
            .collect(),
    )
}

/// Each lock once, tables before rows. All statements use this order, so that two of them do not
/// deadlock.
pub(crate) fn in_order(mut locks: Vec<WriteLock>) -> Vec<WriteLock> {
    locks.sort_unstable_by_key(|lock| (matches!(lock.object, LockObject::Row { .. }), lock.object));
    locks.dedup_by(|next, kept| {
        let is_same = next.object == kept.object;
        if is_same {
            kept.mode = kept.mode.join(next.mode);
        }
        is_same
    });
    locks
}

fn has_all(session: &mut Session, locks: &[WriteLock]) -> bool {
    let own = &mut session.write_locks;
    locks.iter().filter(|lock| own.needs(lock)).count() == locks.len()
}

/// Takes the locks if they are free. Otherwise the statement waits for them before its next attempt.
pub(crate) async fn lock_or_retry(
    session: &mut Session,
    locks: Vec<WriteLock>,
) -> Result<(), Failure> {
    if has_all(session, &locks)
        || !try_lock(session, std::slice::from_ref(&locks), 1)
            .await
            .is_empty()
    {
        return Ok(());
    }
    Err(blocked(session, locks))
}

pub(super) fn blocked(session: &mut Session, locks: Vec<WriteLock>) -> Failure {
    has_all(session, &locks);
    session.write_locks.wanted = locks;
    Failure::Unlocked(LockRetry::Blocked)
}

/// Takes the first `count` choices that are free, and returns their positions.
pub(crate) async fn try_lock(
    session: &mut Session,
    choices: &[Vec<WriteLock>],
    count: usize,
) -> Vec<usize> {
    let wanted = || Acquisition::Try {
        choices: choices.to_vec(),
        count,
    };
    if are_supported(&session.txn)
        && let Some(LockAnswer::Chosen(mut chosen)) = request(session, wanted).await
    {
        chosen.retain(|at| *at < choices.len());
        chosen.iter().for_each(|at| {
            session
                .write_locks
                .add(&choices[*at], session.txn.savepoints.count())
        });
        return chosen;
    }
    (0..choices.len().min(count)).collect()
}

/// Waits until the session has the locks.
pub(super) async fn wait(session: &mut Session, locks: Vec<WriteLock>) -> Result<()> {
    release_unused(session);
    let (cancel, timeout) = (session.cancel.clone(), lock_timeout(session));
    session.write_locks.begin_request(&locks);
    let answer = tokio::select! {
        biased;
        answer = request(session, || Acquisition::Wait(locks.clone())) => answer,
        error = cancel.ended_early() => return Err(error),
        error = timeout => return Err(error),
    };

    let exclusive = |object| WriteLock {
        object,
        mode: WriteMode::Exclusive,
    };
    match answer {
        // The table's other writers may well have other rows. If not, a commit fails.
        Some(LockAnswer::Deadlock(object @ LockObject::Rows { .. }))
            if !session.write_locks.needs_table && locks.contains(&exclusive(object)) =>
        {
            session
                .write_locks
                .add(&[exclusive(object)], session.txn.savepoints.count());
        }
        Some(LockAnswer::Deadlock(object)) => {
            let state = session.adapter.env.storage().view();
            let table = object.shard().map_or("", |shard| table_name(&state, shard));
            let mut error = refused(NotLocked::Deadlock);
            error.context = Some(format!("while locking rows of table \"{table}\""));
            return Err(error);
        }
        Some(LockAnswer::Granted) => session
            .write_locks
            .add(&locks, session.txn.savepoints.count()),
        Some(LockAnswer::Chosen(_)) | None => {}
    }
    session.write_locks.unanswered = None;
    Ok(())
}

/// `None` if no leader answers. The commit then finds one, or reports that there is none.
async fn request(session: &mut Session, wanted: impl Fn() -> Acquisition) -> Option<LockAnswer> {
    session.write_locks.asked = true;
    for _ in 0..ATTEMPTS_MAX {
        session.write_locks.request += 1;
        let request = AcquireRequest {
            id: session.write_locks.request,
            pid: session.key.pid,
            token_seq: session.token_seq,
            wanted: wanted(),
        };
        let answer = leader::acquire(&session.adapter.env, *session.context.session(), request);
        if let Some(answer) = answer.await {
            return Some(answer);
        }
        // This waits for the next leader.
        session.adapter.read_points.join().await.ok()?;
    }
    None
}

/// Gives back what only earlier attempts at the statement needed, and withdraws the request of a
/// statement that has ended.
pub(crate) fn release_unused(session: &mut Session) {
    let mut unused = session.write_locks.take_unused();
    let unanswered = session.write_locks.unanswered.take();
    if unanswered.is_some() || !unused.is_empty() {
        unused.extend(unanswered.into_iter().flatten());
        let me = *session.context.session();
        leader::release(&session.adapter.env, me, LockCommand::Release(unused));
    }
}

/// ROLLBACK TO the savepoint with this number. Rows that FOR UPDATE has locked stay locked in ENV's
/// state, and so keep their write locks.
pub(super) fn roll_back(session: &mut Session, savepoint: u64) {
    let (state, me) = (
        session.adapter.env.storage().view(),
        session.context.session(),
    );
    // The commit still checks the keys of undone references, and must not fail.
    let keeps = |object: &LockObject| {
        state.locks().covers(me, object) || session.txn.read_committed && is_reference(object)
    };
    session.write_locks.roll_back(savepoint, keeps);
    release_unused(session);
}

/// Called between statements.
pub fn settle(session: &mut Session) {
    if session.txn.has_ended() {
        session.release_write_locks();
    } else if session.txn.failed
        && let Some(savepoint) = session.txn.savepoints.newest()
    {
        // Whatever comes next undoes at least this much.
        roll_back(session, savepoint);
    } else {
        release_unused(session);
    }
}
