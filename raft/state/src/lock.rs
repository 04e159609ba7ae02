//! Locks as sessions ask for them, and notifications: see `docs/internals/design` for what they
//! promise.

pub use catalog::lock_mode::LockMode;
use catalog::lock_mode::RowLockMode;
use repr::{DatabaseId, GlobalId, Row, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

/// The key space in the lock on all rows of a table.
pub const ALL_ROWS: u32 = u32::MAX - 2;

/// What can be locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LockObject {
    /// A number on whose meaning the applications of a database agree.
    Advisory {
        database: DatabaseId,
        key: AdvisoryKey,
    },
    /// The row of a table with this key in a key space. The key is a hash: keys with equal hashes
    /// share a lock.
    Row {
        shard: ShardId,
        space: u32,
        key: u64,
    },
    /// A table. In the log it stands for all rows of a table without a key.
    Table { shard: ShardId },
    /// A sequence. This variant and those below exist only in the lock manager, from feature level
    /// 3 on.
    Sequence { id: GlobalId },
    /// Commits to a table share its gate. A transaction that must not be overtaken again takes it
    /// exclusively for a short time.
    CommitGate { shard: ShardId },
    /// The right to go first among the statements that have conflicted over the same data.
    Turn { hash: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AdvisoryKey {
    One(i64),
    Two(i32, i32),
}

impl LockObject {
    /// The table that the object is or belongs to.
    pub fn shard(&self) -> Option<ShardId> {
        match self {
            LockObject::Row { shard, .. }
            | LockObject::Table { shard }
            | LockObject::CommitGate { shard } => Some(*shard),
            LockObject::Advisory { .. } | LockObject::Sequence { .. } | LockObject::Turn { .. } => {
                None
            }
        }
    }

    /// Whether this is a table or a sequence.
    pub fn is_relation(&self) -> bool {
        matches!(self, LockObject::Table { .. } | LockObject::Sequence { .. })
    }
}

/// A lock in the lock manager of ENV's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lock {
    pub object: LockObject,
    pub mode: LockMode,
}

impl Lock {
    pub fn table(shard: ShardId, mode: LockMode) -> Lock {
        let object = LockObject::Table { shard };
        Lock { object, mode }
    }

    /// The manager's locks that stand for a lock in the log, in the order in which they are taken.
    pub fn of_durable(object: LockObject, mode: RowLockMode) -> Vec<Lock> {
        // Advisory keys, and the rows of a table without a key, are either shared or exclusive.
        let whole = match mode {
            RowLockMode::KeyShare | RowLockMode::Share => LockMode::Share,
            RowLockMode::NoKeyUpdate | RowLockMode::Update => LockMode::Exclusive,
        };
        let (shard, rows) = match object {
            LockObject::Row { shard, .. } => (
                shard,
                Lock {
                    object,
                    mode: mode.lock_mode(),
                },
            ),
            LockObject::Table { shard } => (shard, Lock::all_rows(shard, whole)),
            LockObject::Advisory { .. }
            | LockObject::Sequence { .. }
            | LockObject::CommitGate { .. }
            | LockObject::Turn { .. } => {
                return vec![Lock {
                    object,
                    mode: whole,
                }];
            }
        };
        vec![Lock::table(shard, LockMode::RowShare), rows]
    }

    /// A locking clause locks the rows of a table without a key together. Writers of such a table
    /// take this lock in mode `RowExclusive`.
    pub fn all_rows(shard: ShardId, mode: LockMode) -> Lock {
        Lock {
            object: LockObject::Row {
                shard,
                space: ALL_ROWS,
                key: 0,
            },
            mode,
        }
    }

    /// Whether this is a writer's lock on a relation. Such locks never conflict with each other, so
    /// a gateway may grant them on the manager's behalf.
    pub fn is_delegable(&self) -> bool {
        self.object.is_relation() && LockMode::RowExclusive.covers(self.mode)
    }

    /// Whether the lock may conflict with one that a gateway has granted.
    pub fn needs_recall(&self) -> bool {
        self.object.is_relation() && self.mode.excludes_writers()
    }
}

/// When a lock ends, unless it is given back before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockScope {
    Session,
    Transaction,
}

/// One lock that a session wants.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockTarget {
    pub object: LockObject,
    pub mode: RowLockMode,
    /// For a row with a key: what the session has read. The row is not locked if it has changed
    /// since.
    pub read: Option<ReadRow>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReadRow {
    pub key: Row,
    pub since: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockRequest {
    /// The number by which clients know the session.
    pub pid: i32,
    pub scope: LockScope,
    /// The locks of each choice are taken together.
    pub choices: Vec<Vec<LockTarget>>,
    pub otherwise: IfLocked,
}

/// What happens if some of the choices are not free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IfLocked {
    /// The session waits until all choices are free, and takes no lock before then.
    Wait,
    /// The session gets no locks.
    Refuse,
    /// The session gets the first `wanted` choices that are free, and none if there are fewer than
    /// `enough`.
    Skip { wanted: u64, enough: u64 },
}

/// The locks that a session releases.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Unlock {
    /// All locks of the session's transaction, and a waiting request for such locks.
    Transaction,
    /// Some locks of the session's transaction.
    Some(Vec<LockObject>),
    /// A lock that does not end with the transaction, or the request that waits for it.
    One(LockObject, RowLockMode),
    /// All locks that do not end with the transaction.
    Session,
    /// Only the request that waits.
    Request,
}

/// Why a session did not get locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotLocked {
    /// Other sessions hold the locks.
    Taken,
    /// A row has changed since it was read.
    Changed,
    /// The session would wait for itself.
    Deadlock,
    /// A session can hold [`crate::state::LOCKS_MAX`].
    TooMany,
    /// The session has lost all its locks, because its node did not answer for too long.
    Lost,
}

/// The message of a NOTIFY.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Notification {
    pub database: DatabaseId,
    pub channel: String,
    pub payload: String,
    /// The number by which clients know the sender.
    pub pid: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table in PostgreSQL's documentation of row-level locks.
    #[test]
    fn modes_exclude_each_other_as_in_postgres() {
        let table = RowLockMode::ALL
            .map(|mode| RowLockMode::ALL.map(|other| mode.excludes() & other.bit() != 0));
        let (x, o) = (true, false);
        assert_eq!(
            table,
            [[o, o, o, x], [o, o, x, x], [o, x, x, x], [x, x, x, x]]
        );
    }
}
