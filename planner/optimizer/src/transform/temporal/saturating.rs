//! Sums of dates and timestamps that are an infinity where they would be out of range.
//!
//! `current_date - day < n` is solved as `current_date < day + n`. The query does not compute that
//! sum, so it must not fail. A clock is finite, and compares with the infinity as with the sum.

use super::clock::{interval, plus, timestamp};
use super::columns::{call, compare, when};
use plan::ScalarExpr;
use repr::time::Date;
use repr::time::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MAX, TIMESTAMP_MIN};
use repr::{Datum, PgTimestamp, SqlType};

/// Whether an amount is added or subtracted.
#[derive(Clone, Copy)]
pub(super) enum Sign {
    Plus,
    Minus,
}

/// A finite date plus or minus `count` days, an int4.
pub(super) fn add_days(day: ScalarExpr, sign: Sign, count: ScalarExpr) -> ScalarExpr {
    let date = |day| ScalarExpr::literal(Datum::Date(day), SqlType::Date);
    let wide = |n| call("cast_int4_to_int8", [n], SqlType::Int64);
    let number = call("date_mi", [day, date(Date(0))], SqlType::Int32);
    let add = match sign {
        Sign::Plus => "int8pl",
        Sign::Minus => "int8mi",
    };
    let sum = call(add, [wide(number), wide(count)], SqlType::Int64);
    let is = |op, limit: Date| {
        let limit = ScalarExpr::literal(Datum::Int64(limit.0.into()), SqlType::Int64);
        compare(op, sum.clone(), limit)
    };
    let narrow = call("cast_int8_to_int4", [sum.clone()], SqlType::Int32);
    let in_range = call("date_pli", [date(Date(0)), narrow], SqlType::Date);
    when(
        is("lt", DATE_MIN),
        date(Date::NEG_INFINITY),
        when(is("gt", DATE_MAX), date(Date::INFINITY), in_range),
    )
}

/// A timestamp plus or minus microseconds. `None` if they do not fit an i64.
pub(super) fn add_micros(time: ScalarExpr, sign: Sign, micros: i128) -> Option<ScalarExpr> {
    let micros = match sign {
        Sign::Plus => micros,
        Sign::Minus => -micros,
    };
    let micros = i64::try_from(micros).ok()?;
    let (beyond, end, infinity) = if micros < 0 {
        ("lt", TIMESTAMP_MIN, PgTimestamp::NEG_INFINITY)
    } else {
        ("gt", TIMESTAMP_MAX, PgTimestamp::INFINITY)
    };
    // The range of timestamps is longer than any i64, so this is a timestamp.
    let limit = timestamp(PgTimestamp(end.0 - micros));
    Some(when(
        compare(beyond, time.clone(), limit),
        timestamp(infinity),
        plus(time, interval(0, 0, micros)),
    ))
}
