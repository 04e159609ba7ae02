//! Lookups of whole keys in a table. They need neither a choice of path nor operators.

use crate::query::Rows;
use crate::query::view::TableView;
use plan::mfp::{MfpPlan, MfpScratch};
use repr::error::Result;
use repr::{Row, ShardId};
use session::Attempt;
use session::statement::output::{CHECK_BYTES, result_too_large};
use session::transaction::row_access::{CoveredBy, RowAccess};

/// The memory that a row of the answer takes beyond its bytes.
const ROW_BYTES: u64 = 32;

/// The rows with these keys of a key space, after a block.
pub(super) fn look_up(
    attempt: &Attempt<'_>,
    view: &TableView,
    (shard, space): (ShardId, u32),
    keys: &[Row],
    block: &MfpPlan,
    bytes_max: u64,
) -> Result<Rows> {
    let table = view.check(shard)?.read(CoveredBy::QueryPlan);
    let (mut rows, mut scratch, mut failure) = (vec![], MfpScratch::new(), None);
    let (mut bytes, mut checked, mut reservation) = (0, 0, None);
    for key in keys {
        table.lookup(
            space as usize,
            key.as_ref(),
            view.ts,
            |row, diff| match block.evaluate(row, &mut scratch) {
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
