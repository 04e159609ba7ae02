//! Comparisons of the time with a value of the row.

use super::clock::{Clock, Crossing, TIMESTAMP};
use super::columns::{Columns, call, compare};
use super::{MZ_NOW, is_continuous};
use crate::transform::Zone;
use crate::transform::saturating::{Sign, add_days, add_micros};
use crate::transform::scalars::{case, or_null, parts};
use plan::{Func, ScalarExpr};
use planner::mir::expr;
use repr::{ColumnType, Datum, SqlType};

/// The comparisons that are true on one side of a value, or at it.
const BOUNDING: [&str; 5] = ["lt", "le", "eq", "ge", "gt"];
const OTHERS: [&str; 3] = ["ne", "is_distinct_from", "is_not_distinct_from"];
/// Each element of an array adds boundaries to every row.
const CONSTANT_ELEMENTS_MAX: usize = 100;
const DIFFERENCES: [&str; 3] = ["date_mi", "timestamp_mi", "timestamptz_mi"];

/// `time <op> value`, where the value does not depend on the time.
pub(super) struct Comparison {
    /// `None`: `mz_now()` itself.
    clock: Option<Clock>,
    op: Func,
    /// A timestamp in UTC if there is a clock, else an mz_timestamp.
    value: ScalarExpr,
}

impl Comparison {
    /// `None` if the expression is no such comparison.
    pub fn of(e: &ScalarExpr, zone: Zone) -> Option<Comparison> {
        let (time, op, value) = sides(e)?;
        if *time == MZ_NOW {
            return Some(Comparison {
                clock: None,
                op,
                value: value.clone(),
            });
        }
        let ScalarExpr::Call { func, args, ty, .. } = time else {
            return None;
        };
        if DIFFERENCES.contains(&func.name()) {
            return Comparison::of_difference(args, op, value, zone);
        }
        Some(Comparison {
            clock: Some(Clock::of(time, zone)?),
            op,
            value: zone.timestamp_of(value.clone(), ty),
        })
    }

    /// `now() - ts < span` is `now() < ts + span`, and `ts - now() < span` is `now() > ts - span`.
    fn of_difference(
        operands: &[ScalarExpr],
        op: Func,
        span: &ScalarExpr,
        zone: Zone,
    ) -> Option<Comparison> {
        let (time, op, value, sign) = match operands {
            [time, value] if !value.contains_mz_now() => (time, op, value, Sign::Plus),
            [value, time] if !value.contains_mz_now() => (time, op.commuted()?, value, Sign::Minus),
            _ => return None,
        };
        let ScalarExpr::Call { ty, .. } = time else {
            return None;
        };
        let value = if *ty == SqlType::Date {
            zone.timestamp_of(add_days(value.clone(), sign, span.clone()), ty)
        } else {
            let Datum::Interval(span) = span.as_literal()? else {
                return None;
            };
            // Intervals are compared with months of 30 days.
            let micros = span.justified_usecs();
            add_micros(
                zone.timestamp_of(value.clone(), ty),
                &TIMESTAMP,
                sign,
                micros,
            )?
        };
        Some(Comparison {
            clock: Some(Clock::of(time, zone)?),
            op,
            value,
        })
    }

    /// Makes the values of the row NULL where they fail.
    pub fn ignore_errors(&mut self) {
        let ty = if self.clock.is_some() {
            TIMESTAMP
        } else {
            SqlType::MzTimestamp
        };
        self.value = or_null(self.value.clone(), ty);
        self.clock.iter_mut().for_each(Clock::ignore_errors);
    }

    /// Whether a dataflow maintains the comparison as it is.
    pub fn is_bound(&self) -> bool {
        self.clock.is_none() && self.holds_in_one_period()
    }

    /// Whether the times at which it is true have no gaps, for every row.
    pub fn holds_in_one_period(&self) -> bool {
        BOUNDING.contains(&self.op.name()) && self.clock.as_ref().is_none_or(Clock::is_monotone)
    }

    /// Equivalent bounds on `mz_now()`. The comparison must hold in one period.
    pub fn bounds(&self, columns: &mut Columns) -> Vec<ScalarExpr> {
        assert!(self.holds_in_one_period(), "bounds describe one period");
        let bounds: &[(&str, Crossing)] = match self.op.name() {
            "lt" => &[("lt", Crossing::Reaches)],
            "le" => &[("lt", Crossing::Exceeds)],
            "ge" => &[("ge", Crossing::Reaches)],
            "gt" => &[("ge", Crossing::Exceeds)],
            _ => &[("ge", Crossing::Reaches), ("lt", Crossing::Exceeds)],
        };
        let bound = |&(op, crossing)| {
            let times = self.times(crossing, columns).into_iter();
            times.map(move |time| compare(op, MZ_NOW, time))
        };
        bounds.iter().flat_map(bound).collect()
    }

    /// The times at which the result may change.
    pub fn boundaries(&self, columns: &mut Columns) -> Vec<ScalarExpr> {
        let crossings: &[Crossing] = match self.op.name() {
            "lt" | "ge" => &[Crossing::Reaches],
            "le" | "gt" => &[Crossing::Exceeds],
            _ => &[Crossing::Reaches, Crossing::Exceeds],
        };
        let times = crossings.iter().flat_map(|c| self.times(*c, columns));
        times.collect()
    }

    fn times(&self, crossing: Crossing, columns: &mut Columns) -> Vec<ScalarExpr> {
        let value = self.value.clone();
        match (&self.clock, crossing) {
            (Some(clock), _) => clock.crossings(value, crossing, columns),
            (None, Crossing::Reaches) => vec![value],
            (None, Crossing::Exceeds) => {
                vec![call("mz_timestamp_step", [value], SqlType::MzTimestamp)]
            }
        }
    }
}

/// A comparison in which one side reads the time, as (that side, operator, the other side).
pub(super) fn sides(e: &ScalarExpr) -> Option<(&ScalarExpr, Func, &ScalarExpr)> {
    let ([left, right], ScalarExpr::Call { func, .. }) = (operands(e)?, e) else {
        return None;
    };
    match (left.contains_mz_now(), right.contains_mz_now()) {
        (true, false) => Some((left, *func, right)),
        (false, true) => Some((right, func.commuted()?, left)),
        (true, true) | (false, false) => None,
    }
}

/// The operands, if this is a comparison.
fn operands(e: &ScalarExpr) -> Option<&[ScalarExpr; 2]> {
    let (name, args) = parts(e)?;
    args.try_into()
        .ok()
        .filter(|_| BOUNDING.contains(&name) || OTHERS.contains(&name))
}

/// Whether the expression compares two clocks that are always equally far apart.
pub(super) fn is_constant(e: &ScalarExpr, zone: Zone) -> bool {
    let are_parallel = |a: &ScalarExpr, b: &ScalarExpr| {
        let clocks = Clock::of(a, zone).zip(Clock::of(b, zone));
        *a == MZ_NOW && *b == MZ_NOW || clocks.is_some_and(|(a, b)| a.is_parallel_to(&b))
    };
    match sides(e).and_then(|(time, ..)| parts(time)) {
        Some((name, [a, b])) if DIFFERENCES.contains(&name) => are_parallel(a, b),
        _ => operands(e).is_some_and(|[a, b]| are_parallel(a, b)),
    }
}

/// Whether one side of the comparison is a choice between times, and the other has no time.
pub(super) fn is_plain_choice(e: &ScalarExpr) -> bool {
    sides(e).is_some_and(|(time, ..)| first_choice(time) == Some(time))
}

/// For a comparison with a choice between times in it, such as `coalesce(ended, now()) > x`: a
/// condition that compares each of them. It has the same boundaries, not the same value.
pub(super) fn by_cases(e: &ScalarExpr) -> Option<ScalarExpr> {
    let choice = operands(e)?.iter().find_map(first_choice)?;
    let with = |chosen: &ScalarExpr| {
        let mut e = e.clone();
        e.visit_mut_post(&mut |part| {
            if part == choice {
                part.clone_from(chosen);
            }
        });
        e
    };
    if let ScalarExpr::If { cond, then, els } = choice {
        return Some(case((**cond).clone(), with(then), with(els)));
    }
    let (name, args) = parts(choice)?;
    let mut cases = Vec::from_iter(args.iter().map(with));
    // Unless its result is compared directly, it also matters when another argument is the extreme.
    if name != "coalesce" && !is_plain_choice(e) {
        for (i, a) in args.iter().enumerate() {
            cases.extend(
                args[..i]
                    .iter()
                    .map(|b| compare("lt", a.clone(), b.clone())),
            );
        }
    }
    cases.retain(ScalarExpr::contains_mz_now);
    Some(expr::or(cases))
}

/// For ANY, ALL and OVERLAPS: comparisons of two values whose results decide the value of the call.
pub(super) fn deciding_comparisons(
    e: &ScalarExpr,
    types: &[ColumnType],
) -> Option<Vec<ScalarExpr>> {
    let (name, args) = parts(e)?;
    if name == "overlaps" {
        // An equality has the boundaries of both `<` and `>`.
        let pairs = (0..args.len()).flat_map(|i| args[..i].iter().map(move |b| (&args[i], b)));
        return Some(
            pairs
                .map(|(a, b)| compare("eq", a.clone(), b.clone()))
                .collect(),
        );
    }
    let (("any" | "all", op), [value, array]) = (name.split_once('_')?, args) else {
        return None;
    };
    let elements = elements(array, types)?;
    (BOUNDING.contains(&op) || op == "ne").then(|| {
        elements
            .iter()
            .map(|element| compare(op, value.clone(), element.clone()))
            .collect()
    })
}

/// The elements of an array that is a constant or written out, also under a cast.
fn elements(array: &ScalarExpr, types: &[ColumnType]) -> Option<Vec<ScalarExpr>> {
    let ty = array.typ(types).ty.element()?;
    if let Some(Datum::Array(values)) = array.as_literal() {
        let literals = Vec::from_iter(
            values
                .iter()
                .map(|value| ScalarExpr::literal(value, ty.clone())),
        );
        return (literals.len() <= CONSTANT_ELEMENTS_MAX).then_some(literals);
    }
    match parts(array)? {
        ("make_array", all) if all.iter().all(|e| e.typ(types).ty.element().is_none()) => {
            Some(all.to_vec())
        }
        ("cast_elements", [input, name]) => {
            let cast = Func::by_name(name.as_literal()?.unwrap_str())?;
            let each = elements(input, types)?.into_iter();
            Some(
                each.map(|e| ScalarExpr::call(cast, vec![e], ty.clone()))
                    .collect(),
            )
        }
        _ => None,
    }
}

/// The outermost CASE, COALESCE, LEAST or GREATEST whose value changes with the time.
fn first_choice(e: &ScalarExpr) -> Option<&ScalarExpr> {
    if !is_continuous(e) {
        return None;
    }
    match (e, parts(e)) {
        (ScalarExpr::If { .. }, _) | (_, Some(("coalesce" | "least" | "greatest", _))) => Some(e),
        _ => e.children().into_iter().find_map(first_choice),
    }
}
