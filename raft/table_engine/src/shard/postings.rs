//! The inverted index of batches: for each [term](super::terms), the rows that have it.
//!
//! A batch numbers its rows in the order of their bytes, so each term's list of rows is in that
//! order, too. A search merges the lists of its terms in all batches. That brings the updates of a
//! row together, and a row with several of the terms comes once.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;

use repr::{Diff, RowRef, Timestamp};

use super::order::{CHECK_ROWS, KeepRunning};
use super::{Batch, KeyBuffers, SearchTerms, Shard, Term, TermRange, TreeKey};

/// Sorting stops between pieces of this number of entries if the query no longer waits.
const SORTED_AT_ONCE: usize = 1 << 18;
/// Indexing this many bytes of rows takes about as long as sorting one row.
const BYTES_PER_SORTED_ROW: usize = 32;

/// The sorted entries of one batch. Each has a term in its upper half, and the number of a row in
/// its lower half.
#[derive(Debug)]
pub(super) struct Postings(Box<[u64]>);

impl Postings {
    /// Returns `None` if the query no longer waits.
    pub fn new(batch: &Batch, key: &TreeKey, go_on: KeepRunning<'_>) -> Option<Postings> {
        let (mut entries, mut terms) = (vec![], KeyBuffers::default());
        let mut next_check = 0;
        for row in 0..batch.rows() {
            if row + entries.len() >= next_check || key.is_computed() {
                go_on().then_some(())?;
                next_check = row + entries.len() + CHECK_ROWS;
            }
            let terms = key.terms(batch.row(row), &mut terms).iter();
            entries.extend(terms.map(|term| entry(*term, row)));
        }
        sort(&mut entries, go_on).then(|| Postings(entries.into()))
    }

    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.0)
    }

    fn of(&self, terms: &TermRange) -> &[u64] {
        let rest = &self.0[self
            .0
            .partition_point(|entry| term_of(*entry) < *terms.start())..];
        &rest[..rest.partition_point(|entry| term_of(*entry) <= *terms.end())]
    }

    fn has(&self, term: Term, row: usize) -> bool {
        self.0.binary_search(&entry(term, row)).is_ok()
    }

    /// The list of each term in the range.
    fn lists(&self, terms: &TermRange) -> impl Iterator<Item = &[u64]> + use<'_> {
        let mut rest = self.of(terms);
        std::iter::from_fn(move || {
            let term = term_of(*rest.first()?);
            rest.split_off(..rest.partition_point(|entry| term_of(*entry) == term))
        })
    }
}

fn entry(term: Term, row: usize) -> u64 {
    (u64::from(term) << 32) | row as u64
}

fn term_of(entry: u64) -> Term {
    (entry >> 32) as Term
}

fn row_of(entry: u64) -> usize {
    entry as u32 as usize
}

/// Returns false if the query no longer waits.
fn sort(entries: &mut [u64], go_on: KeepRunning<'_>) -> bool {
    if entries.len() <= SORTED_AT_ONCE {
        entries.sort_unstable();
        return true;
    }
    let (lower, _, upper) = entries.select_nth_unstable(entries.len() / 2);
    go_on() && sort(lower, go_on) && sort(upper, go_on)
}

/// The inverted index of a shard's batches at one time. It owns the data that it reads.
pub(crate) struct InvertedBatches {
    ts: Timestamp,
    batches: Vec<(Arc<Batch>, Arc<Postings>)>,
}

impl Shard {
    /// The work that [`Shard::inverted`] would have to do first, as a number of rows to sort.
    pub(crate) fn uninverted_rows(&self, key: &TreeKey) -> usize {
        let lacking = self.live().iter().filter(|b| !b.postings().has(key));
        lacking
            .map(|batch| batch.rows().max(batch.row_bytes() / BYTES_PER_SORTED_ROW))
            .sum()
    }

    /// The first use indexes the rows. Returns `None` if the query no longer waits.
    pub(crate) fn inverted(
        &self,
        key: &TreeKey,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Option<InvertedBatches> {
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        let batches = self.batches().iter().filter(visible).map(|batch| {
            let build = || Postings::new(batch, key, go_on);
            Some((Arc::clone(batch), batch.postings().get(key, build)?))
        });
        let batches = batches.collect::<Option<_>>()?;
        Some(InvertedBatches { ts, batches })
    }
}

impl InvertedBatches {
    /// The terms of a range that rows have, ascending.
    pub fn terms_in(&self, terms: &TermRange) -> BTreeSet<Term> {
        let lists = self
            .batches
            .iter()
            .flat_map(|(_, postings)| postings.lists(terms));
        lists.map(|list| term_of(list[0])).collect()
    }

    /// How many entries the terms have, old versions included.
    pub fn count(&self, terms: &TermRange) -> u64 {
        let lists = self.batches.iter().map(|(_, postings)| postings.of(terms));
        lists.map(|list| list.len() as u64).sum()
    }

    /// Calls `see` once with each stored row that has one of the terms and passes their filters, until it returns
    /// false or the query no longer waits. A row's count is negative if the batches delete it from parts.
    pub fn scan(
        &self,
        terms: &SearchTerms,
        go_on: KeepRunning<'_>,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) {
        let mut lists = BinaryHeap::new();
        for (number, (_, postings)) in self.batches.iter().enumerate() {
            let own = terms
                .ranges()
                .iter()
                .flat_map(|range| postings.lists(range));
            lists.extend(own.filter_map(|list| self.head(number, list, terms)));
        }
        let mut passed = 0usize;
        while let Some(&Reverse((row, ..))) = lists.peek() {
            let (mut count, mut counted): (Diff, _) = (0, None);
            while let Some(&Reverse((next, number, list))) = lists.peek()
                && next == row
            {
                // The lists of one batch follow each other, and the batch counts once.
                if counted.replace(number) != Some(number) {
                    let here = self.batches[number].0.count_at(row_of(list[0]), self.ts);
                    count = count.wrapping_add(here);
                }
                lists.pop();
                lists.extend(self.head(number, &list[1..], terms));
                passed += 1;
                if passed.is_multiple_of(CHECK_ROWS) && !go_on() {
                    return;
                }
            }
            if count != 0 && !see(row, count) {
                return;
            }
        }
    }

    /// A row has the same terms in every batch, so all batches skip the same rows.
    fn head<'a>(&'a self, number: usize, list: &'a [u64], terms: &SearchTerms) -> Option<Head<'a>> {
        let (batch, postings) = &self.batches[number];
        // A binary search takes no longer for a frequent filter.
        let passes = |entry: &u64| {
            terms
                .filters(term_of(*entry), u64::MAX)
                .all(|filter| postings.has(filter, row_of(*entry)))
        };
        let list = &list[list.iter().position(passes)?..];
        let row = batch.row(row_of(list[0]));
        Some(Reverse((row, number, list)))
    }
}

/// The next row of a list, the number of its batch, and the list from that row on. Two lists of one
/// batch have different terms, so comparing them ends at their first entries.
type Head<'a> = Reverse<(RowRef<'a>, usize, &'a [u64])>;
