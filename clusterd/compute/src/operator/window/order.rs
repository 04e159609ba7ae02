//! The order of the rows of a partition.

use plan::mir::ColumnOrder;
use repr::{Row, RowRef};
use std::cmp::Ordering;
use std::rc::Rc;

/// A row that compares in the plan's order; ties are broken by its bytes.
pub struct Ordered {
    pub row: Row,
    pub order: Rc<[ColumnOrder]>,
}

impl Ord for Ordered {
    fn cmp(&self, other: &Self) -> Ordering {
        compare_rows(&self.order, self.row.as_ref(), other.row.as_ref())
    }
}

/// The order of [`Ordered`].
pub fn compare_rows(order: &[ColumnOrder], left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    for term in order {
        let by_column = compare(from_column(left, term), from_column(right, term), term);
        if by_column != Ordering::Equal {
            return by_column;
        }
    }
    left.cmp(&right)
}

/// How other rows compare with this one in the order of [`Ordered`], for a search. The column that
/// decides most comparisons is found only once.
pub fn compare_with(order: &[ColumnOrder], row: RowRef<'_>) -> impl Fn(RowRef<'_>) -> Ordering {
    let first = order.first().map(|term| (term, from_column(row, term)));
    move |other| match first {
        Some((term, column)) => compare(from_column(other, term), column, term)
            .then_with(|| compare_rows(&order[1..], other, row)),
        None => compare_rows(order, other, row),
    }
}

/// The row from the term's column on.
#[inline]
fn from_column<'a>(row: RowRef<'a>, term: &ColumnOrder) -> RowRef<'a> {
    let mut columns = row.iter();
    columns.skip_n(term.column);
    columns.remainder()
}

/// Compares the first columns in the term's direction.
#[inline]
fn compare(left: RowRef<'_>, right: RowRef<'_>, term: &ColumnOrder) -> Ordering {
    // As a datum, NULL is the greatest.
    let is_reversed = if left.starts_with_null() || right.starts_with_null() {
        !term.nulls_last
    } else {
        term.desc
    };
    let ascending = left.cmp_first_column(right);
    if is_reversed {
        ascending.reverse()
    } else {
        ascending
    }
}

impl PartialOrd for Ordered {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ordered {
    fn eq(&self, other: &Self) -> bool {
        self.row == other.row
    }
}

impl Eq for Ordered {}
