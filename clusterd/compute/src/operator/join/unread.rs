//! Cancels changes of a join's input that differ only in columns that the join does not read.
//!
//! An index has all columns of its table. Updating one that the view does not read deletes a row
//! and inserts another, and both would be joined with all their matches, only to cancel afterwards.
//! The join's MFP gives the same result for rows that agree in the columns that it reads. So one of
//! them can stand for all, with the sum of their diffs at each time.
//!
//! ```text
//! the join reads the first column
//!
//! before:  (a, 1) -1 at 5, (a, 2) +1 at 5, (b, 1) +1 at 5
//! after:   (b, 1) +1 at 5
//! ```

use super::side::Edit;
use crate::data::types::WideDiff;
use plan::lir::KeyValPermutation;
use repr::RowRef;

/// Which columns of an arrangement's values a join reads.
pub struct ReadColumns(Vec<bool>);

impl ReadColumns {
    /// `is_read` is asked for columns of the arranged rows.
    pub fn new(split: &KeyValPermutation, is_read: impl Fn(usize) -> bool) -> ReadColumns {
        ReadColumns(split.value.iter().map(|column| is_read(*column)).collect())
    }

    /// Consolidates changes of the values of one key by the columns that are read.
    pub fn consolidate(&self, edits: &mut Vec<Edit<'_>>) {
        let may_cancel = edits.len() > 1 && edits.iter().any(|(_, _, diff)| *diff < WideDiff::ZERO);
        if !may_cancel || self.0.iter().all(|is_read| *is_read) {
            return;
        }
        edits.sort_by(|a, b| a.1.cmp(&b.1).then_with(|| self.of(a.0).cmp(self.of(b.0))));
        edits.dedup_by(|next, kept| {
            let is_same = next.1 == kept.1 && self.of(next.0).eq(self.of(kept.0));
            if is_same {
                kept.2 += next.2;
            }
            is_same
        });
        edits.retain(|(_, _, diff)| *diff != WideDiff::ZERO);
        // The changes of one value are expected next to each other.
        edits.sort_unstable_by_key(|(value, time, _)| (*value, *time));
    }

    /// The columns of the value that are read.
    fn of<'a>(&self, value: RowRef<'a>) -> impl Iterator<Item = RowRef<'a>> {
        let mut datums = value.iter();
        let columns = self.0.iter();
        columns.filter_map(move |is_read| {
            let datum = datums.take_packed(1);
            is_read.then_some(datum)
        })
    }
}
