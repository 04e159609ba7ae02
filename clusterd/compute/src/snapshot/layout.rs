//! Restores a relation's rows from the keys and values into which an arrangement splits them.

use crate::data::key::KeyRef;
use plan::ScalarExpr;
use plan::lir::KeyValPermutation;
use repr::{RowPacker, RowRef};

/// Where the columns of a row are.
pub struct RowLayout {
    key: Vec<ScalarExpr>,
    /// Together they are the row.
    segments: Vec<Segment>,
}

/// Columns that follow each other both in the row and in the key, or in the value.
struct Segment {
    is_of_key: bool,
    start: usize,
    len: usize,
    /// Whether the key or value ends with these columns, so that their bytes need not be counted.
    is_last: bool,
}

/// Builds rows of one layout.
pub struct RowBuilder<'a> {
    layout: &'a RowLayout,
    key: RowPacker,
    row: RowPacker,
}

impl RowLayout {
    pub fn new(split: &KeyValPermutation) -> RowLayout {
        let keys = split.key.len();
        let runs =
            (split.permutation).chunk_by(|column, next| column + 1 == *next && *next != keys);
        let segment = |columns: &[usize]| {
            let is_of_key = columns[0] < keys;
            let (start, all) = if is_of_key {
                (columns[0], keys)
            } else {
                (columns[0] - keys, split.value.len())
            };
            Segment {
                is_of_key,
                start,
                len: columns.len(),
                is_last: start + columns.len() == all,
            }
        };
        RowLayout {
            key: split.key.clone(),
            segments: runs.map(segment).collect(),
        }
    }

    pub fn key(&self) -> &[ScalarExpr] {
        &self.key
    }

    pub fn arity(&self) -> usize {
        self.segments.iter().map(|segment| segment.len).sum()
    }
}

impl Segment {
    #[inline]
    fn of<'a>(&self, key: RowRef<'a>, value: RowRef<'a>) -> RowRef<'a> {
        let mut datums = if self.is_of_key { key } else { value }.iter();
        datums.skip_n(self.start);
        if self.is_last {
            datums.remainder()
        } else {
            datums.take_packed(self.len)
        }
    }
}

impl<'a> RowBuilder<'a> {
    pub fn new(layout: &'a RowLayout) -> RowBuilder<'a> {
        RowBuilder {
            layout,
            key: RowPacker::new(),
            row: RowPacker::new(),
        }
    }

    /// Sets the key of the following rows.
    #[inline]
    pub fn set_key(&mut self, key: KeyRef<'_>) {
        key.decode(&mut self.key);
    }

    #[inline]
    pub fn row<'r>(&'r mut self, value: RowRef<'r>) -> RowRef<'r> {
        let key = self.key.as_row_ref();
        if let [only] = &self.layout.segments[..] {
            return only.of(key, value);
        }
        self.row.clear();
        for segment in &self.layout.segments {
            self.row.extend_row(segment.of(key, value));
        }
        self.row.as_row_ref()
    }
}
