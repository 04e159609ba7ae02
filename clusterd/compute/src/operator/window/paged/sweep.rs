//! Emits the changes of a paged partition, and renews its outline.
//!
//! A *walk* begins at the first changed page, with that page's checkpoint. It moves an excerpt of the old rows and one
//! of the new rows forward together, page by page, and emits the differences between their values. It ends before an
//! unchanged page whose checkpoint is equivalent to what it was, because then no later value changes for the rows
//! passed. On its way it divides large pages and merges small ones.
//!
//! Under a rank limit, a walk also ends once both versions are beyond the limit. Later checkpoints are then stale. But
//! the ranks that they give are beyond the limit, like the true ones, so the consumer drops those rows anyway.

use super::bounds::Bounds;
use super::excerpt::Excerpt;
use super::outline::{End, Outline, OutlinePage, Start};
use super::{Interruption, WorkPiece, stored_row};
use crate::data::packed::{Entry, ListBuilder};
use crate::data::types::WideDiff;
use crate::operator::groups::Version;
use crate::operator::window::Strategy;
use crate::operator::window::order::Ordered;
use crate::operator::window::partition::emit_values;
use std::rc::Rc;

#[derive(Default)]
pub(super) struct Sweep {
    walk: Option<Box<PageWalk>>,
    /// The changes of the rows before this one have been emitted.
    emitted_end: Option<Rc<Ordered>>,
    /// Set if this sweep takes back the changes that another one has emitted before this row.
    undone_end: End,
    /// The first and the last of the new rows, if the sweep has met them.
    found: Bounds,
}

struct PageWalk {
    /// The rows whose values are retracted, and those whose values are inserted.
    excerpts: [Excerpt; 2],
    /// The start of the current page.
    start: Start,
    phase: Phase,
    /// A page has at least as many rows as its context, so that contexts cost at most as much as pages.
    context_rows: usize,
    /// The last page that has been computed, with its number of rows. The next one may be merged into it.
    finished: Option<(Start, OutlinePage, usize)>,
    /// For each excerpt, whether its last target is beyond a rank limit.
    is_past_limit: [bool; 2],
}

#[derive(Clone)]
enum Phase {
    Beginning,
    /// Looks for the end of the page.
    Dividing,
    ReadingContext(End),
    Computing(End),
}

impl Sweep {
    pub fn run(
        &mut self,
        outline: &mut Outline,
        work: &mut WorkPiece<'_>,
    ) -> Result<(), Interruption> {
        let is_undo = self.undone_end.is_some();
        loop {
            let walk = match (&mut self.walk, outline.first_changed()) {
                (Some(walk), _) => walk,
                (None, None) => return Ok(()),
                (none, Some((start, page))) => {
                    none.insert(PageWalk::new(start, page, is_undo, work))
                }
            };
            let next = match walk.phase.clone() {
                Phase::Beginning => walk.begin_page(outline, work)?.then_some(Phase::Dividing),
                Phase::Dividing => {
                    let end_max = outline.next_start(&walk.start).or(self.undone_end.clone());
                    Some(Phase::ReadingContext(walk.page_end(end_max, work)?))
                }
                Phase::ReadingContext(end) => {
                    walk.read_contexts(&end, outline, work)?;
                    let rows = &walk.excerpts[1];
                    if walk.start.is_none() {
                        self.found.first = rows.first_row().map(stored_row);
                    }
                    if end.is_none() {
                        self.found.last = rows.last_row().map(stored_row);
                    }
                    Some(Phase::Computing(end))
                }
                Phase::Computing(end) => {
                    walk.compute(&mut self.emitted_end, work)?;
                    self.emitted_end.clone_from(&end);
                    walk.start = end;
                    (walk.start != self.undone_end).then_some(Phase::Beginning)
                }
            };
            match next {
                Some(phase) => walk.phase = phase,
                None => {
                    walk.record_finished(outline);
                    self.walk = None;
                }
            }
        }
    }

    /// For a complete sweep.
    pub fn found_bounds(self) -> Bounds {
        self.found
    }

    /// For a sweep that has given up: one that takes back its output, if it had any. It needs an empty outline.
    pub fn undo(self) -> Option<Sweep> {
        Some(Sweep {
            undone_end: Some(self.emitted_end?),
            ..Sweep::default()
        })
    }

    pub fn heap_bytes(&self) -> usize {
        let excerpts = self.walk.iter().flat_map(|walk| &walk.excerpts);
        excerpts.map(Excerpt::heap_bytes).sum()
    }
}

impl PageWalk {
    fn new(
        start: Start,
        page: Option<&OutlinePage>,
        is_undo: bool,
        work: &WorkPiece<'_>,
    ) -> Box<PageWalk> {
        let context_start = page.and_then(|page| page.context_start.clone());
        let prefix = page.map_or(&work.paged_shape.empty, |page| &page.prefix);
        let mut versions = [Version::Old, Version::New];
        if is_undo {
            versions.reverse();
        }
        let open = |version| Excerpt::open(version, context_start.clone(), prefix.clone(), work);
        Box::new(PageWalk {
            excerpts: versions.map(open),
            start,
            phase: Phase::Beginning,
            context_rows: 0,
            finished: None,
            is_past_limit: [false; 2],
        })
    }

    fn page_rows(&self, work: &WorkPiece<'_>) -> usize {
        work.paged_shape.page_rows.max(self.context_rows)
    }

    /// Returns false if the walk ends before this page.
    fn begin_page(
        &mut self,
        outline: &mut Outline,
        work: &mut WorkPiece<'_>,
    ) -> Result<bool, Interruption> {
        let [old, new] = &mut self.excerpts;
        new.begin_page(&self.start, work)?;
        if let Some(page) = outline.unchanged_page(&self.start)
            && page.context_start == *new.start()
            && (self.is_past_limit == [true; 2]
                || page.prefix.is_equivalent(new.prefix(), work.shape().spec()))
        {
            return Ok(false);
        }
        old.begin_page(&self.start, work)?;
        if let Some(page) = outline.remove(&self.start) {
            self.context_rows = page.context_rows;
        }
        Ok(true)
    }

    fn page_end(&mut self, end_max: End, work: &mut WorkPiece<'_>) -> Result<End, Interruption> {
        let rows = self.page_rows(work);
        (self.excerpts.iter_mut()).try_fold(end_max, |end, of| of.page_end(&end, rows, work))
    }

    /// Reads the contexts of the current page, and describes that page for the outline.
    fn read_contexts(
        &mut self,
        end: &End,
        outline: &mut Outline,
        work: &mut WorkPiece<'_>,
    ) -> Result<(), Interruption> {
        let old = self.excerpts[0].read_context(end, work)?;
        let new = self.excerpts[1].read_context(end, work)?;
        let rows_max = self.page_rows(work);
        self.context_rows = old.rows.max(new.rows);
        if new.targets == 0 && self.start.is_some() {
            return Ok(());
        }
        if let Some((_, page, rows)) = &mut self.finished
            && *rows + new.targets <= rows_max
        {
            *rows += new.targets;
            (page.context_last, page.context_rows) = (new.last, new.rows);
            return Ok(());
        }
        self.record_finished(outline);
        let excerpt = &self.excerpts[1];
        // A row before the first target might read further back.
        let start = self.start.as_ref().and(excerpt.target()).cloned();
        let page = OutlinePage {
            context_start: excerpt.start().clone(),
            prefix: excerpt.prefix().clone(),
            context_last: new.last,
            context_rows: new.rows,
        };
        self.finished = Some((start, page, new.targets));
        Ok(())
    }

    fn record_finished(&mut self, outline: &mut Outline) {
        if let Some((start, page, _)) = self.finished.take() {
            outline.insert(start, page);
        }
    }

    /// Emits the changes of the page's rows, and keeps `next` at the first row that has not been emitted.
    fn compute(&mut self, next: &mut End, work: &mut WorkPiece<'_>) -> Result<(), Interruption> {
        let mut lists: [ListBuilder; 2] = Default::default();
        loop {
            let (row, has_row) = match self.excerpts.each_ref().map(Excerpt::target) {
                [None, None] => break,
                [Some(old), Some(new)] if old == new => (old, [true, true]),
                [Some(old), new] if new.is_none_or(|new| old < new) => (old, [true, false]),
                [_, new] => (new.expect("one has a target"), [false, true]),
            };
            let row = next.insert(Rc::clone(row));
            for (excerpt, _) in self.excerpts.iter_mut().zip(has_row).filter(|of| of.1) {
                excerpt.compute_target(work)?;
            }
            for ((excerpt, list), has_row) in self.excerpts.iter_mut().zip(&mut lists).zip(has_row)
            {
                list.clear();
                if has_row {
                    excerpt.take_values(list);
                }
            }
            if let Strategy::Head(limit) = &work.shape().strategy {
                for (is_past, list) in self.is_past_limit.iter_mut().zip(&lists) {
                    *is_past |= list.list().any(|values| limit.drops(values.row));
                }
            }
            let entry = Entry {
                children: lists[0].list(),
                ..Entry::new(row.row.as_ref(), WideDiff::ZERO)
            };
            let packer = &mut work.windows.packer;
            emit_values(entry, lists[1].list(), packer, work.time, work.out);
        }
        self.excerpts.iter_mut().for_each(Excerpt::end_page);
        Ok(())
    }
}
