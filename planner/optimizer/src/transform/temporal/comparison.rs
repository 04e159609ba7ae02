//! Comparisons of the time with a value of the row.

use super::MZ_NOW;
use super::clock::{Clock, Crossing};
use super::columns::{Columns, call, compare, when};
use super::saturating::{Sign, add_days, add_micros};
use crate::transform::Zone;
use plan::{Func, ScalarExpr};
use planner::mir::expr;
use repr::{Datum, SqlType};

/// The comparisons that are true on one side of a value, or at it.
const BOUNDING: [&str; 5] = ["lt", "le", "eq", "ge", "gt"];
const OTHERS: [&str; 3] = ["ne", "is_distinct_from", "is_not_distinct_from"];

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
        if ["date_mi", "timestamp_mi", "timestamptz_mi"].contains(&func.name()) {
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
            add_micros(zone.timestamp_of(value.clone(), ty), sign, micros)?
        };
        Some(Comparison {
            clock: Some(Clock::of(time, zone)?),
            op,
            value,
        })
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
fn sides(e: &ScalarExpr) -> Option<(&ScalarExpr, Func, &ScalarExpr)> {
    let ScalarExpr::Call { func, args, .. } = e else {
        return None;
    };
    let [left, right] = args.as_slice() else {
        return None;
    };
    if !BOUNDING.contains(&func.name()) && !OTHERS.contains(&func.name()) {
        return None;
    }
    match (left.contains_mz_now(), right.contains_mz_now()) {
        (true, false) => Some((left, *func, right)),
        (false, true) => Some((right, func.commuted()?, left)),
        (true, true) | (false, false) => None,
    }
}

/// For a comparison with a choice between values, such as `coalesce(ended, now()) > x`: a condition
/// that compares each of them. It has the same boundaries, not the same value.
pub(super) fn by_cases(e: &ScalarExpr) -> Option<ScalarExpr> {
    let (time, op, value) = sides(e)?;
    let case = |time: &ScalarExpr| compare(op.name(), time.clone(), value.clone());
    match time {
        ScalarExpr::If { cond, then, els } => Some(when((**cond).clone(), case(then), case(els))),
        ScalarExpr::Call { func, args, .. }
            if ["coalesce", "least", "greatest"].contains(&func.name()) =>
        {
            let timed = args.iter().filter(|a| a.contains_mz_now());
            Some(expr::or(timed.map(case).collect()))
        }
        ScalarExpr::Call { .. }
        | ScalarExpr::Column(_)
        | ScalarExpr::Literal(..)
        | ScalarExpr::Param(..)
        | ScalarExpr::Unmaterializable(_) => None,
    }
}
