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
//! -u -v       [a b c d] [e f g] [k l m n] [u: 2 rows]     page 1, 4 before    after reading from a to k
//! ```
//!
//! A page that has grown much is read and divided before a cursor needs it, so that no change reads much more
//! than a page. One that seems empty is read before it is removed, because negative counts may hide rows.

use crate::data::ordered;
use crate::data::types::WideDiff;
use crate::operator::sorted_rows::SortedRows;
use repr::{Row, RowRef};
use smallvec::SmallVec;

/// A loaded page with more different rows is divided.
const PAGE_ROWS_MAX: usize = if cfg!(test) { 40 } else { 512 };
/// A page that is not loaded is read after this many more insertions than deletions.
const GROWTH_MAX: i32 = 3 * PAGE_ROWS_MAX as i32;
/// Pages without a cursor that stay loaded.
const SPARE_PAGES: usize = 2;

pub struct Pages {
    /// Ascending. The first one begins where the section does.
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
    /// It has the rows from this one on, up to the start of the next page.
    start: Row,
    count: WideDiff,
    content: Content,
}

enum Content {
    Loaded(Box<SortedRows>),
    /// `growth`: insertions less deletions since it was loaded.
    Stored {
        growth: i32,
    },
    Due,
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
    /// `None`: the end of the section.
    pub end: Option<Row>,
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
            Content::Stored { .. } | Content::Due => None,
        }
    }

    fn heap_bytes(&self) -> usize {
        let rows = self.rows().map(SortedRows::heap_bytes);
        self.start.heap_bytes() + rows.map_or(0, |bytes| size_of::<SortedRows>() + bytes)
    }
}

impl Pages {
    /// For a section of the operator's trace (see `ordered`).
    pub fn of_section(section: usize) -> Pages {
        Pages {
            loaded: Some([0].into_iter().collect()),
            ..Pages::starting_at(ordered::section_start(section))
        }
    }

    /// Pages that all stay loaded.
    pub fn in_memory() -> Pages {
        Pages::starting_at(Row::empty())
    }

    fn starting_at(start: Row) -> Pages {
        let page = Page::loaded(start, SortedRows::default());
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
            Content::Stored { growth } => {
                *growth = growth.saturating_add(diff.get().signum() as i32);
                if *growth > GROWTH_MAX || page.count == WideDiff::ZERO {
                    page.content = Content::Due;
                    self.due.push(page.start.clone());
                }
            }
            Content::Due => {}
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
        self.set_content(number, Content::Loaded(Box::default()));
        self.note_loaded(number);
        Some(MissingRows {
            start: self.pages[number].start.clone(),
            end: self.pages.get(number + 1).map(|next| next.start.clone()),
        })
    }

    pub(super) fn close(&mut self, added: &MissingRows) {
        self.remove_if_empty(self.page_of(added.start.as_ref()));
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

    fn set_content(&mut self, number: usize, content: Content) {
        let page = &mut self.pages[number];
        self.bytes -= page.heap_bytes();
        page.content = content;
        self.bytes += page.heap_bytes();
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
        let mut removed = self.pages.remove(number);
        if number == 0 {
            std::mem::swap(&mut removed.start, &mut self.pages[0].start);
        } else {
            for cursor in self.cursors.iter_mut().filter(|at| at.page == number) {
                cursor.page -= 1;
                cursor.before += -self.pages[number - 1].count;
            }
        }
        self.bytes -= removed.heap_bytes();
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
            self.set_content(page, Content::Stored { growth: 0 });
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

    /// Stands for the trace.
    type Model = BTreeMap<Row, i64>;

    fn row(value: usize) -> Row {
        let mut key = OrderKey::default();
        key.begin(1);
        key.push(&Datum::Int64(value as i64), false, true);
        key.finish_row(RowRef::default())
    }

    fn change(pages: &mut Pages, model: &mut Model, row: Row, diff: i64) {
        pages.add(row.as_ref(), diff.into());
        *model.entry(row.clone()).or_default() += diff;
        if model[&row] == 0 {
            model.remove(&row);
        }
    }

    /// Does what the operator does before an output. Returns the most rows that it has read for one page.
    fn refill(pages: &mut Pages, model: &Model, positions: &[u64]) -> usize {
        let mut rows_max = 0;
        loop {
            (positions.iter().enumerate()).for_each(|(cursor, at)| pages.seek(cursor, *at));
            let Some(missing) = pages.reopen() else {
                return rows_max;
            };
            let rows = model.range(missing.start.clone()..);
            let rows =
                rows.take_while(|(row, _)| missing.end.as_ref().is_none_or(|end| *row < end));
            let rows = rows.map(|(row, count)| pages.add(row.as_ref(), (*count).into()));
            rows_max = rows_max.max(rows.count());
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
        assert_eq!(pages.is_empty(), model.is_empty());
        assert_eq!(pages.bytes, pages.pages.iter().map(Page::heap_bytes).sum());
        rows_read
    }

    #[test]
    fn positions_are_right_while_rows_come_and_go() {
        for (seed, mut pages) in [(1, Pages::of_section(1)), (2, Pages::in_memory())] {
            let (mut random, mut model) = (Random(seed), Model::new());
            let mut pages_max = 0;
            for round in 0.. {
                let (from, width) = (random.below(20_000), 1 << random.below(15));
                for _ in 0..random.below(120) {
                    let value = row(from + random.below(width));
                    let mut later = model.range(value.clone()..).chain(&model);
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
                pages_max = pages_max.max(pages.pages.len());
                let loaded = pages.pages.iter().filter_map(Page::rows).count();
                assert!(pages.loaded.is_none() || loaded <= 2 + SPARE_PAGES);
                if round >= 300 && model.is_empty() {
                    break;
                }
            }
            assert!(pages_max > 30, "{pages_max} pages");
        }
    }

    #[test]
    fn a_page_that_grows_far_from_the_cursors_is_divided_early() {
        let (mut pages, mut model) = (Pages::of_section(1), Model::new());
        for value in 10_000..14_000 {
            change(&mut pages, &mut model, row(value), 1);
        }
        check(&mut pages, &model);
        for value in 0..5_000 {
            change(&mut pages, &mut model, row(value), 1);
            if value % 10 == 0 {
                assert!(check(&mut pages, &model) < 5 * PAGE_ROWS_MAX);
            }
        }
    }

    #[test]
    fn a_negative_count_hides_no_rows() {
        let (mut pages, mut model) = (Pages::of_section(1), Model::new());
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
