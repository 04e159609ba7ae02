//! Lookups of whole keys in a table. They need neither a choice of path nor operators.

use crate::query::indexes::describe;
use crate::query::table_index::{TableIndexReader, TableReads};
use crate::query::view::TableView;
use crate::query::{Rows, own_view};
use batch_executor::{IndexKind, Next, OpenedIndex, PathChoice};
use optimizer::optimize::{Execution, SelectExec, SelectPath, bind_block};
use plan::Mfp;
use plan::mfp::MfpScratch;
use repr::error::Result;
use repr::{Row, RowRef, ShardId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::cost::is_cheap;
use session::statement::output::{CHECK_BYTES, result_too_large};
use session::statement::params::Params;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::sync::Arc;
use table_engine::table::TableIndex;

/// The memory that a row of the answer takes beyond its bytes.
const ROW_BYTES: u64 = 32;
/// If a key of an index has more rows, another path may be cheaper.
const INDEX_ROWS_MAX: usize = 32;

/// The rows with these keys of a key space, after a block.
pub(super) fn look_up(
    attempt: &mut Attempt<'_>,
    view: &TableView,
    (shard, space): (ShardId, u32),
    keys: &[Row],
    mfp: &Arc<Mfp>,
    bytes_max: u64,
) -> Result<Rows> {
    // An MFP that was bound for this statement alone takes longer to prepare than to interpret once.
    // But only a prepared one skips the expressions of a row that a later predicate drops.
    let is_plain =
        mfp.temporal.is_empty() && (mfp.predicates.is_empty() || mfp.expressions.is_empty());
    let is_used_once = is_plain && keys.len() == 1 && Arc::strong_count(mfp) == 1;
    let (block, mut scratch) = (
        (!is_used_once).then(|| attempt.prepared_block(mfp)),
        MfpScratch::new(),
    );
    let mut evaluate = |row: RowRef<'_>| match &block {
        Some(block) => block.evaluate(row, &mut scratch),
        None => Ok(mfp
            .eval_temporal(&attempt.context.eval, &row.unpack())?
            .map(|(row, _)| row)),
    };
    let table = view.check(shard)?.read(CoveredBy::QueryPlan);
    let (mut rows, mut failure) = (vec![], None);
    let (mut bytes, mut checked, mut reservation) = (0, 0, None);
    for key in keys {
        table.lookup(
            space as usize,
            key.as_ref(),
            view.ts,
            |row, diff| match evaluate(row) {
                Ok(Some(row)) => {
                    bytes += row.byte_len() as u64 + ROW_BYTES;
                    rows.push((row, diff));
                }
                Ok(None) => {}
                Err(error) => failure = Some(error),
            },
        )?;
        if let Some(error) = failure {
            return Err(error);
        }
        if bytes > bytes_max {
            return Err(result_too_large());
        }
        if bytes - checked > CHECK_BYTES {
            checked = bytes;
            attempt.cancel.check()?;
            attempt.memory.hold(&mut reservation, bytes as usize)?;
        }
    }
    Ok(rows)
}

/// The rows of a query that is an [`IndexLookup`](optimizer::optimize::IndexLookup). `None` leaves
/// the query to the executor: if the work is not small, and after any error. It records no reads.
pub(super) fn look_up_in_index(
    attempt: &mut Attempt<'_>,
    exec: &SelectExec,
    params: &Params,
    point: &ReadPoint,
) -> Option<Rows> {
    let SelectPath::Batch { inputs, .. } = &exec.path else {
        return None;
    };
    let input = inputs.values().next()?;
    let (lookup, stored) = (input.lookup.as_ref()?, input.stored.as_ref()?);
    let view = (params.len() >= exec.param_count).then(|| own_view(attempt.txn, point))?;
    let index = TableIndex::of(view.state.catalog(), lookup.index.id)?;
    let (served, mfp) = (describe(&index), bind_block(&lookup.mfp, params, view.ts));
    let predicates = mfp.predicates.iter().map(|(_, predicate)| predicate);
    let applies = served.key == lookup.index.key
        && served.kind == IndexKind::Ordered
        && served.filter.is_empty()
        && predicates.chain(&mfp.expressions).all(is_cheap)
        && attempt.context.execution() != Execution::Interpreter
        && attempt.context.settings.path_choice() != PathChoice::Scans;
    let block = applies.then(|| attempt.prepared_block(&mfp))?;
    let key = lookup.key.bind(params, &attempt.context.eval).ok()?.pop()?;
    let reads = TableReads {
        ts: view.ts,
        cancel: attempt.cancel,
        visits: None,
        is_inline: true,
    };
    let shard = view.check(stored.shard).ok()?;
    let opened = TableIndexReader::open(shard, &index, None, reads, &stored.types);
    let Ok(OpenedIndex::Local(mut reader)) = opened else {
        return None;
    };
    reader.select_columns(&|| mfp.demand());
    let (mut rows, mut scratch, mut read, mut bytes) = (vec![], MfpScratch::new(), 0, 0);
    let next = reader.find(key.as_ref(), &mut |row, diff| {
        let result = block.evaluate(row, &mut scratch)?;
        read += 1;
        bytes += result.as_ref().map_or(0, |row| row.byte_len() as u64);
        rows.extend(result.map(|row| (row, diff)));
        let is_small = read <= INDEX_ROWS_MAX && bytes <= CHECK_BYTES;
        Ok(if is_small { Next::More } else { Next::Enough })
    });
    (next == Ok(Next::More)).then_some(rows)
}
