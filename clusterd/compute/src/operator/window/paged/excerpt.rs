//! Consecutive rows of one version of a paged partition, which move forward with a sweep.
//!
//! For each page, an excerpt drops the rows that its *targets* do not read, reads the targets and the context
//! behind them, and then computes one target after the other. Every step can pause and is then called again.
//!
//! ```text
//! lag(v), sum(v) OVER (ORDER BY t ROWS UNBOUNDED PRECEDING)
//!
//! prefix of 1 2 [ 3 4 ( 5 6 7 ) 8 ]          [ excerpt ( targets ) ]; 3 and 8 are too far
//! ```

use super::outline::{End, Start};
use super::{Interruption, WorkPiece, stored_row};
use crate::data::packed::{Entry, ListBuilder};
use crate::data::types::WideDiff;
use crate::operator::groups::{RowCursor, Version};
use crate::operator::window::Strategy;
use crate::operator::window::extent::{Margin, Side};
use crate::operator::window::order::Ordered;
use crate::operator::window::partition::{free, shared_bytes};
use plan::guarded;
use plan::window::{self, Evaluation, PARTITION_ROWS_MAX, Prefix};
use repr::{Diff, Row, RowRef};
use std::collections::VecDeque;
use std::rc::Rc;

pub(super) struct Excerpt {
    /// `None` at the end of the partition.
    cursor: Option<Box<dyn RowCursor>>,
    rows: BufferedRows,
    /// Where `rows` begin.
    start: Start,
    /// The summary of the rows before `rows`.
    prefix: Prefix,
    /// The index of the next target.
    next: usize,
    stage: Stage,
}

#[derive(Default)]
struct BufferedRows {
    /// Each with the position behind its last copy.
    rows: VecDeque<(Rc<Ordered>, usize)>,
    /// The position of the first row. Positions count copies, from where the cursor began.
    first_position: usize,
    bytes: usize,
}

/// How far the current page is.
enum Stage {
    Begun,
    /// Walks back over the context. The rows from this index on are in it.
    WalkingBack(Margin, usize),
    /// Walks on to the first peer of the row at this index.
    Separating(usize),
    /// Takes the rows before the index `kept` into a copy of the prefix.
    Summarizing {
        prefix: Prefix,
        position: usize,
        kept: usize,
    },
    Trimmed,
    /// Walks over the context behind the targets, and is at `index`.
    WalkingOn {
        margin: Margin,
        index: usize,
        end: usize,
    },
    Computing(Box<Targets>),
}

struct Targets {
    /// The index behind the last one.
    end: usize,
    /// The index of the first row behind the context.
    context_end: usize,
    evaluation: Evaluation,
    /// The values of the copies of the next target, as far as they have been computed.
    values: Vec<(Row, Diff)>,
    computed_copies: usize,
}

impl Targets {
    /// An estimate: all values are taken to be as large as the last.
    fn heap_bytes(&self) -> usize {
        let bytes = |(last, _): &(Row, Diff)| size_of::<(Row, Diff)>() + last.heap_bytes();
        self.values.len() * self.values.last().map_or(0, bytes)
    }
}

impl BufferedRows {
    fn len(&self) -> usize {
        self.rows.len()
    }

    fn get(&self, index: usize) -> Option<&Rc<Ordered>> {
        self.rows.get(index).map(|(row, _)| row)
    }

    fn at(&self, index: usize) -> &Rc<Ordered> {
        &self.rows[index].0
    }

    /// The number of copies before the row at an index.
    fn position(&self, index: usize) -> usize {
        (index.checked_sub(1)).map_or(0, |before| self.rows[before].1 - self.first_position)
    }

    /// The index of the row that has the copy at a position.
    fn index_at(&self, position: usize) -> usize {
        if self.position(self.len()) == self.len() {
            position
        } else {
            (self.rows).partition_point(|(_, end)| *end <= self.first_position + position)
        }
    }

    fn at_position(&self, position: usize) -> RowRef<'_> {
        self.at(self.index_at(position)).row.as_ref()
    }

    fn copies(&self, index: usize) -> usize {
        self.position(index + 1) - self.position(index)
    }

    /// The index of the first row that is not before a place.
    fn index_of(&self, end: &End) -> usize {
        (self.rows).partition_point(|(row, _)| end.as_ref().is_none_or(|end| row < end))
    }

    fn drop_first(&mut self, count: usize) {
        self.first_position += self.position(count);
        let dropped = Vec::from_iter(self.rows.drain(..count));
        self.bytes -= (dropped.iter().map(|(row, _)| shared_bytes(row))).sum::<usize>();
        free(dropped);
    }
}

/// The first rows of an excerpt. An evaluation may look at all rows that it is given, so it gets none that have only
/// been read ahead.
struct RowsBefore<'a>(&'a BufferedRows, usize);

impl window::Partition for RowsBefore<'_> {
    fn count(&self) -> usize {
        self.0.position(self.1)
    }

    fn row(&self, position: usize) -> RowRef<'_> {
        self.0.at_position(position)
    }
}

impl Drop for BufferedRows {
    fn drop(&mut self) {
        free(std::mem::take(&mut self.rows));
    }
}

impl Excerpt {
    pub fn open(version: Version, start: Start, prefix: Prefix, work: &WorkPiece<'_>) -> Excerpt {
        let first = start.as_deref().map_or_else(Row::empty, stored_row);
        Excerpt {
            cursor: Some(work.rows.open(version, first)),
            rows: BufferedRows::default(),
            start,
            prefix,
            next: 0,
            stage: Stage::Begun,
        }
    }

    pub fn start(&self) -> &Start {
        &self.start
    }

    pub fn prefix(&self) -> &Prefix {
        &self.prefix
    }

    pub fn first_row(&self) -> Option<&Ordered> {
        self.rows.get(0).map(|row| &**row)
    }

    /// The last row that has been read.
    pub fn last_row(&self) -> Option<&Ordered> {
        self.rows.rows.back().map(|(row, _)| &**row)
    }

    pub fn heap_bytes(&self) -> usize {
        let values = match &self.stage {
            Stage::Computing(targets) => targets.heap_bytes(),
            Stage::Begun
            | Stage::WalkingBack(..)
            | Stage::Separating(_)
            | Stage::Summarizing { .. }
            | Stage::Trimmed
            | Stage::WalkingOn { .. } => 0,
        };
        self.rows.bytes + self.rows.len() * size_of::<(Rc<Ordered>, usize)>() + values
    }

    /// Reads until `is_enough` holds for the rows, or the partition ends.
    fn read(
        &mut self,
        is_enough: impl Fn(&BufferedRows) -> bool,
        work: &mut WorkPiece<'_>,
    ) -> Result<(), Interruption> {
        let rows = &mut self.rows;
        let Some(cursor) = self.cursor.as_mut().filter(|_| !is_enough(rows)) else {
            return Ok(());
        };
        let (windows, extent) = (&*work.windows, &work.paged_shape.extent);
        let mut is_ordinary = true;
        let is_done = cursor.read_while(work.steps, &mut |row, count| {
            if count == WideDiff::ZERO {
                return true;
            }
            let row = windows.shape.shared(windows.payload(row));
            let last = rows.rows.back();
            let position = last.map_or(rows.first_position, |(_, end)| *end);
            let end = position as i128 + count.get().min(i64::MAX.into());
            is_ordinary = count.get() > 0
                && end <= PARTITION_ROWS_MAX as i128
                && last.is_none_or(|(last, _)| extent.is_monotonic(last, &row))
                && !matches!(&windows.shape.strategy, Strategy::Head(of) if of.may_overflow(&row.row));
            if is_ordinary {
                rows.bytes += shared_bytes(&row);
                rows.rows.push_back((row, end as usize));
            }
            is_ordinary && !is_enough(rows)
        })?;
        match (is_ordinary, is_done) {
            (false, _) => return Err(Interruption::Irregularity),
            (true, false) => return Err(Interruption::OutOfSteps),
            (true, true) => self.cursor.take_if(|_| !is_enough(rows)),
        };
        Ok(())
    }

    /// Moves to the first row from a place on, and drops the rows before its context.
    pub fn begin_page(
        &mut self,
        start: &Start,
        work: &mut WorkPiece<'_>,
    ) -> Result<(), Interruption> {
        let paged_shape = work.paged_shape;
        let extent = &paged_shape.extent;
        loop {
            let rows = &mut self.rows;
            self.stage = match &mut self.stage {
                Stage::Begun => {
                    let is_target = |row: &Rc<Ordered>| start.as_ref().is_none_or(|at| row >= at);
                    let has_target =
                        |rows: &BufferedRows| rows.rows.back().is_some_and(|l| is_target(&l.0));
                    self.read(has_target, work)?;
                    self.next = self.rows.rows.partition_point(|(row, _)| !is_target(row));
                    self.rows.get(self.next).map_or(Stage::Trimmed, |first| {
                        Stage::WalkingBack(Margin::context(extent, first, Side::Before), self.next)
                    })
                }
                Stage::WalkingBack(_, 0) if self.start.is_none() => Stage::Trimmed,
                // Only a row that reaches further back than a deleted one before it can get here.
                Stage::WalkingBack(_, 0) => return Err(Interruption::Irregularity),
                Stage::WalkingBack(margin, index) => {
                    work.take_step()?;
                    *index -= 1;
                    if margin.admits(extent, rows.at(*index), rows.copies(*index)) {
                        continue;
                    }
                    Stage::Separating(*index)
                }
                Stage::Separating(0) => Stage::Trimmed,
                Stage::Separating(index) => {
                    work.take_step()?;
                    if !extent.may_separate(rows.at(*index - 1), rows.at(*index)) {
                        *index -= 1;
                        continue;
                    }
                    Stage::Summarizing {
                        prefix: self.prefix.clone(),
                        position: 0,
                        kept: *index,
                    }
                }
                Stage::Summarizing {
                    prefix,
                    position,
                    kept,
                } => {
                    // If a sum overflows, the rows stay: they may be in no frame.
                    if summarize(prefix, rows, position, rows.position(*kept), work)? {
                        std::mem::swap(&mut self.prefix, prefix);
                        self.start = Some(Rc::clone(rows.at(*kept)));
                        self.next -= *kept;
                        rows.drop_first(*kept);
                    }
                    Stage::Trimmed
                }
                Stage::Trimmed | Stage::WalkingOn { .. } | Stage::Computing(_) => return Ok(()),
            };
        }
    }

    /// Where a page should end that must end at `end`: after `copies` copies if it would have twice as many.
    pub fn page_end(
        &mut self,
        end: &End,
        copies: usize,
        work: &mut WorkPiece<'_>,
    ) -> Result<End, Interruption> {
        let first = self.rows.position(self.next);
        // The last row is not counted, because the page can end before it.
        let is_long = |rows: &BufferedRows, len: usize| {
            rows.position(len.saturating_sub(1)) >= first + 2 * copies
        };
        let has_end = |read: &BufferedRows| {
            let last = read.rows.back().zip(end.as_ref());
            is_long(read, read.len()) || last.is_some_and(|((last, _), end)| last >= end)
        };
        self.read(has_end, work)?;
        let rows = &self.rows;
        Ok(if is_long(rows, rows.index_of(end)) {
            Some(Rc::clone(rows.at(rows.index_at(first + copies - 1) + 1)))
        } else {
            end.clone()
        })
    }

    /// Makes the rows before `end` the targets, and reads the context behind them.
    pub fn read_context(
        &mut self,
        end: &End,
        work: &mut WorkPiece<'_>,
    ) -> Result<PageContext, Interruption> {
        let paged_shape = work.paged_shape;
        let extent = &paged_shape.extent;
        loop {
            if let Stage::WalkingOn { index, .. } = self.stage {
                self.read(|rows| rows.len() > index, work)?;
            }
            let rows = &self.rows;
            let (end, context_end) = match &mut self.stage {
                Stage::Trimmed => match rows.index_of(end) {
                    end if end == self.next => (end, end),
                    end => {
                        let margin = Margin::context(extent, rows.at(end - 1), Side::After);
                        let index = end;
                        self.stage = Stage::WalkingOn { margin, index, end };
                        continue;
                    }
                },
                Stage::WalkingOn { margin, index, end } => {
                    work.take_step()?;
                    let is_near = |row| margin.admits(extent, row, rows.copies(*index));
                    if rows.get(*index).is_some_and(is_near) {
                        *index += 1;
                        continue;
                    }
                    (*end, *index)
                }
                Stage::Computing(targets) => {
                    let copies = rows.position(targets.end) - rows.position(self.next);
                    return Ok(PageContext {
                        targets: copies,
                        rows: rows.position(targets.context_end) - copies,
                        last: rows.get(targets.context_end).cloned(),
                    });
                }
                Stage::Begun
                | Stage::WalkingBack(..)
                | Stage::Separating(_)
                | Stage::Summarizing { .. } => unreachable!("the page has begun"),
            };
            let (prefix, first) = (self.prefix.clone(), rows.position(self.next));
            self.stage = Stage::Computing(Box::new(Targets {
                end,
                context_end,
                evaluation: Evaluation::resume(work.shape().spec(), prefix, first),
                values: vec![],
                computed_copies: 0,
            }));
        }
    }

    /// The next target of the page.
    pub fn target(&self) -> Option<&Rc<Ordered>> {
        matches!(&self.stage, Stage::Computing(targets) if self.next < targets.end)
            .then(|| self.rows.at(self.next))
    }

    /// Computes the values of the next target's copies.
    pub fn compute_target(&mut self, work: &mut WorkPiece<'_>) -> Result<(), Interruption> {
        let Stage::Computing(targets) = &mut self.stage else {
            unreachable!("there is a target")
        };
        let (spec, packer) = (work.windows.shape.spec(), &mut work.windows.packer);
        while targets.computed_copies < self.rows.copies(self.next) {
            packer.clear();
            let rows = RowsBefore(&self.rows, targets.context_end);
            let evaluation = &mut targets.evaluation;
            let is_computed = guarded(|| evaluation.next(spec, &rows, work.steps, packer));
            if !is_computed.map_err(|_| Interruption::Irregularity)? {
                return Err(Interruption::OutOfSteps);
            }
            targets.computed_copies += 1;
            match targets.values.last_mut() {
                Some((last, copies)) if last.as_ref() == packer.as_row_ref() => *copies += 1,
                Some(_) | None => targets.values.push((packer.finish_row(), 1)),
            }
        }
        Ok(())
    }

    /// Moves the computed values to a list, and goes on to the next target.
    pub fn take_values(&mut self, list: &mut ListBuilder) {
        let Stage::Computing(targets) = &mut self.stage else {
            unreachable!("there is a target")
        };
        for (values, copies) in targets.values.drain(..) {
            list.push(Entry::new(values.as_ref(), copies.into()));
        }
        targets.computed_copies = 0;
        self.next += 1;
    }

    pub fn end_page(&mut self) {
        self.stage = Stage::Begun;
    }
}

/// The rows that the targets of a page read. The numbers count copies.
pub(super) struct PageContext {
    pub targets: usize,
    /// The number of rows on both sides of the targets.
    pub rows: usize,
    /// The first row behind them, unless the partition ends before.
    pub last: Option<Rc<Ordered>>,
}

/// Takes the copies from `position` up to `end` into a prefix. Returns false if that fails.
fn summarize(
    prefix: &mut Prefix,
    rows: &BufferedRows,
    position: &mut usize,
    end: usize,
    work: &mut WorkPiece<'_>,
) -> Result<bool, Interruption> {
    while prefix.is_needed() && *position < end {
        work.take_step()?;
        let previous = position.checked_sub(1).map(|at| rows.at_position(at));
        let row = rows.at_position(*position);
        if guarded(|| prefix.push(work.shape().spec(), previous, row)).is_err() {
            return Ok(false);
        }
        *position += 1;
    }
    Ok(true)
}
