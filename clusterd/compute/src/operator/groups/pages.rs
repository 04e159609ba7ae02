//! The rows of a section by their positions, of which only some are loaded.
//!
//! The rows are divided into *pages*, in the order of their bytes. Each page knows where it begins and how
//! many rows it has, but only a few keep those rows. A *cursor* names a page and counts the rows before it.
//! A change adjusts that count, and moves a percentile by one row at most, so cursors seldom leave their
//! pages. When one does, the operator reads the next page from the trace.
//!
//! ```text
//! the median, with pages of four rows
//!
//! change      pages                                       cursor
//!             [a: 4 rows] [k l m n] [u: 4 rows]           page 1, 4 before
//! +e +f +g    [a: 7 rows] [k l m n] [u: 4 rows]           page 1, 7 before
//! -u -v       [a b c d] [e f g] [k l m n] [u: 2 rows]     page 1, 4 before    after reading from a to g
//! ```
//!
//! A page that has grown much is read and divided before a cursor needs it, so that no change reads much more
//! than a page. One that seems empty is read before it is removed, because negative counts may hide rows. A read
//! covers only the page's own rows, since the trace may still have many deleted ones on both sides.

use crate::data::types::WideDiff;
use crate::operator::sorted_rows::SortedRows;
use repr::{Row, RowRef};
use smallvec::SmallVec;

/// A loaded page with more different rows is divided.
const PAGE_ROWS_MAX: usize = if cfg!(test) { 40 } else { 512 };
/// A page that is not loaded is read after this many more insertions than deletions.
const GROWTH_MAX: i32 = 3 * PAGE_ROWS_MAX as i32;
/// Pages without a cursor that stay loaded: the one that is being filled, or that a cursor has just left.
const SPARE_PAGES: usize = 1;

pub struct Pages {
    /// Ascending. There is always one.
    pages: Vec<Page>,
    count: WideDiff,
    cursors: SmallVec<Cursor, 2>,
    /// The numbers of the loaded pages, the newest last. `None` if there is no trace to read them from again.
    loaded: Option<SmallVec<usize, 2>>,
    /// The starts of the pages that are due to be read.
    due: Vec<Row>,
    /// Heap bytes of all pages.
    bytes: usize,
}

struct Page {
    /// It gets the rows from this one on, up to the start of the next page. The first page gets all earlier ones, too.
    start: Row,
    count: WideDiff,
    content: Content,
}

enum Content {
    Loaded(Box<SortedRows>),
    /// All its rows are in the range from its start to `last`.
    Stored {
        last: Row,
        /// Insertions less deletions since it was loaded.
        growth: i32,
        is_due: bool,
    },
}

#[derive(Clone, Copy, Default)]
struct Cursor {
    page: usize,
    /// The sum of the counts of the earlier pages.
    before: WideDiff,
    position: u64,
}

/// The rows that a page must get by [`Pages::add`], before [`Pages::close`].
pub(super) struct MissingRows {
    pub start: Row,
    pub last: Row,
}

impl Page {
    fn loaded(start: Row, rows: SortedRows) -> Page {
        Page {
            start,
            count: (rows.iter()).fold(WideDiff::ZERO, |sum, entry| sum + entry.count),
            content: Content::Loaded(Box::new(rows)),
        }
    }

    fn rows(&self) -> Option<&SortedRows> {
        match &self.content {
            Content::Loaded(rows) => Some(rows),
            Content::Stored { .. } => None,
        }
    }

    fn heap_bytes(&self) -> usize {
        self.start.heap_bytes()
            + match &self.content {
                Content::Loaded(rows) => size_of::<SortedRows>() + rows.heap_bytes(),
                Content::Stored { last, .. } => last.heap_bytes(),
            }
    }

    /// Counts a change of a page that is not loaded. Returns whether that has made the page due.
    fn note_change(&mut self, row: RowRef<'_>, diff: WideDiff) -> bool {
        let Content::Stored {
            last,
            growth,
            is_due,
        } = &mut self.content
        else {
            unreachable!("a loaded page keeps its rows")
        };
        if row < self.start.as_ref() {
            self.start = row.to_row();
        } else if row > last.as_ref() {
            *last = row.to_row();
        }
        *growth = growth.saturating_add(diff.get().signum() as i32);
        (*growth > GROWTH_MAX || self.count == WideDiff::ZERO) && !std::mem::replace(is_due, true)
    }

    /// The page must be loaded, and have rows.
    fn unload(&mut self) {
        let bounds = self
            .rows()
            .and_then(|rows| rows.iter().next().zip(rows.last()));
        let (first, last) = bounds.expect("an empty page is removed");
        let (start, last) = (first.row.to_row(), last.to_row());
        self.start = start;
        self.content = Content::Stored {
            last,
            growth: 0,
            is_due: false,
        };
    }
}

impl Pages {
    /// For a section of the operator's trace (see `ordered`).
    pub fn in_trace() -> Pages {
        Pages {
            loaded: Some([0].into_iter().collect()),
            ..Pages::in_memory()
        }
    }

    /// Pages that all stay loaded.
    pub fn in_memory() -> Pages {
        let page = Page::loaded(Row::empty(), SortedRows::default());
        Pages {
            bytes: page.heap_bytes(),
            pages: vec![page],
            count: WideDiff::ZERO,
            cursors: SmallVec::new(),
            loaded: None,
            due: vec![],
        }
    }

    /// The sum of the counts of all rows.
    pub fn count(&self) -> WideDiff {
        self.count
    }

    /// Whether the section is known to have no rows.
    pub fn is_empty(&self) -> bool {
        matches!(&self.pages[..], [only] if only.rows().is_some_and(SortedRows::is_empty))
    }

    pub fn heap_bytes(&self) -> usize {
        self.bytes
            + self.pages.capacity() * size_of::<Page>()
            + self.due.capacity() * size_of::<Row>()
            + usize::from(self.cursors.spilled()) * size_of_val(&self.cursors[..])
    }

    pub fn add(&mut self, row: RowRef<'_>, diff: WideDiff) {
        let number = self.page_of(row);
        self.add_to_count(number, diff);
        let page = &mut self.pages[number];
        match &mut page.content {
            Content::Loaded(rows) => {
                self.bytes -= rows.heap_bytes();
                rows.add(row, diff, &|other| other.cmp(&row));
                self.bytes += rows.heap_bytes();
                if rows.len() > PAGE_ROWS_MAX {
                    self.divide(number);
                } else {
                    self.remove_if_empty(number);
                }
            }
            Content::Stored { .. } => {
                if self.change_page(number, |page| page.note_change(row, diff)) {
                    self.due.push(self.pages[number].start.clone());
                }
            }
        }
    }

    /// Moves the cursor with this number to a position, which counts copies.
    pub fn seek(&mut self, cursor: usize, position: u64) {
        if self.cursors.len() <= cursor {
            self.cursors.resize(cursor + 1, Cursor::default());
        }
        let cursor = &mut self.cursors[cursor];
        cursor.position = position;
        while cursor.page > 0 && cursor.before.get() > position.into() {
            cursor.page -= 1;
            cursor.before += -self.pages[cursor.page].count;
        }
        while let [page, _, ..] = &self.pages[cursor.page..]
            && (cursor.before + page.count).get() <= position.into()
        {
            cursor.page += 1;
            cursor.before += page.count;
        }
    }

    /// The row at a cursor that has been moved since the last change. `None` if the section has too few rows,
    /// or if the operator has not read the page yet.
    pub fn row_at(&self, cursor: usize) -> Option<RowRef<'_>> {
        let cursor = &self.cursors[cursor];
        let mut end = cursor.before;
        let found = self.pages[cursor.page].rows()?.iter().find(|entry| {
            end += entry.count;
            end.get() > cursor.position.into()
        });
        found.map(|entry| entry.row)
    }

    /// Empties a page that is due or that a cursor needs, if there is one.
    pub(super) fn reopen(&mut self) -> Option<MissingRows> {
        let number = self.next_due().or_else(|| {
            let mut needed = self.cursors.iter().map(|cursor| cursor.page);
            needed.find(|number| self.pages[*number].rows().is_none())
        })?;
        self.add_to_count(number, -self.pages[number].count);
        let empty = Content::Loaded(Box::default());
        let old = self.change_page(number, |page| std::mem::replace(&mut page.content, empty));
        let Content::Stored { last, .. } = old else {
            unreachable!("a page is loaded only by this function")
        };
        self.note_loaded(number);
        let start = self.pages[number].start.clone();
        Some(MissingRows { start, last })
    }

    pub(super) fn close(&mut self, added: &MissingRows) {
        self.remove_if_empty(self.page_of(added.start.as_ref()));
    }

    /// Frees the rows of all pages. The next output reads those that it needs.
    pub(super) fn unload(&mut self) {
        if !self.is_empty() {
            for page in self.loaded.as_mut().map(std::mem::take).unwrap_or_default() {
                self.change_page(page, Page::unload);
            }
        }
    }

    fn next_due(&mut self) -> Option<usize> {
        let Some(start) = self.due.pop() else {
            self.due.shrink_to_fit();
            return None;
        };
        Some(self.page_of(start.as_ref()))
    }

    fn page_of(&self, row: RowRef<'_>) -> usize {
        let has_begun = |page: &Page| page.start.as_ref() <= row;
        match &self.pages[1..] {
            // Rows are loaded in order.
            later @ [.., last] if has_begun(last) => later.len(),
            later => later.partition_point(has_begun),
        }
    }

    fn add_to_count(&mut self, number: usize, diff: WideDiff) {
        self.count += diff;
        self.pages[number].count += diff;
        for cursor in self.cursors.iter_mut().filter(|at| at.page > number) {
            cursor.before += diff;
        }
    }

    fn change_page<R>(&mut self, number: usize, change: impl FnOnce(&mut Page) -> R) -> R {
        let page = &mut self.pages[number];
        self.bytes -= page.heap_bytes();
        let result = change(page);
        self.bytes += page.heap_bytes();
        result
    }

    fn divide(&mut self, number: usize) {
        let page = &mut self.pages[number];
        self.bytes -= page.heap_bytes();
        let Content::Loaded(rows) = &mut page.content else {
            unreachable!("only a loaded page is divided")
        };
        let rows = rows.split_off_half();
        let start = rows.iter().next().expect("a half has rows").row.to_row();
        let second = Page::loaded(start, rows);
        page.count += -second.count;
        self.bytes += page.heap_bytes() + second.heap_bytes();
        self.pages.insert(number + 1, second);
        self.page_numbers()
            .for_each(|other| *other += usize::from(*other > number));
        self.note_loaded(number + 1);
    }

    /// The range of a page without rows goes to the page before it, or else to the one behind it.
    fn remove_if_empty(&mut self, number: usize) {
        if self.pages.len() == 1 || !self.pages[number].rows().is_some_and(SortedRows::is_empty) {
            return;
        }
        self.bytes -= self.pages.remove(number).heap_bytes();
        if number > 0 {
            for cursor in self.cursors.iter_mut().filter(|at| at.page == number) {
                cursor.page -= 1;
                cursor.before += -self.pages[number - 1].count;
            }
        }
        if let Some(loaded) = &mut self.loaded {
            loaded.retain(|other| *other != number);
        }
        self.page_numbers()
            .for_each(|other| *other -= usize::from(*other > number));
        if self.pages.len() < self.pages.capacity() / 4 {
            self.pages.shrink_to_fit();
        }
    }

    fn page_numbers(&mut self) -> impl Iterator<Item = &mut usize> {
        let of_cursors = self.cursors.iter_mut().map(|cursor| &mut cursor.page);
        of_cursors.chain(self.loaded.iter_mut().flatten())
    }

    /// Of the loaded pages without a cursor, all but the newest drop their rows.
    fn note_loaded(&mut self, number: usize) {
        let Some(loaded) = &mut self.loaded else {
            return;
        };
        loaded.push(number);
        let is_spare = |page: &usize| self.cursors.iter().all(|at| at.page != *page);
        let spare = loaded.iter().copied().filter(is_spare);
        let dropped = SmallVec::<_, 2>::from_iter(spare.rev().skip(SPARE_PAGES));
        loaded.retain(|page| !dropped.contains(page));
        for page in dropped {
            self.change_page(page, Page::unload);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::ordered::OrderKey;
    use crate::random::Random;
    use repr::Datum;
    use std::collections::BTreeMap;

    /// Stands for the trace, which keeps deleted rows for some time.
    type Model = BTreeMap<Row, i64>;

    fn row(value: usize) -> Row {
        let mut key = OrderKey::default();
        key.begin(1);
        key.push(&Datum::Int64(value as i64), false, true);
        key.finish_row(RowRef::default())
    }

    fn change(pages: &mut Pages, model: &mut Model, row: Row, diff: i64) {
        pages.add(row.as_ref(), diff.into());
        *model.entry(row).or_default() += diff;
    }

    /// Does what the operator does before an output. Returns the number of rows that it has read.
    fn refill(pages: &mut Pages, model: &Model, positions: &[u64]) -> usize {
        let mut rows_read = 0;
        loop {
            (positions.iter().enumerate()).for_each(|(cursor, at)| pages.seek(cursor, *at));
            let Some(missing) = pages.reopen() else {
                return rows_read;
            };
            for (row, count) in model.range(&missing.start..=&missing.last) {
                rows_read += 1;
                if *count != 0 {
                    pages.add(row.as_ref(), (*count).into());
                }
            }
            pages.close(&missing);
        }
    }

    fn check(pages: &mut Pages, model: &Model) -> usize {
        let copies = (model.iter()).flat_map(|(row, count)| (0..*count).map(move |_| row.as_ref()));
        let copies = Vec::from_iter(copies);
        let last = copies.len().saturating_sub(1);
        let positions = [last / 2, last * 9 / 10].map(|at| at as u64);
        let rows_read = refill(pages, model, &positions);
        for (cursor, at) in positions.into_iter().enumerate() {
            assert_eq!(pages.row_at(cursor), copies.get(at as usize).copied());
        }
        assert_eq!(pages.count(), (copies.len() as i64).into());
        assert_eq!(pages.is_empty(), copies.is_empty());
        assert_eq!(pages.bytes, pages.pages.iter().map(Page::heap_bytes).sum());
        rows_read
    }

    #[test]
    fn positions_are_right_while_rows_come_and_go() {
        for (seed, mut pages) in [(1, Pages::in_trace()), (2, Pages::in_memory())] {
            let (mut random, mut model) = (Random(seed), Model::new());
            let mut pages_max = 0;
            for round in 0.. {
                let (from, width) = (random.below(20_000), 1 << random.below(15));
                for _ in 0..random.below(120) {
                    let value = row(from + random.below(width));
                    let mut later = (model.range(value.clone()..).chain(&model))
                        .filter(|(_, count)| **count > 0);
                    let (row, diff) = match later.next() {
                        Some((row, count)) if round >= 300 || round % 3 == 0 => {
                            (row.clone(), -count)
                        }
                        _ if round >= 300 => break,
                        _ => (value, 1 + random.below(3) as i64),
                    };
                    change(&mut pages, &mut model, row, diff);
                }
                check(&mut pages, &model);
                if round % 7 == 0 {
                    pages.unload();
                }
                pages_max = pages_max.max(pages.pages.len());
                let loaded = pages.pages.iter().filter_map(Page::rows).count();
                assert!(pages.loaded.is_none() || loaded <= 2 + SPARE_PAGES);
                if round >= 300 && pages.is_empty() {
                    break;
                }
            }
            assert!(pages_max > 30, "{pages_max} pages");
        }
    }

    #[test]
    fn a_page_that_grows_far_from_the_cursors_is_divided_early() {
        let (mut pages, mut model) = (Pages::in_trace(), Model::new());
        for value in 10_000..14_000 {
            change(&mut pages, &mut model, row(value), 1);
        }
        check(&mut pages, &model);
        for value in 0..5_000 {
            change(&mut pages, &mut model, row(value), 1);
            if value % 10 == 0 {
                assert!(check(&mut pages, &model) < 6 * PAGE_ROWS_MAX);
            }
        }
    }

    #[test]
    fn deleted_rows_are_read_once() {
        const ROWS: usize = 4_000;
        for (is_descending, rows_at_once) in [(false, ROWS), (false, 50), (true, 50)] {
            let (mut pages, mut model) = (Pages::in_trace(), Model::new());
            let mut values = Vec::from_iter(0..ROWS);
            (values.iter()).for_each(|value| change(&mut pages, &mut model, row(*value), 1));
            if is_descending {
                values.reverse();
            }
            let mut rows_read = 0;
            for deleted in values.chunks(rows_at_once) {
                (deleted.iter()).for_each(|value| change(&mut pages, &mut model, row(*value), -1));
                rows_read += check(&mut pages, &model);
            }
            assert!(rows_read <= 2 * ROWS, "{rows_read} rows");
        }
    }

    #[test]
    fn a_negative_count_hides_no_rows() {
        let (mut pages, mut model) = (Pages::in_trace(), Model::new());
        for value in 0..1_000 {
            change(&mut pages, &mut model, row(2 * value), 1);
        }
        for diff in [-1, 1] {
            for value in 0..1_000 {
                change(&mut pages, &mut model, row(2 * value + 1), diff);
            }
            refill(&mut pages, &model, &[]);
        }
        check(&mut pages, &model);
    }
}
