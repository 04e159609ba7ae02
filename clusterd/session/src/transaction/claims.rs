//! The rows and tables that a transaction has written, and the locks that they need.

use crate::adapter::read_point::ReadPoint;
use crate::transaction::references::Side;
use crate::transaction::row_access::{CoveredBy, RowAccess};
use catalog::lock_mode::RowLockMode;
use repr::{Diff, GlobalId, Row, ShardId, Timestamp};
use state::State;
use state::command::Check;
use state::lock::{Lock, LockMode, LockObject};
use table_engine::shard::Shard;

/// The key space in the locks of rows that have no key.
const WHOLE_ROWS: u32 = u32::MAX;
/// The key space in the locks of the groups of EXCLUDE constraints.
const EXCLUSION_GROUPS: u32 = u32::MAX - 1;

#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    pub shard: ShardId,
    pub target: ClaimTarget,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ClaimTarget {
    /// Rows may be added. Only sessions that lock the whole table have to wait.
    NewRows,
    /// Rows of a table without a key are written, which locking clauses lock together.
    KeylessRows,
    /// A row of such a table is referred to.
    KeylessReference,
    /// More rows change than can be locked one by one.
    Table,
    /// A row with this key is inserted, updated or deleted.
    Key {
        space: u32,
        key: Row,
        is_removed: bool,
    },
    /// A row without any key is deleted.
    Row(Row),
    /// A key of the table, as it was at `since`, is referred to or removed.
    Reference {
        side: Side,
        constraint: GlobalId,
        space: u32,
        key: Row,
        since: Timestamp,
    },
    /// A row is added to a group of an EXCLUDE constraint, which was read at `since`.
    ExclusionGroup {
        constraint: GlobalId,
        group: Row,
        since: Timestamp,
    },
}

/// The kind of transaction that locks the rows that it changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    Block,
    /// See [`LockMode::StatementUpdate`].
    SingleStatement,
}

impl Writer {
    pub fn mode(self, removes_key: bool) -> LockMode {
        match (self, removes_key) {
            (Writer::Block, false) => LockMode::Exclusive,
            (Writer::Block, true) => LockMode::AccessExclusive,
            (Writer::SingleStatement, false) => LockMode::StatementUpdate,
            (Writer::SingleStatement, true) => LockMode::StatementDelete,
        }
    }
}

impl Claim {
    /// Adds the claims for changes of single rows. The new version of an updated row follows the
    /// old one.
    pub fn of_updates(table: &Shard, updates: &[(Row, Diff)], claims: &mut Vec<Claim>) {
        let shard = table.id();
        let mut add = |target| {
            let claim = Claim { shard, target };
            if claims.last() != Some(&claim) {
                claims.push(claim);
            }
        };
        for (at, (row, diff)) in updates
            .iter()
            .enumerate()
            .filter(|(_, (_, diff))| *diff != 0)
        {
            let new_version = updates.get(at + 1).filter(|(_, next)| *next > 0);
            let mut has_key = false;
            for (space, keys) in (0..).zip(table.key_spaces()) {
                let Some(key) = keys.key(row.as_ref()) else {
                    continue;
                };
                let is_removed = *diff < 0
                    && new_version
                        .is_none_or(|(new, _)| keys.key(new.as_ref()).as_ref() != Some(&key));
                add(ClaimTarget::Key {
                    space,
                    key,
                    is_removed,
                });
                has_key = true;
            }
            if !has_key {
                add(if *diff < 0 {
                    ClaimTarget::Row(row.clone())
                } else {
                    ClaimTarget::NewRows
                });
            }
        }
    }

    /// The lock on the table, and the one on the row.
    pub fn locks(&self, writer: Writer) -> [Lock; 2] {
        let shard = self.shard;
        let table = |mode| Lock::table(shard, mode);
        let row = |space, key: &Row, mode| Lock {
            object: LockObject::Row {
                shard,
                space,
                key: key.hash64(),
            },
            mode,
        };
        let writes = table(LockMode::RowExclusive);
        match &self.target {
            ClaimTarget::NewRows => [writes; 2],
            ClaimTarget::KeylessRows => [writes, Lock::all_rows(shard, LockMode::RowExclusive)],
            ClaimTarget::KeylessReference => [
                table(LockMode::RowShare),
                Lock::all_rows(shard, LockMode::RowShare),
            ],
            ClaimTarget::Table => [table(LockMode::Exclusive); 2],
            ClaimTarget::Key {
                space,
                key,
                is_removed,
            } => [writes, row(*space, key, writer.mode(*is_removed))],
            ClaimTarget::Row(whole) => [writes, row(WHOLE_ROWS, whole, writer.mode(false))],
            ClaimTarget::ExclusionGroup { group, .. } => {
                [writes, row(EXCLUSION_GROUPS, group, writer.mode(false))]
            }
            ClaimTarget::Reference {
                side: Side::Referenced,
                space,
                key,
                ..
            } => [
                table(LockMode::RowShare),
                row(*space, key, RowLockMode::KeyShare.lock_mode()),
            ],
            ClaimTarget::Reference {
                side: Side::Removed,
                space,
                key,
                ..
            } => [writes, row(*space, key, writer.mode(true))],
        }
    }

    /// Whether the target is in `latest` as it was at `point`.
    pub fn is_current(&self, point: &ReadPoint, latest: &State) -> bool {
        let shard = self.shard;
        let (Some(then), Some(now)) = (point.state.shard(shard), latest.shard(shard)) else {
            return false;
        };
        match &self.target {
            ClaimTarget::NewRows | ClaimTarget::KeylessRows | ClaimTarget::KeylessReference => true,
            ClaimTarget::Table => now.last_write() <= point.ts,
            ClaimTarget::Key { space, key, .. } => {
                latest.key_is_unchanged(shard, *space, key, point.ts)
            }
            ClaimTarget::ExclusionGroup {
                constraint,
                group,
                since,
            } => {
                let (constraint, key, since) = (*constraint, Some(group.clone()), *since);
                latest
                    .check(&Check::KeyRemoved {
                        shard,
                        constraint,
                        key,
                        since,
                    })
                    .is_ok()
            }
            ClaimTarget::Row(row) => {
                let copies = |shard: &Shard| shard.read(CoveredBy::Nothing).copies_of(row.as_ref());
                now.is_defined_like(then) && copies(now).is_ok_and(|now| copies(then) == Ok(now))
            }
            ClaimTarget::Reference {
                side,
                constraint,
                space: _,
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
