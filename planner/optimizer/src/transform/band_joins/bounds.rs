//! Derives bounds on the distance between two values from comparisons.
//!
//! ```text
//! b.x < a.x + 5                        b.x <= a.x + 5
//! abs(a.x - b.x) < 5                   a.x <= b.x + 5  and  b.x <= a.x + 5
//! b.ts >= a.ts + interval '1 month'    a.ts <= b.ts - 28 days
//! ```
//!
//! A bound may be weaker than its comparison, never stronger. Distances of times are in seconds.

use crate::transform::Zone;
use crate::transform::scalars::{as_number, parts, unwidened};
use plan::{Func, ScalarExpr};
use planner::mir::expr;
use repr::time::USECS_PER_DAY;
use repr::{Datum, Interval, Numeric, TimeZone};

/// No zone is a week ahead of UTC or behind it, so two offsets differ by less than this.
const ZONE_SHIFT_DAYS_MAX: i128 = 14;

const SECS_PER_DAY: i32 = 86_400;

/// `lesser <= greater + gap`.
#[derive(Clone)]
pub struct Bound {
    pub lesser: ScalarExpr,
    pub greater: ScalarExpr,
    pub gap: Numeric,
    /// The side to which the query adds a constant: 1 for the greater, -1 for the lesser, 0 for
    /// both or none.
    pub shifted_side: i8,
}

/// The bounds that hold for every row that passes the predicates.
pub fn bounds(predicates: &[ScalarExpr], zone: Zone) -> Vec<Bound> {
    // A subquery under a CASE has conditions of the form `CASE WHEN guard THEN c ELSE false END`.
    let mut guarded = vec![];
    for predicate in predicates {
        if let ScalarExpr::If { then, els, .. } = predicate
            && expr::is_never_true(els)
        {
            expr::conjuncts((**then).clone(), &mut guarded);
        }
    }
    let mut behind_guard = of_comparisons(&guarded, zone);
    behind_guard.retain(|b| !expr::can_error(&b.lesser) && !expr::can_error(&b.greater));
    [of_comparisons(predicates, zone), behind_guard].concat()
}

fn of_comparisons(conditions: &[ScalarExpr], zone: Zone) -> Vec<Bound> {
    let comparisons: Vec<_> = conditions.iter().filter_map(in_order).collect();
    let has_maximum = |e: &ScalarExpr| {
        let mut all = comparisons.iter();
        all.any(|(lesser, greater)| *lesser == e && constant(greater).is_some())
    };
    let mut found = vec![];
    for (lesser, greater) in &comparisons {
        match (constant(lesser), constant(greater)) {
            (None, None) => found.extend(bound(lesser, greater, Numeric::ZERO, zone)),
            (None, Some(max)) => {
                let absolute = absolute(lesser);
                if let Some((x, y, gap)) = difference(absolute.unwrap_or(lesser), max) {
                    found.extend(bound(x, y, gap, zone));
                    found.extend(absolute.and_then(|_| bound(y, x, gap, zone)));
                }
            }
            // Without a maximum the difference may be NaN, which says nothing about the order.
            (Some(min), None) if has_maximum(greater) => {
                if let Some((x, y, gap)) = difference(greater, min) {
                    found.extend(bound(y, x, -gap, zone));
                }
            }
            (Some(_), _) => {}
        }
    }
    found
}

/// The lesser and the greater side of a comparison.
fn in_order(condition: &ScalarExpr) -> Option<(&ScalarExpr, &ScalarExpr)> {
    match parts(condition)? {
        ("lt" | "le", [lesser, greater]) | ("gt" | "ge", [greater, lesser]) => {
            Some((unwidened(lesser), unwidened(greater)))
        }
        _ => None,
    }
}

/// A literal number, or a literal interval as comparisons see it: with months of 30 days.
fn constant(e: &ScalarExpr) -> Option<Numeric> {
    match e.as_literal()? {
        Datum::Interval(span) => seconds(
            30 * i128::from(span.months) + i128::from(span.days),
            span.micros,
        ),
        _ => as_number(e),
    }
}

fn seconds(days: i128, micros: i64) -> Option<Numeric> {
    let micros = days * i128::from(USECS_PER_DAY) + i128::from(micros);
    Some(Numeric::from_parts(micros, 6).ok()?.trim_scale())
}

fn absolute(e: &ScalarExpr) -> Option<&ScalarExpr> {
    match parts(e)? {
        ("int2abs" | "int4abs" | "int8abs" | "numeric_abs", [inner]) => Some(unwidened(inner)),
        _ => None,
    }
}

/// The operands of `x - y`, and the distance between them where the difference is `value`.
fn difference(e: &ScalarExpr, value: Numeric) -> Option<(&ScalarExpr, &ScalarExpr, Numeric)> {
    match parts(e)? {
        (
            "int2mi" | "int4mi" | "int8mi" | "decimal_sub" | "timestamp_mi" | "timestamptz_mi",
            [x, y],
        ) => Some((x, y, value)),
        ("date_mi", [x, y]) => Some((x, y, value.checked_mul(SECS_PER_DAY.into()).ok()?)),
        ("extract_interval", [unit, span]) if unit.as_literal() == Some(Datum::String("epoch")) => {
            difference(span, value)
        }
        _ => None,
    }
}

/// From `lesser <= greater + gap`, the bound between the two without their constants.
fn bound(lesser: &ScalarExpr, greater: &ScalarExpr, gap: Numeric, zone: Zone) -> Option<Bound> {
    let (lesser, greater) = (Term::of(lesser, zone)?, Term::of(greater, zone)?);
    let gap = gap.checked_add(greater.max).ok()?;
    Some(Bound {
        gap: gap.checked_sub(lesser.min).ok()?,
        shifted_side: i8::from(greater.is_shifted()) - i8::from(lesser.is_shifted()),
        lesser: lesser.base.clone(),
        greater: greater.base.clone(),
    })
}

/// A value from `base + min` to `base + max`.
struct Term<'a> {
    base: &'a ScalarExpr,
    min: Numeric,
    max: Numeric,
}

impl<'a> Term<'a> {
    fn of(e: &'a ScalarExpr, zone: Zone) -> Option<Term<'a>> {
        let e = unwidened(e);
        if let ScalarExpr::Call { func, args, .. } = e
            && let Some((min, max)) = shift(*func, args, zone)
        {
            let inner = Term::of(&args[0], zone)?;
            return Some(Term {
                base: inner.base,
                min: inner.min.checked_add(min).ok()?,
                max: inner.max.checked_add(max).ok()?,
            });
        }
        Some(Term {
            base: e,
            min: Numeric::ZERO,
            max: Numeric::ZERO,
        })
    }

    fn is_shifted(&self) -> bool {
        !self.min.is_zero() || !self.max.is_zero()
    }
}

/// The least and the most that a call adds to its first argument.
fn shift(func: Func, args: &[ScalarExpr], zone: Zone) -> Option<(Numeric, Numeric)> {
    let is_utc = match func.settings() {
        Some(settings) => settings.timezone == TimeZone::UTC,
        None => zone == Zone::Utc || !func.session_dependent(),
    };
    let zone_days = if is_utc { 0 } else { ZONE_SHIFT_DAYS_MAX };
    let exactly = |n: Numeric| (n, n);
    let negated = |(min, max): (Numeric, Numeric)| (-max, -min);
    let days = |n: &ScalarExpr| as_number(n)?.checked_mul(SECS_PER_DAY.into()).ok();
    let span = |e: &ScalarExpr| match e.as_literal()? {
        Datum::Interval(span) => length(span, zone_days),
        _ => None,
    };
    match (func.name(), args) {
        ("int2pl" | "int4pl" | "int8pl" | "decimal_add", [_, n]) => as_number(n).map(exactly),
        ("int2mi" | "int4mi" | "int8mi" | "decimal_sub", [_, n]) => Some(exactly(-as_number(n)?)),
        ("date_pli", [_, n]) => days(n).map(exactly),
        ("date_mii", [_, n]) => Some(exactly(-days(n)?)),
        ("date_pl_interval" | "timestamp_pl_interval" | "timestamptz_pl_interval", [_, e]) => {
            span(e)
        }
        ("date_mi_interval" | "timestamp_mi_interval" | "timestamptz_mi_interval", [_, e]) => {
            span(e).map(negated)
        }
        (
            "cast_date_to_timestamp"
            | "date_among_timestamps"
            | "cast_date_to_timestamptz"
            | "date_among_instants"
            | "cast_timestamp_to_timestamptz",
            [_],
        ) => Some((seconds(-zone_days, 0)?, seconds(zone_days, 0)?)),
        _ => None,
    }
}

/// The least and the most time that an interval adds. A month has 28 to 31 days. Months and days
/// pass in local time, whose offset may change by `zone_days` meanwhile.
fn length(span: Interval, zone_days: i128) -> Option<(Numeric, Numeric)> {
    let (months, days) = (i128::from(span.months), i128::from(span.days));
    let zone_days = if (months, days) == (0, 0) {
        0
    } else {
        zone_days
    };
    let (short, long) = (28 * months, 31 * months);
    Some((
        seconds(short.min(long) + days - zone_days, span.micros)?,
        seconds(short.max(long) + days + zone_days, span.micros)?,
    ))
}
