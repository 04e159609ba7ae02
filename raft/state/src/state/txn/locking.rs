//! Checks a transaction's writes against locks, and its lock requests against the rows that it
//! read.

use std::collections::BTreeMap;

use catalog::lock_mode::RowLockMode;
use catalog::session::Session;
use repr::{Diff, Row, RowRef, ShardId};

use crate::command::{CatalogOp, Outcome, Txn};
use crate::lock::{LockObject, LockRequest, LockTarget};
use crate::state::State;
use crate::state::locks::TableChanges;
use crate::state::prove::read_check;

impl State {
    /// The locks of other sessions that forbid these changes of a table.
    pub fn locks_in_the_way(
        &self,
        session: &Session,
        shard: ShardId,
        truncates: bool,
        updates: &[(Row, Diff)],
    ) -> BTreeMap<LockObject, RowLockMode> {
        let Some(shard) = self.shards.get(&shard) else {
            return BTreeMap::new();
        };
        if self.locks.rows_of(shard.id()) == 0 {
            return BTreeMap::new();
        }
        let changes = TableChanges {
            deletes_many: truncates,
            count: updates.len(),
            updates: updates.iter().map(|(row, diff)| (row.as_ref(), *diff)),
        };
        self.locks
            .in_the_way(session, shard, changes, self.catalog.level)
    }

    /// Refuses a commit if locks of other sessions forbid its changes of a table.
    pub(super) fn check_row_locks<'r>(
        &self,
        session: &Session,
        shard: ShardId,
        changes: TableChanges<impl Iterator<Item = (RowRef<'r>, Diff)> + Clone>,
    ) -> Result<(), Outcome> {
        let Some(table) = self.shards.get(&shard) else {
            return Ok(());
        };
        let found = self
            .locks
            .in_the_way(session, table, changes, self.catalog.level);
        if found.is_empty() {
            Ok(())
        } else {
            Err(Outcome::Conflict { shard: Some(shard) })
        }
    }

    /// Takes and gives back the locks that a transaction asks for.
    pub(super) fn change_locks(&mut self, txn: &Txn) -> Result<(), Outcome> {
        let session = txn.token.session;
        for op in &txn.catalog_ops {
            if let CatalogOp::Lock(request) = op {
                self.lock(session, request)?;
            } else if let CatalogOp::Unlock(what) = op {
                self.locks.unlock(&session, what);
            }
        }
        Ok(())
    }

    fn lock(&mut self, session: Session, request: &LockRequest) -> Result<(), Outcome> {
        let check = |target: &LockTarget| {
            read_check(target).map_or(Ok(()), |check| self.check_in_memory(&check))
        };
        if request
            .choices
            .iter()
            .flatten()
            .any(|target| matches!(check(target), Err(Outcome::Stale { .. })))
        {
            return Err(self.stale());
        }
        let chosen = self
            .locks
            .choose(&session, request, |target| check(target).is_ok())?;
        self.locks.lock(session, request, chosen, self.applied)
    }
}
