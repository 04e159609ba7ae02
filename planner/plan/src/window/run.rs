//! Computes window functions position by position, from what is known of the position before.

use super::accumulate::FrameState;
use super::frame::{Edges, Parts, Range, parts};
use super::non_null::NonNull;
use super::prefix::{Prefix, Summary};
use super::{Exclude, FrameUnits, Operand, WindowExpr, WindowFunc, bucket, compare_keys, nth};
use crate::mir::ColumnOrder;
use repr::{Datum, Row, RowArena, RowPacker, RowRef, SqlError, SqlState};

/// To compute and copy so many bytes of a value counts as one step.
const BYTES_PER_STEP: usize = 256;

/// The rows of a partition in the order of the window, as [`super::compare_rows`] has it.
pub trait Partition {
    /// How many there are, copies included.
    fn count(&self) -> usize;

    fn row(&self, position: usize) -> RowRef<'_>;
}

/// The window functions to compute, and their ordering.
#[derive(Clone, Copy)]
pub struct Spec<'p> {
    pub order_key: &'p [ColumnOrder],
    pub functions: &'p [WindowExpr],
}

/// The state of a computation over one partition. It can stop anywhere and go on later, with the
/// same rows.
pub struct Evaluation {
    /// The position whose values come next.
    next: usize,
    /// `None`: no function asks for them.
    peers: Option<Peers>,
    functions: Vec<Function>,
}

/// The groups of rows that the order does not tell apart.
#[derive(Default)]
pub(super) struct Peers {
    /// Where each group ends.
    ends: Vec<usize>,
    /// Number of rows assigned to groups so far.
    seen: usize,
    /// The group of the position whose values come next.
    current: usize,
}

/// The state that a function keeps from one position to the next.
#[derive(Default)]
struct Function {
    edges: Edges,
    parts: Parts,
    accumulator: Option<FrameState>,
    /// The aggregate over `parts`, once it was asked for.
    value: Option<Row>,
    /// The number of buckets, and the first position that has one.
    buckets: Option<(usize, i32)>,
    /// For IGNORE NULLS.
    non_null: NonNull,
    /// The summary of the rows before position 0.
    before: Summary,
}

/// A partition as functions see it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    rows: &'a dyn Partition,
    pub order_key: &'a [ColumnOrder],
    pub peers: &'a Peers,
}

impl<'a> View<'a> {
    pub fn count(self) -> usize {
        self.rows.count()
    }

    pub fn row(self, position: usize) -> RowRef<'a> {
        self.rows.row(position)
    }

    pub fn value(self, operand: &'a Operand, position: usize) -> Datum<'a> {
        match operand {
            Operand::Column(c) => self.row(position).column(*c),
            Operand::Constant(row, _) => row.column(0),
        }
    }
}

impl Peers {
    /// Finds the groups; false if the steps end before.
    fn find(&mut self, spec: Spec<'_>, rows: &dyn Partition, steps: &mut usize) -> bool {
        let count = rows.count();
        if spec.order_key.is_empty() && self.seen < count {
            self.ends.push(count);
            self.seen = count;
        }
        while self.seen < count {
            let Some(left) = steps.checked_sub(1) else {
                return false;
            };
            *steps = left;
            self.seen += 1;
            let (last, next) = (self.seen - 1, self.seen);
            if next == count || compare_keys(spec.order_key, rows.row(last), rows.row(next)).is_ne()
            {
                self.ends.push(next);
            }
        }
        true
    }

    pub fn current(&self) -> usize {
        self.current
    }

    pub fn range(&self, group: usize) -> Option<Range> {
        let start = match group.checked_sub(1) {
            None => 0,
            Some(before) => *self.ends.get(before)?,
        };
        Some((start, *self.ends.get(group)?))
    }
}

impl Evaluation {
    pub fn new(spec: Spec<'_>) -> Evaluation {
        let functions = spec.functions.iter().map(|expr| Function {
            accumulator: match &expr.func {
                WindowFunc::Aggregate(func) => Some(FrameState::new(func, expr.frame.moves())),
                _ => None,
            },
            ..Function::default()
        });
        Evaluation {
            next: 0,
            peers: spec.functions.iter().any(needs_peers).then(Peers::default),
            functions: functions.collect(),
        }
    }

    /// For a slice of a partition: `prefix` stands for the rows before it, and values are computed
    /// from position `first` of the slice on. They are those of the whole partition at positions
    /// that read no row behind the slice, and those before it only as [`Prefix`] describes.
    pub fn resume(spec: Spec<'_>, prefix: Prefix, first: usize) -> Evaluation {
        let mut evaluation = Evaluation::new(spec);
        evaluation.next = first;
        for (function, summary) in evaluation.functions.iter_mut().zip(prefix.0) {
            if let Summary::State(state) = summary {
                function.accumulator = Some(state);
            } else {
                function.before = summary;
            }
        }
        evaluation
    }

    /// Appends the functions' values at the next position to a row; false if the steps end before,
    /// and nothing was appended. A step is a row that is looked at: each position takes one at
    /// least.
    ///
    /// # Errors
    /// Of the whole partition: it has no values then.
    pub fn next(
        &mut self,
        spec: Spec<'_>,
        rows: &dyn Partition,
        steps: &mut usize,
        out: &mut RowPacker,
    ) -> Result<bool, SqlError> {
        self.next_with(spec, rows, &[], steps, out)
    }

    /// As [`Evaluation::next`], where the values of some functions are `known`, by their numbers. These must
    /// be the same functions at each position.
    ///
    /// # Errors
    /// Of the whole partition.
    pub fn next_with(
        &mut self,
        spec: Spec<'_>,
        rows: &dyn Partition,
        known: &[Option<Datum<'_>>],
        steps: &mut usize,
        out: &mut RowPacker,
    ) -> Result<bool, SqlError> {
        if *steps == 0 {
            return Ok(false);
        }
        if let Some(peers) = &mut self.peers {
            if !peers.find(spec, rows, steps) {
                return Ok(false);
            }
            while peers
                .ends
                .get(peers.current)
                .is_some_and(|end| *end <= self.next)
            {
                peers.current += 1;
            }
        }
        let nobody = Peers::default();
        let view = View {
            rows,
            order_key: spec.order_key,
            peers: self.peers.as_ref().unwrap_or(&nobody),
        };
        let known = |number: usize| known.get(number).copied().flatten();
        for (number, (function, expr)) in self.functions.iter_mut().zip(spec.functions).enumerate()
        {
            if known(number).is_none() && !function.move_to(expr, view, self.next, steps)? {
                return Ok(false);
            }
        }
        let before = out.byte_len();
        for (number, (function, expr)) in self.functions.iter_mut().zip(spec.functions).enumerate()
        {
            match known(number) {
                Some(value) => out.push(value),
                None => function.append(expr, view, self.next, out)?,
            }
        }
        self.next += 1;
        *steps = steps.saturating_sub(1 + (out.byte_len() - before) / BYTES_PER_STEP);
        Ok(true)
    }
}

fn needs_peers(expr: &WindowExpr) -> bool {
    match &expr.func {
        WindowFunc::Rank
        | WindowFunc::DenseRank
        | WindowFunc::PercentRank
        | WindowFunc::CumeDist => true,
        WindowFunc::RowNumber | WindowFunc::Ntile | WindowFunc::Lag | WindowFunc::Lead => false,
        WindowFunc::IgnoreNulls(func) if !func.reads_frame() => false,
        WindowFunc::FirstValue
        | WindowFunc::LastValue
        | WindowFunc::NthValue
        | WindowFunc::IgnoreNulls(_)
        | WindowFunc::Aggregate(_) => {
            expr.frame.units != FrameUnits::Rows
                || matches!(expr.frame.exclude, Exclude::Group | Exclude::Ties)
        }
    }
}

impl Function {
    /// Finds the frame of the position and takes its rows in; false if the steps end before.
    fn move_to(
        &mut self,
        expr: &WindowExpr,
        view: View<'_>,
        position: usize,
        steps: &mut usize,
    ) -> Result<bool, SqlError> {
        let aggregate = match &expr.func {
            WindowFunc::RowNumber
            | WindowFunc::Rank
            | WindowFunc::DenseRank
            | WindowFunc::PercentRank
            | WindowFunc::CumeDist
            | WindowFunc::Ntile
            | WindowFunc::Lag
            | WindowFunc::Lead => return Ok(true),
            WindowFunc::FirstValue | WindowFunc::LastValue | WindowFunc::NthValue => None,
            WindowFunc::IgnoreNulls(func) => {
                let is_listed = self.non_null.find(expr, view, steps)?;
                if !is_listed || !func.reads_frame() {
                    return Ok(is_listed);
                }
                None
            }
            WindowFunc::Aggregate(func) => Some(func),
        };
        let Some(frame) = self.edges.find(&expr.frame, view, position, steps)? else {
            return Ok(false);
        };
        let peers = view.peers.range(view.peers.current).unwrap_or_default();
        let parts = parts(frame, expr.frame.exclude, position, peers);
        let (Some(func), Some(accumulator)) = (aggregate, &mut self.accumulator) else {
            self.parts = parts;
            return Ok(true);
        };
        if parts == self.parts {
            return Ok(true);
        }
        self.value = None;
        let argument = argument(expr, 0)?;
        let values = |position| view.value(argument, position);
        accumulator.move_to(func, &mut self.parts, parts, &values, steps)
    }

    fn append(
        &mut self,
        expr: &WindowExpr,
        view: View<'_>,
        position: usize,
        out: &mut RowPacker,
    ) -> Result<(), SqlError> {
        let count = view.count();
        let peers = view.peers.range(view.peers.current).unwrap_or_default();
        let value = |n: usize, position: usize| {
            argument(expr, n).map(|operand| view.value(operand, position))
        };
        let fraction = |part: usize, whole: usize| Datum::Float64(part as f64 / whole as f64);
        let number = |place: usize| Datum::Int64((self.before.count() + place) as i64 + 1);
        let datum = match &expr.func {
            WindowFunc::RowNumber => number(position),
            WindowFunc::Rank => number(peers.0),
            WindowFunc::DenseRank => number(view.peers.current),
            WindowFunc::PercentRank if count == 1 => Datum::Float64(0.0),
            WindowFunc::PercentRank => fraction(peers.0, count - 1),
            WindowFunc::CumeDist => fraction(peers.1, count),
            WindowFunc::Ntile => {
                if self.buckets.is_none() {
                    self.buckets = match value(0, position)? {
                        Datum::Null => None,
                        buckets => Some((position, buckets.unwrap_int32())),
                    };
                }
                match self.buckets {
                    None => Datum::Null,
                    Some((first, buckets)) => {
                        Datum::Int32(bucket(position - first, count, buckets)?)
                    }
                }
            }
            WindowFunc::Lag | WindowFunc::Lead => {
                let distance = match expr.args.get(1) {
                    None => Some(1),
                    Some(offset) => match view.value(offset, position) {
                        Datum::Null => None,
                        offset => Some(i64::from(offset.unwrap_int32())),
                    },
                };
                let place = distance.map(|distance| match expr.func {
                    WindowFunc::Lag => position as i64 - distance,
                    _ => position as i64 + distance,
                });
                match place.map(usize::try_from) {
                    None => Datum::Null,
                    Some(Ok(place)) if place < count => value(0, place)?,
                    Some(_) => match expr.args.get(2) {
                        None => Datum::Null,
                        Some(default) => view.value(default, position),
                    },
                }
            }
            WindowFunc::FirstValue | WindowFunc::LastValue | WindowFunc::NthValue => {
                let rows: usize = self.parts.iter().map(|(start, end)| end - start).sum();
                let wanted = match &expr.func {
                    WindowFunc::FirstValue => Some(0),
                    WindowFunc::LastValue => rows.checked_sub(1),
                    _ => match value(1, position)? {
                        Datum::Null => None,
                        n => Some(nth(n.unwrap_int32())?),
                    },
                };
                let wanted = if let Summary::Ahead(rows) = &self.before {
                    Some(*rows)
                } else {
                    wanted
                };
                match (wanted.and_then(|n| nth_of(&self.parts, n)), &self.before) {
                    (_, Summary::Found(known)) | (None, Summary::Last(Some(known))) => {
                        known.column(0)
                    }
                    (None, _) => Datum::Null,
                    (Some(place), _) => value(0, place)?,
                }
            }
            WindowFunc::IgnoreNulls(func) => {
                (self.non_null).value(*func, expr, view, position, &self.parts, &self.before)?
            }
            WindowFunc::Aggregate(func) => {
                if self.value.is_none() {
                    let argument = argument(expr, 0)?;
                    let values = |position| view.value(argument, position);
                    let arena = RowArena::new();
                    if let Some(accumulator) = &self.accumulator {
                        let value = accumulator.value(func, &self.parts, &values, &arena)?;
                        let value = self.before.complete(func, value);
                        self.value = Some(Row::pack_slice(&[value]));
                    }
                }
                let known = self.value.as_ref();
                known.map_or(Datum::Null, |value| value.column(0))
            }
        };
        out.push(datum);
        Ok(())
    }
}

pub(super) fn argument(expr: &WindowExpr, n: usize) -> Result<&Operand, SqlError> {
    let missing = || {
        SqlError::new(
            SqlState::INTERNAL_ERROR,
            "a window function lacks an argument",
        )
    };
    expr.args.get(n).ok_or_else(missing)
}

/// The position of a row of the frame, counted from 0.
fn nth_of(parts: &Parts, n: usize) -> Option<usize> {
    let mut left = n;
    for (start, end) in parts {
        match left.checked_sub(end - start) {
            None => return Some(start + left),
            Some(rest) => left = rest,
        }
    }
    None
}
