//! Locks as sessions ask for them, and notifications: see `docs/internals/design` for what they
//! promise.

use catalog::lock_mode::LockMode;
use repr::{DatabaseId, Row, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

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
    /// All rows of a table, because it has no key.
    Rows { shard: ShardId },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AdvisoryKey {
    One(i64),
    Two(i32, i32),
}

impl LockObject {
    /// The table of a row.
    pub fn shard(&self) -> Option<ShardId> {
        match self {
            LockObject::Row { shard, .. } | LockObject::Rows { shard } => Some(*shard),
            LockObject::Advisory { .. } => None,
        }
    }
}

/// A lock that orders the writers of a row or a table. It exists only in the memory of ENV's
/// leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteLock {
    pub object: LockObject,
    pub mode: WriteMode,
}

/// Sessions can hold a [`WriteLock`] together if they all have the same mode, and that is not
/// `Exclusive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteMode {
    /// On a table: the session writes or locks some of its rows.
    Intent,
    /// The session relies on the row: FOR SHARE, or a foreign key.
    Share,
    /// A single statement changes the row. Those need not exclude each other: after a conflict they
    /// run again, and then share a commit.
    Autocommit,
    Exclusive,
}

impl WriteMode {
    /// The weakest mode that includes both.
    pub fn join(self, other: WriteMode) -> WriteMode {
        if self == other {
            self
        } else {
            WriteMode::Exclusive
        }
    }

    pub fn includes(self, other: WriteMode) -> bool {
        self.join(other) == self
    }

    pub fn is_compatible(self, other: WriteMode) -> bool {
        self.join(other) != WriteMode::Exclusive
    }
}

impl WriteLock {
    pub fn intent(shard: ShardId) -> WriteLock {
        WriteLock {
            object: LockObject::Rows { shard },
            mode: WriteMode::Intent,
        }
    }

    /// The locks that go with one of FOR UPDATE and its like, in the order in which they are taken.
    pub fn of_row_lock(object: LockObject, mode: LockMode) -> Vec<WriteLock> {
        let mode = match mode {
            // It must not exclude FOR NO KEY UPDATE. Writers wait for it when they commit.
            LockMode::KeyShare => return vec![],
            LockMode::Share => WriteMode::Share,
            LockMode::NoKeyUpdate | LockMode::Update => WriteMode::Exclusive,
        };
        match object {
            LockObject::Row { shard, .. } => {
                vec![WriteLock::intent(shard), WriteLock { object, mode }]
            }
            LockObject::Rows { .. } => vec![WriteLock { object, mode }],
            LockObject::Advisory { .. } => vec![],
        }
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
    pub mode: LockMode,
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
    /// The session waits until it can have all of them. It holds none of them before.
    Wait,
    /// It gets none.
    Refuse,
    /// It gets the first `wanted` that are free, and none if there are fewer than `enough`.
    Skip { wanted: u64, enough: u64 },
}

/// What a session gives back.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Unlock {
    /// All locks of its transaction, and the request that waits for some.
    Transaction,
    /// Some locks of its transaction.
    Some(Vec<LockObject>),
    /// A lock that does not end with the transaction, or the request that waits for it.
    One(LockObject, LockMode),
    /// All locks that do not end with the transaction.
    Session,
    /// Only the request that waits.
    Request,
}

/// Why a session did not get locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotLocked {
    /// Other sessions have them.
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
        let table =
            LockMode::ALL.map(|mode| LockMode::ALL.map(|other| mode.excludes() & other.bit() != 0));
        let (x, o) = (true, false);
        assert_eq!(
            table,
            [[o, o, o, x], [o, o, x, x], [o, x, x, x], [x, x, x, x]]
        );
    }
}
