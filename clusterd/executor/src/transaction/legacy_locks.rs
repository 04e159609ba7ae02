//! Locks while some node runs a release below feature level 3.
//!
//! The lock manager of level 2 knows four modes, and only rows and tables. It does not follow the
//! log, so writers wait for locking clauses in the log's own queue. Below level 2 there is no
//! manager.

use crate::transaction::claims::locked_by_others;
use crate::transaction::durable_locks::{LockReply, refused, request_locks, wait_in_log};
use crate::transaction::locks::step_aside;
use catalog::lock_mode::RowLockMode;
use repr::error::Result;
use repr::{Diff, Feature, Level, Row, ShardId};
use session::Attempt;
use session::adapter::fair::ContentionKey;
use session::transaction::claims::{Claim, ClaimTarget, Writer};
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::references::Side;
use state::lock::ALL_ROWS;
use state::lock::{IfLocked, Lock, LockMode, LockObject, LockRequest, LockScope, LockTarget};
use std::collections::{BTreeMap, BTreeSet};

/// The key space in the locks of keys that foreign keys refer to.
const REFERENCED_KEYS: u32 = u32::MAX - 1;

/// The nearest locks that the level has, at most one for each object.
pub(super) fn at_level(locks: Vec<Lock>, level: Level) -> Vec<Lock> {
    // The lock on all rows of a table becomes one on the table, which needs no announcement there.
    let all_rows = |lock: &Lock| match lock.object {
        LockObject::Row {
            shard,
            space: ALL_ROWS,
            ..
        } => Some(Lock::table(shard, LockMode::RowShare)),
        _ => None,
    };
    let needless: BTreeSet<Lock> = locks.iter().filter_map(all_rows).collect();
    let mut modes = BTreeMap::new();
    for Lock { object, mode } in locks
        .into_iter()
        .filter(|lock| level.has(Feature::LockManager) && !needless.contains(lock))
        .filter_map(nearest)
    {
        let known = modes.entry(object).or_insert(mode);
        if *known != mode {
            *known = LockMode::Exclusive;
        }
    }
    modes
        .into_iter()
        .map(|(object, mode)| Lock { object, mode })
        .collect()
}

fn nearest(Lock { object, mode }: Lock) -> Option<Lock> {
    let object = match object {
        LockObject::Row {
            shard,
            space: ALL_ROWS,
            ..
        } => LockObject::Table { shard },
        LockObject::Row { .. } | LockObject::Table { .. } => object,
        LockObject::CommitGate { shard } if mode == LockMode::Exclusive => {
            LockObject::Table { shard }
        }
        LockObject::CommitGate { .. }
        | LockObject::Advisory { .. }
        | LockObject::Sequence { .. }
        | LockObject::Turn { .. } => return None,
    };
    let mode = match mode {
        LockMode::AccessShare | LockMode::ShareUpdateExclusive => return None,
        LockMode::RowShare | LockMode::RowExclusive => LockMode::RowExclusive,
        LockMode::Share => LockMode::Share,
        LockMode::StatementUpdate | LockMode::StatementDelete => LockMode::StatementUpdate,
        LockMode::ShareRowExclusive | LockMode::Exclusive | LockMode::AccessExclusive => {
            LockMode::Exclusive
        }
    };
    Some(Lock { object, mode })
}

/// Without a mode for FOR KEY SHARE, the keys of foreign keys have locks of their own. `None` for
/// other claims.
pub(super) fn of_reference(claim: &Claim, writer: Writer) -> Option<[Lock; 2]> {
    let ClaimTarget::Reference {
        side,
        constraint,
        key,
        ..
    } = &claim.target
    else {
        return None;
    };
    let object = LockObject::Row {
        shard: claim.shard,
        space: REFERENCED_KEYS,
        key: key.hash64() ^ constraint.0,
    };
    let mode = match side {
        Side::Referenced => LockMode::Share,
        Side::Removed => writer.mode(true),
    };
    Some([
        Lock::table(claim.shard, LockMode::RowExclusive),
        Lock { object, mode },
    ])
}

/// Waits for sessions that have locked rows which this transaction changes.
pub(super) async fn wait_for_written_rows(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    loop {
        let rows = Vec::from_iter(locked_by_others(attempt).into_iter().map(|(row, _)| row));
        let Some(table) = rows.first().and_then(LockObject::shard) else {
            return Ok(());
        };
        // The other statements of a round must not wait for this one.
        if attempt.txn.current().is_in_round() {
            return Err(Failure::LeavesRound(ContentionKey::table(table)));
        }
        let _running = attempt.mark_running();
        if request_row_locks(attempt, rows).await? == LockReply::Waits {
            step_aside(attempt);
            wait_in_log(attempt).await?;
        }
    }
}

/// Below level 2: makes a statement of a block wait for sessions that have locked rows which it is
/// about to change.
///
/// # Errors
/// After that, the statement runs again, to see what the other sessions have made of the rows.
pub(crate) async fn lock_changed_rows(
    attempt: &mut Attempt<'_>,
    table: ShardId,
    updates: &[(Row, Diff)],
) -> Result<(), Failure> {
    let rows = {
        let view = attempt.adapter.env().storage().view();
        let locked = view.locks_in_the_way(attempt.context.session(), table, false, updates);
        Vec::from_iter(locked.into_keys())
    };
    if rows.is_empty() {
        return Ok(());
    }
    Err(Failure::Locking(
        match request_row_locks(attempt, rows).await? {
            LockReply::Waits => LockRetry::WaitsInLog,
            LockReply::Locked | LockReply::Refused(_) => LockRetry::Missed,
        },
    ))
}

async fn request_row_locks(
    attempt: &mut Attempt<'_>,
    rows: impl IntoIterator<Item = LockObject>,
) -> Result<LockReply> {
    let target = |object| LockTarget {
        object,
        mode: RowLockMode::Update,
        read: None,
    };
    let request = LockRequest {
        pid: attempt.key().pid,
        scope: LockScope::Transaction,
        choices: vec![rows.into_iter().map(target).collect()],
        otherwise: IfLocked::Wait,
    };
    match request_locks(attempt, request).await? {
        LockReply::Refused(why) => Err(refused(why)),
        asked => Ok(asked),
    }
}
