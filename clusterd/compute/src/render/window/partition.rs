//! What is kept of a partition between times: its rows, and the values last emitted for them.

use super::Phase;
use crate::pace;
use crate::render::groups::kept_row_bytes;
use crate::render::ok_err::Changes;
use crate::render::top_k::Ordered;
use crate::types::*;
use plan::window::{PARTITION_ROWS_MAX, Prefix};
use repr::{Diff, Row, RowPacker, SqlError};
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Bound;
use std::rc::Rc;

pub(super) type PartitionRows = BTreeMap<Rc<Ordered>, Entry>;

/// A range of the rows of a partition.
pub(super) type Span = (Bound<Rc<Ordered>>, Bound<Rc<Ordered>>);

#[derive(Default)]
pub(super) struct Partition {
    /// A deleted row stays until its values have been retracted.
    pub rows: PartitionRows,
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

#[derive(Default)]
pub(super) struct Entry {
    pub count: WideDiff,
    pub emitted: LastValues,
    /// The summary of all rows before this one.
    pub checkpoint: Option<Box<Prefix>>,
}

/// The values last emitted for a row, those of each copy.
#[derive(Default, PartialEq)]
pub(super) enum LastValues {
    #[default]
    Nothing,
    Once(Row),
    Several(Vec<(Row, Diff)>),
}

/// Changes entries, and counts the bytes that all partitions keep.
#[derive(Default)]
pub(super) struct Ledger {
    pub packer: RowPacker,
    kept: usize,
}

impl Partition {
    /// Changes the count of a row. `may_fail`: whether the row is exceptional with any count.
    pub fn update(
        &mut self,
        row: Rc<Ordered>,
        diff: WideDiff,
        may_fail: bool,
        ledger: &mut Ledger,
    ) {
        self.horizon.take_if(|horizon| row <= *horizon);
        let mut entry = match self.rows.entry(row) {
            btree_map::Entry::Occupied(entry) => entry,
            btree_map::Entry::Vacant(entry) => {
                ledger.kept += entry_bytes(entry.key());
                entry.insert_entry(Entry::default())
            }
        };
        let weight = |count: WideDiff| match u64::try_from(count.get()) {
            Ok(0) => (0, 0),
            Ok(copies) if copies <= PARTITION_ROWS_MAX as u64 && !may_fail => (copies, 0),
            Ok(_) | Err(_) => (0, 1),
        };
        let before = weight(entry.get().count);
        entry.get_mut().count += diff;
        let now = weight(entry.get().count);
        self.copies = self.copies - before.0 + now.0;
        self.exceptional = self.exceptional - before.1 + now.1;

        if entry.get().count == WideDiff::ZERO && entry.get().emitted == LastValues::Nothing {
            let (row, mut entry) = entry.remove_entry();
            ledger.set_checkpoint(&mut entry, None);
            ledger.kept -= entry_bytes(&row);
            if let Some(changed) = &mut self.changed {
                changed.remove(&row);
            }
        } else if let Some(changed) = &mut self.changed {
            changed.insert(Rc::clone(entry.key()));
        }
    }

    /// Whether rows that are not looked at cannot give the partition a new error.
    pub fn is_ordinary(&self) -> bool {
        self.exceptional == 0 && self.copies <= PARTITION_ROWS_MAX as u64
    }

    /// Forgets which rows are up to date.
    pub fn stop_tracking(&mut self) {
        self.horizon = None;
        if let Some(changed) = self.changed.take() {
            free(changed);
        }
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.stop_tracking();
        free(std::mem::take(&mut self.rows));
    }
}

/// More items than this are freed in pieces.
const FREED_AT_ONCE: usize = 1024;

pub(super) fn free(items: impl IntoIterator<Item: 'static, IntoIter: ExactSizeIterator + 'static>) {
    let items = items.into_iter();
    if items.len() > FREED_AT_ONCE {
        pace::discard(items);
    }
}

fn entry_bytes(row: &Ordered) -> usize {
    kept_row_bytes(&row.row) + size_of::<Entry>()
}

impl LastValues {
    /// Takes the values out of a list.
    pub fn take(values: &mut Vec<(Row, Diff)>) -> LastValues {
        match values.as_slice() {
            [] => LastValues::Nothing,
            [(_, 1)] => values
                .pop()
                .map_or(LastValues::Nothing, |(row, _)| LastValues::Once(row)),
            _ => LastValues::Several(std::mem::take(values)),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Row, Diff)> {
        let (once, several) = match self {
            LastValues::Nothing => (None, &[][..]),
            LastValues::Once(values) => (Some((values, 1)), &[][..]),
            LastValues::Several(values) => (None, values.as_slice()),
        };
        let several = several.iter().map(|(values, copies)| (values, *copies));
        once.into_iter().chain(several)
    }

    fn bytes(&self) -> usize {
        match self {
            LastValues::Nothing => 0,
            LastValues::Once(values) => values.heap_bytes(),
            LastValues::Several(values) => {
                let bytes =
                    |(values, _): &(Row, Diff)| size_of::<(Row, Diff)>() + values.heap_bytes();
                values.iter().map(bytes).sum()
            }
        }
    }
}

impl Ledger {
    pub fn bytes(&self) -> usize {
        self.kept
    }

    pub fn set_checkpoint(&mut self, entry: &mut Entry, prefix: Option<&Prefix>) {
        self.kept -= entry.checkpoint.as_deref().map_or(0, Prefix::bytes);
        entry.checkpoint = prefix.cloned().map(Box::new);
        self.kept += entry.checkpoint.as_deref().map_or(0, Prefix::bytes);
    }

    /// Removes rows that have been deleted, and have neither values nor a checkpoint any more.
    pub fn forget(&mut self, rows: &mut PartitionRows, gone: Vec<Rc<Ordered>>) {
        for row in gone {
            rows.remove(&row);
            self.kept -= entry_bytes(&row);
        }
    }

    /// Emits the difference between the values that a row had and those that it has.
    pub fn emit(
        &mut self,
        row: &Ordered,
        entry: &mut Entry,
        now: LastValues,
        time: T,
        out: &mut Changes,
    ) {
        if entry.emitted == now {
            return;
        }
        self.kept += now.bytes();
        self.kept -= entry.emitted.bytes();
        let before = std::mem::replace(&mut entry.emitted, now);
        let retracted = before.iter().map(|(values, copies)| (values, -copies));
        let changes = retracted.chain(entry.emitted.iter());
        let push = |(values, diff): (&Row, Diff)| {
            self.packer.clear();
            self.packer.extend_row(row.row.as_ref());
            self.packer.extend_row(values.as_ref());
            out.oks.push((self.packer.finish_row(), time, diff.into()));
        };
        let is_several = |values: &LastValues| matches!(values, LastValues::Several(_));
        if is_several(&before) || is_several(&entry.emitted) {
            let mut changes: Vec<_> = changes.collect();
            differential_dataflow::consolidation::consolidate(&mut changes);
            changes.into_iter().for_each(push);
        } else {
            changes.for_each(push);
        }
    }
}
