//! Whether rows that a transaction has read differ in the columns that it has used.
//!
//! An update is a deletion and an insertion. Both rows are projected to the used columns, so they
//! cancel out if only other columns have changed. A new or deleted row never cancels out, even
//! without any column.
//!
//! ```text
//! used: id, tax     -(1, tax 7, total 10) +(1, tax 7, total 25)     -(1, 7) +(1, 7)     unchanged
//! ```

use catalog::predicate::{Predicate, RowSelection};
use fault_injection::Bug;
use repr::{Diff, Row, RowPacker, RowRef, Timestamp};

use super::Shard;

/// A projected row counts as one more row for each of these, which bounds the memory of a check.
const ROW_BYTES: usize = 1024;

/// The sum of changes of rows, projected to some columns.
pub(crate) struct ColumnDifference<'a> {
    shard: &'a Shard,
    columns: &'a [usize],
    changes: Vec<(Row, Diff)>,
    /// The number of `changes`, in which large rows count several times.
    weight: usize,
    buffer: RowPacker,
}

impl<'a> ColumnDifference<'a> {
    /// `None` if the table lacks one of the columns or the key space.
    pub fn new(shard: &'a Shard, rows: &RowSelection, columns: &'a [usize]) -> Option<Self> {
        let has_rows = match rows {
            RowSelection::Key { space, .. } => (*space as usize) < shard.key_spaces().len(),
            RowSelection::Matching(predicates) => shard.tested_rows_max(predicates).is_some(),
        };
        (has_rows && columns.iter().all(|column| *column < shard.arity)).then(|| ColumnDifference {
            shard,
            columns: if Bug::UsedColumnsUnchecked.is_active() {
                &[]
            } else {
                columns
            },
            changes: vec![],
            weight: 0,
            buffer: RowPacker::new(),
        })
    }

    pub fn add(&mut self, row: RowRef<'_>, diff: Diff) {
        let values = self.shard.layout.whole(row, &mut self.buffer).unpack();
        let used = self
            .columns
            .iter()
            .filter_map(|column| values.get(*column).copied());
        let used = Row::pack(used);
        self.weight += 1 + used.byte_len() / ROW_BYTES;
        self.changes.push((used, diff));
    }

    /// Adds a row if it satisfies a predicate. Returns whether there are now too many to compare.
    pub fn add_matching(&mut self, predicates: &[Predicate], row: RowRef<'_>, diff: Diff) -> bool {
        if self.shard.matches(predicates, row) && !(diff > 0 && Bug::RangeMissesPhantom.is_active())
        {
            self.add(row, diff);
        }
        self.weight > self.shard.thresholds.compared_rows_max
    }

    pub fn sums_to_zero(mut self) -> bool {
        parts::consolidate(&mut self.changes);
        self.changes.is_empty()
    }
}

impl Shard {
    /// Whether the rows differ from those at `since` in their number or in these columns.
    pub fn columns_changed(
        &self,
        rows: &RowSelection,
        columns: &[usize],
        since: Timestamp,
    ) -> bool {
        let Some(mut difference) = ColumnDifference::new(self, rows, columns) else {
            return true;
        };
        match rows {
            RowSelection::Key { space, key } => {
                for (ts, sign) in [(Timestamp::MAX, 1), (since, -1)] {
                    self.lookup_stored(*space as usize, key.as_ref(), ts, |row, count| {
                        difference.add(row, sign * count)
                    });
                }
            }
            RowSelection::Matching(predicates) => {
                let rows_max = self.tested_rows_max(predicates).unwrap_or_default();
                let is_large = self.entries_after(since).enumerate().any(|(seen, entry)| {
                    seen == rows_max || difference.add_matching(predicates, entry.row, entry.diff)
                });
                // Another node may have merged entries, so only distinct rows count for the limits.
                if is_large {
                    (difference.changes, difference.weight) = (vec![], 0);
                    let add =
                        |row: RowRef<'_>, diff| difference.add_matching(predicates, row, diff);
                    if self.any_changed_row(since, rows_max, add) {
                        return true;
                    }
                }
            }
        }
        !difference.sums_to_zero()
    }
}
