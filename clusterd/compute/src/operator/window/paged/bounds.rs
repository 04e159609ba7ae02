//! Keeps the reads of a paged partition between its first row and its last.
//!
//! Beyond these, the trace may have many rows that count for nothing: those that have expired, and those that later
//! times of the current pass will append. Each sweep that touches an end of the partition would pass them all.

use crate::data::types::WideDiff;
use crate::operator::groups::{RowCursor, StoredRows, Version};
use crate::pace::Stall;
use repr::{Row, RowRef};

/// Rows of the trace that enclose both versions of a partition. `None` if a bound is not known.
#[derive(Default)]
pub(super) struct Bounds {
    pub first: Option<Row>,
    pub last: Option<Row>,
}

impl Bounds {
    pub fn include(&mut self, row: RowRef<'_>) {
        if let Some(first) = self.first.as_mut().filter(|first| row < first.as_ref()) {
            *first = row.to_row();
        }
        if let Some(last) = self.last.as_mut().filter(|last| row > last.as_ref()) {
            *last = row.to_row();
        }
    }

    /// Takes over the bounds that a complete sweep has found.
    pub fn tighten(&mut self, found: Bounds) {
        self.first = found.first.or(self.first.take());
        self.last = found.last.or(self.last.take());
    }

    pub fn heap_bytes(&self) -> usize {
        self.first
            .iter()
            .chain(&self.last)
            .map(Row::heap_bytes)
            .sum()
    }
}

pub(super) struct BoundedRows<'a> {
    pub rows: &'a dyn StoredRows,
    pub bounds: &'a Bounds,
}

impl StoredRows for BoundedRows<'_> {
    fn open(&self, version: Version, start: Row) -> Box<dyn RowCursor> {
        let first = self.bounds.first.as_ref().filter(|first| **first > start);
        Box::new(BoundedCursor {
            cursor: self.rows.open(version, first.cloned().unwrap_or(start)),
            last: self.bounds.last.clone(),
        })
    }
}

struct BoundedCursor {
    cursor: Box<dyn RowCursor>,
    last: Option<Row>,
}

impl RowCursor for BoundedCursor {
    fn read_while(
        &mut self,
        steps: &mut usize,
        see: &mut dyn FnMut(RowRef<'_>, WideDiff) -> bool,
    ) -> Result<bool, Stall> {
        let last = self.last.as_ref().map(Row::as_ref);
        self.cursor.read_while(steps, &mut |row, count| {
            last.is_none_or(|last| row <= last) && see(row, count)
        })
    }
}
