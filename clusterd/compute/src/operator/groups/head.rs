//! The first rows of a group, or of a section of its rows, in the order of their bytes.
//!
//! A head has all rows before its *bound*, and ignores the changes of others. When it overflows, its last
//! row becomes the bound. When too few rows are left, the operator reads on from the bound. So neither a
//! change nor a restart reads a large group whole, and deleted rows before the bound are not read again.
//!
//! ```text
//! a loaded group: one row is needed, and one is spare
//!
//! change          head    bound   trace
//! +a +b +c +d +e  a b     c       a b c d e
//! -d              a b     c       a b c e
//! -a -b           c e             c e            after reading from c on
//! ```

use crate::data::packed::Entry;
use crate::data::rows::PrefixedBytes;
use crate::data::types::WideDiff;
use crate::operator::sorted_rows::SortedRows;
use fault_injection::Bug;
use repr::{Row, RowRef};

/// Rows kept beyond those that are needed, so that few deletions read the trace.
const SPARE_ROWS: usize = 16;

pub struct Head {
    rows: SortedRows,
    /// `None`: no row is missing.
    bound: Option<Row>,
    rows_needed: usize,
    spare_rows: usize,
}

impl Head {
    pub fn new(rows_needed: usize) -> Head {
        Head {
            rows: SortedRows::default(),
            bound: None,
            rows_needed,
            spare_rows: 0,
        }
    }

    /// Has it keep spare rows. A new group needs none, because its first changes are insertions.
    pub(super) fn expect_deletions(&mut self) {
        self.spare_rows = SPARE_ROWS;
    }

    /// The number of rows after which a loaded head has its bound.
    pub(super) fn rows_to_load(rows_needed: usize) -> usize {
        rows_needed.saturating_add(SPARE_ROWS + 1)
    }

    #[inline]
    pub fn add(&mut self, row: RowRef<'_>, diff: WideDiff) {
        if self.ignores(row) {
            return;
        }
        let rows_max = self.rows_needed.saturating_add(self.spare_rows);
        let bound = if self.rows.len() >= rows_max && self.rows.last() < Some(row) {
            Some(row.to_row())
        } else {
            self.rows.add(row, diff, &|other| other.cmp(&row));
            if self.rows.len() <= rows_max {
                return;
            }
            self.rows.pop()
        };
        self.bound = bound.filter(|_| !Bug::PartialGroupAsComplete.is_active());
    }

    /// Whether the row is at or behind the bound.
    #[inline]
    pub(super) fn ignores(&self, row: RowRef<'_>) -> bool {
        self.bound.as_ref().is_some_and(|bound| {
            PrefixedBytes::new(row.as_bytes())
                .compare(PrefixedBytes::new(bound.as_bytes()))
                .is_ge()
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.rows.iter()
    }

    /// Whether its section is known to have no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.bound.is_none()
    }

    pub fn heap_bytes(&self) -> usize {
        self.rows.heap_bytes() + self.bound.as_ref().map_or(0, Row::heap_bytes)
    }

    pub(super) fn has_bound(&self) -> bool {
        self.bound.is_some()
    }

    /// If rows are missing: the one from which they must be added in order, until there is a bound again.
    pub(super) fn reopen(&mut self, rows_needed: impl FnOnce() -> usize) -> Option<Row> {
        let needed = self
            .has_bound()
            .then(rows_needed)
            .filter(|needed| self.rows.len() < *needed)?;
        self.rows_needed = needed;
        self.expect_deletions();
        self.bound.take()
    }
}
