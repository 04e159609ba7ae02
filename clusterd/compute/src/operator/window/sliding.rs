//! Aggregates over RANGE frames, which may hold any number of rows.
//!
//! For each such function, a partition keeps the frame that was computed last: its two edges, and the
//! aggregate of the rows between them. Changes of those rows are applied to it. The frame of another row is
//! reached by moving the edges. So a slice needs no context for these functions, and a row that is appended
//! costs only the rows that enter and leave the frame.
//!
//! ```text
//! sum(t) OVER (ORDER BY t RANGE 5 PRECEDING), and 9 is new
//!
//! 1 [ 3 4 6 8 ] 9      21
//! 1 3 [ 4 6 8 9 ]      21 + 9 - 3
//! ```
//!
//! A frame that shares no row with the wanted one is given up, so a move never costs more than both frames.

use super::Shape;
use super::extent;
use super::order::Ordered;
use super::partition::{shared_bytes, start_of};
use super::values::take_step;
use crate::data::types::WideDiff;
use crate::operator::sorted_rows::SortedRows;
use plan::agg::AggregateFunc;
use plan::window::{self, Exclude, FrameSums, FrameUnits, Operand, comparable};
use plan::{WindowExpr, WindowFunc};
use repr::{Datum, Diff, Row, RowArena, RowPacker, RowRef, SqlError};
use std::cmp::Ordering;
use std::ops::Bound;
use std::rc::Rc;

/// Whether a function is computed this way.
pub(super) fn applies(expr: &WindowExpr) -> bool {
    let bounds = [&expr.frame.start, &expr.frame.end];
    let reaches =
        |bound: &&window::Bound| matches!(bound, window::Bound::Reach(Operand::Column(_)));
    let is_finite = |bound: &&window::Bound| reaches(bound) || **bound == window::Bound::CurrentRow;
    (expr.frame.units, expr.frame.exclude) == (FrameUnits::Range, Exclude::NoOthers)
        && bounds.iter().any(reaches)
        && bounds.iter().all(is_finite)
        && expr.args.len() == 1
        && matches!(&expr.func, WindowFunc::Aggregate(func) if FrameValues::new(func).is_some())
}

/// The frames of one partition, in the order of [`Shape::sliding`]. There are none until one is needed.
#[derive(Default)]
pub(super) struct SlidingFrames(Vec<Frame>);

struct Frame {
    start: Edge,
    end: Edge,
    /// The arguments of the rows between the edges.
    values: FrameValues,
}

/// The start of a span. It stays valid if its row is deleted.
type Edge = Bound<Rc<Ordered>>;

enum FrameValues {
    Sums(FrameSums),
    /// For `min` and `max`: rows of one column.
    Sorted(SortedRows),
}

impl SlidingFrames {
    /// Follows the change of a row's count.
    pub fn update(&mut self, shape: &Shape, row: &Ordered, diff: WideDiff) {
        let Some(diff) = diff.count().ok().filter(|diff| *diff != Diff::MIN) else {
            return self.0.clear();
        };
        for (frame, number) in self.0.iter_mut().zip(&shape.sliding) {
            if !is_before(row, &frame.start) && is_before(row, &frame.end) {
                frame
                    .values
                    .add(&shape.plan.functions[*number], row.row.as_ref(), diff);
            }
        }
    }

    /// The values of the functions for one row; `None` if the steps end before.
    pub fn values_for(
        &mut self,
        shape: &Shape,
        rows: &SortedRows,
        reader: &Row,
        steps: &mut usize,
    ) -> Result<Option<Row>, SqlError> {
        let functions = || shape.sliding.iter().map(|n| &shape.plan.functions[*n]);
        for (i, expr) in functions().enumerate() {
            let wanted = WantedFrame {
                shape,
                expr,
                reader,
            };
            if i == self.0.len() {
                self.0.push(wanted.empty_frame(rows));
            }
            if !self.0[i].move_to(&wanted, rows, steps)? {
                return Ok(None);
            }
        }
        let (mut packer, arena) = (RowPacker::new(), RowArena::new());
        for (frame, expr) in self.0.iter().zip(functions()) {
            packer.push(frame.value(expr, rows, &arena, steps)?);
        }
        Ok(Some(packer.finish_row()))
    }

    pub fn heap_bytes(&self) -> usize {
        let bytes = |frame: &Frame| {
            let edges = [&frame.start, &frame.end].into_iter().filter_map(row_of);
            let values = match &frame.values {
                FrameValues::Sums(sums) => sums.heap_bytes(),
                FrameValues::Sorted(values) => values.heap_bytes(),
            };
            size_of::<Frame>() + edges.map(|row| shared_bytes(row)).sum::<usize>() + values
        };
        self.0.iter().map(bytes).sum()
    }
}

/// The frame of one function for one row.
struct WantedFrame<'a> {
    shape: &'a Shape,
    expr: &'a WindowExpr,
    reader: &'a Row,
}

impl WantedFrame<'_> {
    fn is_before_start(&self, row: RowRef<'_>) -> bool {
        self.compare(row, &self.expr.frame.start).is_lt()
    }

    /// An empty frame ends where it starts.
    fn is_before_end(&self, row: RowRef<'_>) -> bool {
        self.compare(row, &self.expr.frame.end).is_le() || self.is_before_start(row)
    }

    fn compare(&self, row: RowRef<'_>, bound: &window::Bound) -> Ordering {
        let term = &self.shape.order[0];
        let key = row.column(term.column);
        match bound {
            window::Bound::Reach(reach) => {
                term.compare(comparable(key), extent::value(reach, self.reader))
            }
            _ => term.compare(key, self.reader.column(term.column)),
        }
    }

    /// A frame without rows at the start of this one.
    fn empty_frame(&self, rows: &SortedRows) -> Frame {
        let start = rows.seek(&|row| self.is_before_start(row));
        let start = match rows.before(start).next() {
            Some(before) => Bound::Excluded(self.shape.shared(before.row)),
            None => Bound::Unbounded,
        };
        Frame {
            end: start.clone(),
            start,
            values: FrameValues::new(aggregate(self.expr)).expect("the function slides"),
        }
    }
}

impl Frame {
    /// False if the steps end before.
    fn move_to(
        &mut self,
        wanted: &WantedFrame<'_>,
        rows: &SortedRows,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let key = |edge| row_of(edge).map(|row| row.row.as_ref());
        if key(&self.end).is_none_or(|last| wanted.is_before_start(last))
            || key(&self.start).is_some_and(|first| !wanted.is_before_end(first))
        {
            *self = wanted.empty_frame(rows);
        }
        // Neither edge passes the other, because the frames overlap.
        let mut take = |row: RowRef<'_>, diff| self.values.add(wanted.expr, row, diff);
        let is_before = |row: RowRef<'_>| wanted.is_before_end(row);
        if !move_edge(
            wanted.shape,
            rows,
            &mut self.end,
            &is_before,
            &mut take,
            steps,
        )? {
            return Ok(false);
        }
        let is_before = |row: RowRef<'_>| wanted.is_before_start(row);
        let mut drop = |row: RowRef<'_>, diff: Diff| take(row, -diff);
        move_edge(
            wanted.shape,
            rows,
            &mut self.start,
            &is_before,
            &mut drop,
            steps,
        )
    }

    fn value<'a>(
        &'a self,
        expr: &'a WindowExpr,
        rows: &'a SortedRows,
        arena: &'a RowArena,
        steps: &mut usize,
    ) -> Result<Datum<'a>, SqlError> {
        match (&self.values, aggregate(expr)) {
            (FrameValues::Sums(sums), func) => {
                let entries = std::iter::once_with(|| rows.after(start_of(rows, &self.start)));
                let mut values = entries.flatten().flat_map(|entry| {
                    *steps = steps.saturating_sub(1);
                    let copies = usize::try_from(entry.count.get()).unwrap_or(0);
                    std::iter::repeat_n(argument(expr, entry.row), copies)
                });
                sums.value(func, &mut values, arena)
            }
            (FrameValues::Sorted(values), func) => {
                let best = match func {
                    AggregateFunc::Min(_) => values.iter().next().map(|entry| entry.row),
                    _ => values.last(),
                };
                Ok(best.map_or(Datum::Null, |value| value.column(0)))
            }
        }
    }
}

/// Moves an edge behind all rows for which `is_before` holds, and before all others. `passed` gets the rows
/// on its way with their counts, which are negative if it moves back. False if the steps end before.
fn move_edge(
    shape: &Shape,
    rows: &SortedRows,
    edge: &mut Edge,
    is_before: &dyn Fn(RowRef<'_>) -> bool,
    passed: &mut dyn FnMut(RowRef<'_>, Diff),
    steps: &mut usize,
) -> Result<bool, SqlError> {
    let is_forward = row_of(edge).is_none_or(|row| is_before(row.row.as_ref()));
    let position = start_of(rows, edge);
    let (entries, sign): (&mut dyn Iterator<Item = _>, _) = match is_forward {
        true => (&mut rows.after(position), 1),
        false => (&mut rows.before(position), -1),
    };
    let (mut last, mut has_arrived) = (None, true);
    for entry in entries.take_while(|entry| is_before(entry.row) == is_forward) {
        if !take_step(steps) {
            has_arrived = false;
            break;
        }
        passed(entry.row, sign * entry.count.count()?);
        last = Some(entry.row);
    }
    match last.map(|row| shape.shared(row)) {
        Some(last) if is_forward => *edge = Bound::Excluded(last),
        Some(last) => *edge = Bound::Included(last),
        None => {}
    }
    Ok(has_arrived)
}

impl FrameValues {
    fn new(func: &AggregateFunc) -> Option<FrameValues> {
        match func {
            AggregateFunc::Min(_) | AggregateFunc::Max(_) => {
                Some(FrameValues::Sorted(SortedRows::default()))
            }
            _ => FrameSums::new(func).map(FrameValues::Sums),
        }
    }

    fn add(&mut self, expr: &WindowExpr, row: RowRef<'_>, diff: Diff) {
        let (func, value) = (aggregate(expr), argument(expr, row));
        match self {
            FrameValues::Sums(sums) => sums.add(func, value, diff),
            FrameValues::Sorted(_) if value.is_null() => {}
            FrameValues::Sorted(values) => {
                let order = |other: RowRef<'_>| func.compare(other.column(0), value);
                values.add(Row::pack_slice(&[value]).as_ref(), diff.into(), &order);
            }
        }
    }
}

fn row_of(edge: &Edge) -> Option<&Rc<Ordered>> {
    match edge {
        Bound::Unbounded => None,
        Bound::Included(row) | Bound::Excluded(row) => Some(row),
    }
}

fn is_before(row: &Ordered, edge: &Edge) -> bool {
    match edge {
        Bound::Unbounded => false,
        Bound::Included(first) => *row < **first,
        Bound::Excluded(last) => *row <= **last,
    }
}

fn aggregate(expr: &WindowExpr) -> &AggregateFunc {
    let WindowFunc::Aggregate(func) = &expr.func else {
        unreachable!("only aggregates slide");
    };
    func
}

fn argument<'a>(expr: &'a WindowExpr, row: RowRef<'a>) -> Datum<'a> {
    match &expr.args[0] {
        Operand::Column(c) => row.column(*c),
        Operand::Constant(value, _) => value.column(0),
    }
}
