//! `band_bucket`: the key that the optimizer gives to band joins. SQL has no name for it.
//!
//! `band_bucket(value, offset, width)` is `(value + offset) / width`, cut off to an integer. The
//! value is an integer, a numeric or a time, which counts in seconds since 2000. The others are
//! finite numerics, and the width is positive.
//!
//! The bucket number never decreases with the value, and never fails. The outermost buckets hold
//! the values beyond them: infinities, and NaN, which is greater than all numbers.

use crate::scalar::func::FuncDef;
use repr::time::{USECS_PER_DAY, USECS_PER_SEC};
use repr::{Datum, Decimal, Level, Numeric};

pub(crate) static TABLE: &[FuncDef] = &[FuncDef::strict("band_bucket", |_, _, a, _| {
    let (offset, width) = (a[1].unwrap_numeric(), a[2].unwrap_numeric());
    Ok(Datum::Int64(bucket(position(a[0]), offset, width)))
})
.since(Level(2))];

/// Buckets on either side of zero.
const BUCKETS_MAX: i64 = 9_000_000_000_000_000_000;

/// The value as a numeric of either size.
fn position(value: Datum<'_>) -> Datum<'_> {
    Datum::Numeric(match value {
        Datum::Int16(n) => n.into(),
        Datum::Int32(n) => n.into(),
        Datum::Int64(n) => n.into(),
        // The infinite times are the least and the greatest integers.
        Datum::Date(date) if !date.is_finite() => infinity(date.0 < 0),
        Datum::Timestamp(t) | Datum::TimestampTz(t) if !t.is_finite() => infinity(t.0 < 0),
        Datum::Date(date) => (i64::from(date.0) * (USECS_PER_DAY / USECS_PER_SEC)).into(),
        Datum::Timestamp(t) | Datum::TimestampTz(t) => {
            Numeric::from_parts(t.0.into(), 6).expect("64 bits fit a numeric")
        }
        number => return number,
    })
}

fn infinity(is_negative: bool) -> Numeric {
    if is_negative {
        Numeric::NEG_INFINITY
    } else {
        Numeric::INFINITY
    }
}

/// The quotient in the usual case, in which all three fit 64 bits at the scale of the position.
fn small_quotient(position: Numeric, offset: Numeric, width: Numeric) -> Option<i64> {
    let scaled = |number: Numeric| {
        let digits = position.scale().checked_sub(number.scale())?;
        number
            .small_mantissa()?
            .checked_mul(10i64.checked_pow(digits.into())?)
    };
    position
        .small_mantissa()?
        .checked_add(scaled(offset)?)?
        .checked_div(scaled(width)?)
}

fn bucket(position: Datum<'_>, offset: Numeric, width: Numeric) -> i64 {
    if let Datum::Numeric(position) = position
        && let Some(number) = small_quotient(position, offset, width)
    {
        return number.clamp(-BUCKETS_MAX, BUCKETS_MAX);
    }
    let compact = position
        .compact_numeric()
        .and_then(|x| x.checked_add(offset));
    let number = compact
        .and_then(|x| x.checked_div_trunc(width))
        .unwrap_or_else(|_| {
            let position = position.to_decimal();
            let shifted = position.checked_add(&Decimal::from(offset));
            match shifted.and_then(|x| x.checked_div_trunc(&Decimal::from(width))) {
                Ok(number) => number.to_whole(),
                Err(_) => infinity(position.is_negative()),
            }
        });
    match number.to_i64() {
        Ok(number) => number.clamp(-BUCKETS_MAX, BUCKETS_MAX),
        Err(_) if number.is_negative() => -BUCKETS_MAX,
        Err(_) => BUCKETS_MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::{Date, PgTimestamp, RowArena};

    #[test]
    fn buckets_are_exact_up_to_the_outermost_ones() {
        let arena = RowArena::new();
        let number = |text: &str| Decimal::parse(text).unwrap().to_datum(&arena);
        let almost = format!("14.{}", "9".repeat(60));
        for (value, expected) in [
            (number("-Infinity"), -BUCKETS_MAX),
            (number("-1e3000"), -BUCKETS_MAX),
            (Datum::Date(Date::NEG_INFINITY), -BUCKETS_MAX),
            (Datum::Timestamp(PgTimestamp::NEG_INFINITY), -BUCKETS_MAX),
            (Datum::Int16(-5), -1),
            (Datum::Int32(-4), 0),
            (number("1e-100"), 0),
            (number(&almost), 0),
            (Datum::Timestamp(PgTimestamp(14_999_999)), 0),
            (Datum::TimestampTz(PgTimestamp(15_000_000)), 1),
            (Datum::Date(Date(1)), 8_639),
            (Datum::Int64(i64::MAX), i64::MAX / 10),
            (number("1e30"), BUCKETS_MAX),
            (number("1e3000"), BUCKETS_MAX),
            (Datum::Date(Date::INFINITY), BUCKETS_MAX),
            (Datum::TimestampTz(PgTimestamp::INFINITY), BUCKETS_MAX),
            (number("NaN"), BUCKETS_MAX),
        ] {
            let found = bucket(position(value), Numeric::from(-5i64), Numeric::from(10i64));
            assert_eq!(found, expected, "{value:?}");
        }
    }
}
