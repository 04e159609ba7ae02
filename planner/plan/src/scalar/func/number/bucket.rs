//! `width_bucket`: which of several ranges a value falls into.

use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, Numeric, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    // width_bucket(operand, low, high, count)
    FuncDef::fallible("width_bucket_float8", |_, _, a, _| {
        let [operand, low, high] = [0, 1, 2].map(|i| a[i].unwrap_float64());
        let count = count(a[3])?;
        if operand.is_nan() || low.is_nan() || high.is_nan() {
            return Err(invalid(
                "operand, lower bound, and upper bound cannot be NaN",
            ));
        }
        if low.is_infinite() || high.is_infinite() {
            return Err(invalid("lower and upper bounds must be finite"));
        }
        bucket(operand, low, high, count, || {
            // Halves, where the width itself is too large.
            let (part, whole) = if (high - low).is_infinite() {
                (operand / 2.0 - low / 2.0, high / 2.0 - low / 2.0)
            } else {
                (operand - low, high - low)
            };
            // A quotient that is rounded to 1 would be beyond the last bucket.
            Ok(((f64::from(count) * (part / whole)) as i32).min(count - 1))
        })
    }),
    FuncDef::fallible("width_bucket_decimal", |_, _, a, _| {
        let [operand, low, high] = [0, 1, 2].map(|i| a[i].to_decimal());
        let count = count(a[3])?;
        if operand.is_nan() || low.is_nan() || high.is_nan() {
            return Err(invalid(
                "operand, lower bound, and upper bound cannot be NaN",
            ));
        }
        if low.is_infinite() || high.is_infinite() {
            return Err(invalid("lower and upper bounds must be finite"));
        }
        bucket(&operand, &low, &high, count, || {
            let part = operand
                .checked_sub(&low)?
                .checked_mul(&i64::from(count).into())?;
            let whole = part.checked_div_trunc(&high.checked_sub(&low)?)?;
            Ok(whole.to_whole().to_i32()?.min(count - 1))
        })
    })
    .corrects("width_bucket_numeric", Level(1)),
    // The same with at most 38 digits on the way.
    FuncDef::fallible("width_bucket_numeric", |_, _, a, _| {
        let [operand, low, high] = [
            a[0].compact_numeric()?,
            a[1].compact_numeric()?,
            a[2].compact_numeric()?,
        ];
        let count = count(a[3])?;
        if operand.is_nan() || low.is_nan() || high.is_nan() {
            return Err(invalid(
                "operand, lower bound, and upper bound cannot be NaN",
            ));
        }
        if low.is_infinite() || high.is_infinite() {
            return Err(invalid("lower and upper bounds must be finite"));
        }
        bucket(operand, low, high, count, || {
            let part = operand
                .checked_sub(low)?
                .checked_mul(Numeric::from(count))?;
            let whole = part.checked_div_trunc(high.checked_sub(low)?)?;
            Ok(i32::try_from(whole.mantissa())
                .unwrap_or(count)
                .min(count - 1))
        })
    }),
    // width_bucket(operand, thresholds), which ascend: how many are at most the operand.
    FuncDef::fallible("width_bucket_array", |_, _, a, _| {
        let thresholds = a[1].unwrap_array();
        if thresholds.ndims() > 1 {
            return Err(SqlError::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                "thresholds must be one-dimensional array",
            ));
        }
        let thresholds: Vec<Datum<'_>> = thresholds.iter().collect();
        if thresholds.iter().any(|d| d.is_null()) {
            return Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "thresholds array must not contain NULLs",
            ));
        }
        Ok(Datum::Int32(
            thresholds.partition_point(|d| *d <= a[0]) as i32
        ))
    }),
];

fn invalid(message: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION,
        message,
    )
}

fn count(datum: Datum<'_>) -> Result<i32, SqlError> {
    match datum.unwrap_int32() {
        count @ 1.. => Ok(count),
        _ => Err(invalid("count must be greater than zero")),
    }
}

/// 0 below the first bucket, `count + 1` beyond the last, else one more than `index` says. Bounds
/// may descend.
fn bucket<'a, N: PartialOrd>(
    operand: N,
    low: N,
    high: N,
    count: i32,
    index: impl Fn() -> Result<i32, SqlError>,
) -> EvalResult<'a> {
    if low == high {
        return Err(invalid("lower bound cannot equal upper bound"));
    }
    let (before, beyond) = if low < high {
        (operand < low, operand >= high)
    } else {
        (operand > low, operand <= high)
    };
    let number = match (before, beyond) {
        (true, _) => 0,
        (false, true) => count
            .checked_add(1)
            .ok_or_else(|| SqlError::out_of_range("integer"))?,
        (false, false) => index()? + 1,
    };
    Ok(Datum::Int32(number))
}
