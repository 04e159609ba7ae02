//! What a transaction's writes need write locks for.

use crate::adapter::read_point::ReadPoint;
use crate::transaction::references::Side;
use repr::{Diff, GlobalId, Row, ShardId, Timestamp};
use state::command::Check;
use state::lock::{LockObject, WriteLock, WriteMode};
use state::{Shard, State};

/// The key spaces in the locks of rows without a key, and of keys that foreign keys refer to.
const WHOLE_ROWS: u32 = u32::MAX;
const REFERENCED_KEYS: u32 = u32::MAX - 1;

#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    pub shard: ShardId,
    pub target: ClaimTarget,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ClaimTarget {
    /// Rows are added. Only those who lock the whole table have to wait.
    NewRows,
    Table,
    /// A row with this key is inserted or deleted.
    Key {
        space: u32,
        key: Row,
    },
    /// A row without any key is deleted.
    Row(Row),
    /// A key of the table, as it was at `since`, is referred to or removed. This has a lock of its
    /// own, so that a reference does not exclude changes of the row's other columns.
    Reference {
        side: Side,
        constraint: GlobalId,
        key: Row,
        since: Timestamp,
    },
}

impl Claim {
    /// Adds the claims for changes of single rows.
    pub fn of_updates(table: &Shard, updates: &[(Row, Diff)], claims: &mut Vec<Claim>) {
        let shard = table.id();
        for (row, diff) in updates.iter().filter(|(_, diff)| *diff != 0) {
            let keys = (0..).zip(table.key_spaces()).filter_map(|(space, keys)| {
                Some(ClaimTarget::Key {
                    space,
                    key: keys.key(row.as_ref())?,
                })
            });
            let mut keys = keys.peekable();
            let keyless = keys.peek().is_none().then(|| match diff {
                ..0 => ClaimTarget::Row(row.clone()),
                0.. => ClaimTarget::NewRows,
            });
            for target in keys.chain(keyless) {
                let claim = Claim { shard, target };
                if claims.last() != Some(&claim) {
                    claims.push(claim);
                }
            }
        }
    }

    /// `changes`: the mode for rows that are changed.
    pub fn locks(&self, changes: WriteMode) -> [WriteLock; 2] {
        let shard = self.shard;
        let intent = WriteLock::intent(shard);
        let row = |space, key, mode| WriteLock {
            object: LockObject::Row { shard, space, key },
            mode,
        };
        let lock = match &self.target {
            ClaimTarget::NewRows => intent,
            ClaimTarget::Table => WriteLock {
                mode: WriteMode::Exclusive,
                ..intent
            },
            ClaimTarget::Key { space, key } => row(*space, key.hash64(), changes),
            ClaimTarget::Row(whole) => row(WHOLE_ROWS, whole.hash64(), changes),
            ClaimTarget::Reference {
                side,
                constraint,
                key,
                ..
            } => {
                let mode = match side {
                    Side::Referenced => WriteMode::Share,
                    Side::Removed => changes,
                };
                row(REFERENCED_KEYS, key.hash64() ^ constraint.0, mode)
            }
        };
        [intent, lock]
    }

    /// Whether the target is in `latest` as it was at `point`.
    pub fn is_current(&self, point: &ReadPoint, latest: &State) -> bool {
        let shard = self.shard;
        let (Some(then), Some(now)) = (point.state.shard(shard), latest.shard(shard)) else {
            return false;
        };
        match &self.target {
            ClaimTarget::NewRows => true,
            ClaimTarget::Table => now.last_write() <= point.ts,
            ClaimTarget::Key { space, key } => {
                latest.key_is_unchanged(shard, *space, key, point.ts)
            }
            ClaimTarget::Row(row) => {
                let copies = |shard: &Shard| shard.table().copies_of(row.as_ref());
                now.is_defined_like(then) && copies(now).is_ok_and(|now| copies(then) == Ok(now))
            }
            ClaimTarget::Reference {
                side,
                constraint,
                key,
                since,
            } => {
                let (constraint, key, since) = (*constraint, Some(key.clone()), *since);
                let check = match side {
                    Side::Referenced => Check::KeyReferenced {
                        shard,
                        constraint,
                        key,
                        since,
                    },
                    Side::Removed => Check::KeyRemoved {
                        shard,
                        constraint,
                        key,
                        since,
                    },
                };
                latest.check(&check).is_ok()
            }
        }
    }
}

/// Whether this is the lock of a [`ClaimTarget::Reference`].
pub fn is_reference(object: &LockObject) -> bool {
    matches!(
        object,
        LockObject::Row {
            space: REFERENCED_KEYS,
            ..
        }
    )
}
