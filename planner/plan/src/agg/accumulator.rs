//! The state of an aggregate that does not depend on the order of the values.
//!
//! The state consists of sums and counts, so a value can be taken away again (a window frame moves
//! on) and two states can be added (threads of one query have each seen a part). Counts, integers
//! and booleans need one sum; the others have [counters](super::counters).

use super::bits::integer;
use super::{AggregateFunc, Counter, Counters, ReductionKind};
use repr::{Datum, Diff, Numeric, Row, RowArena, SqlError};

/// The state of one aggregate over one group or frame.
#[derive(Clone, Debug, PartialEq)]
pub struct Accumulator {
    /// Number of values that are not NULL.
    count: i128,
    sums: Sums,
}

#[derive(Clone, Debug, PartialEq)]
enum Sums {
    None,
    /// The sum of integers, or of booleans as 0 and 1.
    One(i128),
    Many(Counters<Counter>),
}

impl Accumulator {
    /// An empty accumulator; `None` if the aggregate is not accumulable.
    pub fn new(func: &AggregateFunc) -> Option<Accumulator> {
        let sums = match func {
            AggregateFunc::Count => Sums::None,
            AggregateFunc::SumInt
            | AggregateFunc::SumInt8
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr => Sums::One(0),
            other if other.kind() == ReductionKind::Accumulable => Sums::Many(Counters::default()),
            _ => return None,
        };
        Some(Accumulator { count: 0, sums })
    }

    /// Adds a non-NULL value `times` times; a negative count removes it.
    #[inline]
    pub fn add(&mut self, func: &AggregateFunc, value: Datum<'_>, times: Diff) {
        let times = i128::from(times);
        self.count += times;
        match &mut self.sums {
            Sums::None => {}
            Sums::One(sum) => *sum += i128::from(integer(value)) * times,
            // The counters wrap only with more values than a bigint counts, which is an error.
            Sums::Many(counters) => func.count_value(value, &mut |counter, amount| {
                counters.update(counter, |total| {
                    total.wrapping_add(amount.wrapping_mul(times))
                })
            }),
        }
    }

    /// Takes in the values of another state of the same aggregate.
    pub fn merge(&mut self, other: &Accumulator) {
        self.count += other.count;
        match (&mut self.sums, &other.sums) {
            (Sums::None, Sums::None) => {}
            (Sums::One(sum), Sums::One(more)) => *sum += more,
            (Sums::Many(counters), Sums::Many(more)) => {
                for (counter, amount) in more.totals() {
                    counters.update(*counter, |total| total.wrapping_add(*amount));
                }
            }
            (own, other) => unreachable!("one aggregate has {own:?} and {other:?}"),
        }
    }

    /// True only if both states give the same value, whatever values are added to both.
    pub fn is_equivalent(&self, other: &Accumulator, func: &AggregateFunc) -> bool {
        // The value of these does not tell all that matters later.
        let hides_state = matches!(
            func,
            AggregateFunc::Spread { .. }
                | AggregateFunc::SpreadDecimal { .. }
                | AggregateFunc::ExactFloat(_)
        );
        let arena = RowArena::new();
        let bytes = |sums: &Accumulator| Some(Row::pack_slice(&[sums.value(func, &arena).ok()?]));
        self == other || !hides_state && bytes(self).is_some_and(|own| bytes(other) == Some(own))
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match &self.sums {
            Sums::None | Sums::One(_) => 0,
            Sums::Many(counters) => counters.heap_bytes(),
        }
    }

    /// The aggregate that it was made for, of the values so far.
    ///
    /// # Errors
    /// If that does not fit its type.
    pub fn value<'a>(
        &self,
        func: &AggregateFunc,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let bigint = |n: i128| {
            i64::try_from(n)
                .map(Datum::Int64)
                .map_err(|_| SqlError::out_of_range("bigint"))
        };
        match &self.sums {
            Sums::None => bigint(self.count),
            _ if self.count == 0 => Ok(Datum::Null),
            Sums::One(sum) => match func {
                AggregateFunc::BoolAnd => Ok(Datum::Bool(*sum == self.count)),
                AggregateFunc::BoolOr => Ok(Datum::Bool(*sum > 0)),
                AggregateFunc::SumInt8 => Ok(Datum::Numeric(Numeric::from_i128(*sum)?)),
                _ => bigint(*sum),
            },
            Sums::Many(_) if i64::try_from(self.count).is_err() => Err(SqlError::too_many_rows()),
            Sums::Many(counters) => {
                let mut totals = counters.totals().iter().copied();
                func.value_of_counters(self.count, &mut totals, arena)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agg::Spread;
    use repr::{Decimal, Interval, SqlType};

    #[test]
    fn merged_and_reduced_states_agree_with_the_interpreter() {
        let interval = |months, micros| {
            Datum::Interval(Interval {
                months,
                days: 1,
                micros,
            })
        };
        let integers = [Datum::Int32(6), Datum::Int32(-3), Datum::Int32(7)];
        let truths = [Datum::TRUE, Datum::FALSE, Datum::TRUE];
        let arena = RowArena::new();
        let numerics =
            |texts: [&str; 3]| texts.map(|n| Decimal::parse(n).unwrap().to_datum(&arena));
        let long = format!("-1.{}", "3".repeat(1000));
        let sum = AggregateFunc::SumDecimal { scale: None };
        let measure = Spread {
            sample: true,
            root: true,
        };
        let deviation = AggregateFunc::SpreadDecimal {
            measure,
            scale: None,
        };
        for (func, values) in [
            (sum.clone(), numerics([&long, "-2.50", "1e30"])),
            (sum.clone(), numerics(["0.000", "-1e40", "7"])),
            (sum, numerics(["-Infinity", "Infinity", "1.5"])),
            (deviation.clone(), numerics([&long, "-2.50", "1e30"])),
            (deviation, numerics(["NaN", "1", "2.5"])),
            (AggregateFunc::Count, truths),
            (AggregateFunc::BoolAnd, truths),
            (AggregateFunc::BoolOr, truths),
            (AggregateFunc::SumInt, integers),
            (
                AggregateFunc::SumInt8,
                [i64::MAX, i64::MAX, -1].map(Datum::Int64),
            ),
            (
                AggregateFunc::SumInterval,
                [interval(1, 5), interval(-3, 9), interval(0, -1)],
            ),
            (AggregateFunc::BitAnd(SqlType::Int32), integers),
            (AggregateFunc::BitOr(SqlType::Int32), integers),
            (AggregateFunc::BitXor(SqlType::Int32), integers),
        ] {
            let weighted: Vec<_> = values.into_iter().zip([1, 2, 3]).collect();
            let mut all = Accumulator::new(&func).unwrap();
            for (value, times) in &weighted {
                let mut part = Accumulator::new(&func).unwrap();
                part.add(&func, *value, *times);
                all.merge(&part);
            }
            for first in 0..=weighted.len() {
                let expected = func.eval(weighted[first..].iter().copied(), &arena);
                // As rows, because equal numerics may differ in their scale.
                let [found, expected] = [all.value(&func, &arena), expected]
                    .map(|value| Row::pack_slice(&[value.unwrap()]));
                assert_eq!(found, expected, "{func:?} from {first}");
                if let Some((value, times)) = weighted.get(first) {
                    all.add(&func, *value, -times);
                }
            }
        }
    }
}
