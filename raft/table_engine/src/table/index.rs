//! The reader of an index: rows in SQL's order of some columns, or by the parts of a value.

use std::collections::BTreeSet;
use std::ops::Bound;

use fault_injection::Bug;
use parts::{KeyRange, Result, Scan};
use repr::{Datum, Diff, RowPacker, RowRef, SqlError, Timestamp};

use super::inverted::InvertedIndex;
use super::{Search, Table, TableIndex, TreeReader, as_row};
use crate::shard::{
    AFTER_ALL_VALUES, Covering, CoveringBuffers, KeepRunning, Layout, Ordered, Range, Shard,
    TreeKey, encode_values,
};

/// Computing the key of a row takes about as long as sorting so many rows by their columns.
const COMPUTED_ROW_WEIGHT: usize = 16;

/// The rows at one time. The reader owns the data that it reads.
///
/// An ordered index has NULLs last, and is read by ranges. An inverted one is read by searches. The
/// methods for the other kind return an internal error.
pub struct IndexReader(Source);

enum Source {
    Memory(Ordered),
    Parts(Box<TreeIndex>),
    Inverted(Box<InvertedIndex>),
}

struct TreeIndex {
    key: TreeKey,
    tree: TreeReader,
    /// `None` if `tree` has the rows itself.
    rows: Option<TreeReader>,
    row_key: TreeKey,
    covering: Option<Covering>,
    arity: usize,
    layout: Layout,
    ts: Timestamp,
}

/// The key of a tree that the shard has and that serves in place of `wanted`.
fn tree_for<'a>(shard: &'a Shard, wanted: &TreeKey) -> Option<&'a TreeKey> {
    let mut keys = shard.forest().trees.iter().map(|tree| &tree.key);
    keys.find(|key| key.starts_with(wanted))
}

fn other_kind() -> SqlError {
    SqlError::internal("an index is read like one of another kind")
}

impl Table<'_> {
    /// [`Table::index`] for all rows in the order of these columns.
    pub fn ordered(
        self,
        columns: &[usize],
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Result<Option<IndexReader>> {
        self.index(&TableIndex::ordered_by(columns), ts, go_on)
    }

    /// False if [`Table::index`] would first have to build a tree.
    pub fn has_index(self, index: &TableIndex, ts: Timestamp) -> bool {
        let shard = self.at(ts);
        !shard.has_parts() || tree_for(shard, &index.tree_key(&shard.layout)).is_some()
    }

    /// How many rows [`Table::index`] would sort without giving up its thread. A large row counts
    /// several times for an inverted index, and so does any row whose key is computed.
    pub fn unindexed_rows(self, index: &TableIndex) -> usize {
        let key = index.tree_key(&self.0.layout);
        let rows = match key.is_inverted() {
            true => self.0.uninverted_rows(&key),
            false if self.0.has_parts() => 0,
            false => self.0.unsorted_rows(&key),
        };
        rows.saturating_mul(if key.is_computed() {
            COMPUTED_ROW_WEIGHT
        } else {
            1
        })
    }

    /// `None` if the query no longer waits.
    pub fn index(
        self,
        index: &TableIndex,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Result<Option<IndexReader>> {
        let shard = self.at(ts);
        let key = index.tree_key(&shard.layout);
        if key.is_inverted() {
            let inverted = InvertedIndex::open(shard, &key, ts, go_on)?;
            return Ok(inverted.map(|index| IndexReader(Source::Inverted(Box::new(index)))));
        }
        if !shard.has_parts() {
            let ordered = shard.ordered(&key, ts, go_on);
            return Ok(ordered.map(|ordered| IndexReader(Source::Memory(ordered))));
        }
        let key = tree_for(shard, &key).cloned().unwrap_or(key);
        Ok(Some(IndexReader(Source::Parts(Box::new(TreeIndex {
            tree: TreeReader::new(shard, &key)?,
            rows: (key != *shard.forest().row_key())
                .then(|| TreeReader::of_rows(shard))
                .transpose()?,
            key,
            row_key: shard.forest().row_key().clone(),
            covering: None,
            arity: shard.arity(),
            layout: shard.layout.clone(),
            ts,
        })))))
    }
}

impl IndexReader {
    /// Lets later reads show NULL in all other columns, so that they may not have to fetch rows.
    pub fn select_columns(&mut self, columns: &BTreeSet<usize>) {
        if let Source::Parts(index) = &mut self.0
            && index.rows.is_some()
        {
            index.covering = Covering::new(&index.key, &index.row_key, columns, index.arity);
        }
    }

    /// Whether the index's expressions fail for a row, which then has no place in the order.
    pub fn has_failed_rows(&self) -> Result<bool> {
        match &self.0 {
            _ if Bug::ReadsFailedIndex.is_active() => Ok(false),
            Source::Memory(ordered) => Ok(ordered.has_failed_rows()),
            Source::Parts(index) => {
                let TreeIndex { tree, ts, .. } = &**index;
                let (start, end) = (vec![AFTER_ALL_VALUES], None);
                let mut failed = tree.scan(Scan {
                    range: KeyRange { start, end },
                    ..Scan::at(*ts)
                });
                Ok(failed.next_group()?.is_some())
            }
            Source::Inverted(_) => Ok(false),
        }
    }

    /// About how many rows lie between two keys; 0 only if there is none.
    pub fn estimate(&self, range: &Range<'_>) -> Result<u64> {
        match &self.0 {
            Source::Memory(ordered) => Ok(ordered.estimate(range) as u64),
            Source::Parts(index) => {
                let (tree, range) = (&index.tree, key_range(range));
                let in_tail = tree
                    .tail
                    .iter()
                    .map(|block| Ok(block.within(&range).len() as u64));
                tree.runs
                    .iter()
                    .map(|run| parts::count(&*tree.store, run, &range))
                    .chain(in_tail)
                    .sum()
            }
            Source::Inverted(_) => Err(other_kind()),
        }
    }

    /// Calls `see` with the rows that have these values in the first columns, until it returns false.
    pub fn find(
        &self,
        values: &[Datum<'_>],
        see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<()> {
        let key = Bound::Included(values);
        self.scan(&(key, key), false, &|| true, see)
    }

    /// Calls `see` with the rows between two keys, until it returns false or the query no longer waits.
    pub fn scan(
        &self,
        range: &Range<'_>,
        backwards: bool,
        go_on: KeepRunning<'_>,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<()> {
        match &self.0 {
            Source::Memory(ordered) => ordered.scan(range, backwards, go_on, see),
            Source::Parts(index) => index.scan(range, backwards, &mut see)?,
            Source::Inverted(_) => return Err(other_kind()),
        }
        Ok(())
    }

    /// About how many rows [`IndexReader::search`] reads; 0 only if none matches. `None` if the
    /// index cannot narrow the search, as for `@> '{}'`.
    pub fn estimate_search(&self, search: &Search<'_>) -> Result<Option<u64>> {
        self.inverted()?.estimate(search)
    }

    /// Calls `see` once with each row that matches, and with some others, until it returns false or
    /// the query no longer waits.
    pub fn search(
        &self,
        search: &Search<'_>,
        go_on: KeepRunning<'_>,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<()> {
        self.inverted()?.search(search, go_on, &mut see)
    }

    fn inverted(&self) -> Result<&InvertedIndex> {
        match &self.0 {
            Source::Inverted(index) => Ok(index),
            Source::Memory(_) | Source::Parts(_) => Err(other_kind()),
        }
    }
}

impl TreeIndex {
    fn scan(
        &self,
        range: &Range<'_>,
        backwards: bool,
        see: &mut dyn FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<()> {
        let mut merge = self.tree.scan(Scan {
            range: key_range(range),
            backwards,
            ..Scan::at(self.ts)
        });
        let (mut buffer, mut decoded) = (RowPacker::new(), CoveringBuffers::default());
        let mut wants_more = true;
        while wants_more && let Some(group) = merge.next_group()? {
            if let Some(covering) = &self.covering
                && let Some(row) = covering.row([group.key, group.value], &mut decoded)
            {
                wants_more = see(row, group.count());
                continue;
            }
            let mut see = |row: &[u8], diff| {
                as_row(row).map(|row| see(self.layout.whole(row, &mut buffer), diff))
            };
            let Some(rows) = &self.rows else {
                wants_more = see(group.value, group.count())?;
                continue;
            };
            for (row, diff) in rows.rows_with(group.value, (&self.key, group.key), self.ts)? {
                wants_more = wants_more && see(&row, diff)?;
            }
        }
        Ok(())
    }
}

fn key_range((from, to): &Range<'_>) -> KeyRange {
    let before = |values: &[Datum<'_>]| encode_values(values.iter().copied());
    let after = |values: &[Datum<'_>]| [&before(values)[..], &[AFTER_ALL_VALUES]].concat();
    KeyRange {
        start: match from {
            Bound::Included(values) => before(values),
            Bound::Excluded(values) => after(values),
            Bound::Unbounded => vec![],
        },
        end: match to {
            Bound::Included(values) => Some(after(values)),
            Bound::Excluded(values) => Some(before(values)),
            Bound::Unbounded => None,
        },
    }
}
