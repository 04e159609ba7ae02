//! Writes that take their rows in batches: `DELETE FROM t WHERE id IN (SELECT id FROM t WHERE .. LIMIT 100)`.
//!
//! Without ORDER BY, a LIMIT keeps the rows with the least bytes, so that all plans of a view agree. No index has that
//! order, so each batch would read all remaining rows. The subquery of a write has no other plan to agree with, and
//! is ordered by a unique key instead.

use plan::Mir;
use plan::mir::ColumnOrder;

pub(super) fn order_batches_by_key(mut rows: Mir) -> Mir {
    rows.visit_mut_post(&mut |node| {
        if let Mir::TopK {
            input,
            group_key,
            order_key,
            ..
        } = node
            && group_key.is_empty()
            && order_key.is_empty()
            && let Some(key) = input.keys().into_iter().min_by_key(Vec::len)
        {
            order_key.extend(key.into_iter().map(|column| ColumnOrder {
                column,
                desc: false,
                nulls_last: true,
            }));
        }
    });
    rows
}
