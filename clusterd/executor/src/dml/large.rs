//! Decides how a statement's rows are written: in memory, as a load, or by
//! truncating the table.

use crate::query::bind_reads;
use crate::query::coarse::CoarseQuery;
use crate::query::written::{WrittenRows, read_written};
use crate::transaction::claims::WriteKind;
use crate::transaction::claims::lock_table;
use crate::transaction::commit::CHUNK_BYTES;
use crate::transaction::scratch;
use catalog::Item;
use plan::Mfp;
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::{Compiled, CompiledDml, DmlKind};
use session::statement::params::Params;
use session::transaction::failure::Failure;
use state::State;
use table_engine::shard::Shard;

/// A scan of a table of this size takes long enough to hold up other statements.
const LARGE_BYTES: u64 = 32 << 20;

/// The rows of the statement's plan: all of them, or a stream if they are too large for memory.
pub(super) async fn written_rows(
    attempt: &mut Attempt<'_>,
    dml: &CompiledDml,
    item: &Item,
    params: &Params,
    point: &ReadPoint,
) -> Result<WrittenRows, Failure> {
    if let Some(values) = &dml.values_row {
        let row = values.evaluate(params, point.ts, &attempt.context.eval)?;
        return Ok(WrittenRows::Few(vec![(row, 1)]));
    }
    // These statements need all their rows at once.
    let needs_all = dml.finds_locked
        || dml.calls_routines()
        || attempt.txn.current().pending().is_some()
        || attempt.txn.current().is_in_round();
    let shard = item.shard().filter(|_| !needs_all);
    let bytes_max = shard.and_then(|shard| super::load::threshold(attempt, dml, point, shard));
    let is_plain = !dml.finds_locked && dml.order_by.is_empty();
    let coarse = is_plain.then(|| CoarseQuery::begin(attempt.txn, &dml.exec, None, point));
    let rows = read_written(attempt, &dml.exec, &dml.order_by, params, point, bytes_max).await?;
    if let Some(coarse) = coarse.flatten() {
        let answer = match &rows {
            WrittenRows::Few(rows) if rows.iter().all(|(_, diff)| *diff == 1) => {
                Some(rows.iter().map(|(row, _)| row))
            }
            WrittenRows::Few(_) | WrittenRows::Many(_) => None,
        };
        coarse.end(attempt, (&dml.exec.finishing, params), answer, point);
    }
    Ok(rows)
}

/// Whether the statement may change more than fits into a round.
pub fn scans_large_table(adapter: &Adapter, compiled: &Compiled) -> bool {
    matches!(compiled, Compiled::Dml(dml) if large_table(dml, &adapter.env().storage().view()).is_some())
}

/// The table that the statement scans, if it is large. A DELETE of more than one log entry counts
/// as large.
fn large_table<'s>(dml: &CompiledDml, state: &'s State) -> Option<&'s Shard> {
    let (shard, _) = dml.exec.filtered_table()?;
    let bytes_min = match dml.kind {
        DmlKind::Insert | DmlKind::Merge => return None,
        DmlKind::Update => LARGE_BYTES,
        DmlKind::Delete => CHUNK_BYTES as u64,
    };
    state
        .shard(shard)
        .map(|table| &**table)
        .filter(|table| table.bytes() > bytes_min)
}

/// Truncates a large table of which the statement deletes all rows. Returns their number; `None` if
/// this is another statement.
pub(super) async fn delete_all(
    attempt: &mut Attempt<'_>,
    dml: &CompiledDml,
    item: &Item,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<u64>, Failure> {
    let (Some((_, rows)), txn) = (dml.exec.filtered_table(), &*attempt.txn) else {
        return Ok(None);
    };
    // If foreign keys refer to the rows, each of them has to be looked at.
    let is_whole = dml.kind == DmlKind::Delete
        && dml.returning.is_none()
        && !dml.links
        && !dml
            .triggers
            .as_ref()
            .is_some_and(|triggers| triggers.need_rows())
        && Mfp::extract_from(rows).0.predicates.is_empty();
    if !is_whole || txn.current().pending().is_some() || txn.current().is_in_round() {
        return Ok(None);
    }
    // A block keeps the table locked against inserts, which is worth it only for a larger one.
    let table = large_table(dml, txn.snapshot().view(point).0)
        .filter(|table| txn.status().is_single() || table.bytes() > LARGE_BYTES);
    let Some((shard, count)) = table.map(|table| (table.id(), table.rows())) else {
        return Ok(None);
    };
    bind_reads(attempt, &dml.exec, params, point, None)?;
    Box::pin(lock_table(attempt, point, item, shard)).await?;
    scratch::write(attempt, point, item, shard, vec![], WriteKind::Replace)?;
    Ok(Some(count))
}
