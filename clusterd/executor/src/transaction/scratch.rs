//! A transaction's own writes, and its scratch state, which its later statements read.

use crate::transaction::claims::{WriteKind, claim};
use crate::transaction::{rejection, unapplied};
use catalog::Item;
use node::env::commit::{TRANSACTION_BYTES_MAX, transaction_too_large};
use repr::error::Result;
use repr::{Diff, NumericError, Row, ShardId, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::transaction::bytes_of;
use session::transaction::row_access::{CoveredBy, RowAccess};
use session::transaction::{Transaction, consolidate, sort_by_row};
use state::Txn;
use state::command::{Token, Write};
use state::state::STORED_BYTES_MAX;
use std::sync::Arc;
use table_engine::shard::ROW_OVERHEAD_BYTES;

/// Maximum number of rows in a table, with multiplicity. Sums of such numbers do not overflow.
const ROWS_MAX: u64 = STORED_BYTES_MAX / ROW_OVERHEAD_BYTES;

/// Adds changes to the transaction. If later statements can read them, they are also applied to
/// the scratch state: then the statement that violates a key is the one that fails.
///
/// For an updated row, `updates` has the old version directly followed by the new one, as often as
/// the old one: that is how foreign keys tell an update from a deletion. So a
/// [`session::transaction::gap`] stands between a deletion and an insertion.
pub fn write(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    shard: ShardId,
    updates: Vec<(Row, Diff)>,
    kind: WriteKind,
) -> Result<()> {
    if updates.is_empty() && kind != WriteKind::Replace {
        return Ok(());
    }
    if let Some(pending) = attempt.txn.current_mut().pending_mut() {
        pending.add(item, shard, updates);
        return Ok(());
    }
    write_now(attempt, point, item, shard, updates, kind)
}

/// As [`write()`], but a statement with WITH queries does not hold the changes back.
pub fn write_now(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    shard: ShardId,
    updates: Vec<(Row, Diff)>,
    kind: WriteKind,
) -> Result<()> {
    let truncate = kind == WriteKind::Replace;
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    attempt
        .txn
        .note_references(&catalog, item, &updates, truncate)?;
    attempt
        .txn
        .note_exclusion_keys(&catalog, item.id, &updates)?;
    write_unlinked(attempt, point, item, shard, updates, kind)
}

/// As [`write()`], for changes that foreign keys do not depend on.
pub fn write_unlinked(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    item: &Item,
    shard: ShardId,
    mut updates: Vec<(Row, Diff)>,
    kind: WriteKind,
) -> Result<()> {
    let truncate = kind == WriteKind::Replace;
    check_level(point, updates.iter().map(|(row, _)| row))?;
    let bytes = bytes_of(&updates);
    let too_many = updates
        .iter()
        .any(|(_, diff)| diff.unsigned_abs() > ROWS_MAX);
    let write_bytes = attempt.txn.writes().bytes() + bytes;
    if too_many || write_bytes > TRANSACTION_BYTES_MAX {
        return Err(transaction_too_large());
    }
    attempt.txn.reserve(attempt.memory, bytes, 0)?;
    let by_row = attempt.txn.current().writes_by_row();
    if attempt.txn.status().is_block() && attempt.txn.references_mut().note_keys(item, by_row) {
        (attempt.txn.current_mut()).note_unchecked_rows(item.id, &updates);
    }
    claim(attempt, point, item, &updates, kind);
    remember_own_keys(attempt.txn, point, shard, &updates);
    let mut is_unapplied = false;
    if attempt.txn.is_read_back() {
        let (context, txn) = (&*attempt.context, &mut *attempt.txn);
        show_writes(context, txn, point)?;
        if kind == WriteKind::Insert && unapplied::surely_fit(txn, point, &updates, write_bytes) {
            is_unapplied = unapplied::may_wait(txn, point, item, shard);
        } else {
            unapplied::apply_inserts(attempt, point)?;
        }
    }
    if !is_unapplied && attempt.txn.is_read_back() {
        // Sorted once, for both the scratch state and the commit. Rows with keys keep their order,
        // in which deferred constraints report duplicates.
        let stored = attempt.txn.snapshot().view(point).0.shard(shard);
        if stored.is_some_and(|stored| stored.key_spaces().is_empty()) {
            sort_by_row(&mut updates);
        }
        let write = Write {
            shard,
            updates: consolidate(updates.clone()),
            truncate,
        };
        let step = Txn {
            writes: vec![write],
            ..empty_txn(attempt.context)
        };
        if let Err(error) = apply_to_scratch(attempt.context, attempt.txn, point, step) {
            // The client learns which keys are taken, and may go on from a savepoint.
            if attempt.txn.savepoints().are_open() || attempt.txn.current().is_speculative() {
                attempt.txn.remember_keys(shard, &updates);
            }
            return Err(error);
        }
    }

    attempt.txn.rely_on(point, item.id);
    if is_unapplied {
        attempt.txn.add_unapplied(point, shard, updates);
    } else {
        attempt.txn.add_updates(shard, updates, truncate);
    }
    Ok(())
}

/// If a transaction deletes a row that it has inserted, its commit has neither. But the keys must
/// still be free then, or the insertion would have failed.
fn remember_own_keys(
    txn: &mut Transaction,
    point: &ReadPoint,
    shard: ShardId,
    updates: &[(Row, Diff)],
) {
    if !txn.may_have_written(shard)
        || txn.status().is_read_committed()
        || txn.reads().has_table(shard)
    {
        return;
    }
    let committed = txn.committed_shard(point, shard);
    let is_own = |row: &Row| {
        committed.is_none_or(|table| {
            !table
                .read(CoveredBy::Nothing)
                .copies_of(row.as_ref())
                .is_ok_and(|copies| copies > 0)
        })
    };
    let own = updates
        .iter()
        .filter(|(row, diff)| *diff < 0 && is_own(row));
    let own: Vec<_> = own.map(|(row, _)| (row.clone(), 1)).collect();
    txn.remember_keys(shard, &own);
}

/// Applies what was written before the transaction needed a scratch state.
pub fn show_writes(context: &Context, txn: &mut Transaction, point: &ReadPoint) -> Result<()> {
    if txn.snapshot().scratch().is_some() {
        return Ok(());
    }
    apply_writes(context, txn, point)
}

/// Applies all of the transaction's writes to a scratch state that has none of them.
pub fn apply_writes(context: &Context, txn: &mut Transaction, point: &ReadPoint) -> Result<()> {
    if txn.writes().by_shard().is_empty() {
        return Ok(());
    }
    let writes = txn
        .writes()
        .by_shard()
        .iter()
        .map(|(shard, pending)| Write {
            shard: *shard,
            updates: consolidate(pending.updates.clone()),
            truncate: pending.truncate,
        });
    let step = Txn {
        writes: writes.collect(),
        ..empty_txn(context)
    };
    apply_to_scratch(context, txn, point, step)
}

/// Applies a step of this transaction to its scratch state.
pub fn apply_to_scratch(
    context: &Context,
    txn: &mut Transaction,
    point: &ReadPoint,
    step: Txn,
) -> Result<()> {
    let applied = txn.apply_to_scratch(point, step)?;
    applied.map_err(|outcome| {
        rejection::rejection(context, txn, outcome, txn.snapshot().view(point).0)
    })
}

/// An empty transaction whose token is valid only for the scratch state.
pub fn empty_txn(context: &Context) -> Txn {
    let token = Token {
        session: *context.session(),
        seq: u64::MAX,
        base: u64::MAX,
    };
    Txn {
        token,
        schema: vec![],
        catalog_ops: vec![],
        checks: vec![],
        writes: vec![],
        staged: 0,
    }
}

/// Refuses values that nodes of an older release cannot read: for them, numerics of more than 38
/// digits are out of range.
///
/// Plans need no such check: while there is such a node, the planner refuses functions that produce
/// such values.
pub fn check_level<'a>(point: &ReadPoint, rows: impl IntoIterator<Item = &'a Row>) -> Result<()> {
    let level = point.state.catalog().level;
    let newer = |row: &Row| row.iter().any(|datum| datum.level() > level);
    if !level.has_all_expressions() && rows.into_iter().any(newer) {
        Err(SqlError::from(NumericError::Overflow))
    } else {
        Ok(())
    }
}
