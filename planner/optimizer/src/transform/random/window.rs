//! Random window functions.

use super::Dice;
use plan::agg::{AggregateFunc, Spread};
use plan::mir::ColumnOrder;
use plan::window::{Bound, Exclude, Frame, FrameUnits, Operand, ValueFunc};
use plan::{Func, Mir, ScalarExpr, WindowExpr, WindowFunc};
use repr::{ColumnType, Datum, SqlType};

/// One window with some functions over the rows of a plan.
pub fn random_window(dice: &mut Dice, input: Mir) -> Mir {
    let types = input.types();
    let mut window = Windows {
        order_key: (0..dice.roll(3))
            .map(|_| order(dice, types.len()))
            .collect(),
        reaches: vec![],
        types,
        dice,
    };
    let partition_key = (0..window.dice.roll(3))
        .map(|_| window.dice.roll(window.types.len()))
        .collect();
    let functions = (0..1 + window.dice.roll(3))
        .map(|_| window.function())
        .collect();
    let input = Box::new(input);
    Mir::Window {
        input: if window.reaches.is_empty() {
            input
        } else {
            Box::new(Mir::Map {
                input,
                scalars: window.reaches,
            })
        },
        partition_key,
        order_key: window.order_key,
        functions,
    }
}

fn order(dice: &mut Dice, arity: usize) -> ColumnOrder {
    ColumnOrder {
        column: dice.roll(arity),
        desc: dice.chance(50),
        nulls_last: dice.chance(50),
    }
}

struct Windows<'d> {
    dice: &'d mut Dice,
    types: Vec<ColumnType>,
    order_key: Vec<ColumnOrder>,
    /// Columns to be added: how far frames reach.
    reaches: Vec<ScalarExpr>,
}

impl Windows<'_> {
    fn column(&mut self) -> usize {
        self.dice.roll(self.types.len())
    }

    fn int4(&mut self, least: i32) -> Operand {
        let n = least + self.dice.roll(3) as i32;
        Operand::constant(Datum::Int32(n), SqlType::Int32)
    }

    fn function(&mut self) -> WindowExpr {
        let column = self.column();
        let value = || Operand::Column(column);
        let (func, args) = match self.dice.roll(20) {
            0 => (WindowFunc::RowNumber, vec![]),
            1 => (WindowFunc::Rank, vec![]),
            2 => (WindowFunc::DenseRank, vec![]),
            3 => (WindowFunc::PercentRank, vec![]),
            4 => (WindowFunc::CumeDist, vec![]),
            5 => (WindowFunc::Ntile, vec![self.int4(1)]),
            6 => (WindowFunc::Lag, vec![value()]),
            7 => (WindowFunc::Lag, vec![value(), self.int4(0), value()]),
            8 => (WindowFunc::Lead, vec![value(), self.int4(-1)]),
            9 => (WindowFunc::FirstValue, vec![value()]),
            10 => (WindowFunc::LastValue, vec![value()]),
            11 => (WindowFunc::NthValue, vec![value(), self.int4(1)]),
            _ => (WindowFunc::Aggregate(self.aggregate(column)), vec![value()]),
        };
        let frame = self.frame();
        let func = match (func, self.dice.chance(50)) {
            (WindowFunc::Lag, true) => WindowFunc::IgnoreNulls(ValueFunc::Lag),
            (WindowFunc::Lead, true) => WindowFunc::IgnoreNulls(ValueFunc::Lead),
            (WindowFunc::FirstValue, true) => WindowFunc::IgnoreNulls(ValueFunc::First),
            (WindowFunc::LastValue, true) => WindowFunc::IgnoreNulls(ValueFunc::Last),
            (WindowFunc::NthValue, true) => WindowFunc::IgnoreNulls(ValueFunc::Nth),
            (func, _) => func,
        };
        WindowExpr { func, args, frame }
    }

    fn aggregate(&mut self, column: usize) -> AggregateFunc {
        let ty = self.types[column].ty.without_typmod();
        let measure = Spread {
            sample: self.dice.chance(50),
            root: self.dice.chance(50),
        };
        let choices = match &ty {
            SqlType::Int32 => vec![
                AggregateFunc::SumInt,
                AggregateFunc::BitAnd(SqlType::Int32),
                AggregateFunc::BitOr(SqlType::Int32),
                AggregateFunc::BitXor(SqlType::Int32),
            ],
            SqlType::Int64 => vec![AggregateFunc::SumInt8],
            SqlType::Numeric(_) => vec![
                AggregateFunc::SumDecimal { scale: None },
                AggregateFunc::SpreadDecimal {
                    measure,
                    scale: None,
                },
            ],
            SqlType::Float64 => vec![
                AggregateFunc::SumFloat64,
                AggregateFunc::SpreadFloat(measure),
            ],
            SqlType::Bool => {
                return self
                    .dice
                    .pick(&[AggregateFunc::BoolAnd, AggregateFunc::BoolOr]);
            }
            _ => vec![],
        };
        let general = [
            AggregateFunc::Count,
            AggregateFunc::Min(ty.clone()),
            AggregateFunc::Max(ty),
        ];
        self.dice.pick(&[choices, general.to_vec()].concat())
    }

    fn frame(&mut self) -> Frame {
        if self.dice.chance(25) {
            return Frame::default();
        }
        let units = [FrameUnits::Rows, FrameUnits::Range, FrameUnits::Groups];
        let units = self.dice.pick(&units);
        let excludes = [
            Exclude::NoOthers,
            Exclude::NoOthers,
            Exclude::CurrentRow,
            Exclude::Group,
            Exclude::Ties,
        ];
        Frame {
            units,
            start: self.bound(units, false),
            end: self.bound(units, true),
            exclude: self.dice.pick(&excludes),
        }
    }

    fn bound(&mut self, units: FrameUnits, is_end: bool) -> Bound {
        let rows = Datum::Int64(self.dice.roll(4) as i64);
        let rows = Operand::constant(rows, SqlType::Int64);
        match (self.dice.roll(4), units) {
            (0, _) => Bound::Unbounded,
            (1, _) => Bound::CurrentRow,
            (_, FrameUnits::Range) => self.reach(is_end),
            (2, FrameUnits::Rows | FrameUnits::Groups) => Bound::Preceding(rows),
            (_, FrameUnits::Rows | FrameUnits::Groups) => Bound::Following(rows),
        }
    }

    /// By distances from the values of the only column of order.
    fn reach(&mut self, is_end: bool) -> Bound {
        let [order] = self.order_key.as_slice() else {
            return Bound::Unbounded;
        };
        let ty = &self.types[order.column].ty;
        let (distance, ty) = match ty {
            SqlType::Int32 | SqlType::Int64 => (Datum::Int64(1), SqlType::Numeric(None)),
            SqlType::Float64 => (Datum::Float64(1.5), SqlType::Float64),
            _ => return Bound::CurrentRow,
        };
        let distance_type = match ty {
            SqlType::Float64 => SqlType::Float64,
            _ => SqlType::Int64,
        };
        let value = [
            ScalarExpr::Column(order.column),
            ScalarExpr::literal(distance, distance_type),
        ];
        let flags = [is_end, self.dice.chance(50), order.desc].map(ScalarExpr::bool);
        let args = value.into_iter().chain(flags).collect();
        let reach = ScalarExpr::call(Func::get("frame_reach"), args, ty);
        self.reaches.push(reach);
        Bound::Reach(Operand::Column(self.types.len() + self.reaches.len() - 1))
    }
}
