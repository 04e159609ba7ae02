//! Functions of the logical time, such as `date_trunc('day', now()) - interval '1 week'`, and the
//! times at which they cross a value.
//!
//! A clock is a chain of steps from the time to a timestamp in UTC. A date counts as its midnight.
//! To find when the clock reaches a value, the steps are inverted from the last to the first:
//!
//! ```text
//! t + span >= x        from x - span on
//! trunc(t) >= x        from the first whole unit that is not before x
//! t + months >= x      from x - months on, except at the end of a month
//! ```
//!
//! Adding months is not monotone. One month before each of March 28 to 31 is February 28, so that
//! clock runs through February 28 four times. Near the end of a month, the same time of day and
//! midnight of the next three days are therefore crossings too.
//!
//! The inverse must not overflow for any value of a row. Values that the clock shows at no time
//! between 1969 and [`HORIZON`] are first replaced by infinities, which all steps keep.
//!
//! All this holds in UTC only: in other zones, days differ in length.

use super::MZ_NOW;
use super::columns::{Columns, call, compare};
use crate::transform::Zone;
use crate::transform::scalars::or_null;
use crate::transform::scalars::{case, text};
use plan::{Func, ScalarExpr};
use repr::time::{
    DateField, UNIX_TO_PG_EPOCH_USECS, USECS_PER_DAY, USECS_PER_HOUR, USECS_PER_MINUTE,
    USECS_PER_SEC,
};
use repr::{Datum, FormatCtx, Interval, PgTimestamp, SqlType, Timestamp};

/// The start of the year 10000. The logical time is assumed never to reach it.
pub(super) const HORIZON: Timestamp = 253_402_300_800_000_000;

/// Steps of one clock that add months. Each multiplies the number of crossings by seven.
const MONTH_STEPS_MAX: usize = 2;

pub(super) const TIMESTAMP: SqlType = SqlType::Timestamp(None);

/// The units of `date_trunc`, with their months, days and microseconds.
const UNITS: [(DateField, i32, i32, i64); 9] = [
    (DateField::Milliseconds, 0, 0, 1000),
    (DateField::Second, 0, 0, USECS_PER_SEC),
    (DateField::Minute, 0, 0, USECS_PER_MINUTE),
    (DateField::Hour, 0, 0, USECS_PER_HOUR),
    (DateField::Day, 0, 1, 0),
    (DateField::Week, 0, 7, 0),
    (DateField::Month, 1, 0, 0),
    (DateField::Quarter, 3, 0, 0),
    (DateField::Year, 12, 0, 0),
];

impl Zone {
    /// Whether the function computes in UTC, or does not depend on the zone.
    pub(crate) fn is_utc_for(self, func: Func) -> bool {
        match func.settings() {
            Some(settings) => *settings == FormatCtx::default(),
            None => self == Zone::Utc || !func.session_dependent(),
        }
    }

    /// A date, timestamp or timestamptz as a timestamp in UTC, for comparisons. It adds no errors.
    pub(super) fn timestamp_of(self, value: ScalarExpr, ty: &SqlType) -> ScalarExpr {
        if let ScalarExpr::Call { func, args, .. } = &value
            && self.is_utc_for(*func)
        {
            match func.name() {
                "cast_timestamp_to_timestamptz" => return args[0].clone(),
                "date_among_instants" => return self.timestamp_of(args[0].clone(), &SqlType::Date),
                _ => {}
            }
        }
        if *ty == SqlType::Date {
            call("date_among_timestamps", [value], TIMESTAMP)
        } else if matches!(ty, SqlType::TimestampTz(_)) {
            let cast = Func::get("cast_timestamptz_to_timestamp").bound_to(&FormatCtx::default());
            ScalarExpr::call(cast, vec![value], TIMESTAMP)
        } else {
            value
        }
    }
}

/// When `clock >= value` changes, or when `clock > value` does.
#[derive(Clone, Copy)]
pub(super) enum Crossing {
    Reaches,
    Exceeds,
}

/// A function of the logical time.
pub(super) struct Clock {
    steps: Vec<Step>,
}

/// A function of a timestamp. The operands do not depend on the time.
#[derive(PartialEq)]
enum Step {
    /// Adds an interval without months.
    Shift(ScalarExpr),
    /// Adds an interval of whole months.
    Months(ScalarExpr),
    /// `date_trunc`, with the name of the unit and its length.
    Truncate { unit: ScalarExpr, span: ScalarExpr },
    /// `date_bin`.
    Bin {
        stride: ScalarExpr,
        origin: ScalarExpr,
    },
}

impl Clock {
    /// `None` if the expression is not made of steps that can be inverted.
    pub fn of(e: &ScalarExpr, zone: Zone) -> Option<Clock> {
        let ScalarExpr::Call { func, args, .. } = e else {
            return None;
        };
        let timed = args.iter().filter(|a| a.contains_mz_now());
        if timed.count() != 1 || !zone.is_utc_for(*func) {
            return None;
        }
        let inner = |e| Clock::of(e, zone);
        match (func.name(), args.as_slice()) {
            ("cast_mz_timestamp_to_timestamp" | "cast_mz_timestamp_to_timestamptz", [time]) => {
                (*time == MZ_NOW).then_some(Clock { steps: vec![] })
            }
            (
                "cast_timestamptz_to_timestamp"
                | "cast_timestamp_to_timestamptz"
                | "cast_date_to_timestamp"
                | "cast_date_to_timestamptz"
                | "date_among_timestamps"
                | "date_among_instants",
                [time],
            ) => inner(time),
            ("timestamptz_at_zone" | "timestamp_at_zone", [name, time]) => {
                inner(time).filter(|_| as_text(name).is_some_and(|n| n.eq_ignore_ascii_case("utc")))
            }
            ("cast_timestamptz_to_date" | "cast_timestamp_to_date", [time]) => {
                inner(time)?.truncated("day")
            }
            ("timestamptz_trunc" | "timestamp_trunc", [unit, time]) => {
                inner(time)?.truncated(as_text(unit)?)
            }
            ("timestamptz_bin" | "timestamp_bin", [stride, time, origin]) => {
                inner(time)?.binned(stride, origin)
            }
            (
                "timestamptz_pl_interval" | "timestamp_pl_interval" | "date_pl_interval",
                [time, span],
            ) => inner(time)?.plus(span, |span| span),
            (
                "timestamptz_mi_interval" | "timestamp_mi_interval" | "date_mi_interval",
                [time, span],
            ) => inner(time)?.plus(span, negated),
            ("date_pli", [time, n]) => Some(inner(time)?.shifted(days(n.clone()))),
            ("date_mii", [time, n]) => Some(inner(time)?.shifted(negated(days(n.clone())))),
            ("datetime_timestamp", [time, of_day]) => {
                let span = call("cast_time_to_interval", [of_day.clone()], SqlType::Interval);
                Some(inner(time)?.shifted(span))
            }
            _ => None,
        }
    }

    /// Makes the amounts that are added NULL where they fail.
    pub fn ignore_errors(&mut self) {
        for step in &mut self.steps {
            if let Step::Shift(span) | Step::Months(span) = step
                && !span.support().is_empty()
            {
                *span = or_null(span.clone(), SqlType::Interval);
            }
        }
    }

    /// The clock plus an interval without months.
    fn shifted(self, span: ScalarExpr) -> Clock {
        self.then(Step::Shift(span))
    }

    /// Whether the two clocks differ only by intervals of a fixed length that are added last.
    pub fn is_parallel_to(&self, other: &Clock) -> bool {
        let [a, b] = [self, other].map(|clock| {
            clock
                .steps
                .iter()
                .rev()
                .skip_while(|step| matches!(step, Step::Shift(_)))
        });
        a.eq(b)
    }

    /// Whether the clock never goes back.
    pub fn is_monotone(&self) -> bool {
        self.month_steps() == 0
    }

    /// The times, as mz_timestamp, at which the clock may cross a timestamp in either direction.
    /// For a monotone clock it is one, exactly: 0 if that was before 1970, the greatest
    /// mz_timestamp for never, and NULL if the value or an operand is NULL.
    pub fn crossings(
        &self,
        value: ScalarExpr,
        crossing: Crossing,
        columns: &mut Columns,
    ) -> Vec<ScalarExpr> {
        let value = self.clamped(ScalarExpr::Column(columns.add(value, TIMESTAMP)));
        let mut times = vec![match crossing {
            Crossing::Reaches => value,
            Crossing::Exceeds => plus(value, interval(0, 0, 1)),
        }];
        for step in self.steps.iter().rev() {
            let inverted = times.into_iter().flat_map(|t| step.invert(t, columns));
            times = inverted.collect();
        }
        let logical = |time| {
            let time = ScalarExpr::Column(columns.add(time, TIMESTAMP));
            let is_early = compare("lt", time.clone(), since_1970(0));
            let cast = call(
                "cast_timestamp_to_mz_timestamp",
                [time],
                SqlType::MzTimestamp,
            );
            case(is_early, mz_timestamp(0), cast)
        };
        times.into_iter().map(logical).collect()
    }

    /// The value, or an infinity if the clock is always after or always before it.
    fn clamped(&self, value: ScalarExpr) -> ScalarExpr {
        // A clock goes back by days at most, so a year is margin enough.
        let [first, last] = [-365 * USECS_PER_DAY, HORIZON as i64].map(|micros| {
            let time = since_1970(micros);
            self.steps.iter().fold(time, |time, step| step.apply(time))
        });
        let is = |op, limit| compare(op, value.clone(), limit);
        let [early, late] = [PgTimestamp::NEG_INFINITY, PgTimestamp::INFINITY].map(timestamp);
        case(
            is("le", last.clone()),
            case(is("lt", first), early, value.clone()),
            case(is("gt", last), late, ScalarExpr::null(TIMESTAMP)),
        )
    }

    fn then(mut self, step: Step) -> Clock {
        self.steps.push(step);
        self
    }

    fn month_steps(&self) -> usize {
        let steps = self.steps.iter();
        steps.filter(|s| matches!(s, Step::Months(_))).count()
    }

    /// The clock plus `sign(span)`: first its months, then the rest.
    fn plus(self, span: &ScalarExpr, sign: fn(ScalarExpr) -> ScalarExpr) -> Option<Clock> {
        if matches!(span.as_literal(), Some(Datum::Interval(span)) if span.months == 0) {
            return Some(self.shifted(sign(span.clone())));
        }
        let args = [text("month"), span.clone()];
        let months = call("interval_trunc", args, SqlType::Interval);
        let args = [span.clone(), months.clone()];
        let rest = call("interval_mi", args, SqlType::Interval);
        (self.month_steps() < MONTH_STEPS_MAX)
            .then(|| self.then(Step::Months(sign(months))).shifted(sign(rest)))
    }

    fn truncated(self, unit: &str) -> Option<Clock> {
        let field = DateField::parse(unit)?;
        let (_, months, days, micros) = UNITS.into_iter().find(|known| known.0 == field)?;
        Some(self.then(Step::Truncate {
            unit: text(unit),
            span: interval(months, days, micros),
        }))
    }

    fn binned(self, stride: &ScalarExpr, origin: &ScalarExpr) -> Option<Clock> {
        let (Datum::Timestamp(origin) | Datum::TimestampTz(origin)) = origin.as_literal()? else {
            return None;
        };
        Some(self.then(Step::Bin {
            stride: stride.clone(),
            origin: timestamp(origin),
        }))
    }
}

impl Step {
    fn apply(&self, time: ScalarExpr) -> ScalarExpr {
        match self {
            Step::Shift(span) | Step::Months(span) => plus(time, span.clone()),
            Step::Truncate { unit, .. } => call("timestamp_trunc", [unit.clone(), time], TIMESTAMP),
            Step::Bin { stride, origin } => {
                let args = [stride.clone(), time, origin.clone()];
                call("timestamp_bin", args, TIMESTAMP)
            }
        }
    }

    /// The timestamps at which `step(t) >= value` may change.
    fn invert(&self, value: ScalarExpr, columns: &mut Columns) -> Vec<ScalarExpr> {
        match self {
            Step::Shift(span) => vec![minus(value, span.clone())],
            Step::Truncate { span, .. } | Step::Bin { stride: span, .. } => {
                let before = self.apply(minus(value, interval(0, 0, 1)));
                vec![plus(before, span.clone())]
            }
            Step::Months(span) => {
                let first = ScalarExpr::Column(columns.add(minus(value, span.clone()), TIMESTAMP));
                let trunc = |unit, time| call("timestamp_trunc", [text(unit), time], TIMESTAMP);
                // From the 28th on, the day four days later is in the next month.
                let month = trunc("month", plus(first.clone(), interval(0, 4, 0)));
                let is_late = compare("gt", month, first.clone());
                let late = case(is_late, first.clone(), ScalarExpr::null(TIMESTAMP));
                let late = ScalarExpr::Column(columns.add(late, TIMESTAMP));
                let again = (1..=3).map(|days| plus(late.clone(), interval(0, days, 0)));
                let again = again.flat_map(|time| [trunc("day", time.clone()), time]);
                std::iter::once(first).chain(again).collect()
            }
        }
    }
}

pub(super) fn mz_timestamp(time: Timestamp) -> ScalarExpr {
    ScalarExpr::literal(Datum::MzTimestamp(time), SqlType::MzTimestamp)
}

pub(super) fn interval(months: i32, days: i32, micros: i64) -> ScalarExpr {
    let span = Interval::new(months, days, micros);
    ScalarExpr::literal(Datum::Interval(span), SqlType::Interval)
}

/// An interval of `count` days, an int4.
fn days(count: ScalarExpr) -> ScalarExpr {
    let count = call("cast_int4_to_float8", [count], SqlType::Float64);
    let args = [interval(0, 1, 0), count];
    call("interval_mul", args, SqlType::Interval)
}

fn negated(span: ScalarExpr) -> ScalarExpr {
    call("interval_um", [span], SqlType::Interval)
}

pub(super) fn plus(time: ScalarExpr, span: ScalarExpr) -> ScalarExpr {
    call("timestamp_pl_interval", [time, span], TIMESTAMP)
}

fn minus(time: ScalarExpr, span: ScalarExpr) -> ScalarExpr {
    call("timestamp_mi_interval", [time, span], TIMESTAMP)
}

pub(super) fn timestamp(time: PgTimestamp) -> ScalarExpr {
    ScalarExpr::literal(Datum::Timestamp(time), TIMESTAMP)
}

pub(super) fn since_1970(micros: i64) -> ScalarExpr {
    timestamp(PgTimestamp(micros - UNIX_TO_PG_EPOCH_USECS))
}

pub(super) fn as_text(e: &ScalarExpr) -> Option<&str> {
    let Datum::String(text) = e.as_literal()? else {
        return None;
    };
    Some(text)
}
