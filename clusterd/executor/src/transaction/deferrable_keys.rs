//! Checks the DEFERRABLE primary keys and unique constraints that writes have left unchecked.

use crate::transaction::rejection::rejection;
use catalog::ItemKind;
use repr::error::Result;
use repr::{GlobalId, Row, SqlError, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::transaction::reads::Read;
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::{Outcome, State};
use std::sync::Arc;
use table_engine::shard::Shard;

/// Checks that the transaction has not left duplicates of these keys, or of any.
pub fn check_unchecked(
    attempt: &mut Attempt<'_>,
    keys: Option<&[GlobalId]>,
    point: &ReadPoint,
) -> Result<()> {
    let (state, ts) = attempt.txn.snapshot().view(point);
    let (state, deferred) = (
        &Arc::clone(state),
        attempt.txn.references().were_unchecked().clone(),
    );
    let deferred = deferred.iter();
    for (table, key) in deferred.filter(|(_, key)| keys.is_none_or(|keys| keys.contains(key))) {
        // The table or the constraint may have been dropped since.
        let Some(ItemKind::Table(table)) = state.catalog().item(*table).map(|item| &item.kind)
        else {
            continue;
        };
        let space = table.keys.iter().position(|known| known.id == *key);
        let (Some(shard), Some(space)) = (state.shard(table.shard), space) else {
            continue;
        };
        let mut duplicate = None;
        if attempt.txn.writes().has_loads() {
            duplicate = host::block_in_place(|| {
                shard
                    .read(CoveredBy::KeyChecks)
                    .check_unique(space, ts, &|| true)
            })?
            .and_then(|unique| unique.err());
        }
        let mut rows = attempt.txn.rows_added_to(table.shard);
        while duplicate.is_none()
            && let Some(row) = rows.next()
        {
            attempt.cancel.check()?;
            duplicate = duplicate_key(shard, space, row, ts)?;
        }
        drop(rows);
        if let Some(key) = duplicate {
            return Err(violation(attempt, state, (shard, space), key));
        }
    }
    Ok(())
}

/// Ends a statement that may have written row by row. Its rows could share a key in the meantime.
pub fn check_statement_keys(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<()> {
    for (table, row) in attempt.txn.current_mut().end_writing_by_row() {
        attempt.cancel.check()?;
        let (state, ts) = attempt.txn.snapshot().view(point);
        let state = &Arc::clone(state);
        let table = state.catalog().item(table).and_then(|item| item.as_table());
        let Some((shard, table)) = table.and_then(|of| Some((state.shard(of.shard)?, of))) else {
            continue;
        };
        for (space, key) in table.keys.iter().enumerate() {
            if (attempt.txn.references()).is_due_after_statement(key.id, key.kind.deferral())
                && let Some(key) = duplicate_key(shard, space, &row, ts)?
            {
                return Err(violation(attempt, state, (shard, space), key));
            }
        }
    }
    Ok(())
}

/// The row's key, if several rows have it.
fn duplicate_key(shard: &Shard, space: usize, row: &Row, ts: Timestamp) -> Result<Option<Row>> {
    let Some(key) = shard.key_spaces()[space].key(row.as_ref()) else {
        return Ok(None);
    };
    let count = shard
        .read(CoveredBy::KeyChecks)
        .count_key(space, key.as_ref(), ts)?;
    Ok((count > 1).then_some(key))
}

/// The client learns from the error that the key is taken, so that counts as a read.
fn violation(
    attempt: &mut Attempt<'_>,
    state: &Arc<State>,
    (shard, space): (&Shard, usize),
    key: Row,
) -> SqlError {
    let (shard, space) = (shard.id(), space as u32);
    if attempt.txn.records_reads() {
        let key = key.clone();
        attempt.txn.read(Read::Key { shard, space, key });
    }
    let found = Outcome::UniqueViolation { shard, space, key };
    rejection(attempt.context, attempt.txn, found, state)
}
