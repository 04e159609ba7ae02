//! Whether writes leave a table valid: no key occurs twice, and no row is deleted that is not there.

use parts::{Result, Run, Scan};
use repr::{Diff, Row, RowRef, ShardId, Timestamp};

use super::{Table, TreeReader, as_row};
use crate::shard::{Cursor, KeepRunning, Shard, Uniqueness};

const NOW: Timestamp = Timestamp::MAX;

/// Why writes would leave a table invalid.
#[derive(Debug)]
pub enum Violation {
    /// The writes delete a row that the table does not have.
    MissingRow { shard: ShardId },
    /// More than one row would have this key.
    DuplicateKey {
        shard: ShardId,
        space: u32,
        key: Row,
    },
}

/// A check of writes against a table. The methods return the first violation, if there is one.
pub struct Validation<'a> {
    pub table: &'a Shard,
    /// A shard that has only the writes: batches, and the parts of a load.
    pub writes: &'a Shard,
    /// The key spaces that are not deferred.
    pub spaces: Vec<usize>,
}

impl Validation<'_> {
    /// Checks all writes. Without a load, this finds the same violation as apply does for a table
    /// in memory.
    pub fn of_all(&self) -> Result<Option<Violation>> {
        if self.writes.has_parts() {
            return self.of_load();
        }
        let first = |check: &dyn Fn(RowRef<'_>) -> Result<Option<Violation>>| {
            let mut rows = Cursor::new(self.writes.batches.iter().cloned());
            std::iter::from_fn(|| rows.next_at(NOW).map(|(row, _)| check(row)))
                .find_map(Result::transpose)
        };
        let of_keys = || {
            self.spaces
                .iter()
                .find_map(|space| first(&|row| self.of_key(*space, row)))
        };
        let deletes = self.writes.batches.iter().any(|batch| !batch.only_adds());
        deletes
            .then(|| first(&|row| self.of_copies(row)))
            .flatten()
            .or_else(of_keys)
            .transpose()
    }

    /// Checks writes that were valid at `ts`. Only a row or a key that both sides have written can
    /// be wrong, so only the smaller side is read.
    pub fn since(&self, ts: Timestamp) -> Result<Option<Violation>> {
        let others: usize = self
            .table
            .table()
            .changes(ts)
            .iter()
            .map(|segment| segment.updates())
            .sum();
        let cannot_conflict = self.spaces.is_empty() && !self.writes.forest().has_deletions();
        if others > 0 && cannot_conflict || others > self.writes.table().content(NOW).updates() {
            return self.of_all();
        }
        let mut refusal = None;
        self.table.table().any_change(ts, |row| {
            let of_keys = self.spaces.iter().map(|space| self.of_key(*space, row));
            refusal = std::iter::once(self.of_copies(row))
                .chain(of_keys)
                .find_map(Result::transpose)
                .transpose()?;
            Ok(refusal.is_some())
        })?;
        Ok(refusal)
    }

    fn of_copies(&self, row: RowRef<'_>) -> Result<Option<Violation>> {
        self.of_diff(row, self.writes.table().copies_of(row)?)
    }

    fn of_diff(&self, row: RowRef<'_>, diff: Diff) -> Result<Option<Violation>> {
        let is_missing = diff < 0 && self.table.table().copies_of(row)?.saturating_add(diff) < 0;
        Ok(is_missing.then_some(Violation::MissingRow {
            shard: self.table.id,
        }))
    }

    fn of_key(&self, space: usize, row: RowRef<'_>) -> Result<Option<Violation>> {
        let Some(key) = self.table.spaces[space].key(row) else {
            return Ok(None);
        };
        let count = |shard: &Shard| shard.table().count_key(space, key.as_ref(), NOW);
        let added = count(self.writes)?;
        Ok((added > 1 || added > 0 && count(self.table)? > 0).then(|| self.duplicate(space, key)))
    }

    fn duplicate(&self, space: usize, key: Row) -> Violation {
        Violation::DuplicateKey {
            shard: self.table.id,
            space: space as u32,
            key,
        }
    }

    /// Goes through the load in the order of each tree, so the table's blocks are read in turn.
    fn of_load(&self) -> Result<Option<Violation>> {
        let mut deleting = self.writes.clone();
        if !deleting.forest().has_deletions() {
            deleting.stored = None;
        }
        let mut rows = deleting.table().content(NOW).cursor(Default::default())?;
        while let Some((row, updates)) = rows.next_updates()? {
            let refusal = match updates[0].1 {
                0.. => None,
                diff if deleting.has_parts() => self.of_diff(row, diff)?,
                _ => self.of_copies(row)?,
            };
            if refusal.is_some() {
                return Ok(refusal);
            }
        }
        // A table in memory has no store of its own.
        let mut table = self.table.clone();
        table.stored_mut(&crate::shard::StoreHandle(Some(
            self.writes.store()?.clone(),
        )));
        for &space in &self.spaces {
            if let Some(key) =
                first_duplicate(self.writes, (table.rows > 0).then_some(&table), space, NOW)?
            {
                return Ok(Some(self.duplicate(space, key)));
            }
        }
        Ok(None)
    }
}

/// A key that `shard` has twice, or that both `shard` and `beside` have.
fn first_duplicate(
    shard: &Shard,
    beside: Option<&Shard>,
    space: usize,
    ts: Timestamp,
) -> Result<Option<Row>> {
    let keys = &shard.spaces[space];
    let tree = TreeReader::new(shard, keys.tree_key())?;
    let is_distinct = tree.runs.len() == 1
        && tree.tail.is_empty()
        && tree
            .runs
            .iter()
            .flat_map(Run::parts)
            .all(|part| part.stats.repeats == 0);
    if is_distinct && beside.is_none() {
        return Ok(None);
    }
    let beside = beside
        .map(|shard| TreeReader::new(shard, keys.tree_key()))
        .transpose()?;
    let mut merge = tree.scan(Scan {
        caching: tree.caching(),
        ..Scan::at(ts)
    });
    // The current key, its count, and one of the values that are inserted with it.
    let (mut key, mut count, mut value): (_, Diff, _) = (vec![], 0, vec![]);
    loop {
        let group = merge.next_group()?;
        if group.is_none_or(|group| group.key != key) {
            if let Some(beside) = beside.as_ref().filter(|_| count == 1) {
                beside.find(&key, &mut |entry| count += entry.diff)?;
            }
            if count > 1 {
                if keys.tree_key() != shard.forest().row_key() {
                    let rows = TreeReader::of_rows(shard)?.rows_with(
                        &value,
                        (keys.tree_key(), &key),
                        ts,
                    )?;
                    value = rows
                        .into_iter()
                        .next()
                        .ok_or_else(|| {
                            repr::SqlError::internal("an index has an entry without a row")
                        })?
                        .0;
                }
                // Rows with a NULL may have no key.
                if let Some(duplicate) = keys.key(as_row(&value)?) {
                    return Ok(Some(duplicate));
                }
            }
            count = 0;
        }
        let Some(group) = group else {
            return Ok(None);
        };
        group.key.clone_into(&mut key);
        count += group.count();
        if group.count() > 0 {
            group.value.clone_into(&mut value);
        }
    }
}

impl Table<'_> {
    /// As [`Table::check_unique`] for the newest rows, if the keys were distinct at `since`.
    /// Returns the number of changed rows, or the duplicate key.
    pub fn check_unique_since(
        self,
        space: usize,
        since: Timestamp,
    ) -> Result<std::result::Result<usize, Row>> {
        let (keys, mut changes, mut duplicate) = (&self.at(NOW).spaces[space], 0, None);
        self.any_change(since, |row| {
            changes += 1;
            if let Some(key) = keys.key(row)
                && self.count_key(space, key.as_ref(), NOW)? > 1
            {
                duplicate = Some(key);
            }
            Ok(duplicate.is_some())
        })?;
        Ok(duplicate.map_or(Ok(changes), Err))
    }

    /// Whether the rows at `ts` have distinct keys in a key space of a transaction's own state. `None`
    /// if the caller no longer waits.
    pub fn check_unique(
        self,
        space: usize,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Result<Option<Uniqueness>> {
        let shard = self.at(ts);
        if !shard.has_parts() {
            return Ok(shard.check_unique(space, ts, go_on));
        }
        Ok(Some(
            first_duplicate(shard, None, space, ts)?.map_or(Ok(()), Err),
        ))
    }
}
