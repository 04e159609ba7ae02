//! What is kept of a partition between times: its rows, and the values last emitted for them.

use super::Phase;
use super::order::{Ordered, compare_rows, compare_with};
use super::sliding::SlidingFrames;
use crate::data::packed::{Entry, List, difference};
use crate::data::types::*;
use crate::operator::outputs::Changes;
use crate::operator::sorted_rows::{Position, SortedRows};
use crate::pace;
use plan::window::{PARTITION_ROWS_MAX, Prefix};
use repr::{Diff, Row, RowPacker, RowRef, SqlError};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

/// A range of the rows of a partition.
pub(super) type Span = (Bound<Rc<Ordered>>, Bound<Rc<Ordered>>);

#[derive(Default)]
pub(super) struct Partition {
    /// The children of a row are the values last emitted for its copies. So a deleted row stays
    /// until they have been retracted.
    pub rows: SortedRows,
    pub prefixes: Prefixes,
    pub frames: SlidingFrames,
    /// The rows whose count has changed since they were computed. `None`: any row may have, and
    /// checkpoints mean nothing.
    pub changed: Option<BTreeSet<Rc<Ordered>>>,
    /// Under a rank limit: no later row has values.
    pub last_emitted: Option<Rc<Ordered>>,
    /// Under a rank limit: the first row that no emitted value depends on. `None` if there is none,
    /// or if a row up to it has changed.
    pub horizon: Option<Rc<Ordered>>,
    pub error: Option<SqlError>,
    /// Set while the partition is being computed.
    pub work: Option<Box<Phase>>,
    /// The sum of the counts of the rows that are not exceptional.
    copies: u64,
    /// The number of rows that may give the partition an error wherever they are.
    exceptional: u64,
}

/// The checkpoints: for some rows of the partition, the summary of all rows before.
#[derive(Default)]
pub(super) struct Prefixes {
    by_row: BTreeMap<Rc<Ordered>, Box<Prefix>>,
    bytes: usize,
}

impl Partition {
    /// Changes the count of a row. `may_fail`: whether the row is exceptional with any count.
    pub fn update(&mut self, row: Ordered, diff: WideDiff, may_fail: bool) {
        self.horizon.take_if(|horizon| row <= **horizon);
        let added = (self.rows).add(
            row.row.as_ref(),
            diff,
            &compare_with(&row.order, row.row.as_ref()),
        );
        let weight = |count: WideDiff| match u64::try_from(count.get()) {
            Ok(0) => (0, 0),
            Ok(copies) if copies <= PARTITION_ROWS_MAX as u64 && !may_fail => (copies, 0),
            Ok(_) | Err(_) => (0, 1),
        };
        let before = weight(added.count_before);
        let now = weight(added.count_before + diff);
        self.copies = self.copies - before.0 + now.0;
        self.exceptional = self.exceptional - before.1 + now.1;

        if !added.is_kept {
            self.prefixes.remove(&row);
            if let Some(changed) = &mut self.changed {
                changed.remove(&row);
            }
        } else if let Some(changed) = &mut self.changed {
            changed.insert(Rc::new(row));
        }
    }

    pub fn heap_bytes(&self) -> usize {
        let changed = self.changed.as_ref().map_or(0, |changed| {
            changed.len() * changed.first().map_or(0, |row| shared_bytes(row))
        });
        let marks = self.last_emitted.iter().chain(&self.horizon);
        let marks: usize = marks.map(|row| shared_bytes(row)).sum();
        let work = self.work.as_ref().map_or(0, |phase| phase.heap_bytes());
        self.rows.heap_bytes()
            + self.prefixes.bytes
            + self.frames.heap_bytes()
            + changed
            + marks
            + work
    }

    /// The number of rows that need memory. Each copy of a row may have its own values.
    pub fn size(&self) -> usize {
        self.rows.len().max(self.copies as usize)
    }

    /// Whether rows that are not looked at cannot give the partition a new error.
    pub fn is_ordinary(&self) -> bool {
        self.exceptional == 0 && self.copies <= PARTITION_ROWS_MAX as u64
    }

    /// The sum of the counts of all rows, if the partition is ordinary.
    pub fn ordinary_copies(&self) -> Option<Diff> {
        self.is_ordinary().then_some(self.copies as Diff)
    }

    /// Forgets which rows are up to date.
    pub fn stop_tracking(&mut self) {
        self.horizon = None;
        self.frames = SlidingFrames::default();
        if let Some(changed) = self.changed.take() {
            free(changed);
        }
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.stop_tracking();
    }
}

/// Overhead of a row in an ordered map: its multiplicity and its share of the map.
const ENTRY_BYTES: usize = 64;

/// Bytes counted for a row in an ordered map.
fn kept_row_bytes(row: &Row) -> usize {
    ENTRY_BYTES + row.byte_len()
}

/// More items than this are freed in pieces.
const FREED_AT_ONCE: usize = 1024;

pub(super) fn free(items: impl IntoIterator<Item: 'static, IntoIter: ExactSizeIterator + 'static>) {
    let items = items.into_iter();
    if items.len() > FREED_AT_ONCE {
        pace::discard(items);
    }
}

/// The memory of a row behind an `Rc`, and of a pointer to it.
pub(super) fn shared_bytes(row: &Ordered) -> usize {
    size_of::<[usize; 3]>() + size_of::<Ordered>() + row.row.heap_bytes()
}

impl Prefixes {
    pub fn get(&self, row: &Ordered) -> Option<&Prefix> {
        self.by_row.get(row).map(|prefix| &**prefix)
    }

    /// The rows in a span that have a checkpoint.
    pub fn rows(&self, span: Span) -> impl DoubleEndedIterator<Item = &Rc<Ordered>> {
        self.by_row.range(span).map(|(row, _)| row)
    }

    pub fn insert(&mut self, row: &Rc<Ordered>, prefix: &Prefix) {
        let prefix = Box::new(prefix.clone());
        self.bytes += checkpoint_bytes(row, &prefix);
        if let Some(old) = self.by_row.insert(Rc::clone(row), prefix) {
            self.bytes -= checkpoint_bytes(row, &old);
        }
    }

    pub fn remove(&mut self, row: &Ordered) {
        if let Some(old) = self.by_row.remove(row) {
            self.bytes -= checkpoint_bytes(row, &old);
        }
    }
}

fn checkpoint_bytes(row: &Ordered, prefix: &Prefix) -> usize {
    size_of::<Ordered>() + kept_row_bytes(&row.row) + prefix.bytes()
}

impl Drop for Prefixes {
    fn drop(&mut self) {
        free(std::mem::take(&mut self.by_row));
    }
}

fn compare(row: RowRef<'_>, with: &Ordered) -> Ordering {
    compare_rows(&with.order, row, with.row.as_ref())
}

/// The position before a row, whether the partition has it or not.
pub(super) fn position_of(rows: &SortedRows, row: &Ordered) -> Position {
    let order = compare_with(&row.order, row.row.as_ref());
    rows.seek(&|other| order(other).is_lt())
}

/// The position at which a span begins.
pub(super) fn start_of(rows: &SortedRows, start: &Bound<Rc<Ordered>>) -> Position {
    match start {
        Bound::Unbounded => Position::default(),
        Bound::Included(first) => position_of(rows, first),
        Bound::Excluded(before) => {
            let order = compare_with(&before.order, before.row.as_ref());
            rows.seek(&|other| order(other).is_le())
        }
    }
}

/// Whether a row lies behind the end of a span.
pub(super) fn is_beyond(row: RowRef<'_>, end: &Bound<Rc<Ordered>>) -> bool {
    match end {
        Bound::Unbounded => false,
        Bound::Included(last) => compare(row, last).is_gt(),
        Bound::Excluded(behind) => compare(row, behind).is_ge(),
    }
}

/// Emits the difference between the values that a row had and those that it has `now`.
pub(super) fn emit_values(
    entry: Entry<'_>,
    now: List<'_>,
    packer: &mut RowPacker,
    time: T,
    out: &mut Changes,
) {
    if entry.children == now {
        return;
    }
    for (values, diff) in difference(entry.children, now) {
        packer.clear();
        packer.extend_row(entry.row);
        packer.extend_row(values);
        out.oks.push_row(packer.as_row_ref(), time, diff);
    }
}
