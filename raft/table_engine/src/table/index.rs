//! Rows in SQL's order of some columns.

use std::ops::Bound;

use parts::{KeyRange, Result, Scan};
use repr::{Datum, Diff, RowPacker, RowRef, Timestamp};

use super::{Table, TreeReader, as_row};
use crate::shard::{KeepRunning, Layout, Ordered, Range, Shard, TreeKey, encode_values};

/// No value's encoding starts with it.
const AFTER_ALL_VALUES: u8 = 0xff;

/// The rows at one time, with NULLs last. The reader owns the data that it reads.
pub struct IndexReader(Source);

enum Source {
    Memory(Ordered),
    Parts(TreeIndex),
}

struct TreeIndex {
    key: TreeKey,
    tree: TreeReader,
    /// `None` if `tree` has the rows itself.
    rows: Option<TreeReader>,
    layout: Layout,
    ts: Timestamp,
}

fn tree_for(shard: &Shard, columns: &[usize]) -> std::result::Result<TreeKey, TreeKey> {
    let wanted = TreeKey::ordered_by(columns, &shard.layout);
    let tree = shard
        .forest()
        .trees
        .iter()
        .find(|tree| tree.key.starts_with(&wanted));
    tree.map(|tree| tree.key.clone()).ok_or(wanted)
}

impl Table<'_> {
    /// False if [`Table::ordered`] would first have to build a tree.
    pub fn has_order(self, columns: &[usize], ts: Timestamp) -> bool {
        !self.at(ts).has_parts() || tree_for(self.at(ts), columns).is_ok()
    }

    /// How many rows [`Table::ordered`] would sort without giving up its thread.
    pub fn unsorted_rows(self, columns: &[usize]) -> usize {
        if self.0.has_parts() {
            0
        } else {
            self.0.unsorted_rows(columns)
        }
    }

    /// There must be at least one column. `None` if the query no longer waits.
    pub fn ordered(
        self,
        columns: &[usize],
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Result<Option<IndexReader>> {
        let shard = self.at(ts);
        if !shard.has_parts() {
            return Ok(shard
                .ordered(columns, ts, go_on)
                .map(|ordered| IndexReader(Source::Memory(ordered))));
        }
        let (Ok(key) | Err(key)) = tree_for(shard, columns);
        Ok(Some(IndexReader(Source::Parts(TreeIndex {
            tree: TreeReader::new(shard, &key)?,
            rows: (key != *shard.forest().row_key())
                .then(|| TreeReader::of_rows(shard))
                .transpose()?,
            key,
            layout: shard.layout.clone(),
            ts,
        }))))
    }
}

impl IndexReader {
    /// About how many rows lie between two keys; 0 only if there is none.
    pub fn estimate(&self, range: &Range<'_>) -> Result<u64> {
        match &self.0 {
            Source::Memory(ordered) => Ok(ordered.estimate(range) as u64),
            Source::Parts(TreeIndex { tree, .. }) => {
                let range = key_range(range);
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
        }
    }

    /// Calls `see` with the rows that have these values in the first columns, until it returns false.
    pub fn find(
        &self,
        values: &[Datum<'_>],
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) -> Result<()> {
        match &self.0 {
            Source::Memory(ordered) => ordered.find(values, see),
            Source::Parts(index) => index.scan(
                &(Bound::Included(values), Bound::Included(values)),
                false,
                &mut see,
            )?,
        }
        Ok(())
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
        }
        Ok(())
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
        let mut buffer = RowPacker::new();
        let mut see = |row: &[u8], diff| {
            as_row(row).map(|row| see(self.layout.whole(row, &mut buffer), diff))
        };
        let mut wants_more = true;
        while wants_more && let Some(group) = merge.next_group()? {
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
