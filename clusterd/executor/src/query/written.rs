//! The rows that a statement writes, which may be too many for memory.

use batch_executor::Answer;
use optimizer::optimize::{SelectExec, SelectPath};
use plan::mir::ColumnOrder;
use plan::{Finishing, Mfp, Mir};
use repr::error::{ErrorKind, Result};
use repr::{Row, ShardId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use state::State;

use super::plan_read::PlanRead;
use super::spill::SpillScope;
use super::{ANY_ANSWER, Budget, Rows, read_rows, scan_rows};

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
    let Some(bytes_max) = bytes_max.filter(|_| matches!(exec.path, SelectPath::Batch { .. }))
    else {
        return read_rows(attempt, exec, params, point, None)
            .await
            .map(WrittenRows::Few);
    };
    // Its updates and the scratch state take the same again.
    let bytes_max = bytes_max.min(attempt.memory.bytes_max() / 4);
    let is_scan = |(shard, rows)| !may_use_tree(attempt.txn.snapshot().view(point).0, shard, rows);
    let is_streamed = order_by.is_empty() && exec.filtered_table().is_some_and(is_scan);
    let budget = if is_streamed {
        Budget {
            bytes_max,
            has_clusters: false,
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
    let read = PlanRead {
        exec,
        finishing: &finishing,
        point,
        as_of: None,
        budget: &budget,
    };
    match read.rows(attempt, params).await {
        Ok(Answer::Memory(rows)) => Ok(WrittenRows::Few(rows)),
        Ok(Answer::Streamed(rows)) => Ok(WrittenRows::Many(Box::new(rows))),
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

/// Whether a condition of a plan over a table on disk reads the first column of one of its trees.
fn may_use_tree(state: &State, shard: ShardId, rows: &Mir) -> bool {
    let (block, _) = Mfp::extract_from(rows);
    let trees = state.shard(shard).into_iter();
    let trees = trees.flat_map(|shard| &shard.forest().trees);
    let mut first_columns = trees.filter_map(|tree| tree.key.columns().first().copied());
    first_columns.any(|column| {
        let mut predicates = block.predicates.iter();
        predicates.any(|(_, predicate)| predicate.support().contains(&column))
    })
}
