//! How rows are stored in a table that got more columns.
//!
//! Columns keep their places for as long as the table exists; new ones come at the end. Rows that
//! were stored before do not have them, and adding a column touches no row. Instead, each added
//! column has a value that such rows have in it.
//!
//! Equal rows must have equal bytes, whenever they were written: a deletion has to find its row. So
//! no stored row ends with columns that have just this value. An exception are columns whose values
//! were given to all rows when they were added: every row that was written since then has them.

use std::sync::Arc;

use repr::{Datum, Row, RowPacker, RowRef, Timestamp};
use serde::{Deserialize, Serialize};

/// The columns that were added to a table. Clones share them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout(Option<Arc<Added>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Added {
    /// The number of columns that every stored row has.
    first: usize,
    /// The values of the other columns in rows that do not have them, one row each.
    values: Vec<Row>,
    /// The number of columns that every row has that was written since the last such change.
    kept: usize,
    /// The last time at which all rows were written anew, with other values or types. At earlier
    /// times, the table cannot be read with its present columns.
    filled: Timestamp,
}

impl Layout {
    /// The layout after `added` columns were appended to a table with `arity` columns. `filled`:
    /// the same transaction writes all rows anew.
    pub fn with(&self, arity: usize, added: &Row, filled: Option<Timestamp>) -> Layout {
        let mut all = match &self.0 {
            Some(all) => Added::clone(all),
            None if added.is_empty() && filled.is_none() => return self.clone(),
            None => Added {
                first: arity,
                values: vec![],
                kept: arity,
                filled: 0,
            },
        };
        let values = added.iter().map(|value| Row::pack_slice(&[value]));
        all.values.extend(values);
        if let Some(filled) = filled {
            all.filled = filled;
            if !added.is_empty() {
                all.kept = all.first + all.values.len();
            }
        }
        Layout(Some(Arc::new(all)))
    }

    /// Whether rows with `arity` columns are stored in the same way in both.
    pub fn stores_like(&self, other: &Layout, arity: usize) -> bool {
        let leaves_out = |layout: &Layout| {
            let added = layout.0.as_ref().filter(|added| added.kept < arity);
            added.map(|added| {
                (
                    added.kept,
                    added.values[added.kept - added.first..].to_vec(),
                )
            })
        };
        leaves_out(self) == leaves_out(other)
    }

    /// Whether the layout is one of a table with so many columns.
    pub fn is_of(&self, arity: usize) -> bool {
        let added = self.0.as_ref();
        added.is_none_or(|added| {
            let all = added.first.checked_add(added.values.len());
            all == Some(arity) && (added.first..=arity).contains(&added.kept)
        })
    }

    /// From this time on, all columns have the values of their rows.
    pub fn filled(&self) -> Timestamp {
        self.0.as_ref().map_or(0, |added| added.filled)
    }

    /// Whether all values of a column have the same type. Otherwise, a batch can have deleted rows
    /// with values of an earlier type, and equal prefixes do not mean equal values.
    pub(crate) fn has_one_type(&self) -> bool {
        self.filled() == 0
    }

    /// Whether all rows have all columns.
    pub fn is_plain(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a row with this many columns can be written to a table with `arity` columns.
    pub(crate) fn accepts(&self, columns: usize, arity: usize) -> bool {
        let kept = self.0.as_ref().map_or(arity, |added| added.kept);
        (kept..=arity).contains(&columns)
    }

    /// Whether a row with this many columns can be stored in a table with `arity` columns.
    pub(crate) fn fits(&self, columns: usize, arity: usize) -> bool {
        let first = self.0.as_ref().map_or(arity, |added| added.first);
        (first..=arity).contains(&columns)
    }

    /// The value of a column in rows that do not have it; `None` if all have it.
    pub(crate) fn value(&self, column: usize) -> Option<&Row> {
        let added = self.0.as_ref()?;
        added.values.get(column.checked_sub(added.first)?)
    }

    /// The row as it is stored.
    #[inline]
    pub fn stored<'a>(&self, row: RowRef<'a>) -> RowRef<'a> {
        match &self.0 {
            None => row,
            Some(added) => added.stored(row),
        }
    }

    /// One column of a stored row.
    #[inline]
    pub fn column<'a>(&'a self, row: RowRef<'a>, column: usize) -> Datum<'a> {
        let Some(value) = self.value(column) else {
            return row.column(column);
        };
        let mut datums = row.iter();
        datums.skip_n(column);
        datums.next().unwrap_or_else(|| value.column(0))
    }

    /// A stored row with all its columns. `buffer` holds it if it has to be put together.
    #[inline]
    pub fn whole<'a>(&self, row: RowRef<'a>, buffer: &'a mut RowPacker) -> RowRef<'a> {
        match &self.0 {
            None => row,
            Some(added) => added.read(row, added.first + added.values.len(), buffer),
        }
    }

    /// The first columns of a stored row, for a dataflow that was planned when the table had only
    /// these.
    #[inline]
    pub fn first<'a>(
        &self,
        row: RowRef<'a>,
        arity: usize,
        buffer: &'a mut RowPacker,
    ) -> RowRef<'a> {
        match &self.0 {
            None => row,
            Some(added) => added.read(row, arity, buffer),
        }
    }
}

impl Added {
    fn stored<'a>(&self, row: RowRef<'a>) -> RowRef<'a> {
        let mut datums = row.iter();
        datums.skip_n(self.kept);
        let mut kept = self.kept;
        for (value, columns) in self.values[self.kept - self.first..]
            .iter()
            .zip(self.kept + 1..)
        {
            if datums.is_done() {
                break;
            }
            if datums.take_packed(1) != value.as_ref() {
                kept = columns;
            }
        }
        if datums.is_done() {
            row.iter().take_packed(kept)
        } else {
            // The row has more columns than the table, which a later check reports.
            row
        }
    }

    fn read<'a>(&self, row: RowRef<'a>, arity: usize, buffer: &'a mut RowPacker) -> RowRef<'a> {
        let columns = row.arity();
        if columns >= arity {
            return row.iter().take_packed(arity);
        }
        buffer.clear();
        buffer.extend_row(row);
        let missing = columns - self.first..arity - self.first;
        for value in &self.values[missing] {
            buffer.extend_row(value.as_ref());
        }
        buffer.as_row_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(values: &[Option<i32>]) -> Row {
        let datums = values.iter().map(|v| v.map_or(Datum::Null, Datum::Int32));
        Row::pack(datums)
    }

    /// A table (a) that got b with the value 7 and c without one.
    #[test]
    fn rows_have_one_form_whenever_they_were_written() {
        let layout = Layout::default()
            .with(1, &row(&[Some(7)]), None)
            .with(2, &row(&[None]), None);
        for (whole, stored) in [
            ([Some(1), Some(7), None], &[Some(1)][..]),
            ([None, Some(7), None], &[None]),
            ([Some(1), None, None], &[Some(1), None]),
            ([Some(1), Some(8), None], &[Some(1), Some(8)]),
            ([Some(1), Some(7), Some(2)], &[Some(1), Some(7), Some(2)]),
        ] {
            let (whole, stored) = (row(&whole), row(stored));
            assert_eq!(layout.stored(whole.as_ref()), stored.as_ref());
            assert_eq!(layout.stored(stored.as_ref()), stored.as_ref());
            let mut buffer = RowPacker::new();
            let found = layout.whole(stored.as_ref(), &mut buffer);
            assert_eq!(found, whole.as_ref());
            for (column, datum) in whole.iter().enumerate() {
                assert_eq!(layout.column(stored.as_ref(), column), datum);
            }
            for arity in 1..=3 {
                let first = layout.first(stored.as_ref(), arity, &mut buffer);
                assert_eq!(first, whole.iter().take_packed(arity));
            }
        }
        let longer = row(&[Some(1), Some(7), None, None]);
        assert_eq!(layout.stored(longer.as_ref()), longer.as_ref());
        assert!(!layout.fits(4, 3) && !layout.fits(0, 3) && layout.fits(2, 3));
    }

    /// A table (a) that got b with 7, then c with a value for each row, then d with 8.
    #[test]
    fn rows_keep_the_columns_that_were_filled() {
        let before = Layout::default().with(1, &row(&[Some(7)]), None);
        let filled = before.with(2, &row(&[None]), Some(5));
        let layout = filled.with(3, &row(&[Some(8)]), None);
        assert_eq!((before.filled(), layout.filled()), (0, 5));
        let stored = |values: &[Option<i32>]| layout.stored(row(values).as_ref()).to_row();
        let whole = [Some(1), Some(7), None, Some(8)];
        assert_eq!(stored(&whole), row(&whole[..3]));
        assert!(layout.accepts(3, 4) && !layout.accepts(2, 4) && layout.fits(1, 4));
        assert!(filled.stores_like(&Layout::default(), 3));
        assert!(!before.stores_like(&Layout::default(), 2));
        let retyped = before.with(2, &Row::empty(), Some(6));
        assert!(retyped.stores_like(&before, 2) && !retyped.has_one_type());
    }
}
