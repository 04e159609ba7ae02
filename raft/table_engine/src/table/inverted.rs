//! Searches of an inverted index, in memory and in parts.
//!
//! A tree has an entry `(term, row key)` for each term of each row. The tail is not copied into that
//! form, which would be many times its size: a search makes entries only for the terms that it
//! reads, from the index of the batches. It then fetches the row of each entry.
//!
//! The terms are read one after another. A row with several of them is returned for the least one,
//! so a search remembers no rows. The entries of one term are in the order of their row keys, so its
//! filters are read alongside, as in a merge join that skips.

use parts::{KeyRange, Merge, Result, Run, Scan, SearchPath};
use repr::{Diff, RowPacker, RowRef, Timestamp};

use super::tail::BlockList;
use super::{TreeReader, as_row, build};
use crate::shard::{
    InvertedBatches, KeepRunning, KeyBuffers, Projection, ROW_KEY_BYTES_MAX, Search, SearchTerms,
    Shard, Term, TermRange, TreeKey,
};

/// Asking whether the query still waits reads the clock, which takes longer than passing an entry.
const ENTRIES_PER_CHECK: usize = 64;

type Visitor<'a> = &'a mut dyn FnMut(RowRef<'_>, Diff) -> bool;

pub(super) struct InvertedIndex {
    /// The generation that has the rows at `ts`.
    shard: Shard,
    ts: Timestamp,
    batches: InvertedBatches,
    /// `None` if the batches have all rows.
    tree: Option<InvertedTree>,
}

struct InvertedTree {
    projection: Projection,
    runs: Vec<Run>,
    rows: TreeReader,
}

impl InvertedIndex {
    /// Returns `None` if the query no longer waits.
    pub fn open(
        shard: &Shard,
        key: &TreeKey,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Result<Option<InvertedIndex>> {
        let Some(batches) = shard.inverted(key, ts, go_on) else {
            return Ok(None);
        };
        let tree = if shard.has_parts() {
            Some(InvertedTree {
                projection: Projection::new(key, shard.forest().row_key()),
                runs: build::runs_of(shard, key)?.into_owned(),
                rows: TreeReader::of_rows(shard)?,
            })
        } else {
            None
        };
        Ok(Some(InvertedIndex {
            shard: shard.clone(),
            ts,
            batches,
            tree,
        }))
    }

    pub fn estimate(&self, search: &Search<'_>) -> Result<Option<u64>> {
        let terms = search.terms(|terms| self.count(terms))?;
        let total = |all: SearchTerms| {
            let fetches = |range| Ok(all.fetches(range, self.count(range)?, self.shard.rows()));
            all.ranges().iter().map(fetches).sum()
        };
        terms.map(total).transpose()
    }

    pub fn search(
        &self,
        search: &Search<'_>,
        go_on: KeepRunning<'_>,
        see: Visitor<'_>,
    ) -> Result<()> {
        let Some(terms) = search.terms(|terms| self.count(terms))? else {
            return self.scan_all(see);
        };
        let mut buffer = RowPacker::new();
        let mut see = |row: RowRef<'_>, diff| see(self.shard.layout.whole(row, &mut buffer), diff);
        let Some(tree) = &self.tree else {
            self.batches.scan(&terms, go_on, see);
            return Ok(());
        };
        let mut of_row = KeyBuffers::default();
        let mut paths = Vec::from_iter(tree.rows.runs.iter().map(|_| SearchPath::default()));
        let is_read = |term: &&Term| {
            let first = terms.ranges().partition_point(|range| range.end() < *term);
            terms
                .ranges()
                .get(first)
                .is_some_and(|range| range.contains(term))
        };
        // No row can come twice, so the terms of the rows need not be computed.
        let is_one_term = match terms.ranges() {
            [oversized, only] => only.start() == only.end() && self.count(oversized)? == 0,
            _ => false,
        };
        for range in terms.ranges() {
            let mut entries = self.entries(tree, range, go_on);
            let mut filters = self.filters(tree, &terms, range, go_on)?;
            // A cancelled query may have left the entries of the tail incomplete.
            if !go_on() {
                return Ok(());
            }
            let mut passed = 0usize;
            while let Some(entry) = entries.next_group()? {
                let is_candidate = all_have(&mut filters, entry.value)?;
                passed += 1;
                if (is_candidate || passed.is_multiple_of(ENTRIES_PER_CHECK)) && !go_on() {
                    return Ok(());
                }
                if !is_candidate {
                    continue;
                }
                let mut see_once = |row: RowRef<'_>, diff, is_alone| {
                    if is_one_term && is_alone {
                        return see(row, diff);
                    }
                    let least = tree
                        .projection
                        .key
                        .terms(row, &mut of_row)
                        .iter()
                        .find(is_read);
                    least.is_none_or(|least| least.to_be_bytes() != entry.key) || see(row, diff)
                };
                if !tree.fetch(entry.value, self.ts, &mut paths, &mut see_once)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The filters of a range. One of several terms has none, because its row keys do not ascend.
    fn filters(
        &self,
        tree: &InvertedTree,
        terms: &SearchTerms,
        range: &TermRange,
        go_on: KeepRunning<'_>,
    ) -> Result<Vec<TermFilter>> {
        let term = *range.start();
        if term != *range.end() || terms.filters(term, u64::MAX).next().is_none() {
            return Ok(vec![]);
        }
        let open = |term| TermFilter {
            term,
            entries: self.entries(tree, &(term..=term), go_on),
        };
        Ok(terms.filters(term, self.count(range)?).map(open).collect())
    }

    /// How many entries the terms have, old versions included.
    fn count(&self, terms: &TermRange) -> Result<u64> {
        let mut count = self.batches.count(terms);
        if let Some(InvertedTree { runs, rows, .. }) = &self.tree {
            for run in runs {
                count += parts::count(&*rows.store, run, &range_of(terms))?;
            }
        }
        Ok(count)
    }

    /// The entries of the runs and of the tail that have one of the terms.
    fn entries(&self, tree: &InvertedTree, terms: &TermRange, go_on: KeepRunning<'_>) -> Merge {
        let (mut tail, mut row_key) = (BlockList::default(), vec![]);
        for term in self.batches.terms_in(terms) {
            self.batches
                .scan(&SearchTerms::only(term), go_on, |row, diff| {
                    tail.push(parts::Entry {
                        key: &term.to_be_bytes(),
                        value: tree.projection.value(row, &mut row_key),
                        time: 0,
                        diff,
                    });
                    true
                });
        }
        let scan = Scan {
            range: range_of(terms),
            ..Scan::at(self.ts)
        };
        Merge::new(&tree.rows.store, &tree.runs, &tail.finish(), scan)
    }

    fn scan_all(&self, see: Visitor<'_>) -> Result<()> {
        let mut rows = self.shard.table().cursor(self.ts)?;
        while let Some((row, diff)) = rows.next_row()?
            && see(row, diff)
        {}
        Ok(())
    }
}

impl InvertedTree {
    /// Calls `see` with the stored rows that the value of an entry stands for. Returns false as soon
    /// as `see` does. Its last argument says that no other row has the key, so the entry is that of this row.
    fn fetch(
        &self,
        row_key: &[u8],
        ts: Timestamp,
        paths: &mut [SearchPath],
        see: &mut dyn FnMut(RowRef<'_>, Diff, bool) -> bool,
    ) -> Result<bool> {
        if row_key.len() < ROW_KEY_BYTES_MAX {
            let rows = self.rows.values_near(row_key, ts, paths)?;
            for (row, diff) in &rows {
                if !see(as_row(row)?, *diff, rows.len() == 1) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let mut rows = self.rows.scan(Scan {
            range: starting_with(row_key),
            ..Scan::at(ts)
        });
        while let Some(group) = rows.next_group()? {
            if !see(as_row(group.value)?, group.count(), false) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The entries of a term that every matching row has.
struct TermFilter {
    term: Term,
    entries: Merge,
}

/// Whether a row with this key has all terms. The keys of successive calls must ascend.
fn all_have(filters: &mut [TermFilter], row_key: &[u8]) -> Result<bool> {
    for TermFilter { term, entries } in filters {
        if entries.count_of((&term.to_be_bytes(), row_key))? == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

fn range_of(terms: &TermRange) -> KeyRange {
    KeyRange {
        start: terms.start().to_be_bytes().to_vec(),
        ..starting_with(&terms.end().to_be_bytes())
    }
}

fn starting_with(prefix: &[u8]) -> KeyRange {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
    KeyRange {
        start: prefix.to_vec(),
        end: last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat()),
    }
}
