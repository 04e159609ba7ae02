//! Moves a block to a later read point.
//!
//! If nothing that a block has read has changed, all its answers are also those of the later point.
//! So it may go on there as if it had begun there, and sees the newest version of a row that it has
//! waited for. Under `read committed` queries record no reads, and every statement moves.
//!
//! The lease stays at the first read point: foreign keys and large changes refer to earlier times.

use super::snapshot::shared_read_point;
use super::{names, speculation};
use catalog::item::keys_of;
use catalog::{Catalog, Item};
use fault_injection::Bug;
use repr::error::Result;
use repr::{GlobalId, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::rights::rights_check;
use session::transaction::Transaction;
use state::command::Check;
use std::collections::BTreeMap;
use std::sync::Arc;
use table_engine::shard::RebaseError;

/// Why a block keeps its read point.
pub enum RefreshError {
    /// Data that the transaction has read has changed.
    Read(Check),
    /// The transaction relies on an object of the catalog that has changed.
    Catalog,
    /// The transaction's writes do not apply to the later state, or it has not recorded its reads.
    Other,
    /// A part cannot be read.
    Storage(SqlError),
}

/// Moves to a state of this node that includes all grants of the session's locks.
pub(crate) fn refresh(attempt: &mut Attempt<'_>, latest: ReadPoint) -> Result<(), RefreshError> {
    if !attempt.calls().is_pinned() {
        attempt.durable_locks_mut().note_advance();
    }
    move_to(attempt, latest)?;
    attempt.held_locks_mut().note_advance();
    Ok(())
}

/// Called before each statement. A block stays while a speculation has assumptions, because their
/// validation checks its reads.
pub async fn refresh_if_read_committed(attempt: &mut Attempt<'_>) -> Result<()> {
    let is_kept = attempt.calls().is_pinned() || attempt.calls().is_stable();
    if attempt.txn.status().is_read_committed()
        && !is_kept
        && !speculation::needs_validation(attempt)
    {
        let known = shared_read_point(attempt).or_else(|| speculation::assumed_state(attempt));
        let point = match known {
            Some(point) => point,
            None => {
                let adapter = attempt.adapter;
                let point = adapter.read_points().join().await?;
                attempt.request_mut().note_confirmed(adapter);
                point
            }
        };
        // After concurrent DDL or a failover the block may have to stay. Its commit decides.
        if let Err(RefreshError::Storage(error)) = move_to(attempt, point) {
            return Err(error);
        }
    }
    Ok(())
}

fn move_to(attempt: &mut Attempt<'_>, mut new: ReadPoint) -> Result<(), RefreshError> {
    let is_pinned = attempt.calls().is_pinned();
    let txn = &mut *attempt.txn;
    depend_on_changed_names(txn, &attempt.context.database, &new);
    let Some(old) = txn.snapshot().read_point().filter(|old| old.ts < new.ts) else {
        txn.snapshot_mut().confirm_with(&new);
        return Ok(());
    };
    if is_pinned || !txn.may_write() && !txn.status().is_read_committed() {
        return Err(RefreshError::Other);
    }
    let version = old.state.catalog().version;
    // Against the real state, which may be replaced below.
    let changed = txn
        .reads()
        .checks(old)
        .find(|check| new.state.check(check).is_err());
    // A serializable block must see the newer rows of all tables.
    let keeps_catalog = new.state.catalog().version != version
        && txn.depends_on_catalog()
        && (txn.status().is_read_committed() || old.state.can_take_all_rows_of(&new.state));
    if keeps_catalog {
        // COMMIT plans the block's statements again for the newest catalog.
        new.state = Arc::new(old.state.with_rows_of(&new.state));
    }
    let catalog = new.state.catalog();
    let mut definitions = None;
    if catalog.version != version {
        let rights = rights_check(attempt.context, txn);
        definitions = later_definitions(txn, old.state.catalog(), catalog);
        if txn.depends_on_catalog()
            || definitions.is_none()
            || rights.is_some_and(|rights| new.state.check(&rights).is_err())
        {
            return Err(RefreshError::Catalog);
        }
    }
    if let Some(check) = changed {
        return Err(RefreshError::Read(check));
    }
    if Bug::WaiterKeepsSnapshot.is_active() {
        new.state = Arc::clone(&old.state);
    }
    txn.move_to(new, keeps_catalog)
        .map_err(|error| match error {
            RebaseError::Conflict => RefreshError::Other,
            RebaseError::Storage(error) => RefreshError::Storage(error),
        })?;
    if let Some(definitions) = definitions {
        txn.reads_mut().set_definitions(definitions);
    }
    Ok(())
}

/// If a name that a block has used means something else at the later point, the block keeps its
/// catalog, and its commit plans its statements again.
fn depend_on_changed_names(txn: &mut Transaction, database: &str, new: &ReadPoint) {
    let Some(old) = txn.snapshot().read_point() else {
        return;
    };
    let (old, new) = (old.state.catalog(), new.state.catalog());
    let has_changed = old.version < new.version
        && !txn.status().is_read_committed()
        && !txn.depends_on_catalog()
        && later_definitions(txn, old, new).is_some()
        && !names::mean_the_same(txn, database, old, new);
    txn.read_catalog_if(has_changed && !Bug::MoveIgnoresNames.is_active());
}

/// The versions in `new` of the objects that the transaction has used; `None` if its answers may
/// differ there.
///
/// Readers take no locks, so a table may get a constraint between a block's SELECT and its UPDATE.
/// That changes no answer of a query. It might have changed that of a write, also of one that was
/// undone.
fn later_definitions(
    txn: &Transaction,
    old: &Catalog,
    new: &Catalog,
) -> Option<BTreeMap<GlobalId, u64>> {
    let reads_the_same = |old: &Item, new: &Item| {
        (old.schema, &old.name, old.owner) == (new.schema, &new.name, new.owner)
            && old.columns() == new.columns()
            && keys_of(new).starts_with(keys_of(old))
            && old.shard().is_some_and(|shard| txn.has_only_read(shard))
    };
    let later = |(id, version)| {
        let item = new.item(id)?;
        (item.version == version || reads_the_same(old.item(id)?, item))
            .then_some((id, item.version))
    };
    txn.reads().definitions().map(later).collect()
}

/// Whether the objects that the transaction has used are the same in this catalog.
pub fn keeps_definitions(txn: &Transaction, catalog: &Catalog) -> bool {
    let is_same = |(id, version)| catalog.item(id).is_some_and(|item| item.version == version);
    txn.reads().definitions().all(is_same)
}
