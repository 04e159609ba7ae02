//! Window functions: a partition in which rows have changed is computed again, and the differences
//! are emitted.
//!
//! A partition keeps its rows, sorted, and for each row the values that were last emitted. A window
//! function depends only on the rows of its partition, so other partitions are not affected. Rows
//! that are equal in the plan's order are ordered by their bytes, so every replica computes the
//! same values.
//!
//! ```text
//! row_number() OVER (ORDER BY v)
//!
//! time  input      rows        output
//! 1     +10 +30    10 30       +(10, 1) +(30, 2)
//! 2     +20        10 20 30    +(20, 2) -(30, 2) +(30, 3)
//! ```
//!
//! A partition may have millions of rows. So it is computed in parts, between which other operators
//! run: first its rows are listed, then each gets its values. If that fails, or the partition has
//! more than `PARTITION_ROWS_MAX` rows, all its output is retracted and an error is emitted
//! instead.
//!
//! The computation is not incremental within a partition: one changed row costs as much as the
//! whole partition. It does not suit large partitions that change often.

use crate::footprint::{Footprint, NegativeCounter};
use crate::pace;
use crate::render::arrange::split_rows;
use crate::render::groups::{GroupLogic, kept_row_bytes, maintain};
use crate::render::ok_err::Changes;
use crate::render::top_k::Ordered;
use crate::types::*;
use plan::lir::{KeyValPermutation, WindowPlan};
use plan::mir::ColumnOrder;
use plan::window::{self, Evaluation, PARTITION_ROWS_MAX, Spec, partition_too_large};
use plan::{ScalarExpr, guarded};
use repr::{Diff, Row, RowPacker, RowRef, SqlError, SqlState};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

/// The rows with the functions' values, and errors.
pub fn window<'s>(
    rows: Rows<'s>,
    plan: &WindowPlan,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Vec<Rows<'s>>) {
    let key = plan.partition_key.iter();
    let key: Vec<ScalarExpr> = key.map(|c| ScalarExpr::Column(*c)).collect();
    let split = KeyValPermutation {
        permutation: (0..plan.arity).map(|c| c + key.len()).collect(),
        value: (0..plan.arity).collect(),
        key,
    };
    let (keyed, split_errs) = split_rows(rows, &split, false, name);
    let logic = Windows {
        order: plan.order_key.clone().into(),
        plan: Rc::new(plan.clone()),
        negative_counter: footprint.negative_counter(),
        packer: RowPacker::new(),
        kept: 0,
    };
    let (oks, errs) = maintain(keyed, logic, footprint, name);
    (oks, vec![split_errs, errs])
}

struct Windows {
    plan: Rc<WindowPlan>,
    order: Rc<[ColumnOrder]>,
    negative_counter: NegativeCounter,
    packer: RowPacker,
    /// Bytes of the rows kept in all partitions, and of the values emitted for them.
    kept: usize,
}

#[derive(Default)]
struct Partition {
    rows: PartitionRows,
    error: Option<SqlError>,
    /// Set while the partition is being computed.
    work: Option<Box<Work>>,
}

type PartitionRows = BTreeMap<Rc<Ordered>, Entry>;

#[derive(Default)]
struct Entry {
    count: WideDiff,
    emitted: LastValues,
}

/// The values last emitted for a row, those of each copy.
#[derive(Default, PartialEq)]
enum LastValues {
    #[default]
    Nothing,
    Once(Row),
    Several(Vec<(Row, Diff)>),
}

impl LastValues {
    fn new(mut values: Vec<(Row, Diff)>) -> LastValues {
        match values.as_slice() {
            [] => LastValues::Nothing,
            [(_, 1)] => values
                .pop()
                .map_or(LastValues::Nothing, |(row, _)| LastValues::Once(row)),
            _ => LastValues::Several(values),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            LastValues::Nothing => 0,
            LastValues::Once(values) => values.heap_bytes(),
            LastValues::Several(values) => {
                let bytes =
                    |(values, _): &(Row, Diff)| size_of::<(Row, Diff)>() + values.heap_bytes();
                values.iter().map(bytes).sum()
            }
        }
    }
}

/// The state of computing a partition.
struct Work {
    phase: Phase,
    /// The last row for which the phase is over.
    last: Option<Rc<Ordered>>,
    /// The rows in order, each copy by itself.
    positions: Vec<Rc<Ordered>>,
    /// The values of the copies of the next row, as far as they have been computed.
    values: Vec<(Row, Diff)>,
}

enum Phase {
    Listing,
    Computing(Evaluation),
    /// The partition has an error instead of values.
    Failed(SqlError),
}

/// The rows of a partition by position.
struct Positions<'a>(&'a [Rc<Ordered>]);

impl window::Partition for Positions<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn row(&self, position: usize) -> RowRef<'_> {
        self.0[position].row.as_ref()
    }
}

impl Work {
    fn new(phase: Phase, positions: Vec<Rc<Ordered>>) -> Box<Work> {
        Box::new(Work {
            phase,
            last: None,
            positions,
            values: vec![],
        })
    }

    /// The rows for which the phase is not over yet.
    fn rest(&self) -> (Bound<Rc<Ordered>>, Bound<Rc<Ordered>>) {
        let last = self.last.clone();
        (
            last.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        )
    }
}

impl Windows {
    /// Lists the rows; false if the steps end before.
    fn list(
        &self,
        rows: &PartitionRows,
        work: &mut Work,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        for (row, entry) in rows.range(work.rest()) {
            if *steps == 0 {
                return Ok(false);
            }
            let copies = usize::try_from(entry.count.count()?).map_err(|_| {
                self.negative_counter.note();
                SqlError::new(
                    SqlState::INTERNAL_ERROR,
                    "a row of a window has a negative multiplicity",
                )
            })?;
            if copies > PARTITION_ROWS_MAX - work.positions.len() {
                return Err(partition_too_large());
            }
            let copies = std::iter::repeat_n(row, copies).map(Rc::clone);
            *steps = steps.saturating_sub(copies.len().max(1));
            work.positions.extend(copies);
            work.last = Some(Rc::clone(row));
        }
        Ok(true)
    }

    /// Computes the values of each row and emits what has changed; false if the steps end before.
    fn compute(
        &mut self,
        rows: &mut PartitionRows,
        work: &mut Work,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let plan = Rc::clone(&self.plan);
        let spec = Spec {
            order_key: &plan.order_key,
            functions: &plan.functions,
        };
        let mut gone = vec![];
        let rest = work.rest();
        let Phase::Computing(evaluation) = &mut work.phase else {
            return Ok(true);
        };
        let positions = Positions(&work.positions);
        let mut is_over = true;
        'rows: for (row, entry) in rows.range_mut(rest) {
            let copies = entry.count.count()?;
            let mut done: Diff = work.values.iter().map(|(_, copies)| copies).sum();
            while done < copies {
                self.packer.clear();
                let computed =
                    guarded(|| evaluation.next(spec, &positions, steps, &mut self.packer))?;
                if !computed {
                    is_over = false;
                    break 'rows;
                }
                done += 1;
                match work.values.last_mut() {
                    Some((last, copies)) if last.as_ref() == self.packer.as_row_ref() => {
                        *copies += 1;
                    }
                    Some(_) | None => work.values.push((self.packer.finish_row(), 1)),
                }
            }
            if copies == 0 {
                if *steps == 0 {
                    is_over = false;
                    break;
                }
                *steps -= 1;
                gone.push(Rc::clone(row));
            }
            let now = LastValues::new(std::mem::take(&mut work.values));
            self.emit_difference(row, &mut entry.emitted, now, time, out);
            work.last = Some(Rc::clone(row));
        }
        self.forget(rows, gone);
        Ok(is_over)
    }

    /// Retracts the values of all rows; false if the steps end before.
    fn retract(
        &mut self,
        rows: &mut PartitionRows,
        work: &mut Work,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        let (mut gone, mut is_over) = (vec![], true);
        for (row, entry) in rows.range_mut(work.rest()) {
            if *steps == 0 {
                is_over = false;
                break;
            }
            *steps -= 1;
            self.emit_difference(row, &mut entry.emitted, LastValues::Nothing, time, out);
            if entry.count == WideDiff::ZERO {
                gone.push(Rc::clone(row));
            }
            work.last = Some(Rc::clone(row));
        }
        self.forget(rows, gone);
        is_over
    }

    /// Removes rows that have been deleted.
    fn forget(&mut self, rows: &mut PartitionRows, gone: Vec<Rc<Ordered>>) {
        for row in gone {
            rows.remove(&row);
            self.kept -= kept_row_bytes(&row.row) + size_of::<Entry>();
        }
    }

    /// Emits the difference between the values that a row had and those that it has.
    fn emit_difference(
        &mut self,
        row: &Ordered,
        emitted: &mut LastValues,
        now: LastValues,
        time: T,
        out: &mut Changes,
    ) {
        if *emitted == now {
            return;
        }
        self.kept += now.bytes();
        self.kept -= emitted.bytes();
        let before = std::mem::replace(emitted, now);
        let mut changes: Vec<(Row, Diff)> = vec![];
        for (emitted, sign) in [(&before, -1), (&*emitted, 1)] {
            match emitted {
                LastValues::Nothing => {}
                LastValues::Once(values) => changes.push((values.clone(), sign)),
                LastValues::Several(values) => {
                    changes.extend(values.iter().map(|(v, copies)| (v.clone(), sign * copies)));
                }
            }
        }
        differential_dataflow::consolidation::consolidate(&mut changes);
        for (values, diff) in changes {
            self.packer.clear();
            self.packer.extend_row(row.row.as_ref());
            self.packer.extend_row(values.as_ref());
            out.oks.push((self.packer.finish_row(), time, diff.into()));
        }
    }
}

impl GroupLogic for Windows {
    type Update = KeyedUpdate;
    type State = Partition;

    fn key(update: &KeyedUpdate) -> &Row {
        &update.0.0
    }

    fn time(update: &KeyedUpdate) -> T {
        update.1
    }

    fn apply(&mut self, state: &mut Partition, ((_, row), _, diff): KeyedUpdate) {
        let bytes = kept_row_bytes(&row) + size_of::<Entry>();
        let row = Rc::new(Ordered {
            row,
            order: Rc::clone(&self.order),
        });
        let kept = &mut self.kept;
        let entry = state.rows.entry(row).or_insert_with(|| {
            *kept += bytes;
            Entry::default()
        });
        entry.count += diff;
    }

    fn emit(&mut self, key: &Row, state: &mut Partition, time: T, out: &mut Changes) {
        self.emit_part(key, state, time, out, &mut usize::MAX.clone());
    }

    fn emit_part(
        &mut self,
        _: &Row,
        state: &mut Partition,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        let begin = || Work::new(Phase::Listing, Vec::with_capacity(state.rows.len()));
        let mut work = state.work.take().unwrap_or_else(begin);
        let error = loop {
            let is_over = match &work.phase {
                Phase::Listing => self.list(&state.rows, &mut work, steps),
                Phase::Computing(_) => self.compute(&mut state.rows, &mut work, time, out, steps),
                Phase::Failed(_) => Ok(self.retract(&mut state.rows, &mut work, time, out, steps)),
            };
            let positions = match is_over {
                Ok(false) => {
                    state.work = Some(work);
                    return false;
                }
                Ok(true) => std::mem::take(&mut work.positions),
                Err(error) => {
                    pace::discard(std::mem::take(&mut work.positions));
                    work = Work::new(Phase::Failed(error), vec![]);
                    continue;
                }
            };
            match work.phase {
                Phase::Listing => {
                    let evaluation = Evaluation::new(Spec {
                        order_key: &self.plan.order_key,
                        functions: &self.plan.functions,
                    });
                    work = Work::new(Phase::Computing(evaluation), positions);
                }
                Phase::Computing(_) => {
                    pace::discard(positions);
                    break None;
                }
                Phase::Failed(error) => break Some(error),
            }
        };
        if error != state.error {
            if let Some(old) = &state.error {
                out.push_err(old, time, -WideDiff::ONE);
            }
            if let Some(new) = &error {
                out.push_err(new, time, WideDiff::ONE);
            }
            state.error = error;
        }
        true
    }

    fn kept_bytes(&self) -> usize {
        self.kept
    }

    fn is_removable(state: &Partition) -> bool {
        state.rows.is_empty()
    }
}

/// Partitions with more rows than this are freed in pieces.
const FREED_AT_ONCE: usize = 1024;

impl Drop for Partition {
    fn drop(&mut self) {
        if self.rows.len() > FREED_AT_ONCE {
            pace::discard(std::mem::take(&mut self.rows));
        }
    }
}
