//! Order statistics: percentiles, the mode, and the value at a place in an order.
//!
//! Each means what a scalar function makes of `array_agg` of the same argument, a record of sort
//! keys and value. As an aggregate of its own it needs no array, so a dataflow can keep the records
//! sorted and look at one or two of them after a change.

use super::eval::count;
use crate::scalar::func::aggregate::{fraction, ordered};
use repr::{Datum, Diff, SqlError};
use serde::{Deserialize, Serialize};
use std::cmp::{Ordering, Reverse};

/// Which of a group's values is asked for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Statistic {
    Percentile(Percentile),
    /// `mode()`: of the most frequent values the least, or with `backwards` the greatest.
    Mode {
        backwards: bool,
    },
    /// `(array_agg(x ORDER BY ..))[index + 1]`. `order` has two letters for each sort key, as the
    /// function `array_ordered` takes it.
    Nth {
        order: String,
        index: u32,
    },
}

/// `percentile_cont` or `percentile_disc` at one fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Percentile {
    /// The bits of a float from 0 to 1.
    pub fraction: u64,
    pub continuous: bool,
    pub backwards: bool,
}

impl Percentile {
    /// The positions of the two values between which it lies, among `count` ascending ones.
    pub fn positions(self, count: u64) -> [u64; 2] {
        let (positions, _) = fraction::place(f64::from_bits(self.fraction), self.continuous, count);
        positions.map(|at| if self.backwards { count - 1 - at } else { at })
    }

    /// The percentile of `count` values, given those at its positions.
    ///
    /// # Errors
    /// If two intervals are too far apart.
    pub fn between(self, count: u64, values: [Datum<'_>; 2]) -> Result<Datum<'_>, SqlError> {
        let (_, share) = fraction::place(f64::from_bits(self.fraction), self.continuous, count);
        fraction::interpolate(values, share)
    }
}

impl Statistic {
    /// The value in an argument; `None` if the argument does not count.
    pub fn value_in<'a>(&self, record: Datum<'a>) -> Option<Datum<'a>> {
        let Datum::Record(record) = record else {
            return None;
        };
        let value = record.iter().last();
        value.filter(|value| matches!(self, Statistic::Nth { .. }) || !value.is_null())
    }

    /// For each sort key of an argument: whether it descends, and whether its NULLs come last.
    pub fn key_directions(&self) -> impl Iterator<Item = (bool, bool)> {
        let order = match self {
            Statistic::Nth { order, .. } => order,
            Statistic::Percentile(_) | Statistic::Mode { .. } => "",
        };
        ordered::directions(order)
    }

    /// Compares two arguments by their sort keys. Where it sees no difference, they are in the
    /// order of `array_agg`.
    pub fn compare_keys(&self, left: Datum<'_>, right: Datum<'_>) -> Ordering {
        let Statistic::Nth { order, .. } = self else {
            return Ordering::Equal;
        };
        let (left, right) = (left.unwrap_record(), right.unwrap_record());
        ordered::compare_pairs(left.iter().zip(right.iter()), order)
    }

    /// The statistic of arguments in the order of `array_agg`, with their multiplicities.
    pub(super) fn eval<'a>(
        &self,
        records: impl Iterator<Item = (Datum<'a>, Diff)>,
    ) -> Result<Datum<'a>, SqlError> {
        let mut sorted = vec![];
        for (record, diff) in records {
            if let (Some(value), copies @ 1..) = (self.value_in(record), count(diff)?) {
                sorted.push((record, value, copies as u64));
            }
        }
        sorted.sort_by(|(left, ..), (right, ..)| self.compare_keys(*left, *right));
        let copies = sorted.iter().map(|(.., copies)| *copies);
        let total = copies.fold(0, u64::saturating_add);
        let at = |position: u64| {
            let mut end = 0u64;
            let found = sorted.iter().find(|(.., copies)| {
                end = end.saturating_add(*copies);
                position < end
            });
            found.map_or(Datum::Null, |(_, value, _)| *value)
        };
        match self {
            _ if total == 0 => Ok(Datum::Null),
            Statistic::Percentile(percentile) => {
                percentile.between(total, percentile.positions(total).map(at))
            }
            Statistic::Nth { index, .. } => Ok(at((*index).into())),
            Statistic::Mode { backwards } => {
                if *backwards {
                    sorted.reverse();
                }
                let equal = sorted.chunk_by(|(_, left, _), (_, right, _)| left == right);
                let most = equal.min_by_key(|equal| {
                    Reverse(equal.iter().map(|(.., n)| u128::from(*n)).sum::<u128>())
                });
                Ok(most.map_or(Datum::Null, |equal| equal[0].1))
            }
        }
    }
}
