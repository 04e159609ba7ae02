//! Sums of dates and timestamps that are an infinity where they would be out of range.
//!
//! `current_date - day < n` is solved as `current_date < day + n`. The query does not compute that
//! sum, so it must not fail. A clock is finite, and compares with the infinity as with the sum.

use crate::transform::scalars::{call, case, parts};
use plan::ScalarExpr;
use repr::time::Date;
use repr::time::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MAX, TIMESTAMP_MIN};
use repr::{Datum, Interval, PgTimestamp, SqlType};

/// Whether an amount is added or subtracted.
#[derive(Clone, Copy)]
pub enum Sign {
    Plus,
    Minus,
}

/// A finite date plus or minus `count` days, an int4.
pub fn add_days(day: ScalarExpr, sign: Sign, count: ScalarExpr) -> ScalarExpr {
    let date = |day| ScalarExpr::literal(Datum::Date(day), SqlType::Date);
    let wide = |n| call("cast_int4_to_int8", vec![n], SqlType::Int64);
    let number = call("date_mi", vec![day, date(Date(0))], SqlType::Int32);
    let add = match sign {
        Sign::Plus => "int8pl",
        Sign::Minus => "int8mi",
    };
    let sum = call(add, vec![wide(number), wide(count)], SqlType::Int64);
    let is = |op, limit: Date| {
        let limit = ScalarExpr::literal(Datum::Int64(limit.0.into()), SqlType::Int64);
        call(op, vec![sum.clone(), limit], SqlType::Bool)
    };
    let narrow = call("cast_int8_to_int4", vec![sum.clone()], SqlType::Int32);
    let in_range = call("date_pli", vec![date(Date(0)), narrow], SqlType::Date);
    case(
        is("lt", DATE_MIN),
        date(Date::NEG_INFINITY),
        case(is("gt", DATE_MAX), date(Date::INFINITY), in_range),
    )
}

/// A timestamp or timestamptz plus or minus microseconds. `None` if they do not fit an i64.
pub fn add_micros(time: ScalarExpr, ty: &SqlType, sign: Sign, micros: i128) -> Option<ScalarExpr> {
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
    let (add, datum): (_, fn(PgTimestamp) -> Datum<'static>) = match ty {
        SqlType::TimestampTz(_) => ("timestamptz_pl_interval", Datum::TimestampTz),
        _ => ("timestamp_pl_interval", Datum::Timestamp),
    };
    let timestamp = |time| ScalarExpr::literal(datum(time), ty.without_typmod());
    let span = ScalarExpr::literal(
        Datum::Interval(Interval::new(0, 0, micros)),
        SqlType::Interval,
    );
    // The range of timestamps is longer than any i64, so this is a timestamp.
    let limit = timestamp(PgTimestamp(end.0 - micros));
    Some(case(
        call(beyond, vec![time.clone(), limit], SqlType::Bool),
        timestamp(infinity),
        call(add, vec![time, span], ty.without_typmod()),
    ))
}

/// The timestamp to which the expression adds, if it is a result of [`add_micros`].
pub fn added_to(e: &ScalarExpr) -> Option<&ScalarExpr> {
    let ScalarExpr::If { els, .. } = e else {
        return None;
    };
    let (ScalarExpr::Call { ty, .. }, (_, [time, span])) = (&**els, parts(els)?) else {
        return None;
    };
    let Datum::Interval(span) = span.as_literal()? else {
        return None;
    };
    (add_micros(time.clone(), ty, Sign::Plus, span.micros.into())? == *e).then_some(time)
}
