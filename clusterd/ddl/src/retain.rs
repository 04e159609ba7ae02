//! RETAIN HISTORY in a CREATE statement.

use executor::transaction::catalog_ops::add_ops;
use planner::statement::can_retain;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use state::command::CatalogOp;

/// Lets what the transaction's operations from `first` on have created retain history.
pub(crate) fn retain_created(
    attempt: &mut Attempt<'_>,
    first: usize,
    for_us: u64,
    point: &ReadPoint,
) -> Result<()> {
    let retain = |op: &CatalogOp| match op {
        CatalogOp::CreateItem(item) if can_retain(item) => Some(CatalogOp::Retain {
            item: item.id,
            for_us: Some(for_us),
        }),
        _ => None,
    };
    let ops = attempt.txn.catalog_ops().iter().skip(first);
    let ops = ops.filter_map(retain).collect();
    // COMMIT could plan only the CREATE again.
    attempt.txn.history_mut().give_up();
    add_ops(attempt, ops, point, |_| false)
}
