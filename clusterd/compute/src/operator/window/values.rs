//! Gives the rows of a slice their values, or takes values away, in parts.

use super::Shape;
use super::partition::{Partition, Span, emit_values, is_beyond, start_of};
use super::slice::{Coverage, Slice};
use crate::data::packed::Entry;
use crate::data::types::*;
use crate::operator::outputs::Changes;
use crate::operator::sorted_rows::SortedRows;
use plan::guarded;
use plan::window::Evaluation;
use repr::{Diff, Row, RowPacker, SqlError};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::ops::{Bound, Range};

/// The state of computing the targets of a slice.
pub(super) struct Computation {
    pub slice: Slice,
    evaluation: Evaluation,
    /// The targets that are still to be computed.
    rest: Span,
    /// The values of the copies of the next row, as far as they have been computed.
    values: Vec<(Row, Diff)>,
    /// For each position that is still to be computed, the values of the sliding functions.
    frame_values: VecDeque<Row>,
    /// The positions that are not in `frame_values` yet.
    pending_positions: Range<usize>,
}

impl Computation {
    pub fn new(shape: &Shape, (slice, evaluation): (Slice, Evaluation)) -> Box<Computation> {
        let bound = |row: &Option<_>| row.clone().map_or(Bound::Unbounded, Bound::Included);
        let slides = slice.coverage == Coverage::Changes && !shape.sliding.is_empty();
        Box::new(Computation {
            frame_values: VecDeque::new(),
            pending_positions: if slides { slice.targets.clone() } else { 0..0 },
            rest: (bound(&slice.first), bound(&slice.last)),
            slice,
            evaluation,
            values: vec![],
        })
    }

    pub fn heap_bytes(&self) -> usize {
        self.slice.heap_bytes + self.frame_values.capacity() * size_of::<Row>()
    }

    /// Computes the values of each target and emits what has changed; false if the steps end
    /// before.
    pub fn run(
        &mut self,
        shape: &Shape,
        state: &mut Partition,
        packer: &mut RowPacker,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let Partition { rows, frames, .. } = state;
        while !self.pending_positions.is_empty() {
            if *steps == 0 {
                return Ok(false);
            }
            let reader = self.slice.row_at(self.pending_positions.start);
            let Some(values) = guarded(|| frames.values_for(shape, rows, reader, steps))? else {
                return Ok(false);
            };
            self.frame_values.push_back(values);
            self.pending_positions.start += 1;
            *steps = steps.saturating_sub(1);
        }
        let mut is_over = Ok(true);
        rows.rewrite(start_of(rows, &self.rest.0), &mut |entry, now| {
            if is_beyond(entry.row, &self.rest.1) {
                return false;
            }
            let copies = entry.count.count();
            is_over = copies.and_then(|copies| self.copies(shape, copies, packer, steps));
            if !matches!(is_over, Ok(true)) {
                self.rest.0 = Bound::Included(shape.shared(entry.row));
                return false;
            }
            for (values, copies) in self.values.drain(..) {
                now.push(Entry::new(values.as_ref(), copies.into()));
            }
            emit_values(entry, now.list(), packer, time, out);
            true
        });
        is_over
    }

    /// Computes the values of the copies of one row; false if the steps end before.
    fn copies(
        &mut self,
        shape: &Shape,
        copies: Diff,
        packer: &mut RowPacker,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        if copies == 0 {
            return Ok(take_step(steps));
        }
        let done: Diff = self.values.iter().map(|(_, copies)| copies).sum();
        for _ in done..copies {
            packer.clear();
            let mut known = SmallVec::<_, 8>::new();
            if let Some(values) = self.frame_values.front() {
                known.resize(shape.plan.functions.len(), None);
                for (number, value) in shape.sliding.iter().zip(values.iter()) {
                    known[*number] = Some(value);
                }
            }
            let (spec, slice) = (shape.spec(), &self.slice);
            if !guarded(|| {
                self.evaluation
                    .next_with(spec, slice, &known, steps, packer)
            })? {
                return Ok(false);
            }
            drop(known);
            self.frame_values.pop_front();
            match self.values.last_mut() {
                Some((last, copies)) if last.as_ref() == packer.as_row_ref() => *copies += 1,
                Some(_) | None => self.values.push((packer.finish_row(), 1)),
            }
        }
        Ok(true)
    }
}

/// Retracts the values of the rows in `rest`; false if the steps end before.
pub(super) fn retract(
    shape: &Shape,
    rows: &mut SortedRows,
    rest: &mut Span,
    packer: &mut RowPacker,
    time: T,
    out: &mut Changes,
    steps: &mut usize,
) -> bool {
    let mut is_over = true;
    rows.rewrite(start_of(rows, &rest.0), &mut |entry, nothing| {
        if is_beyond(entry.row, &rest.1) {
            return false;
        }
        is_over = take_step(steps);
        if is_over {
            emit_values(entry, nothing.list(), packer, time, out);
        } else {
            rest.0 = Bound::Included(shape.shared(entry.row));
        }
        is_over
    });
    is_over
}

/// False if there is none left.
pub(super) fn take_step(steps: &mut usize) -> bool {
    let has_step = *steps > 0;
    *steps = steps.saturating_sub(1);
    has_step
}
