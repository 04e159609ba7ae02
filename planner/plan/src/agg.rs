//! Aggregate functions.

mod accumulator;
mod bits;
mod counters;
mod eval;
mod exact;
mod split;
mod spread;
mod statistic;

pub use accumulator::Accumulator;
pub use counters::{Counter, Counters};
pub use eval::{COLLECTED_BYTES_MAX, too_large};
pub(crate) use eval::{add_float32, add_float64, overflow};
pub use exact::ExactFloat;
pub use split::TwoStep;
pub(crate) use spread::Float;
pub use statistic::{Percentile, Statistic};

use crate::scalar::ScalarExpr;
use repr::{Feature, Level, SqlType};
use serde::{Deserialize, Serialize};

/// One aggregate of a [`crate::mir::Mir::Reduce`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AggregateExpr {
    pub func: AggregateFunc,
    /// The argument, evaluated per input row; `count(*)` counts the literal `true`.
    pub expr: ScalarExpr,
    pub distinct: bool,
}

/// The aggregates. SQL `avg` is planned as a division of `sum` by `count`.
///
/// Inputs that are NULL do not contribute, except to `ArrayAgg`. Over no contributing row `Count`
/// is 0 and every other aggregate is NULL.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AggregateFunc {
    /// `count(x)`: int8.
    Count,
    /// Sum of int2, int4: int8. Overflow is an error.
    SumInt,
    /// Sum of int8: numeric, scale 0.
    SumInt8,
    /// Sum of numeric. `scale` is the display scale of every input value when the planner can prove
    /// that it is the same for all of them; the sum is then accumulated as an integer. Without it
    /// the values are summed in their order, and no partial sum may overflow.
    SumNumeric {
        scale: Option<u16>,
    },
    /// Rounds after each value. For windows, and for groups below `Level(2)`.
    SumFloat32,
    SumFloat64,
    SumInterval,
    /// The least value in SQL order of the type.
    Min(SqlType),
    Max(SqlType),
    BoolAnd,
    BoolOr,
    /// `array_agg`: NULLs are kept, elements are in value order, NULLs last.
    ArrayAgg {
        element: SqlType,
    },
    /// `string_agg(value, separator)`; the argument is a record of the two. Pairs are taken in
    /// value order.
    StringAgg,
    /// `var_samp` and its relatives over numeric: numeric, exact up to the last step. `scale` as
    /// for `SumNumeric`.
    Spread {
        measure: Spread,
        scale: Option<u16>,
    },
    /// The same over float8: float8. Values are taken in their order.
    SpreadFloat(Spread),
    /// `bit_and` of integers of this type.
    BitAnd(SqlType),
    BitOr(SqlType),
    BitXor(SqlType),
    /// `SumNumeric` of any size. That one is an error beyond 38 digits, for plans that were stored
    /// by the first release, and for all below `Level(1)`.
    SumDecimal {
        scale: Option<u16>,
    },
    /// `Spread` of any size, likewise.
    SpreadDecimal {
        measure: Spread,
        scale: Option<u16>,
    },
    /// From `Level(2)` on.
    ExactFloat(ExactFloat),
    /// One of the group's values, which are of this type. From `Level(2)` on.
    OrderStatistic(Statistic, SqlType),
    /// The first of two steps: bytea. Only the optimizer makes these, from `Level(2)` on.
    Partial(TwoStep),
    /// The second step, over the results of the first.
    Merged(TwoStep),
}

/// Which measure of how far values are spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Spread {
    /// The statistic of a sample, not of the whole population: NULL over one value.
    pub sample: bool,
    /// The standard deviation, not the variance.
    pub root: bool,
}

impl Spread {
    /// The name of the aggregate in SQL.
    pub fn name(self) -> &'static str {
        match (self.root, self.sample) {
            (true, true) => "stddev_samp",
            (true, false) => "stddev_pop",
            (false, true) => "var_samp",
            (false, false) => "var_pop",
        }
    }
}

/// How an aggregate can be maintained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReductionKind {
    /// In the difference field of the update: counts and exact sums.
    Accumulable,
    /// By keeping the values sorted: minimum, maximum and order statistics.
    Hierarchical,
    /// From all values of the group each time the group changes.
    Basic,
}

impl AggregateFunc {
    /// The function that stands for this one where all nodes understand `level` and no more.
    pub fn at_level(self, level: Level) -> AggregateFunc {
        match self {
            AggregateFunc::SumDecimal { scale } if !level.has(Feature::LargeNumerics) => {
                AggregateFunc::SumNumeric { scale }
            }
            AggregateFunc::SpreadDecimal { measure, scale }
                if !level.has(Feature::LargeNumerics) =>
            {
                AggregateFunc::Spread { measure, scale }
            }
            newest => newest,
        }
    }

    /// The aggregate that rounds once, if this one rounds after each float.
    pub fn exact(&self) -> Option<AggregateFunc> {
        let exact = match self {
            AggregateFunc::SumFloat32 => ExactFloat::Sum32,
            AggregateFunc::SumFloat64 => ExactFloat::Sum64,
            AggregateFunc::SpreadFloat(measure) => ExactFloat::Spread(*measure),
            _ => return None,
        };
        Some(AggregateFunc::ExactFloat(exact))
    }

    pub fn kind(&self) -> ReductionKind {
        match self {
            AggregateFunc::Count
            | AggregateFunc::SumInt
            | AggregateFunc::SumInt8
            | AggregateFunc::SumNumeric { scale: Some(_) }
            | AggregateFunc::SumDecimal { .. }
            | AggregateFunc::SumInterval
            | AggregateFunc::Spread { .. }
            | AggregateFunc::SpreadDecimal { .. }
            | AggregateFunc::ExactFloat(_)
            | AggregateFunc::Partial(_)
            | AggregateFunc::Merged(_)
            | AggregateFunc::BitAnd(_)
            | AggregateFunc::BitOr(_)
            | AggregateFunc::BitXor(_)
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr => ReductionKind::Accumulable,
            AggregateFunc::Min(_) | AggregateFunc::Max(_) | AggregateFunc::OrderStatistic(..) => {
                ReductionKind::Hierarchical
            }
            AggregateFunc::SumNumeric { scale: None }
            | AggregateFunc::SpreadFloat(_)
            | AggregateFunc::SumFloat32
            | AggregateFunc::SumFloat64
            | AggregateFunc::ArrayAgg { .. }
            | AggregateFunc::StringAgg => ReductionKind::Basic,
        }
    }
}
