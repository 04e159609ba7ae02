//! The rows that a statement writes, which may be too many for memory.

use batch_executor::Answer;
use optimizer::optimize::{SelectExec, SelectPath, TableAccess};
use plan::Finishing;
use plan::mir::ColumnOrder;
use repr::Row;
use repr::error::{ErrorKind, Result};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::transaction::failure::Failure;

use super::spill::SpillScope;
use super::{ANY_ANSWER, Budget, Rows, read_rows, rows_within, scan_rows};

pub type RowStream = Box<dyn Iterator<Item = Result<Row>> + Send + Sync>;

pub enum WrittenRows {
    /// In no order.
    Few(Rows),
    Many(RowStream),
}

/// As [`read_rows`]. Rows beyond `bytes_max` are computed while they are taken, if one scan gives
/// them, and otherwise wait in a temporary file.
pub async fn read_written(
    attempt: &mut Attempt<'_>,
    exec: &SelectExec,
    order_by: &[ColumnOrder],
    params: &Params,
    point: &ReadPoint,
    bytes_max: Option<usize>,
) -> std::result::Result<WrittenRows, Failure> {
    let is_scan = matches!(
        exec.path,
        SelectPath::Table {
            access: TableAccess::Scan,
            ..
        }
    );
    let Some(bytes_max) =
        bytes_max.filter(|_| is_scan || matches!(exec.path, SelectPath::Interpret { .. }))
    else {
        return read_rows(attempt, exec, params, point, None)
            .await
            .map(WrittenRows::Few);
    };
    // Its updates and the scratch state take the same again.
    let bytes_max = bytes_max.min(attempt.memory.bytes_max() / 4);
    let is_searched = matches!(&exec.path, SelectPath::Table { shard, mfp, .. }
        if super::search::may_search(attempt.txn.view(point).0, *shard, mfp));
    let is_streamed = is_scan && !is_searched && order_by.is_empty();
    let budget = if is_streamed {
        Budget {
            bytes_max,
            ..ANY_ANSWER
        }
    } else {
        Budget {
            spill_scope: SpillScope::OperatorsAndAnswer { bytes_max },
            ..ANY_ANSWER
        }
    };
    let finishing = Finishing {
        order_by: order_by.to_vec(),
        ..Finishing::clone(&exec.finishing)
    };
    match rows_within(attempt, exec, &finishing, params, point, None, &budget).await {
        Ok(Answer::Memory(rows)) => Ok(WrittenRows::Few(rows)),
        Ok(Answer::Disk(rows)) => Ok(WrittenRows::Many(rows)),
        Err(Failure::Sql(error))
            if is_streamed
                && matches!(
                    error.kind(),
                    ErrorKind::LimitExceeded | ErrorKind::OutOfMemory
                ) =>
        {
            Ok(WrittenRows::Many(Box::new(scan_rows(
                attempt, exec, params, point,
            )?)))
        }
        Err(failure) => Err(failure),
    }
}
