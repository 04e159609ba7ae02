//! The values of `min` and `max` of one argument in one group.
//!
//! Integers, dates and timestamps are ordered as numbers of 64 bits, and equal ones have equal
//! bytes. They are kept as such numbers, which a search need not decode (see `integers`).

use super::integers::Integers;
use super::values::{Values, datum};
use crate::data::types::WideDiff;
use repr::{Date, Datum, PgTimestamp, RowRef};

/// The inverse of [`as_integer`] for one type.
type ToDatum = fn(i64) -> Datum<'static>;

/// All values have one type, so the first decides how they are kept.
#[derive(Default)]
pub enum Extremes {
    #[default]
    Unused,
    Integers(Integers, ToDatum),
    Packed(Values),
}

#[inline]
fn as_integer(value: Datum<'_>) -> Option<(i64, ToDatum)> {
    match value {
        Datum::Int16(n) => Some((n.into(), |n| Datum::Int16(n as i16))),
        Datum::Int32(n) => Some((n.into(), |n| Datum::Int32(n as i32))),
        Datum::Int64(n) => Some((n, Datum::Int64)),
        Datum::Date(Date(n)) => Some((n.into(), |n| Datum::Date(Date(n as i32)))),
        Datum::Timestamp(PgTimestamp(n)) => Some((n, |n| Datum::Timestamp(PgTimestamp(n)))),
        Datum::TimestampTz(PgTimestamp(n)) => Some((n, |n| Datum::TimestampTz(PgTimestamp(n)))),
        _ => None,
    }
}

impl Extremes {
    /// Changes the multiplicity of a value that is not NULL.
    pub fn change(&mut self, value: RowRef<'_>, diff: WideDiff) {
        match self {
            Extremes::Unused => {
                *self = match as_integer(datum(value)) {
                    Some((_, to_datum)) => Extremes::Integers(Integers::default(), to_datum),
                    None => Extremes::Packed(Values::default()),
                };
                self.change(value, diff);
            }
            Extremes::Integers(integers, _) => {
                let (value, _) = as_integer(datum(value)).expect("of the first value's type");
                integers.change(value, diff);
            }
            Extremes::Packed(values) => {
                values.change(value, diff);
            }
        }
    }

    /// Of the values with a positive multiplicity.
    pub fn least(&self) -> Option<Datum<'_>> {
        match self {
            Extremes::Unused => None,
            Extremes::Integers(integers, to_datum) => Some(to_datum(integers.present().next()?)),
            Extremes::Packed(values) => values.least(),
        }
    }

    pub fn greatest(&self) -> Option<Datum<'_>> {
        match self {
            Extremes::Unused => None,
            Extremes::Integers(integers, to_datum) => {
                Some(to_datum(integers.present().next_back()?))
            }
            Extremes::Packed(values) => values.greatest(),
        }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Extremes::Unused => true,
            Extremes::Integers(integers, _) => integers.is_empty(),
            Extremes::Packed(values) => values.is_empty(),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            Extremes::Unused => 0,
            Extremes::Integers(integers, _) => integers.heap_bytes(),
            Extremes::Packed(values) => values.heap_bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Row;

    #[test]
    fn extremes_have_the_type_and_order_of_the_values() {
        let types: [ToDatum; 7] = [
            |n| Datum::Int16((n >> 48) as i16),
            |n| Datum::Int32((n >> 32) as i32),
            Datum::Int64,
            |n| Datum::Date(Date((n >> 32) as i32)),
            |n| Datum::Timestamp(PgTimestamp(n)),
            |n| Datum::TimestampTz(PgTimestamp(n)),
            |n| Datum::Float64(n as f64),
        ];
        for to_datum in types {
            let values = [i64::MAX, -1, i64::MIN, 1 << 50, 0].map(to_datum);
            let mut extremes = Extremes::default();
            for value in values {
                extremes.change(Row::pack_slice(&[value]).as_ref(), WideDiff::ONE);
            }
            for (at, value) in values.into_iter().enumerate() {
                assert_eq!(extremes.least(), values[at..].iter().copied().min());
                assert_eq!(extremes.greatest(), values[at..].iter().copied().max());
                extremes.change(Row::pack_slice(&[value]).as_ref(), -WideDiff::ONE);
            }
            assert!(extremes.is_empty() && extremes.least().is_none());
        }
    }
}
