//! Updates of a table that are not committed yet, can be looked up, and may outgrow memory.
//!
//! They are the sum of a buffer and of runs that only this node has. The runs become a load as they are.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use parts::{Compaction, Result, Run, Store};
use repr::{Diff, Row, RowRef, Timestamp};

use super::{LoadWriter, Table};
use crate::shard::{Forest, Shard, StoreHandle};

const NOW: Timestamp = Timestamp::MAX;
/// Memory of an entry of the buffer, besides the bytes of its key and its row.
const ENTRY_BYTES: usize = 128;
/// A lookup may read each run. With more runs, the smaller half is merged.
const RUNS_MAX: usize = 32;

/// After an error the updates are undefined.
pub struct PendingUpdates {
    /// By the first key of the table, which is empty if there is none, and the row.
    buffer: BTreeMap<(Row, Row), Diff>,
    buffer_bytes: usize,
    spilled: Shard,
    truncates: bool,
}

impl PendingUpdates {
    /// With `truncates`, the updates replace the rows of the table.
    pub fn new(table: &Shard, truncates: bool) -> PendingUpdates {
        PendingUpdates {
            buffer: BTreeMap::new(),
            buffer_bytes: 0,
            spilled: table.without_rows(),
            truncates,
        }
    }

    pub fn truncates(&self) -> bool {
        self.truncates
    }

    pub fn buffer_bytes(&self) -> usize {
        self.buffer_bytes
    }

    pub fn add(&mut self, row: Row, diff: Diff) {
        let key = self.key_of(row.as_ref());
        let bytes = key.byte_len() + row.byte_len() + ENTRY_BYTES;
        match self.buffer.entry((key, row)) {
            Entry::Vacant(entry) => {
                entry.insert(diff);
                self.buffer_bytes += bytes;
            }
            Entry::Occupied(entry) if *entry.get() == -diff => {
                entry.remove();
                self.buffer_bytes -= bytes;
            }
            Entry::Occupied(mut entry) => *entry.get_mut() += diff,
        }
    }

    /// Moves the buffer into a run.
    pub fn spill(&mut self, store: &Arc<dyn Store>, mut writer: LoadWriter) -> Result<()> {
        self.buffer_bytes = 0;
        for ((_, row), diff) in std::mem::take(&mut self.buffer) {
            writer.push(&[(row, diff)])?;
        }
        let forest = &mut self
            .spilled
            .stored_mut(&StoreHandle(Some(Arc::clone(store))))
            .forest;
        *forest = Forest::sum(store, vec![std::mem::take(forest), writer.finish()?])?;
        for tree in forest
            .trees
            .iter_mut()
            .filter(|tree| tree.runs.len() > RUNS_MAX)
        {
            tree.runs.sort_by_cached_key(Run::bytes);
            let merged =
                Compaction::new(store, tree.runs.drain(..RUNS_MAX / 2).collect(), 0).finish()?;
            tree.runs.extend(Some(merged).filter(|run| !run.is_empty()));
        }
        Ok(())
    }

    /// The row that has this value of the first key after the updates. `stored` has it before them.
    pub fn row_after(&self, key: &Row, stored: Option<Row>) -> Result<Option<Row>> {
        let mut rows = Vec::from_iter(stored.filter(|_| !self.truncates).map(|row| (row, 1)));
        self.spilled
            .table()
            .lookup(0, key.as_ref(), NOW, |row, diff| {
                rows.push((row.to_row(), diff))
            })?;
        let buffered = self.buffer.range((key.clone(), Row::empty())..);
        let buffered = buffered.take_while(|((found, _), _)| found == key);
        rows.extend(buffered.map(|((_, row), diff)| (row.clone(), *diff)));
        parts::consolidate(&mut rows);
        Ok(rows
            .into_iter()
            .find(|(_, count)| *count > 0)
            .map(|(row, _)| row))
    }

    /// How often a row occurs after the updates, if it occurs `stored` times before them.
    pub fn copies_after(&self, row: RowRef<'_>, stored: Diff) -> Result<Diff> {
        let buffered = self.buffer.get(&(self.key_of(row), row.to_row()));
        let kept = if self.truncates { 0 } else { stored };
        Ok(kept + buffered.copied().unwrap_or(0) + self.spilled.table().copies_of(row)?)
    }

    /// For updates that truncate: whether they bring back a row that the table has.
    pub fn keeps_a_row_of(&self, table: Table<'_>) -> Result<bool> {
        self.any_row(|row, _| Ok(table.copies_of(row)? > 0))
    }

    /// For updates that truncate: calls `see` with updates that have the same effect without that.
    /// Both sides are read in the order of their keys, so the lookups find their blocks in the cache.
    pub fn difference_from(
        &self,
        table: Table<'_>,
        see: &mut dyn FnMut(Row, Diff) -> Result<()>,
    ) -> Result<()> {
        let mut old = table.cursor(NOW)?;
        while let Some((row, count)) = old.next_row()? {
            let diff = self.copies_after(row, count)? - count;
            if diff != 0 {
                see(row.to_row(), diff)?;
            }
        }
        self.any_row(|row, diff| {
            if table.copies_of(row)? == 0 {
                see(row.to_row(), diff)?;
            }
            Ok(false)
        })
        .map(drop)
    }

    /// The updates in memory and those in runs.
    pub fn finish(self) -> (Vec<(Row, Diff)>, Forest) {
        let buffered = self.buffer.into_iter().map(|((_, row), diff)| (row, diff));
        (buffered.collect(), self.spilled.forest().clone())
    }

    /// Whether `test` holds for an update. A row may have one in the buffer and one in the runs.
    fn any_row(&self, mut test: impl FnMut(RowRef<'_>, Diff) -> Result<bool>) -> Result<bool> {
        let mut spilled = self.spilled.table().cursor(NOW)?;
        while let Some((row, diff)) = spilled.next_row()? {
            if test(row, diff)? {
                return Ok(true);
            }
        }
        for ((_, row), diff) in &self.buffer {
            if test(row.as_ref(), *diff)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn key_of(&self, row: RowRef<'_>) -> Row {
        let space = self.spilled.key_spaces().first();
        space
            .and_then(|space| space.key(row))
            .unwrap_or_else(Row::empty)
    }
}
