//! Group keys that truncate a time, such as `date_trunc('day', at)` and `at::date`.
//!
//! Such a function never decreases. So if a day begins at `$1`, then `at >= $1` holds for the same
//! rows as `day(at) >= day($1)`, which needs only the key. Longer periods follow from the key, too.

use super::Guard;
use super::unify::is_value;
use crate::transform::scalars::parts;
use plan::ScalarExpr;
use planner::mir::expr;
use repr::{Datum, SqlType};

/// Each unit but the week consists of whole periods of those before it.
const UNITS: [&str; 8] = [
    "second", "minute", "hour", "day", "month", "quarter", "year", "week",
];
const DAY: usize = 3;
const WEEK: usize = 7;

/// A comparison of a time with a value, as one of the `key` in `column`, with the guard of this.
pub(super) fn on_key(
    conjunct: &ScalarExpr,
    key: &ScalarExpr,
    column: usize,
) -> Option<(ScalarExpr, Guard)> {
    let ScalarExpr::Call { func, args, .. } = conjunct else {
        return None;
    };
    let is_start = match func.name() {
        "ge" | "lt" => true,
        "le" | "gt" => false,
        _ => return None,
    };
    let [operand, time] = &args[..] else {
        return None;
    };
    let period = period_of(key, operand).filter(|_| is_value(time))?;
    let mut bound = period.clone();
    expr::substitute(&mut bound, &|_| time.clone());
    let args = vec![ScalarExpr::Column(column), bound];
    let guard = Guard::Boundary {
        period,
        time: time.clone(),
        is_start,
    };
    Some((ScalarExpr::call(*func, args, SqlType::Bool), guard))
}

/// The key with column 0 in place of `operand`, if it never decreases with that. The functions of a
/// view compute in UTC.
fn period_of(key: &ScalarExpr, operand: &ScalarExpr) -> Option<ScalarExpr> {
    if key == operand {
        return Some(ScalarExpr::Column(0));
    }
    let is_monotone = match parts(key)? {
        ("timestamp_trunc" | "timestamptz_trunc", [unit, _]) => unit_of(unit).is_some(),
        ("timestamptz_at_zone", [zone, _]) => zone.as_literal() == Some(Datum::String("UTC")),
        (name, _) => matches!(
            name,
            "cast_timestamp_to_date"
                | "cast_timestamptz_to_date"
                | "cast_timestamptz_to_timestamp"
                | "cast_date_to_timestamp"
                | "cast_date_to_timestamptz"
        ),
    };
    let mut period = key.clone();
    let time = period.children_mut().pop().filter(|_| is_monotone)?;
    *time = period_of(time, operand)?;
    Some(period)
}

/// For a truncated time: the same with each shorter unit of which its periods consist.
pub(super) fn shorter_periods(e: &ScalarExpr) -> Vec<ScalarExpr> {
    let Some(("timestamp_trunc" | "timestamptz_trunc", [unit, _])) = parts(e) else {
        return vec![];
    };
    let shorter = match unit_of(unit) {
        Some(WEEK) => &UNITS[..=DAY],
        own => &UNITS[..own.unwrap_or(0)],
    };
    let with_unit = |unit: &&str| {
        let mut e = e.clone();
        *e.children_mut()[0] = ScalarExpr::literal(Datum::String(unit), SqlType::Text);
        e
    };
    shorter.iter().rev().map(with_unit).collect()
}

fn unit_of(unit: &ScalarExpr) -> Option<usize> {
    let Datum::String(unit) = unit.as_literal()? else {
        return None;
    };
    UNITS.iter().position(|of| of.eq_ignore_ascii_case(unit))
}
