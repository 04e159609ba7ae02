//! The changes of several transactions as one set of rows to add and remove.
//!
//! An upstream server does not send everything: an UPDATE lacks large values that it has left
//! unchanged, and the old rows of an UPDATE or a DELETE are only keys. The missing values come from
//! the stored rows and the earlier changes of the batch. A batch keeps, for every key that it
//! touches, whether a row existed before, and the current row. In the end it asks for the stored
//! rows and [commits](Batch::commit) the difference. So a row that was changed a thousand times
//! costs one lookup and two rows.
//!
//! New keys are looked up, too. An upstream transaction can drop the key of its table and add it
//! again, and in between two rows may have one key. A later change could then mean either of them,
//! so the table is given up.

use std::collections::BTreeMap;
use std::mem;

use repr::{Datum, Row, RowArena, RowPacker, SqlType};

use crate::{Error, TableChanges, TableId, Target};

/// One change of a table, with rows of this database. Keys are canonical.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Insert(NewRow),
    Update { key: Row, new: NewRow },
    Delete { key: Row },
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
            Change::Update { key, new } => key.byte_len() + new.key.byte_len() + new.row.byte_len(),
            Change::Delete { key } => key.byte_len(),
            Change::Truncate => 0,
        };
        mem::size_of::<Change>() + rows
    }
}

/// Changes of whole transactions.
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

/// The stored rows that a batch has asked for: by table, each with its key.
pub(crate) type Stored = BTreeMap<TableId, BTreeMap<Row, Row>>;

/// The number and size of the rows that a commit has added and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub rows: u64,
    pub bytes: u64,
}

/// Why a change does not fit the table. Completes the message "the table differs".
type Difference = &'static str;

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
        changed.add(change).map_err(|difference| Error::Diverged {
            id,
            table: changed.name.clone(),
            difference,
        })
    }

    /// Looks up the stored rows that the changes need, and commits the changes with their position.
    ///
    /// # Errors
    /// [`Error::Diverged`] or [`Error::Target`].
    pub async fn commit(self, target: &dyn Target, position: String) -> Result<Written, Error> {
        let mut stored = Stored::new();
        for (table, keys) in self.wanted() {
            let rows = target.lookup(table, keys.clone()).await?;
            assert_eq!(rows.len(), keys.len(), "a lookup answers for every key");
            let found = keys.into_iter().zip(rows);
            let found = found.filter_map(|(key, row)| Some((key, row?)));
            stored.insert(table, found.collect());
        }
        let changes = self.finish(stored)?;
        let mut written = Written::default();
        for (row, _) in changes.iter().flat_map(|changes| &changes.rows) {
            written.rows += 1;
            written.bytes += row.byte_len() as u64;
        }
        target.commit(changes, position, vec![]).await?;
        Ok(written)
    }

    /// The keys whose stored rows are needed, by table.
    pub(crate) fn wanted(&self) -> Vec<(TableId, Vec<Row>)> {
        let tables = self.tables.iter();
        tables
            .filter(|(_, changed)| !changed.is_truncated)
            .map(|(id, changed)| (*id, changed.keys.keys().cloned().collect()))
            .collect()
    }

    /// The difference between before and after.
    pub(crate) fn finish(self, mut stored: Stored) -> Result<Vec<TableChanges>, Error> {
        let mut all = vec![];
        for (id, mut changed) in self.tables {
            let table = mem::take(&mut changed.name);
            let truncate = changed.is_truncated;
            let stored = stored.remove(&id).unwrap_or_default();
            let rows = changed
                .finish(&stored)
                .map_err(|difference| Error::Diverged {
                    id,
                    table,
                    difference,
                })?;
            if truncate || !rows.is_empty() {
                all.push(TableChanges {
                    table: id,
                    truncate,
                    rows,
                });
            }
        }
        Ok(all)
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
            Change::Truncate => {
                self.is_truncated = true;
                self.keys.clear();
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

    fn finish(self, stored: &BTreeMap<Row, Row>) -> Result<Vec<(Row, i64)>, Difference> {
        const MISSING: Difference = "a row that was changed upstream is missing here";
        let mut rows = vec![];
        for (key, entry) in self.keys {
            let old = stored.get(&key);
            match (entry.was_stored, old) {
                (true, None) => return Err(MISSING),
                (false, Some(_)) => return Err(DUPLICATE),
                (true, Some(_)) | (false, None) => {}
            }
            let new = match entry.now {
                LatestRow::Gone => None,
                LatestRow::Row(row) => Some(row),
                LatestRow::Partial {
                    row,
                    unchanged,
                    origin,
                } => {
                    let origin = stored.get(&origin).ok_or(MISSING)?;
                    Some(filled(&row, &unchanged, origin))
                }
            };
            if old != new.as_ref() {
                rows.extend(old.map(|old| (old.clone(), -1)));
                rows.extend(new.map(|new| (new, 1)));
            }
        }
        Ok(rows)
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
mod tests;
