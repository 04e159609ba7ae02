//! The changes of several transactions as one set of rows to add and remove.
//!
//! An upstream server does not send everything: an UPDATE lacks large values that it has left
//! unchanged, and the old rows of an UPDATE or a DELETE are only keys. The missing values come from
//! the stored rows and the earlier changes of the batch. A batch keeps, for every key that it
//! touches, whether a row existed before, and the current row. In the end it asks for the stored
//! rows and [commits](Batch::commit) the difference. So a row that was changed a thousand times
//! costs one lookup and two rows.
//!
//! A large transaction is divided into several batches. All but the last are [staged](Batch::stage),
//! and the stored rows of the next batch include their changes.
//!
//! New keys are looked up, too. An upstream transaction can drop the key of its table and add it
//! again, and in between two rows may have one key. A later change could then mean either of them,
//! so the table is given up.

use std::collections::BTreeMap;
use std::mem;

use repr::{Datum, Diff, Row, RowArena, RowPacker, SqlType};

use crate::{Error, TableChanges, TableId, Target, gathering};

/// The changes of an open transaction are staged when they have this size. So are the rows that they
/// add and remove, which can be far larger: a DELETE has only a key.
pub const PIECE_BYTES: usize = 4 << 20;
/// The assumed size of the large values that an UPDATE moves to another key. A batch needs all of
/// these at once.
const MOVED_VALUES_BYTES: usize = 64 << 10;

/// One change of a table, with rows of this database. Keys are canonical.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Insert(NewRow),
    Update {
        key: Row,
        new: NewRow,
    },
    Delete {
        key: Row,
    },
    /// Adds or removes copies of a row, in a table without a key.
    Copies(Row, Diff),
    Truncate,
}

/// A row that an INSERT or an UPDATE has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRow {
    pub key: Row,
    pub row: Row,
    /// Columns that are null in `row` because the UPDATE has not changed them, ascending. None of
    /// the key.
    pub unchanged: Vec<usize>,
}

impl Change {
    /// Approximate size in memory.
    pub fn bytes(&self) -> usize {
        let rows = match self {
            Change::Insert(new) => new.key.byte_len() + new.row.byte_len(),
            Change::Update { key, new } => {
                let moves_values = !new.unchanged.is_empty() && *key != new.key;
                key.byte_len()
                    + new.key.byte_len()
                    + new.row.byte_len()
                    + usize::from(moves_values) * MOVED_VALUES_BYTES
            }
            Change::Delete { key } => key.byte_len(),
            Change::Copies(row, _) => row.byte_len(),
            Change::Truncate => 0,
        };
        mem::size_of::<Change>() + rows
    }
}

/// Changes of whole transactions, or a piece of one.
#[derive(Debug, Default)]
pub struct Batch {
    tables: BTreeMap<TableId, Changed>,
    bytes: usize,
}

/// A batch's changes to one table.
#[derive(Debug, Default)]
struct Changed {
    /// The table's name in errors.
    name: String,
    /// The table was emptied; `keys` tells what happened afterwards.
    is_truncated: bool,
    keys: BTreeMap<Row, Entry>,
    /// Takes the place of `keys` in a table without a key.
    copies: BTreeMap<Row, Diff>,
}

/// A batch's net change to the row with one key.
#[derive(Debug)]
struct Entry {
    /// Whether the changes imply that the table had such a row before the batch.
    was_stored: bool,
    now: LatestRow,
}

#[derive(Debug)]
enum LatestRow {
    Gone,
    Row(Row),
    /// Columns `unchanged` are those of the row that was stored under `origin`.
    Partial {
        row: Row,
        unchanged: Vec<usize>,
        origin: Row,
    },
}

/// The number and size of the rows that a commit has added and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub rows: u64,
    pub bytes: u64,
}

/// Why a change does not fit the table. Completes the message "the table differs".
type Difference = &'static str;

const MISSING: Difference = "a row that was changed upstream is missing here";
const DUPLICATE: Difference = "two rows have had the same key";

impl Batch {
    /// Total size of the added changes; zero only for an empty batch.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a change of a committed transaction, in the order of commits. `name` gives the table's
    /// name for errors.
    ///
    /// # Errors
    /// [`Error::Diverged`]. The batch may have half a transaction then, and must not be committed.
    pub fn add(
        &mut self,
        id: TableId,
        name: impl FnOnce() -> String,
        change: Change,
    ) -> Result<(), Error> {
        self.bytes += change.bytes();
        let changed = self.tables.entry(id).or_insert_with(|| Changed {
            name: name(),
            ..Changed::default()
        });
        changed
            .add(change)
            .map_err(|difference| changed.diverged(id, difference))
    }

    /// Looks up the stored rows that the changes need, and commits the changes with their position.
    ///
    /// # Errors
    /// [`Error::Diverged`] or [`Error::Target`].
    pub async fn commit(self, target: &dyn Target, position: String) -> Result<Written, Error> {
        let output = self.resolve(target).await?;
        target.commit(output.changes, position, vec![]).await?;
        Ok(output.written)
    }

    /// The same for a piece of a transaction, which the next commit includes.
    ///
    /// # Errors
    /// [`Error::Diverged`] or [`Error::Target`].
    pub async fn stage(self, target: &dyn Target) -> Result<Written, Error> {
        let output = self.resolve(target).await?;
        target.stage_piece(output.changes).await?;
        Ok(output.written)
    }

    /// The difference between before and after.
    async fn resolve(self, target: &dyn Target) -> Result<ResolvedRows, Error> {
        let mut output = ResolvedRows::default();
        for (id, changed) in self.tables {
            changed.resolve(id, target, &mut output).await?;
        }
        Ok(output)
    }
}

/// The rows that a batch adds and removes.
#[derive(Default)]
struct ResolvedRows {
    /// The rows that were not staged.
    changes: Vec<TableChanges>,
    bytes: usize,
    written: Written,
}

impl ResolvedRows {
    async fn push(&mut self, changes: TableChanges, target: &dyn Target) -> Result<(), Error> {
        // A gathered batch is committed whole, even if each of its changes also removes a row.
        if self.bytes >= 2 * gathering::batch_bytes(target, PIECE_BYTES / 2) {
            self.bytes = 0;
            target.stage_piece(mem::take(&mut self.changes)).await?;
        }
        let bytes: usize = changes.rows.iter().map(|(row, _)| row.byte_len()).sum();
        self.bytes += bytes;
        self.written.bytes += bytes as u64;
        self.written.rows += changes.rows.len() as u64;
        if changes.truncate || !changes.rows.is_empty() {
            self.changes.push(changes);
        }
        Ok(())
    }
}

impl Changed {
    fn add(&mut self, change: Change) -> Result<(), Difference> {
        match change {
            Change::Insert(new) if !new.unchanged.is_empty() => Err(
                "a row has entered the publication's filter without its large values, which only REPLICA IDENTITY FULL sends",
            ),
            Change::Insert(new) => {
                let now = LatestRow::Row(new.row);
                self.put(new.key, now)
            }
            Change::Update { key, new } => {
                let old = self.remove(&key)?;
                let now = old.changed_to(key, new.row, new.unchanged);
                self.put(new.key, now)
            }
            Change::Delete { key } => self.remove(&key).map(drop),
            Change::Copies(row, diff) => {
                *self.copies.entry(row).or_default() += diff;
                Ok(())
            }
            Change::Truncate => {
                self.is_truncated = true;
                self.keys.clear();
                self.copies.clear();
                Ok(())
            }
        }
    }

    /// Takes away the row with a key and returns it.
    fn remove(&mut self, key: &Row) -> Result<Old, Difference> {
        if let Some(entry) = self.keys.get_mut(key) {
            return match mem::replace(&mut entry.now, LatestRow::Gone) {
                LatestRow::Gone => Err("a row was changed after it was deleted"),
                old @ (LatestRow::Row(_) | LatestRow::Partial { .. }) => Ok(Old::Changed(old)),
            };
        }
        if self.is_truncated {
            return Err("a row was changed after the table was emptied");
        }
        let entry = Entry {
            was_stored: true,
            now: LatestRow::Gone,
        };
        self.keys.insert(key.clone(), entry);
        Ok(Old::Stored)
    }

    /// Adds a row under a key that has none.
    fn put(&mut self, key: Row, now: LatestRow) -> Result<(), Difference> {
        let entry = self.keys.entry(key).or_insert(Entry {
            was_stored: false,
            now: LatestRow::Gone,
        });
        match entry.now {
            LatestRow::Gone => {
                entry.now = now;
                Ok(())
            }
            LatestRow::Row(_) | LatestRow::Partial { .. } => Err(DUPLICATE),
        }
    }

    async fn resolve(
        mut self,
        table: TableId,
        target: &dyn Target,
        output: &mut ResolvedRows,
    ) -> Result<(), Error> {
        if !self.copies.is_empty() {
            let changes = self.resolve_copies(table, target).await?;
            return output.push(changes, target).await;
        }
        self.fill_moved_rows(table, target).await?;
        let (keys, entries): (Vec<Row>, Vec<Entry>) = mem::take(&mut self.keys).into_iter().unzip();
        let (mut keys, mut entries, truncate) = (&keys[..], entries.into_iter(), self.is_truncated);
        loop {
            let stored = if truncate {
                vec![None; keys.len()]
            } else {
                target.lookup(table, keys).await?
            };
            keys = &keys[stored.len()..];
            let mut rows = vec![];
            for (old, entry) in stored.into_iter().zip(&mut entries) {
                entry
                    .resolve(old, &mut rows)
                    .map_err(|difference| self.diverged(table, difference))?;
            }
            output
                .push(
                    TableChanges {
                        table,
                        truncate,
                        rows,
                    },
                    target,
                )
                .await?;
            if keys.is_empty() {
                return Ok(());
            }
        }
    }

    /// Checks that the table has the removed rows. The commit would fail the whole source otherwise.
    async fn resolve_copies(
        mut self,
        table: TableId,
        target: &dyn Target,
    ) -> Result<TableChanges, Error> {
        let (mut rows, truncate) = (
            Vec::from_iter(mem::take(&mut self.copies)),
            self.is_truncated,
        );
        rows.retain(|(_, diff)| *diff != 0);
        let (removed, diffs): (Vec<Row>, Vec<Diff>) =
            rows.iter().filter(|(_, diff)| *diff < 0).cloned().unzip();
        let stored = target.count_rows(table, &removed).await?;
        if stored
            .iter()
            .zip(diffs)
            .any(|(count, diff)| truncate || count + diff < 0)
        {
            return Err(self.diverged(table, MISSING));
        }
        Ok(TableChanges {
            table,
            truncate,
            rows,
        })
    }

    /// Completes the rows that need values of another key, before a change of that key is staged.
    async fn fill_moved_rows(&mut self, table: TableId, target: &dyn Target) -> Result<(), Error> {
        let (mut origins, mut moved) = (vec![], vec![]);
        for (key, entry) in &mut self.keys {
            if let LatestRow::Partial { origin, .. } = &entry.now
                && origin != key
            {
                origins.push(origin.clone());
                moved.push(&mut entry.now);
            }
        }
        let stored = target.lookup_all(table, &origins).await?;
        let filled = moved.into_iter().zip(stored).try_for_each(|(now, origin)| {
            let row = mem::replace(now, LatestRow::Gone).complete(origin.as_ref())?;
            *now = row.map_or(LatestRow::Gone, LatestRow::Row);
            Ok(())
        });
        filled.map_err(|difference| self.diverged(table, difference))
    }

    fn diverged(&self, id: TableId, difference: Difference) -> Error {
        Error::Diverged {
            id,
            table: self.name.clone(),
            difference,
        }
    }
}

impl Entry {
    /// Appends the updates that replace `old`, the stored row of this key.
    fn resolve(self, old: Option<Row>, rows: &mut Vec<(Row, Diff)>) -> Result<(), Difference> {
        match (self.was_stored, &old) {
            (true, None) => return Err(MISSING),
            (false, Some(_)) => return Err(DUPLICATE),
            (true, Some(_)) | (false, None) => {}
        }
        let new = self.now.complete(old.as_ref())?;
        if old != new {
            rows.extend(old.map(|old| (old, -1)));
            rows.extend(new.map(|new| (new, 1)));
        }
        Ok(())
    }
}

impl LatestRow {
    /// The row with its unchanged values, which come from the stored row `origin`.
    fn complete(self, origin: Option<&Row>) -> Result<Option<Row>, Difference> {
        Ok(match self {
            LatestRow::Gone => None,
            LatestRow::Row(row) => Some(row),
            LatestRow::Partial { row, unchanged, .. } => {
                Some(filled(&row, &unchanged, origin.ok_or(MISSING)?))
            }
        })
    }
}

/// A row that an UPDATE has replaced.
enum Old {
    /// The stored row.
    Stored,
    /// The row after earlier changes of the batch.
    Changed(LatestRow),
}

impl Old {
    /// The row after an UPDATE of the one with `key`.
    fn changed_to(self, key: Row, row: Row, unchanged: Vec<usize>) -> LatestRow {
        if unchanged.is_empty() {
            return LatestRow::Row(row);
        }
        match self {
            Old::Stored => LatestRow::Partial {
                row,
                unchanged,
                origin: key,
            },
            Old::Changed(LatestRow::Row(old)) => LatestRow::Row(filled(&row, &unchanged, &old)),
            Old::Changed(LatestRow::Partial {
                row: old,
                unchanged: missing,
                origin,
            }) => {
                let row = filled(&row, &unchanged, &old);
                let still = |column: &usize| missing.contains(column);
                let unchanged: Vec<usize> = unchanged.into_iter().filter(still).collect();
                if unchanged.is_empty() {
                    LatestRow::Row(row)
                } else {
                    LatestRow::Partial {
                        row,
                        unchanged,
                        origin,
                    }
                }
            }
            Old::Changed(LatestRow::Gone) => unreachable!("a removed row was there"),
        }
    }
}

/// `row` with the columns `unchanged` of `old`.
fn filled(row: &Row, unchanged: &[usize], old: &Row) -> Row {
    let mut packer = RowPacker::with_capacity(row.byte_len() + old.byte_len());
    for (column, (new, old)) in row.iter().zip(old.iter()).enumerate() {
        packer.push(if unchanged.contains(&column) {
            old
        } else {
            new
        });
    }
    packer.finish_row()
}

/// The canonical key of a row, from the values and types of the key's columns.
pub fn key_of<'a>(columns: impl IntoIterator<Item = (Datum<'a>, &'a SqlType)>) -> Row {
    let arena = RowArena::new();
    let columns = columns.into_iter();
    Row::pack(columns.map(|(datum, ty)| datum.key_canonical(ty, &arena)))
}

#[cfg(test)]
pub(crate) mod tests;
