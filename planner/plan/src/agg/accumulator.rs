//! Aggregates whose state has a fixed size and does not depend on the order of the values.
//!
//! Each keeps sums or counts, so a value can be taken away again (a window frame moves on) and two
//! states can be added (threads of one query have each seen a part). `bit_and` counts how often
//! each bit is set, for example: after 6 and 3 the counts are 1, 2, 1 of two values, and the result
//! is 2.
//!
//! Numerics, floats, `min` and `max` are not here. Taking a value away from them needs more state
//! than a query that only adds should keep for each group.

use super::AggregateFunc;
use repr::{Datum, Diff, Interval, Numeric, SqlError, SqlType, TimeError};

/// The state of one aggregate over one group or frame.
#[derive(Clone, Debug)]
pub struct Accumulator {
    /// Of the values that are not NULL.
    count: i128,
    sums: Sums,
}

#[derive(Clone, Debug)]
enum Sums {
    None,
    /// Of integers, or of booleans as 0 and 1.
    One(i128),
    /// Months, days and microseconds.
    Interval(Box<[i128; 3]>),
    /// How often each bit is set.
    Bits(Box<[i128; 64]>),
}

impl Accumulator {
    /// Of no value; `None` if the aggregate is not of this kind.
    pub fn new(func: &AggregateFunc) -> Option<Accumulator> {
        let sums = match func {
            AggregateFunc::Count => Sums::None,
            AggregateFunc::SumInt
            | AggregateFunc::SumInt8
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr => Sums::One(0),
            AggregateFunc::SumInterval => Sums::Interval(Box::default()),
            AggregateFunc::BitAnd(_) | AggregateFunc::BitOr(_) | AggregateFunc::BitXor(_) => {
                Sums::Bits(Box::new([0; 64]))
            }
            AggregateFunc::SumNumeric { .. }
            | AggregateFunc::SumDecimal { .. }
            | AggregateFunc::SumFloat32
            | AggregateFunc::SumFloat64
            | AggregateFunc::Spread { .. }
            | AggregateFunc::SpreadDecimal { .. }
            | AggregateFunc::SpreadFloat(_)
            | AggregateFunc::Min(_)
            | AggregateFunc::Max(_)
            | AggregateFunc::ArrayAgg { .. }
            | AggregateFunc::StringAgg => return None,
        };
        Some(Accumulator { count: 0, sums })
    }

    /// Takes in a value that is not NULL so many times; a negative number takes it away.
    #[inline]
    pub fn add(&mut self, value: Datum<'_>, times: Diff) {
        let times = i128::from(times);
        self.count += times;
        match &mut self.sums {
            Sums::None => {}
            Sums::One(sum) => *sum += i128::from(integer(value)) * times,
            Sums::Interval(sums) => {
                let Interval {
                    months,
                    days,
                    micros,
                } = value.unwrap_interval();
                for (sum, part) in sums.iter_mut().zip([months.into(), days.into(), micros]) {
                    *sum += i128::from(part) * times;
                }
            }
            Sums::Bits(sums) => {
                let bits = integer(value);
                for (bit, sum) in sums.iter_mut().enumerate() {
                    *sum += i128::from(bits >> bit & 1) * times;
                }
            }
        }
    }

    /// Takes in the values of another state of the same aggregate.
    pub fn merge(&mut self, other: &Accumulator) {
        self.count += other.count;
        let (sums, more): (&mut [i128], &[i128]) = match (&mut self.sums, &other.sums) {
            (Sums::None, Sums::None) => return,
            (Sums::One(sum), Sums::One(more)) => return *sum += more,
            (Sums::Interval(sums), Sums::Interval(more)) => (&mut **sums, &**more),
            (Sums::Bits(sums), Sums::Bits(more)) => (&mut **sums, &**more),
            (own, other) => unreachable!("one aggregate has {own:?} and {other:?}"),
        };
        sums.iter_mut()
            .zip(more)
            .for_each(|(sum, more)| *sum += more);
    }

    /// The aggregate that it was made for, of the values so far.
    ///
    /// # Errors
    /// If that does not fit its type.
    pub fn value(&self, func: &AggregateFunc) -> Result<Datum<'static>, SqlError> {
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
            Sums::Interval(sums) => {
                let [months, days, micros] = **sums;
                let (Ok(months), Ok(days), Ok(micros)) =
                    (months.try_into(), days.try_into(), micros.try_into())
                else {
                    return Err(TimeError::IntervalOutOfRange.into());
                };
                Ok(Datum::Interval(Interval {
                    months,
                    days,
                    micros,
                }))
            }
            Sums::Bits(sums) => {
                let is_set = |ones: i128| match func {
                    AggregateFunc::BitAnd(_) => ones == self.count,
                    AggregateFunc::BitXor(_) => ones % 2 == 1,
                    _ => ones > 0,
                };
                let bits = sums.iter().enumerate();
                let bits = bits.fold(0i64, |all, (bit, ones)| {
                    all | i64::from(is_set(*ones)) << bit
                });
                // Signs were extended, so that narrowing loses nothing.
                Ok(match func.output_type() {
                    SqlType::Int16 => Datum::Int16(bits as i16),
                    SqlType::Int32 => Datum::Int32(bits as i32),
                    _ => Datum::Int64(bits),
                })
            }
        }
    }
}

#[inline]
fn integer(value: Datum<'_>) -> i64 {
    match value {
        Datum::Bool(is_true) => is_true.into(),
        Datum::Int16(n) => n.into(),
        Datum::Int32(n) => n.into(),
        other => other.unwrap_int64(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::RowArena;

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
        for (func, values) in [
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
            let arena = RowArena::new();
            let weighted: Vec<_> = values.into_iter().zip([1, 2, 3]).collect();
            let mut all = Accumulator::new(&func).unwrap();
            for (value, times) in &weighted {
                let mut part = Accumulator::new(&func).unwrap();
                part.add(*value, *times);
                all.merge(&part);
            }
            for first in 0..=weighted.len() {
                let expected = func.eval(weighted[first..].iter().copied(), &arena);
                assert_eq!(all.value(&func), expected, "{func:?} from {first}");
                if let Some((value, times)) = weighted.get(first) {
                    all.add(*value, -times);
                }
            }
        }
    }
}
