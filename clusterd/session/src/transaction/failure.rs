//! Why one attempt at a statement ended, and whether another one may help.

use crate::adapter::fair::ContentionKey;
use repr::error::Cause;
use repr::{ShardId, SqlError};
use state::lock::Lock;
use std::time::Duration;

/// Why one attempt at a statement ended.
#[derive(Debug)]
pub enum Failure {
    Sql(SqlError),
    /// The commit was sent, and this is its result or says that the result is unknown. Retrying
    /// could execute the statement twice.
    Final(SqlError),
    /// S rejected the transaction for a reason other than its reads. Nothing was changed.
    Rejected(SqlError),
    /// S rejected the transaction because a check failed. Nothing was changed.
    Conflict(ReadConflict),
    /// Other statements are queued to change the same data. Nothing was sent.
    Queued(ContentionKey),
    /// A statement that shared the transaction was rejected: this one must be retried in a
    /// transaction of its own.
    LeavesRound(ContentionKey),
    /// S rejected the transaction because an object was changed or dropped since planning.
    CatalogMoved,
    /// The history that the read point needs has been compacted.
    SnapshotTooOld(SqlError),
    /// An object that the plan reads was dropped or replaced, and the CLUSTER applied that before
    /// this node.
    PlanOutdated(SqlError),
    /// The statement had no read point, relied on its commit to check what it read, and then wrote
    /// nothing.
    Unconfirmed,
    /// The statement did not get its locks. Nothing was sent.
    Locking(LockRetry),
}

/// Data that a transaction has read and another one has changed.
#[derive(Clone, Copy, Debug)]
pub struct ReadConflict {
    pub of: ContentionKey,
    pub table: Option<ShardId>,
}

impl ReadConflict {
    /// A conflict with a change of the catalog.
    pub const CATALOG: ReadConflict = ReadConflict {
        of: ContentionKey::CATALOG,
        table: None,
    };
}

impl<E: Into<SqlError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Failure::Sql(error.into())
    }
}

impl Failure {
    /// The error, if it is more than a conflict.
    pub fn error(&self) -> Option<&SqlError> {
        match self {
            Failure::Sql(error)
            | Failure::Final(error)
            | Failure::Rejected(error)
            | Failure::SnapshotTooOld(error)
            | Failure::PlanOutdated(error) => Some(error),
            Failure::Conflict(_)
            | Failure::Queued(_)
            | Failure::LeavesRound(_)
            | Failure::CatalogMoved
            | Failure::Unconfirmed
            | Failure::Locking(_) => None,
        }
    }

    pub fn into_error(self) -> SqlError {
        match self {
            Failure::Sql(error)
            | Failure::Final(error)
            | Failure::Rejected(error)
            | Failure::SnapshotTooOld(error)
            | Failure::PlanOutdated(error) => error,
            Failure::Conflict(lost) if lost.of != ContentionKey::CATALOG => match lost.table {
                Some(table) => SqlError::conflict().with_cause(Cause::Conflict(table)),
                None => SqlError::conflict(),
            },
            Failure::Queued(_)
            | Failure::LeavesRound(_)
            | Failure::Unconfirmed
            | Failure::Locking(_) => SqlError::conflict(),
            Failure::Conflict(_) | Failure::CatalogMoved => SqlError::conflict()
                .with_detail("An object was changed or dropped by another transaction."),
        }
    }
}

/// Why a statement that takes locks has to run again.
#[derive(Debug)]
pub enum LockRetry {
    /// Other sessions hold locks that the statement needs.
    Blocked(WantedLocks),
    /// The statement waits in the log's own queue.
    WaitsInLog,
    /// This table has changed between the read and the lock. The statement fails if its block
    /// cannot move to a later read point.
    Changed(ShardId),
    /// Other rows that the statement has read have changed, so its commit would fail.
    Outdated,
    /// Too many of the rows that the statement has looked at were locked.
    Missed,
}

/// Locks that a statement has to wait for.
#[derive(Debug)]
pub struct WantedLocks {
    pub locks: Vec<Lock>,
    pub manner: WaitManner,
}

/// How a statement waits for its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitManner {
    InOrder,
    /// The exclusive table locks only stand for many rows. The statement goes on without such a
    /// lock rather than fail with a deadlock.
    Escalation,
    /// Later requests pass this one.
    Yielding,
    /// The locks end after this time. The statement goes on without them after a deadlock.
    Expiring(Duration),
}

impl From<Vec<Lock>> for WantedLocks {
    fn from(locks: Vec<Lock>) -> WantedLocks {
        WantedLocks {
            locks,
            manner: WaitManner::InOrder,
        }
    }
}
