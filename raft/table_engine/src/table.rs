//! The reader of tables. It adds up a shard's tail and its parts, so it can wait and fail.
//!
//! `State::apply` never uses this reader. A shard without parts is read straight from its batches.

mod build;
mod definition;
mod index;
mod inverted;
mod load;
mod pending;
mod rows;
mod sealed;
mod segment;
mod tail;
#[cfg(test)]
mod tests;
mod validate;

use std::sync::Arc;

use parts::{Block, Entry, Merge, Result, Run, Scan, SearchPath};
use repr::{Diff, Row, RowPacker, RowRef, SqlError, SqlState, Timestamp};

pub(crate) use build::ForestWriter;
pub use build::{DerivedRuns, conform};
pub use definition::TableIndex;
pub use index::IndexReader;
pub use load::LoadWriter;
pub use pending::PendingUpdates;
pub use rows::{Pieces, RowCursor};
pub use segment::{Segment, SegmentCursor};
pub(crate) use tail::SortedTails;
pub use validate::{Validation, Violation};

pub use crate::shard::Search;
use crate::shard::{KeyBuffers, Projection, Shard, TreeKey, encode_values};

/// A reader of one shard. The caller has checked that the requested times are readable.
#[derive(Clone, Copy)]
pub struct Table<'a>(&'a Shard);

impl Shard {
    pub fn table(&self) -> Table<'_> {
        Table(self)
    }
}

impl<'a> Table<'a> {
    /// The generation that has the rows at a time.
    fn at(self, ts: Timestamp) -> &'a Shard {
        let earlier = self.0.earlier().iter().find(|(ended, _)| ts < *ended);
        earlier.map_or(self.0, |(_, shard)| shard)
    }

    /// Calls `see` with each row that has this key at `ts`. `key` is canonical, with columns in the
    /// order of the constraint.
    pub fn lookup(
        self,
        space: usize,
        key: RowRef<'_>,
        ts: Timestamp,
        mut see: impl FnMut(RowRef<'_>, Diff),
    ) -> Result<()> {
        let shard = self.at(ts);
        let Some(keys) = shard.spaces.get(space).filter(|_| shard.has_parts()) else {
            shard.lookup(space, key, ts, see);
            return Ok(());
        };
        if !keys.is_key(key) {
            return Ok(());
        }
        let (encoded, mut rows) = (encode_values(key.iter()), Counts::default());
        if keys.tree_key() == shard.forest().row_key() {
            shard.lookup_stored(space, key, ts, |row, diff| rows.add(row.as_bytes(), diff));
            find(shard, shard.forest().row_runs(), &encoded, &mut |entry| {
                rows.add_until(ts, entry)
            })?;
        } else {
            let row_tree = TreeReader::of_rows(shard)?;
            for (row_key, _) in TreeReader::new(shard, keys.tree_key())?.values(&encoded, ts)? {
                rows.0
                    .extend(row_tree.rows_with(&row_key, (keys.tree_key(), &encoded), ts)?);
            }
        }
        let mut buffer = RowPacker::new();
        for (row, diff) in rows.finish() {
            let row = as_row(&row)?;
            let is_wanted = |found: Row| found.as_bytes() == key.as_bytes();
            if !keys.has_labels() || keys.key(row).is_some_and(is_wanted) {
                see(shard.layout.whole(row, &mut buffer), diff);
            }
        }
        Ok(())
    }

    /// How many rows have this key at `ts`. Without labels it reads only the key's own tree.
    pub fn count_key(self, space: usize, key: RowRef<'_>, ts: Timestamp) -> Result<Diff> {
        let (shard, mut count) = (self.at(ts), 0);
        let in_parts = shard
            .spaces
            .get(space)
            .filter(|keys| shard.has_parts() && keys.is_key(key));
        if in_parts.is_some_and(|keys| keys.has_labels()) {
            self.lookup(space, key, ts, |_, diff| count += diff)?;
            return Ok(count);
        }
        shard.lookup_stored(space, key, ts, |_, diff| count += diff);
        if let Some(keys) = in_parts {
            let runs = build::runs_of(shard, keys.tree_key())?;
            find(shard, &runs, &encode_values(key.iter()), &mut |entry| {
                count += if entry.time <= ts { entry.diff } else { 0 }
            })?;
        }
        Ok(count)
    }

    /// Whether a row has this key at the latest time.
    pub fn has_key(self, space: u32, key: &Row) -> Result<bool> {
        Ok(self.count_key(space as usize, key.as_ref(), Timestamp::MAX)? > 0)
    }

    /// How often a row occurs at the latest time.
    pub fn copies_of(self, row: RowRef<'_>) -> Result<Diff> {
        let (row, forest) = (self.0.layout.stored(row), self.0.forest());
        let mut count = self.0.count_row(row);
        if !forest.is_empty() {
            let mut add = |entry: Entry<'_>| {
                count += if entry.value == row.as_bytes() {
                    entry.diff
                } else {
                    0
                }
            };
            find(
                self.0,
                forest.row_runs(),
                &forest.row_key().of_row(row),
                &mut add,
            )?;
        }
        Ok(count)
    }
}

fn find(shard: &Shard, runs: &[Run], key: &[u8], visit: &mut dyn FnMut(Entry<'_>)) -> Result<()> {
    runs.iter()
        .try_for_each(|run| parts::find(&**shard.store()?, run, key, visit))
}

/// Validates the row: a checksum does not prove that another node or a backup wrote valid rows.
#[inline]
fn as_row(bytes: &[u8]) -> Result<RowRef<'_>> {
    RowRef::from_bytes(bytes)
        .map_err(|_| SqlError::new(SqlState::DATA_CORRUPTED, "a part contains an invalid row"))
}

/// Values with their multiplicities.
#[derive(Default)]
struct Counts(Vec<(Vec<u8>, Diff)>);

impl Counts {
    fn add(&mut self, value: &[u8], diff: Diff) {
        match self.0.last_mut() {
            Some((last, sum)) if last == value => *sum += diff,
            Some(_) | None => self.0.push((value.to_vec(), diff)),
        }
    }

    fn add_until(&mut self, ts: Timestamp, entry: Entry<'_>) {
        if entry.time <= ts {
            self.add(entry.value, entry.diff);
        }
    }

    fn finish(mut self) -> Vec<(Vec<u8>, Diff)> {
        parts::consolidate(&mut self.0);
        self.0
    }
}

/// One tree of a generation, with the tail in the same form.
struct TreeReader {
    store: Arc<dyn parts::Store>,
    runs: Vec<Run>,
    tail: Vec<Arc<Block>>,
}

impl TreeReader {
    fn new(shard: &Shard, key: &TreeKey) -> Result<TreeReader> {
        let store = Arc::clone(shard.store()?);
        let tail = tail::sorted(
            &*store,
            &shard.batches,
            &Projection::new(key, shard.forest().row_key()),
        );
        Ok(TreeReader {
            store,
            runs: build::runs_of(shard, key)?.into_owned(),
            tail,
        })
    }

    fn of_rows(shard: &Shard) -> Result<TreeReader> {
        TreeReader::new(shard, shard.forest().row_key())
    }

    fn scan(&self, scan: Scan) -> Merge {
        Merge::new(&self.store, &self.runs, &self.tail, scan)
    }

    /// The caching policy for a scan of the whole tree.
    fn caching(&self) -> parts::Caching {
        let is_small =
            self.runs.iter().map(Run::bytes).sum::<u64>() <= self.store.sizes().cached_scan_bytes;
        if is_small {
            parts::Caching::Keep
        } else {
            parts::Caching::Bypass
        }
    }

    fn find(&self, key: &[u8], visit: &mut dyn FnMut(Entry<'_>)) -> Result<()> {
        self.tail
            .iter()
            .flat_map(|block| block.find(key))
            .for_each(&mut *visit);
        self.runs
            .iter()
            .try_for_each(|run| parts::find(&*self.store, run, key, visit))
    }

    fn values(&self, key: &[u8], ts: Timestamp) -> Result<Vec<(Vec<u8>, Diff)>> {
        let mut values = Counts::default();
        self.find(key, &mut |entry| values.add_until(ts, entry))?;
        Ok(values.finish())
    }

    /// The same for a key near the last one. `paths` has one for each run.
    fn values_near(
        &self,
        key: &[u8],
        ts: Timestamp,
        paths: &mut [SearchPath],
    ) -> Result<Vec<(Vec<u8>, Diff)>> {
        let mut values = Counts::default();
        let mut add = |entry: Entry<'_>| values.add_until(ts, entry);
        self.tail
            .iter()
            .flat_map(|block| block.find(key))
            .for_each(&mut add);
        for (run, path) in self.runs.iter().zip(paths) {
            path.find(&*self.store, run, key, &mut add)?;
        }
        Ok(values.finish())
    }

    /// In the row tree: the rows that an entry of another tree stands for.
    fn rows_with(
        &self,
        row_key: &[u8],
        (tree, key): (&TreeKey, &[u8]),
        ts: Timestamp,
    ) -> Result<Vec<(Vec<u8>, Diff)>> {
        let mut rows = self.values(row_key, ts)?;
        // New Unicode or time zone data may have left an entry that its row no longer has.
        if rows.len() > 1 || tree.is_computed() {
            let mut buffers = KeyBuffers::default();
            rows.retain(|(row, _)| {
                !as_row(row).is_ok_and(|row| tree.entry_key(row, &mut buffers) != Some(key))
            });
        }
        Ok(rows)
    }
}
