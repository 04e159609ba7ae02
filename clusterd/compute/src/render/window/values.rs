//! Gives the rows of a slice their values, or takes values away, in parts.

use super::partition::{LastValues, Ledger, PartitionRows, Span};
use super::slice::Slice;
use crate::render::ok_err::Changes;
use crate::types::*;
use plan::guarded;
use plan::window::{Evaluation, Spec};
use repr::{Diff, Row, RowPacker, SqlError};
use std::ops::Bound;
use std::rc::Rc;

/// The state of computing the targets of a slice.
pub(super) struct Computation {
    pub slice: Slice,
    evaluation: Evaluation,
    /// The targets that are still to be computed.
    rest: Span,
    /// The values of the copies of the next row, as far as they have been computed.
    values: Vec<(Row, Diff)>,
}

impl Computation {
    pub fn new((slice, evaluation): (Slice, Evaluation)) -> Box<Computation> {
        let bound = |row: &Option<_>| row.clone().map_or(Bound::Unbounded, Bound::Included);
        Box::new(Computation {
            rest: (bound(&slice.first), bound(&slice.last)),
            slice,
            evaluation,
            values: vec![],
        })
    }

    /// Computes the values of each target and emits what has changed; false if the steps end
    /// before.
    pub fn run(
        &mut self,
        spec: Spec<'_>,
        rows: &mut PartitionRows,
        ledger: &mut Ledger,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let (mut gone, mut is_over) = (vec![], Ok(true));
        for (row, entry) in rows.range_mut(self.rest.clone()) {
            let copies = entry.count.count();
            is_over =
                copies.and_then(|copies| self.copies(spec, copies, &mut ledger.packer, steps));
            if !matches!(is_over, Ok(true)) {
                break;
            }
            ledger.emit(row, entry, LastValues::take(&mut self.values), time, out);
            if entry.count == WideDiff::ZERO {
                gone.push(Rc::clone(row));
            }
            self.rest.0 = Bound::Excluded(Rc::clone(row));
        }
        ledger.forget(rows, gone);
        is_over
    }

    /// Computes the values of the copies of one row; false if the steps end before.
    fn copies(
        &mut self,
        spec: Spec<'_>,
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
            if !guarded(|| self.evaluation.next(spec, &self.slice, steps, packer))? {
                return Ok(false);
            }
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
    rows: &mut PartitionRows,
    rest: &mut Span,
    ledger: &mut Ledger,
    time: T,
    out: &mut Changes,
    steps: &mut usize,
) -> bool {
    let (mut gone, mut is_over) = (vec![], true);
    for (row, entry) in rows.range_mut(rest.clone()) {
        if !take_step(steps) {
            is_over = false;
            break;
        }
        ledger.emit(row, entry, LastValues::Nothing, time, out);
        ledger.set_checkpoint(entry, None);
        if entry.count == WideDiff::ZERO {
            gone.push(Rc::clone(row));
        }
        rest.0 = Bound::Excluded(Rc::clone(row));
    }
    ledger.forget(rows, gone);
    is_over
}

/// False if there is none left.
pub(super) fn take_step(steps: &mut usize) -> bool {
    let has_step = *steps > 0;
    *steps = steps.saturating_sub(1);
    has_step
}
