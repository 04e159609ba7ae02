//! Aggregates in two steps, for those whose value does not tell all that the second step needs.
//!
//! A float sum is rounded, a variance lacks the mean, and a sum of intervals may be out of range
//! for a part of its group. So the first step returns its [counters](super::counters) as a bytea,
//! and the second adds these up. The result is that of one step, to the last bit.
//!
//! ```text
//! sum(1e16, 1, -1e16, 1)  =  merged_sum(partial_sum(1e16, 1), partial_sum(-1e16, 1))  =  2
//! ```
//!
//! The bytes are neither stored nor shown.

use super::counters::Totals;
use super::{AggregateFunc, Counter, ExactFloat, Spread};
use repr::{Datum, RowArena, SqlError, codec};
use serde::{Deserialize, Serialize};

/// With more values than this, a counter could exceed its range.
const VALUES_MAX: i128 = 1 << 61;
const VERSION: u8 = 0;

/// An aggregate that is computed in two steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TwoStep {
    Float(ExactFloat),
    SumInterval,
    /// Variance or standard deviation of numerics.
    Spread(Spread),
}

impl TwoStep {
    pub fn of(func: &AggregateFunc) -> Option<TwoStep> {
        match func {
            AggregateFunc::ExactFloat(exact) => Some(TwoStep::Float(*exact)),
            AggregateFunc::SumInterval => Some(TwoStep::SumInterval),
            AggregateFunc::SpreadDecimal { measure, .. } => Some(TwoStep::Spread(*measure)),
            _ => None,
        }
    }

    /// The same aggregate in one step.
    pub fn whole(self) -> AggregateFunc {
        match self {
            TwoStep::Float(exact) => AggregateFunc::ExactFloat(exact),
            TwoStep::SumInterval => AggregateFunc::SumInterval,
            TwoStep::Spread(measure) => AggregateFunc::SpreadDecimal {
                measure,
                scale: None,
            },
        }
    }

    /// The result of the second step.
    pub(super) fn finish<'a>(
        self,
        totals: Totals<'_>,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let (count, totals): (Vec<_>, Vec<_>) = totals.partition(|(of, _)| *of == Counter::Merged);
        let count = count.iter().map(|(_, values)| values).sum();
        if count > VALUES_MAX {
            return Err(SqlError::too_many_rows());
        }
        (self.whole()).value_of_counters(count, &mut totals.into_iter(), arena)
    }
}

/// The result of the first step over `count` values.
pub(super) fn partial<'a>(count: i128, totals: Totals<'_>, arena: &'a RowArena) -> Datum<'a> {
    let totals: Vec<_> = totals.chain([(Counter::Merged, count)]).collect();
    Datum::Bytes(arena.push_bytes(&codec::encode(VERSION, &totals)))
}

/// Tells what a result of the first step adds to the counters of the second.
pub(super) fn count_partial(partial: Datum<'_>, add: &mut dyn FnMut(Counter, i128)) {
    let bytes = partial.unwrap_bytes();
    let totals: Vec<(Counter, i128)> =
        codec::decode(VERSION..=VERSION, bytes.len(), bytes).expect("the first step has made it");
    for (counter, total) in totals {
        add(counter, total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_not_rounded() {
        let (sum, arena) = (TwoStep::Float(ExactFloat::Sum64), RowArena::new());
        let part = |values: [f64; 2]| {
            let values = values.into_iter().map(|value| (Datum::Float64(value), 1));
            (AggregateFunc::Partial(sum).eval(values, &arena).unwrap(), 3)
        };
        let parts = [part([1e16, 1.0]), part([-1e16, 1.0]), (Datum::Null, 1)];
        let merged = AggregateFunc::Merged(sum).eval(parts.into_iter(), &arena);
        assert_eq!(merged, Ok(Datum::Float64(6.0)));
    }
}
