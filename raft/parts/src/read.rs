//! Searches in one run.

use std::ops::Range;
use std::sync::Arc;

use repr::{Timestamp, compare_bytes};

use crate::index::{self, child, children, children_with};
use crate::part::bound;
use crate::{Block, Caching, Entry, Extent, Part, PartId, PartRef, Result, Run, Scan, Store};

/// The root and the index blocks.
const INDEX_LEVELS: usize = 2;

/// The keys that are at least `start`, and less than `end`. By default, all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    /// Makes this the range of one key.
    pub fn set_key(&mut self, key: &[u8]) {
        key.clone_into(&mut self.start);
        let end = self.end.get_or_insert_default();
        key.clone_into(end);
        end.push(0);
    }

    /// Range `number` of those that ascending keys divide all keys into.
    pub fn between(splits: &[Vec<u8>], number: usize) -> KeyRange {
        KeyRange {
            start: number
                .checked_sub(1)
                .map_or(vec![], |before| splits[before].clone()),
            end: splits.get(number).cloned(),
        }
    }
}

/// The parts that may have keys from `start` up to and including `end`.
fn parts_within(run: &Run, start: &[u8], end: Option<&[u8]>) -> Range<usize> {
    let first = run
        .0
        .partition_point(|listed| compare_bytes(&listed.part.last, bound(start)).is_lt());
    let count = run.0[first..].partition_point(|listed| {
        end.is_none_or(|end| compare_bytes(&listed.part.first, end).is_le())
    });
    first..first + count
}

/// Whether the run may have keys from `start` up to and including `end`. Reads no block.
pub fn reaches(run: &Run, start: &[u8], end: Option<&[u8]>) -> bool {
    !parts_within(run, start, end).is_empty()
}

/// Visits the entries with exactly this key. Filters spare it 99.6 % of the blocks that lack it.
pub fn find(
    store: &dyn Store,
    run: &Run,
    key: &[u8],
    visit: &mut dyn FnMut(Entry<'_>),
) -> Result<()> {
    find_through(
        run,
        key,
        |_, part, extent| store.block(part, extent, Caching::Keep),
        visit,
    )
}

/// The blocks that the last search in a run has read. Ascending keys share most of them, and then need not ask the
/// cache.
#[derive(Default)]
pub struct SearchPath([Option<(PartId, Extent, Arc<Block>)>; 4]);

impl SearchPath {
    /// As [`find`].
    pub fn find(
        &mut self,
        store: &dyn Store,
        run: &Run,
        key: &[u8],
        visit: &mut dyn FnMut(Entry<'_>),
    ) -> Result<()> {
        let read = |step: usize, part: &Part, extent| match &self.0[step] {
            Some((id, known, block)) if (*id, *known) == (part.id, extent) => Ok(Arc::clone(block)),
            _ => {
                let block = store.block(part, extent, Caching::Keep)?;
                self.0[step] = Some((part.id, extent, Arc::clone(&block)));
                Ok(block)
            }
        };
        find_through(run, key, read, visit)
    }
}

/// `read` also gets the step of the search: 0 for the root, then the filter, the index block and the data block.
fn find_through(
    run: &Run,
    key: &[u8],
    mut read: impl FnMut(usize, &Part, Extent) -> Result<Arc<Block>>,
    visit: &mut dyn FnMut(Entry<'_>),
) -> Result<()> {
    for PartRef { part, at } in &run.0[parts_within(run, key, Some(key))] {
        for section in children_with(&*read(0, part, part.root)?, key) {
            if !index::may_contain(&*read(1, part, index::filter(part, section)?)?, key) {
                continue;
            }
            for block in children_with(&*read(2, part, child(part, section)?)?, key) {
                for entry in read(3, part, child(part, block)?)?.find(key) {
                    visit(Entry {
                        time: at.unwrap_or(entry.time),
                        ..entry
                    });
                }
            }
        }
    }
    Ok(())
}

/// The number of entries in a range. Reads only the blocks at its ends.
pub fn count(store: &dyn Store, run: &Run, range: &KeyRange) -> Result<u64> {
    let parts = &run.0[parts_within(run, &range.start, range.end.as_deref())];
    let counts = parts.iter().map(|PartRef { part, .. }| {
        if *part.first >= *range.start
            && range
                .end
                .as_ref()
                .is_none_or(|end| *part.last < *bound(end))
        {
            Ok(part.stats.entries)
        } else {
            count_below(store, part, part.root, INDEX_LEVELS, range)
        }
    });
    counts.sum()
}

fn count_below(
    store: &dyn Store,
    part: &Part,
    extent: Extent,
    height: usize,
    range: &KeyRange,
) -> Result<u64> {
    let node = store.block(part, extent, Caching::Keep)?;
    if height == 0 {
        return Ok(node.within(range).len() as u64);
    }
    let all = children(&node, range);
    let counts = all.clone().map(|at| {
        if at == all.start || at + 1 == all.end {
            count_below(store, part, child(part, node.entry(at))?, height - 1, range)
        } else {
            Ok(node.entry(at).diff.unsigned_abs())
        }
    });
    counts.sum()
}

/// Ascending keys that divide the runs into at most `ranges` ranges of about equal size.
pub fn split_keys<'r>(
    store: &dyn Store,
    runs: impl Iterator<Item = &'r Run>,
    ranges: usize,
) -> Result<Vec<Vec<u8>>> {
    let parts = runs.flat_map(Run::parts);
    let mut nodes: Vec<_> = parts
        .map(|part| (part.last.to_vec(), part.stats.entries, part, part.root))
        .collect();
    let share = nodes
        .iter()
        .map(|node| node.1)
        .sum::<u64>()
        .div_ceil(ranges.max(1) as u64)
        .max(1);
    for _ in 0..INDEX_LEVELS {
        let large: Vec<_> = nodes.extract_if(.., |node| node.1 > share).collect();
        for (_, _, part, extent) in large {
            for entry in store.block(part, extent, Caching::Keep)?.entries() {
                nodes.push((
                    bound(entry.key).to_vec(),
                    entry.diff.unsigned_abs(),
                    part,
                    child(part, entry)?,
                ));
            }
        }
    }
    nodes.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    nodes.pop();
    let (mut keys, mut passed) = (vec![], 0);
    for (key, entries, ..) in nodes {
        if (passed + entries) / share > passed / share && keys.last() != Some(&key) {
            keys.push(key);
        }
        passed += entries;
    }
    Ok(keys)
}

/// The data blocks of a run that a scan needs, in its direction.
pub(crate) struct Blocks {
    run: Run,
    parts: Range<usize>,
    current: usize,
    /// The root and an index block of the current part, with the children that are left.
    path: Vec<(Arc<Block>, Range<usize>)>,
}

impl Blocks {
    pub fn new(run: Run, range: &KeyRange) -> Blocks {
        Blocks {
            parts: parts_within(&run, &range.start, range.end.as_deref()),
            run,
            current: 0,
            path: vec![],
        }
    }

    pub fn run(&self) -> &Run {
        &self.run
    }

    /// Leaves no block to read.
    pub fn clear(&mut self) {
        self.parts = 0..0;
        self.path.clear();
    }

    /// Starts again with the blocks of one key, unless the filters show that the run lacks it.
    pub fn restart_at(&mut self, store: &dyn Store, key: &[u8]) -> Result<()> {
        self.clear();
        let parts = parts_within(&self.run, key, Some(key));
        for PartRef { part, .. } in &self.run.0[parts.clone()] {
            let read = |extent| store.block(part, extent, Caching::Keep);
            for section in children_with(&*read(part.root)?, key) {
                if index::may_contain(&*read(index::filter(part, section)?)?, key) {
                    self.parts = parts;
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// After [`Blocks::restart_at`]: skips to the last block that begins before this key and value. The
    /// index has no values, so this is a binary search that reads data blocks.
    pub fn skip_to(
        &mut self,
        store: &dyn Store,
        range: &KeyRange,
        pair: (&[u8], &[u8]),
    ) -> Result<()> {
        let begins_before = |part: &Part, extent, height| {
            let mut node = store.block(part, extent, Caching::Keep)?;
            for _ in 0..height {
                node = store.block(part, child(part, node.entry(0))?, Caching::Keep)?;
            }
            Ok(node.pair(0) < pair)
        };
        let parts = &self.run.0;
        skip_to_last(&mut self.parts, |at| {
            begins_before(&parts[at].part, parts[at].part.root, INDEX_LEVELS)
        })?;
        let Some(current) = self.parts.next() else {
            return Ok(());
        };
        self.current = current;
        let part = &*parts[current].part;
        let mut next = Some(part.root);
        while let Some(extent) = next.take() {
            let node = store.block(part, extent, Caching::Keep)?;
            let (mut left, height) = (children(&node, range), INDEX_LEVELS - 1 - self.path.len());
            skip_to_last(&mut left, |at| {
                begins_before(part, child(part, node.entry(at))?, height)
            })?;
            if height > 0
                && let Some(first) = left.next()
            {
                next = Some(child(part, node.entry(first))?);
            }
            self.path.push((node, left));
        }
        Ok(())
    }

    /// With its [`PartRef::at`].
    pub fn next(
        &mut self,
        store: &dyn Store,
        scan: &Scan,
    ) -> Result<Option<(Arc<Block>, Option<Timestamp>)>> {
        loop {
            let (extent, time_max) = match self.path.last_mut() {
                None => {
                    let Some(next) = scan.take(&mut self.parts) else {
                        return Ok(None);
                    };
                    self.current = next;
                    let part = &self.run.0[next].part;
                    (part.root, part.stats.time_max)
                }
                Some((node, left)) => {
                    let Some(entry) = scan.take(left).map(|next| node.entry(next)) else {
                        self.path.pop();
                        continue;
                    };
                    (child(&self.run.0[self.current].part, entry)?, entry.time)
                }
            };
            let PartRef { part, at } = &self.run.0[self.current];
            if at.unwrap_or(time_max) < *scan.times.start()
                || at.unwrap_or(part.stats.time_min) > *scan.times.end()
            {
                continue;
            }
            let block = store.block(part, extent, scan.caching)?;
            if self.path.len() == INDEX_LEVELS {
                return Ok(Some((block, *at)));
            }
            let left = children(&block, &scan.range);
            self.path.push((block, left));
        }
    }
}

/// Moves the start of a range to the last position for which the test holds. Those must come first.
fn skip_to_last(range: &mut Range<usize>, holds: impl Fn(usize) -> Result<bool>) -> Result<()> {
    let mut end = range.end;
    while range.start + 1 < end {
        let middle = range.start.midpoint(end);
        if holds(middle)? {
            range.start = middle;
        } else {
            end = middle;
        }
    }
    Ok(())
}
