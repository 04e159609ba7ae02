//! The pages of a partition, and which of them have to be computed again.

use crate::operator::window::order::Ordered;
use crate::operator::window::partition::{free, shared_bytes};
use plan::window::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

/// The place before a row. `None` is the start of the partition.
pub(super) type Start = Option<Rc<Ordered>>;

/// The place before a row. `None` is the end of the partition.
pub(super) type End = Option<Rc<Ordered>>;

/// A page has the rows from its start up to that of the next page. The first page begins with the partition. Without
/// any page, all rows count as changed.
#[derive(Default)]
pub(super) struct Outline {
    pages: BTreeMap<Start, OutlinePage>,
    changed: BTreeSet<Start>,
    /// The memory of all pages.
    bytes: usize,
}

/// The rows that a page's values depend on. On both sides they include a row that is too far, so that a row
/// which comes between is within the bounds. Both bounds ascend from page to page.
pub(super) struct OutlinePage {
    pub context_start: Start,
    /// The summary of the rows before the context.
    pub prefix: Prefix,
    /// `None`: rows that are appended to the partition belong to the context.
    pub context_last: Option<Rc<Ordered>>,
    /// The number of rows in the context, without those of the page.
    pub context_rows: usize,
}

impl Outline {
    /// Marks the pages that have a row, or may read it.
    pub fn note_change(&mut self, row: impl FnOnce() -> Rc<Ordered>) {
        if self.pages.is_empty() {
            return;
        }
        let row = Some(row());
        let mut earlier = self.pages.range(..=&row).rev();
        let owner = earlier.next();
        let earlier =
            earlier.take_while(|(_, page)| page.context_last.is_none() || row <= page.context_last);
        let later = (self.pages.range((Bound::Excluded(&row), Bound::Unbounded)))
            .take_while(|(_, page)| page.context_start <= row);
        let marked = owner.into_iter().chain(earlier).chain(later);
        self.changed.extend(marked.map(|(start, _)| start.clone()));
    }

    /// The start of the first page that has to be computed, and that page if it is known.
    pub fn first_changed(&self) -> Option<(Start, Option<&OutlinePage>)> {
        if self.pages.is_empty() {
            return Some((None, None));
        }
        let start = self.changed.first()?;
        Some((start.clone(), Some(&self.pages[start])))
    }

    /// The page that begins exactly here, if no row that it reads has changed.
    pub fn unchanged_page(&self, start: &Start) -> Option<&OutlinePage> {
        (self.pages.get(start)).filter(|_| !self.changed.contains(start))
    }

    /// The start of the first page behind a place.
    pub fn next_start(&self, start: &Start) -> End {
        let mut later = self.pages.range((Bound::Excluded(start), Bound::Unbounded));
        later.next()?.0.clone()
    }

    pub fn insert(&mut self, start: Start, page: OutlinePage) {
        self.bytes += page_bytes(&start, &page);
        let replaced = self.pages.insert(start, page);
        assert!(
            replaced.is_none(),
            "a sweep removes the pages that it passes"
        );
    }

    pub fn remove(&mut self, start: &Start) -> Option<OutlinePage> {
        self.changed.remove(start);
        let (start, page) = self.pages.remove_entry(start)?;
        self.bytes -= page_bytes(&start, &page);
        Some(page)
    }

    pub fn heap_bytes(&self) -> usize {
        self.bytes + 2 * self.changed.len() * size_of::<Start>()
    }
}

fn page_bytes(start: &Start, page: &OutlinePage) -> usize {
    let rows = [start, &page.context_start, &page.context_last].into_iter();
    // The nodes of the map are at least half full.
    2 * size_of::<(Start, OutlinePage)>()
        + page.prefix.bytes()
        + rows.flatten().map(|row| shared_bytes(row)).sum::<usize>()
}

impl Drop for Outline {
    fn drop(&mut self) {
        free(std::mem::take(&mut self.pages));
    }
}
