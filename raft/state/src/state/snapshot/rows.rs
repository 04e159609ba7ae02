//! Writing frames of rows straight from their batches.

use std::ops::Range;

use repr::{Diff, RowRef, Timestamp};
use serde::{Serialize, Serializer};
use table_engine::shard::{Cursor, Place};

/// The position of [`super::Frame::Rows`] among the variants.
const ROWS_VARIANT: u32 = 5;

/// Rows that a cursor has passed. Encoded like a [`super::Frame::Rows`] with copies of them.
pub(super) struct RowsFrame {
    pub(super) cursor: Cursor,
    /// Each row, and which of `updates` it has.
    rows: Vec<(Place, Range<usize>)>,
    updates: Vec<(Timestamp, Diff)>,
    row_bytes: usize,
}

impl RowsFrame {
    pub(super) fn new(cursor: Cursor) -> RowsFrame {
        RowsFrame {
            cursor,
            rows: vec![],
            updates: vec![],
            row_bytes: 0,
        }
    }

    /// Adds the row that the cursor has returned last.
    pub(super) fn push_current(&mut self, updates: &[(Timestamp, Diff)]) {
        let (place, first) = (self.cursor.place(), self.updates.len());
        self.updates.extend_from_slice(updates);
        self.rows.push((place, first..self.updates.len()));
        self.row_bytes += self.cursor.row_at(place).byte_len();
    }

    /// The approximate encoded size.
    pub(super) fn bytes(&self) -> usize {
        self.row_bytes + 16 * self.updates.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.rows.clear();
        self.updates.clear();
        self.row_bytes = 0;
    }
}

impl Serialize for RowsFrame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_newtype_variant("Frame", ROWS_VARIANT, "Rows", &Rows(self))
    }
}

/// Encoded like a vector of [`super::RowUpdates`].
struct Rows<'a>(&'a RowsFrame);

impl Serialize for Rows<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Rows(frame) = self;
        serializer.collect_seq(frame.rows.iter().map(|(place, updates)| {
            let row = BorrowedRow(frame.cursor.row_at(*place));
            (row, &frame.updates[updates.clone()])
        }))
    }
}

/// Encoded like a [`repr::Row`].
struct BorrowedRow<'a>(RowRef<'a>);

impl Serialize for BorrowedRow<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_bytes())
    }
}
