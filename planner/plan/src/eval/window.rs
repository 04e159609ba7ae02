//! Window functions, by definition: for each row, all rows of its partition are asked whether they
//! are in its frame.

use super::{Interpreter, Rows};
use crate::mir::ColumnOrder;
use crate::window::{
    Bound, Exclude, Frame, FrameUnits, Operand, PARTITION_ROWS_MAX, ValueFunc, WindowExpr,
    WindowFunc, aggregate, bucket, comparable, compare_keys, compare_rows, nth, offset,
    partition_order, partition_too_large,
};
use repr::{Datum, Diff, Row, RowArena, RowPacker, RowRef, SqlError, SqlState};
use std::cmp::Ordering;

/// A partition, each copy of a row by itself.
struct Partition<'a> {
    rows: Vec<RowRef<'a>>,
    /// The number of the group of peers that each row is in.
    groups: Vec<i128>,
    order_key: &'a [ColumnOrder],
}

impl Interpreter<'_> {
    /// Partitions come in ascending order of their keys, their rows in the order of the window.
    pub(super) fn window(
        &mut self,
        input: Rows,
        partition_key: &[usize],
        order_key: &[ColumnOrder],
        functions: &[WindowExpr],
    ) -> Result<Rows, SqlError> {
        let mut output = self.output(input.error.clone());
        let partitions = partition_order(partition_key);
        let same_partition = |l: &(Row, Diff), r: &(Row, Diff)| {
            compare_keys(&partitions, l.0.as_ref(), r.0.as_ref())
        };
        let mut rows: Vec<&(Row, Diff)> = input.rows.iter().collect();
        rows.sort_by(|l, r| {
            same_partition(l, r).then_with(|| compare_rows(order_key, l.0.as_ref(), r.0.as_ref()))
        });
        let mut packer = RowPacker::new();
        for rows in rows.chunk_by(|l, r| same_partition(l, r).is_eq()) {
            if rows.iter().any(|(_, diff)| *diff < 0) {
                output.fail(SqlError::new(
                    SqlState::INTERNAL_ERROR,
                    "a row of a window has a negative multiplicity",
                ));
                continue;
            }
            let count: i128 = rows.iter().map(|(_, diff)| i128::from(*diff)).sum();
            if count > PARTITION_ROWS_MAX as i128 {
                output.fail(partition_too_large());
                continue;
            }
            let mut held = self.held();
            held.add(count as usize * (size_of::<RowRef<'_>>() + size_of::<i128>()))?;
            let mut copies = Vec::with_capacity(count as usize);
            for (row, diff) in rows {
                copies.extend(std::iter::repeat_n(row.as_ref(), *diff as usize));
            }
            let partition = Partition::new(copies, order_key);
            match self.values(&partition, functions)? {
                Ok(values) => {
                    for (row, values) in partition.rows.iter().zip(values) {
                        packer.extend_row(*row);
                        packer.extend_row(values.as_ref());
                        output.push(packer.finish_row(), 1)?;
                    }
                }
                Err(error) => output.fail(error),
            }
        }
        Ok(output.finish())
    }

    /// The functions' values for each row. The inner error is data.
    fn values(
        &mut self,
        partition: &Partition<'_>,
        functions: &[WindowExpr],
    ) -> Result<Result<Vec<Row>, SqlError>, SqlError> {
        let (mut values, mut packer) = (vec![], RowPacker::new());
        for position in 0..partition.rows.len() {
            for function in functions {
                self.check(partition.rows.len())?;
                let arena = RowArena::new();
                match partition.value(function, position, &arena) {
                    Ok(value) => packer.push(value),
                    Err(error) => return Ok(Err(error)),
                }
            }
            values.push(packer.finish_row());
        }
        Ok(Ok(values))
    }
}

impl<'p> Partition<'p> {
    fn new(rows: Vec<RowRef<'p>>, order_key: &'p [ColumnOrder]) -> Partition<'p> {
        let mut groups: Vec<i128> = Vec::with_capacity(rows.len());
        for (i, row) in rows.iter().enumerate() {
            let group = match i.checked_sub(1) {
                None => 0,
                Some(last) => {
                    let begins = compare_keys(order_key, rows[last], *row).is_ne();
                    groups[last] + i128::from(begins)
                }
            };
            groups.push(group);
        }
        Partition {
            rows,
            groups,
            order_key,
        }
    }

    fn operand<'a>(&'a self, operand: &'a Operand, position: usize) -> Datum<'a> {
        match operand {
            Operand::Column(c) => self.rows[position].column(*c),
            Operand::Constant(row, _) => row.column(0),
        }
    }

    /// Where a row lies from what the current one reaches.
    fn compare_with_reach(&self, reach: &Operand, current: usize, row: usize) -> Ordering {
        let Some(order) = self.order_key.first() else {
            return Ordering::Equal;
        };
        let key = comparable(self.rows[row].column(order.column));
        order.compare(key, self.operand(reach, current))
    }

    fn is_in_frame(&self, frame: &Frame, current: usize, row: usize) -> Result<bool, SqlError> {
        let place = |position: usize| match frame.units {
            FrameUnits::Rows => position as i128,
            FrameUnits::Range | FrameUnits::Groups => self.groups[position],
        };
        let (here, there) = (place(current), place(row));
        let start = |n: &Operand| offset(self.operand(n, 0), false);
        let end = |n: &Operand| offset(self.operand(n, 0), true);
        let is_behind_start = match &frame.start {
            Bound::Unbounded => true,
            Bound::CurrentRow => there >= here,
            Bound::Preceding(n) => there >= here - start(n)?,
            Bound::Following(n) => there >= here + start(n)?,
            Bound::Reach(reach) => self.compare_with_reach(reach, current, row).is_ge(),
        };
        let is_before_end = match &frame.end {
            Bound::Unbounded => true,
            Bound::CurrentRow => there <= here,
            Bound::Preceding(n) => there <= here - end(n)?,
            Bound::Following(n) => there <= here + end(n)?,
            Bound::Reach(reach) => self.compare_with_reach(reach, current, row).is_le(),
        };
        let is_peer = self.groups[row] == self.groups[current];
        let is_excluded = match frame.exclude {
            Exclude::NoOthers => false,
            Exclude::CurrentRow => row == current,
            Exclude::Group => is_peer,
            Exclude::Ties => is_peer && row != current,
        };
        Ok(is_behind_start && is_before_end && !is_excluded)
    }

    fn frame(&self, frame: &Frame, current: usize) -> Result<Vec<usize>, SqlError> {
        let mut rows = vec![];
        for row in 0..self.rows.len() {
            if self.is_in_frame(frame, current, row)? {
                rows.push(row);
            }
        }
        Ok(rows)
    }

    fn value<'a>(
        &'a self,
        function: &'a WindowExpr,
        position: usize,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let (count, group) = (self.rows.len(), self.groups[position]);
        let arg = |n: usize, position: usize| self.operand(&function.args[n], position);
        let rows_if = |is_counted: &dyn Fn(i128) -> bool| {
            self.groups.iter().filter(|g| is_counted(**g)).count()
        };
        let before = || rows_if(&|g| g < group);
        let frame = || self.frame(&function.frame, position);
        Ok(match &function.func {
            WindowFunc::RowNumber => Datum::Int64(position as i64 + 1),
            WindowFunc::Rank => Datum::Int64(before() as i64 + 1),
            WindowFunc::DenseRank => Datum::Int64(group as i64 + 1),
            WindowFunc::PercentRank if count == 1 => Datum::Float64(0.0),
            WindowFunc::PercentRank => Datum::Float64(before() as f64 / (count - 1) as f64),
            WindowFunc::CumeDist => Datum::Float64(rows_if(&|g| g <= group) as f64 / count as f64),
            WindowFunc::Ntile => {
                // The first argument that is there counts for all rows from there on.
                match (0..=position).find(|row| !arg(0, *row).is_null()) {
                    None => Datum::Null,
                    Some(first) => {
                        let buckets = arg(0, first).unwrap_int32();
                        Datum::Int32(bucket(position - first, count, buckets)?)
                    }
                }
            }
            WindowFunc::Lag | WindowFunc::Lead => {
                let distance = match function.args.len() {
                    1 => Datum::Int32(1),
                    _ => arg(1, position),
                };
                if distance.is_null() {
                    return Ok(Datum::Null);
                }
                let distance = i64::from(distance.unwrap_int32());
                let place = match function.func {
                    WindowFunc::Lag => position as i64 - distance,
                    _ => position as i64 + distance,
                };
                if (0..count as i64).contains(&place) {
                    arg(0, place as usize)
                } else if function.args.len() > 2 {
                    arg(2, position)
                } else {
                    Datum::Null
                }
            }
            WindowFunc::FirstValue => frame()?.first().map_or(Datum::Null, |row| arg(0, *row)),
            WindowFunc::LastValue => frame()?.last().map_or(Datum::Null, |row| arg(0, *row)),
            WindowFunc::NthValue => match arg(1, position) {
                Datum::Null => Datum::Null,
                n => {
                    let n = nth(n.unwrap_int32())?;
                    frame()?.get(n).map_or(Datum::Null, |row| arg(0, *row))
                }
            },
            WindowFunc::Aggregate(func) => {
                let frame = frame()?;
                let values: Vec<Datum<'a>> = frame.iter().map(|row| arg(0, *row)).collect();
                aggregate(func, function.frame.moves(), &values, arena)?
            }
            WindowFunc::IgnoreNulls(func) => self.ignoring_nulls(*func, function, position)?,
        })
    }

    /// Lists the rows in the order in which the function counts them, and takes the n-th value.
    fn ignoring_nulls<'a>(
        &'a self,
        func: ValueFunc,
        function: &'a WindowExpr,
        position: usize,
    ) -> Result<Datum<'a>, SqlError> {
        let own = |n: usize| function.args.get(n).map(|arg| self.operand(arg, position));
        let value = |row: usize| self.operand(&function.args[0], row);
        let count = match own(1) {
            None => 1,
            Some(Datum::Null) => return Ok(Datum::Null),
            Some(count) => count.unwrap_int32(),
        };
        let frame = || self.frame(&function.frame, position);
        let rows: Vec<usize> = match (func, count) {
            (ValueFunc::Lag | ValueFunc::Lead, 0) => return Ok(value(position)),
            (ValueFunc::Lag, 1..) | (ValueFunc::Lead, ..0) => (0..position).rev().collect(),
            (ValueFunc::Lead, 1..) | (ValueFunc::Lag, ..0) => {
                (position + 1..self.rows.len()).collect()
            }
            (ValueFunc::First, _) => frame()?,
            (ValueFunc::Last, _) => frame()?.into_iter().rev().collect(),
            (ValueFunc::Nth, _) => frame().and_then(|rows| nth(count).map(|_| rows))?,
        };
        let mut values = rows.into_iter().map(value).filter(|value| !value.is_null());
        let found = values.nth(count.unsigned_abs() as usize - 1);
        Ok(found.or(own(2)).unwrap_or(Datum::Null))
    }
}
