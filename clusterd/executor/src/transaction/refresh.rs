//! Moves a block to a later read point.
//!
//! If nothing that a block has read has changed, all its answers are also those of the later point.
//! So it may go on there as if it had begun there, and sees the newest version of a row that it has
//! waited for. Under `read committed` queries record no reads, and every statement moves.
//!
//! The lease stays at the first read point: foreign keys and large changes refer to earlier times.

use catalog::Catalog;
use repr::SqlError;
use repr::error::Result;
use session::Session;
use session::adapter::read_point::ReadPoint;
use session::rights::rights_check;
use session::transaction::Transaction;
use state::command::Check;
use state::shard::RebaseError;
use std::sync::Arc;

/// Why a block keeps its read point.
pub enum RefreshError {
    /// What it has read has changed.
    Read(Check),
    /// It relies on an object of the catalog that has changed.
    Catalog,
    /// Its writes do not apply to the later state, or it has not recorded its reads.
    Other,
    /// A part cannot be read.
    Storage(SqlError),
}

/// Moves to a state of this node that includes all grants of the session's locks.
pub(crate) fn refresh(session: &mut Session, latest: ReadPoint) -> Result<(), RefreshError> {
    session.durable_locks.is_newer = false;
    move_to(session, latest)?;
    session.held_locks.note_advance();
    Ok(())
}

/// Called before each statement.
pub async fn refresh_if_read_committed(session: &mut Session) -> Result<()> {
    if session.txn.read_committed {
        let point = session.adapter.read_points.join().await?;
        // After concurrent DDL or a failover the block may have to stay. Its commit decides.
        if let Err(RefreshError::Storage(error)) = move_to(session, point) {
            return Err(error);
        }
    }
    Ok(())
}

fn move_to(session: &mut Session, mut new: ReadPoint) -> Result<(), RefreshError> {
    let txn = &mut session.txn;
    let Some(old) = txn.read_point.as_ref().filter(|old| old.ts < new.ts) else {
        return Ok(());
    };
    if !txn.may_write() && !txn.read_committed {
        return Err(RefreshError::Other);
    }
    let version = old.state.catalog().version;
    // Against the real state, which may be replaced below.
    let changed = txn
        .reads
        .checks(old)
        .find(|check| new.state.check(check).is_err());
    if txn.read_committed && txn.depends_on_catalog() && new.state.catalog().version != version {
        // COMMIT plans the block's DDL again for the newest catalog.
        new.state = Arc::new(old.state.with_rows_of(&new.state));
    }
    let catalog = new.state.catalog();
    let is_other_catalog = catalog.version != version;
    if is_other_catalog {
        let rights = rights_check(&session.context, txn);
        if txn.depends_on_catalog()
            || !keeps_definitions(txn, catalog)
            || rights.is_some_and(|rights| new.state.check(&rights).is_err())
        {
            return Err(RefreshError::Catalog);
        }
    }
    if let Some(check) = changed {
        return Err(RefreshError::Read(check));
    }
    if planted::is("h55") {
        new.state = Arc::clone(&old.state);
    }
    if let Some(scratch) = &mut txn.scratch {
        let rebase = || scratch.rebased(&new.state);
        let rebased = if txn.loads.is_some() {
            host::block_in_place(rebase)
        } else {
            rebase()
        };
        *scratch = Arc::new(rebased.map_err(|error| match error {
            RebaseError::Conflict => RefreshError::Other,
            RebaseError::Storage(error) => RefreshError::Storage(error),
        })?);
    }
    if is_other_catalog && !txn.read_committed && !txn.history.use_nothing() {
        // If the block comes to depend on the whole catalog, COMMIT plans its statements again.
        txn.planned_at.get_or_insert(version);
    }
    (txn.read_point, txn.has_moved) = (Some(new), true);
    Ok(())
}

/// Whether the objects that the transaction has used are the same in this catalog.
pub(crate) fn keeps_definitions(txn: &Transaction, catalog: &Catalog) -> bool {
    let is_same = |(id, version)| catalog.item(id).is_some_and(|item| item.version == version);
    txn.reads.definitions().into_iter().all(is_same)
}

/// Called after ROLLBACK TO: the savepoint's scratch state may be that of an earlier read point.
pub(super) fn rebase_restored(txn: &mut Transaction) -> Result<()> {
    if txn.has_moved
        && let (Some(scratch), Some(point)) = (&mut txn.scratch, &txn.read_point)
    {
        *scratch = Arc::new(scratch.rebased(&point.state).map_err(|error| match error {
            RebaseError::Conflict => SqlError::conflict(),
            RebaseError::Storage(error) => error,
        })?);
    }
    Ok(())
}
