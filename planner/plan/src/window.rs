//! Window functions: values that a row gets from the rows around it.
//!
//! Rows with equal partition keys are a *partition*. Its rows are in the order of the window;
//! *peers* are rows that this order does not tell apart. Peers come in the order of their bytes, so
//! that the order is total, and the same wherever a plan runs. A row that occurs several times has
//! as many positions, one after another.
//!
//! [`crate::eval`] says what the functions mean. [`Evaluation`] computes the same without looking
//! at every row for every row; crate `batch_executor` and dataflows use it.

mod accumulate;
mod frame;
mod non_null;
mod prefix;
mod run;
mod sliding;

pub(crate) use accumulate::aggregate;
pub use frame::{comparable, offset};
pub use prefix::Prefix;
pub use run::{Evaluation, Partition, Spec};
pub use sliding::FrameSums;

use crate::agg::AggregateFunc;
use crate::mir::ColumnOrder;
use repr::{ColumnType, Datum, Row, RowRef, SqlError, SqlState, SqlType};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// One function of a [`crate::mir::Mir::Window`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WindowExpr {
    pub func: WindowFunc,
    pub args: Vec<Operand>,
    /// Functions of the whole partition (ranks, `lag`) do not look at it.
    pub frame: Frame,
}

/// Where an argument is found.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operand {
    Column(usize),
    /// One datum.
    Constant(Row, ColumnType),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum WindowFunc {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    /// The argument: how many buckets, int4.
    Ntile,
    /// The arguments: value; offset, int4; what is returned beyond the partition's end. The last
    /// two may be missing.
    Lag,
    Lead,
    FirstValue,
    LastValue,
    /// The arguments: value; which row of the frame, int4.
    NthValue,
    /// An aggregate over the frame. It takes the values in the order of the window.
    Aggregate(AggregateFunc),
    /// The function of that name over the rows whose value is not NULL. An offset of 0 still means
    /// the row itself. From `Level(2)` on.
    IgnoreNulls(ValueFunc),
}

/// The functions that return the value of another row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ValueFunc {
    Lag,
    Lead,
    First,
    Last,
    Nth,
}

impl ValueFunc {
    pub const ALL: [ValueFunc; 5] = [
        ValueFunc::Lag,
        ValueFunc::Lead,
        ValueFunc::First,
        ValueFunc::Last,
        ValueFunc::Nth,
    ];

    /// The function's name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            ValueFunc::Lag => "lag",
            ValueFunc::Lead => "lead",
            ValueFunc::First => "first_value",
            ValueFunc::Last => "last_value",
            ValueFunc::Nth => "nth_value",
        }
    }

    pub fn reads_frame(self) -> bool {
        match self {
            ValueFunc::Lag | ValueFunc::Lead => false,
            ValueFunc::First | ValueFunc::Last | ValueFunc::Nth => true,
        }
    }
}

/// Which rows around a row are looked at. The planner has expressions in place of operands at
/// first.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Frame<O = Operand> {
    pub units: FrameUnits,
    pub start: Bound<O>,
    pub end: Bound<O>,
    pub exclude: Exclude,
}

/// The unit of a frame's bounds, and whether peers belong to the current row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Bound<O = Operand> {
    /// The first or the last row of the partition.
    Unbounded,
    CurrentRow,
    /// This number of rows or groups of peers before the current one, int8. The offset is the same
    /// for the whole partition.
    Preceding(O),
    Following(O),
    /// The value that the window's only column of order may reach from the current row on, as the
    /// function `frame_reach` makes it.
    Reach(O),
}

/// Which rows are taken out of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Exclude {
    NoOthers,
    CurrentRow,
    /// The current row and its peers.
    Group,
    /// The peers of the current row.
    Ties,
}

impl<O> Default for Frame<O> {
    /// RANGE UNBOUNDED PRECEDING.
    fn default() -> Frame<O> {
        Frame {
            units: FrameUnits::Range,
            start: Bound::Unbounded,
            end: Bound::CurrentRow,
            exclude: Exclude::NoOthers,
        }
    }
}

/// Frames of more rows than this are summed up exactly if their start moves: sums of floats that
/// were added one by one cannot be taken apart again.
pub(crate) const ORDERED_FLOATS_MAX: usize = 1000;

/// The most rows that a partition may have, copies included.
pub const PARTITION_ROWS_MAX: usize = 1 << 26;

/// 54000: there are more.
pub fn partition_too_large() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        format!("a partition of a window has more than {PARTITION_ROWS_MAX} rows"),
    )
}

impl Operand {
    pub fn constant(datum: Datum<'_>, ty: SqlType) -> Operand {
        let nullable = datum.is_null();
        Operand::Constant(Row::pack_slice(&[datum]), ty.nullable(nullable))
    }

    fn typ(&self, input: &[ColumnType]) -> ColumnType {
        match self {
            Operand::Column(c) => input[*c].clone(),
            Operand::Constant(_, ty) => ty.clone(),
        }
    }
}

impl WindowExpr {
    /// The columns that are read, those of the frame included.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        let operands = self.args.iter().chain(self.frame.operands());
        operands.filter_map(|operand| match operand {
            Operand::Column(c) => Some(*c),
            Operand::Constant(..) => None,
        })
    }

    /// Renumbers the columns that are read: column `c` becomes `map(c)`.
    pub fn permute(&mut self, map: &dyn Fn(usize) -> usize) {
        for operand in self.args.iter_mut().chain(self.frame.operands_mut()) {
            if let Operand::Column(c) = operand {
                *c = map(*c);
            }
        }
    }

    /// The second argument of a value function, which is 1 if it is missing; `None` unless it is
    /// the same number for all rows.
    pub fn constant_count(&self) -> Option<i64> {
        match self.args.get(1) {
            None => Some(1),
            Some(Operand::Column(_)) => None,
            Some(Operand::Constant(count, _)) => {
                let count = count.column(0);
                (!count.is_null()).then(|| count.unwrap_int32().into())
            }
        }
    }

    /// The type of the result over rows with these columns.
    pub fn typ(&self, input: &[ColumnType]) -> ColumnType {
        match &self.func {
            WindowFunc::RowNumber | WindowFunc::Rank | WindowFunc::DenseRank => {
                SqlType::Int64.nullable(false)
            }
            WindowFunc::PercentRank | WindowFunc::CumeDist => SqlType::Float64.nullable(false),
            WindowFunc::Ntile => SqlType::Int32.nullable(true),
            WindowFunc::Lag
            | WindowFunc::Lead
            | WindowFunc::FirstValue
            | WindowFunc::LastValue
            | WindowFunc::NthValue
            | WindowFunc::IgnoreNulls(_) => {
                let typ = |n: usize| self.args.get(n).map(|arg| arg.typ(input).ty);
                let value = typ(0).unwrap_or(SqlType::Unknown);
                // The default of `lag` may exceed the value's type modifier.
                match typ(2) {
                    Some(default) if default != value => value.without_typmod(),
                    Some(_) | None => value,
                }
                .nullable(true)
            }
            WindowFunc::Aggregate(func) => func
                .output_type()
                .nullable(!matches!(func, AggregateFunc::Count)),
        }
    }

    /// Whether peers get the same value, or one that depends on their own arguments only, however
    /// they are ordered. The other functions depend on all columns of the input, which decide
    /// between peers.
    pub fn ignores_ties(&self) -> bool {
        match &self.func {
            WindowFunc::Rank
            | WindowFunc::DenseRank
            | WindowFunc::PercentRank
            | WindowFunc::CumeDist => true,
            WindowFunc::RowNumber
            | WindowFunc::Ntile
            | WindowFunc::Lag
            | WindowFunc::Lead
            | WindowFunc::FirstValue
            | WindowFunc::LastValue
            | WindowFunc::NthValue
            | WindowFunc::IgnoreNulls(_) => false,
            WindowFunc::Aggregate(func) => {
                !takes_values_in_order(func) && !self.frame.parts_peers()
            }
        }
    }
}

/// Whether the result depends on the order of the values.
fn takes_values_in_order(func: &AggregateFunc) -> bool {
    match func {
        AggregateFunc::SumFloat32
        | AggregateFunc::SumFloat64
        | AggregateFunc::SpreadFloat(_)
        | AggregateFunc::ArrayAgg { .. }
        | AggregateFunc::OrderStatistic(..)
        | AggregateFunc::StringAgg => true,
        AggregateFunc::Count
        | AggregateFunc::SumInt
        | AggregateFunc::SumInt8
        | AggregateFunc::SumNumeric { .. }
        | AggregateFunc::SumDecimal { .. }
        | AggregateFunc::SumInterval
        | AggregateFunc::ExactFloat(_)
        | AggregateFunc::Partial(_)
        | AggregateFunc::Merged(_)
        | AggregateFunc::Min(_)
        | AggregateFunc::Max(_)
        | AggregateFunc::BoolAnd
        | AggregateFunc::BoolOr
        | AggregateFunc::Spread { .. }
        | AggregateFunc::SpreadDecimal { .. }
        | AggregateFunc::BitAnd(_)
        | AggregateFunc::BitOr(_)
        | AggregateFunc::BitXor(_) => false,
    }
}

impl Frame {
    /// Whether a frame can have some of the peers of a row, and not others.
    fn parts_peers(&self) -> bool {
        let is_whole = self.start == Bound::Unbounded && self.end == Bound::Unbounded;
        self.units == FrameUnits::Rows && !is_whole
    }

    /// Whether rows leave the frame from one row to the next.
    pub(crate) fn moves(&self) -> bool {
        self.start != Bound::Unbounded || self.exclude != Exclude::NoOthers
    }
}

impl<O> Frame<O> {
    pub fn operands(&self) -> impl Iterator<Item = &O> {
        [&self.start, &self.end]
            .into_iter()
            .filter_map(|bound| match bound {
                Bound::Unbounded | Bound::CurrentRow => None,
                Bound::Preceding(o) | Bound::Following(o) | Bound::Reach(o) => Some(o),
            })
    }

    pub fn operands_mut(&mut self) -> impl Iterator<Item = &mut O> {
        [&mut self.start, &mut self.end]
            .into_iter()
            .filter_map(|bound| match bound {
                Bound::Unbounded | Bound::CurrentRow => None,
                Bound::Preceding(o) | Bound::Following(o) | Bound::Reach(o) => Some(o),
            })
    }

    /// The frame with other operands.
    pub fn map<P>(self, f: &mut dyn FnMut(O) -> P) -> Frame<P> {
        let mut bound = |bound| match bound {
            Bound::Unbounded => Bound::Unbounded,
            Bound::CurrentRow => Bound::CurrentRow,
            Bound::Preceding(o) => Bound::Preceding(f(o)),
            Bound::Following(o) => Bound::Following(f(o)),
            Bound::Reach(o) => Bound::Reach(f(o)),
        };
        Frame {
            units: self.units,
            start: bound(self.start),
            end: bound(self.end),
            exclude: self.exclude,
        }
    }
}

/// Compares two rows by the order of a window, then by their bytes.
pub fn compare_rows(order_key: &[ColumnOrder], left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    compare_keys(order_key, left, right).then_with(|| left.cmp(&right))
}

/// Compares two rows by the order of a window. Peers are equal.
pub fn compare_keys(order_key: &[ColumnOrder], left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    let mut orders = order_key
        .iter()
        .map(|term| term.compare(left.column(term.column), right.column(term.column)));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// The order that brings the rows of a partition together, ascending as PostgreSQL sorts them.
pub fn partition_order(partition_key: &[usize]) -> Vec<ColumnOrder> {
    let ascending = |column: &usize| ColumnOrder {
        column: *column,
        desc: false,
        nulls_last: true,
    };
    partition_key.iter().map(ascending).collect()
}

/// The bucket of a row of `total` in `buckets` of them, which differ by one row at most; the larger
/// ones come first. `place` counts from 0.
///
/// # Errors
/// 22014 if there is no bucket.
pub(crate) fn bucket(place: usize, total: usize, buckets: i32) -> Result<i32, SqlError> {
    let Some(buckets) = usize::try_from(buckets).ok().filter(|n| *n > 0) else {
        let message = "argument of ntile must be greater than zero";
        return Err(SqlError::new(
            SqlState::INVALID_ARGUMENT_FOR_NTILE_FUNCTION,
            message,
        ));
    };
    let (size, larger) = (total / buckets, total % buckets);
    let in_larger = larger * (size + 1);
    let bucket = match place.checked_sub(in_larger) {
        None => place / (size + 1),
        Some(rest) => larger + rest / size.max(1),
    };
    // There are no more buckets than the argument said.
    Ok(i32::try_from(bucket + 1).unwrap_or(i32::MAX))
}

/// Which row of a frame `nth_value` is to return, from 0.
///
/// # Errors
/// 22016 if there is no such row in any frame.
pub(crate) fn nth(argument: i32) -> Result<usize, SqlError> {
    match usize::try_from(argument) {
        Ok(n) if n > 0 => Ok(n - 1),
        Ok(_) | Err(_) => Err(SqlError::new(
            SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION,
            "argument of nth_value must be greater than zero",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_differ_by_one_row() {
        for total in 1..20usize {
            for buckets in 1..24 {
                let of = |place| bucket(place, total, buckets).unwrap();
                let mut sizes = vec![0usize; buckets as usize];
                (0..total).for_each(|place| sizes[of(place) as usize - 1] += 1);
                assert!((1..total).all(|place| (0..=1).contains(&(of(place) - of(place - 1)))));
                assert!(
                    sizes.is_sorted_by(|a, b| a >= b),
                    "{total} in {buckets}: {sizes:?}"
                );
                assert!(
                    sizes[0] - sizes[sizes.len() - 1] <= 1,
                    "{total} in {buckets}: {sizes:?}"
                );
            }
        }
        assert_eq!(
            bucket(0, 1, 0).unwrap_err().sqlstate,
            SqlState::INVALID_ARGUMENT_FOR_NTILE_FUNCTION
        );
    }
}
