//! The values of one aggregate in one group, in SQL order, with their multiplicities.

use crate::data::packed::Entry;
use crate::data::types::WideDiff;
use crate::operator::sorted_rows::SortedRows;
use repr::{Datum, RowRef};
use std::cmp::Ordering;

/// A value is a row of one datum.
pub fn datum(value: RowRef<'_>) -> Datum<'_> {
    value.iter().next().expect("a value is one datum")
}

/// Values are ordered like their SQL type, and then by their bytes.
pub fn compare(left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    left.cmp_first_column(right).then_with(|| left.cmp(&right))
}

/// Until a time is complete, a multiplicity may be negative.
#[derive(Default)]
pub struct Values(SortedRows);

impl Values {
    /// Returns the multiplicity before.
    pub fn change(&mut self, value: RowRef<'_>, diff: WideDiff) -> WideDiff {
        self.0
            .add(value, diff, &|other| compare(other, value))
            .count_before
    }

    /// As `change`, and shows the changes of the distinct values. The first of equal values, such as 1.0
    /// and 1.00, stands for all.
    pub fn change_distinct(
        &mut self,
        value: RowRef<'_>,
        diff: WideDiff,
        mut see: impl FnMut(RowRef<'_>, WideDiff),
    ) {
        let before = self.change(value, diff);
        let change = match (before.is_present(), (before + diff).is_present()) {
            (false, true) => WideDiff::ONE,
            (true, false) => -WideDiff::ONE,
            (false, false) | (true, true) => return,
        };
        let mut equal = self.equal_to(datum(value));
        match equal.find(|other| other.row != value && other.count.is_present()) {
            Some(earlier) if earlier.row < value => return,
            Some(later) => see(later.row, -change),
            None => {}
        }
        see(value, change);
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    pub fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.0.iter()
    }

    /// Of the values with a positive multiplicity.
    pub fn least(&self) -> Option<Datum<'_>> {
        first_present(self.0.iter()).map(datum)
    }

    pub fn greatest(&self) -> Option<Datum<'_>> {
        first_present(self.0.iter_back()).map(datum)
    }

    /// The values that SQL takes for equal to this one, as 1.0 and 1.00, in order.
    pub fn equal_to<'a>(&'a self, value: Datum<'a>) -> impl Iterator<Item = Entry<'a>> {
        let from = self.0.seek(&|other| datum(other).cmp(&value).is_lt());
        let later = self.0.after(from);
        later.take_while(move |other| datum(other.row) == value)
    }
}

fn first_present<'a>(mut values: impl Iterator<Item = Entry<'a>>) -> Option<RowRef<'a>> {
    let first = values.find(|value| value.count.is_present());
    first.map(|value| value.row)
}
