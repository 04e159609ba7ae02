//! Turns comparisons of `extract(epoch from <time>)` into comparisons of timestamps.
//!
//! The side with the time is a chain of steps from a timestamp to a number, each of which rises or
//! falls with its input. So the comparison changes where the timestamp passes one threshold, which is
//! found by inverting the steps from the last to the first:
//!
//! ```text
//! floor(extract(epoch from now())) - 60 > x
//! floor(extract(epoch from now()))      > x + 60
//!       extract(epoch from now())      >= floor(x + 60) + 1
//!                          now()       >= '1970-01-01' + (floor(x + 60) + 1) seconds
//! ```
//!
//! Numerics make that exact. Floats are left alone, and so are factors other than powers of ten,
//! because a threshold would be rounded. If an operand is an infinity or NaN, the comparison has the
//! same result at all times.

use super::clock::{TIMESTAMP, as_text, interval, mz_timestamp, plus, since_1970, timestamp};
use super::columns::{call, compare};
use super::comparison::sides;
use super::replace_time;
use crate::transform::Zone;
use crate::transform::scalars::{
    as_number, case, cast_to_numeric, numeric, numeric_call, parts, text, unwidened,
};
use plan::ScalarExpr;
use planner::mir::expr;
use repr::time::calendar::{TIMESTAMP_MAX, TIMESTAMP_MIN};
use repr::time::{DateField, UNIX_TO_PG_EPOCH_USECS, USECS_PER_DAY, USECS_PER_SEC};
use repr::{Numeric, PgTimestamp, SqlType};

/// Steps of one chain that round. Each may double the size of the threshold.
const ROUNDINGS_MAX: usize = 3;
/// The exponent of the largest factor: nanoseconds.
const FACTOR_DIGITS_MAX: u16 = 9;

/// Rewrites all such comparisons in the expression.
pub(super) fn compare_timestamps(e: &mut ScalarExpr, zone: Zone) {
    e.visit_mut_post(&mut |part| {
        if let Some(solved) = solved(part, zone) {
            *part = solved;
        }
    });
}

/// The advice for seconds since 1970 that have not been rewritten, if the expression is such.
pub(super) fn hint(e: &ScalarExpr) -> Option<&'static str> {
    let (name, [field, _]) = parts(e)? else {
        return None;
    };
    let takes_field = name.starts_with("extract_") || name.contains("_part");
    (takes_field && DateField::parse(as_text(field)?)? == DateField::Epoch).then_some(
        "Compare extract(epoch) with an integer or a numeric, not with a float. Multiply it only by a \
         power of ten, and round a quotient or compare it with a constant.",
    )
}

fn solved(comparison: &ScalarExpr, zone: Zone) -> Option<ScalarExpr> {
    let (number, op, value) = sides(comparison)?;
    let chain = EpochNumber::of(number, zone)?;
    let is_above = |is_strict| chain.is_above(number, value, is_strict, true);
    let is_not_above = |is_strict| chain.is_above(number, value, is_strict, false);
    Some(match op.name() {
        "ge" => is_above(false)?,
        "gt" => is_above(true)?,
        "lt" => is_not_above(false)?,
        "le" => is_not_above(true)?,
        "eq" => expr::and(vec![is_above(false)?, is_not_above(true)?]),
        "ne" => expr::or(vec![is_not_above(false)?, is_above(true)?]),
        _ => return None,
    })
}

/// A number that is computed from the time.
struct EpochNumber {
    /// A timestamp in UTC. The first step gets its seconds since 1970.
    time: ScalarExpr,
    steps: Vec<Step>,
}

/// A function of a number. The operands are numerics that do not depend on the time.
enum Step {
    Add(ScalarExpr),
    Negate,
    /// Multiplies by ten to this power.
    Scale(u16),
    /// Divides by a positive integer.
    Divide(Numeric),
    Round(Rounding),
}

#[derive(Clone, Copy)]
enum Rounding {
    Down,
    Up,
    /// Halves go away from zero.
    Nearest,
    TowardsZero,
}

/// The value from which on, or above which, a number satisfies a condition.
struct Threshold {
    value: ScalarExpr,
    is_strict: bool,
    /// Whether the value has so few digits that a rounded quotient compares with it as the exact one does.
    is_short: bool,
}

impl EpochNumber {
    /// `None` if the expression is not made of steps that can be inverted.
    fn of(e: &ScalarExpr, zone: Zone) -> Option<EpochNumber> {
        let ScalarExpr::Call { func, args, ty, .. } = unwidened(e) else {
            return None;
        };
        if args.iter().filter(|a| a.contains_mz_now()).count() != 1 {
            return None;
        }
        let inner = |e| EpochNumber::of(e, zone);
        let operand = |e: &ScalarExpr| cast_to_numeric(e.clone(), ty);
        let is_timed = ScalarExpr::contains_mz_now;
        Some(match (func.name(), args.as_slice()) {
            (name, [field, time]) if name.starts_with("extract_") => {
                let is_epoch = DateField::parse(as_text(field)?)? == DateField::Epoch;
                // The result repeats the argument, so nested comparisons would multiply.
                (is_epoch && !compares_time(time))
                    .then(|| EpochNumber::seconds_of(time, zone))??
            }
            ("decimal_add" | "int4pl" | "int8pl", [x, n] | [n, x]) if is_timed(x) => {
                inner(x)?.then(Step::Add(operand(n)?))
            }
            ("decimal_sub" | "int4mi" | "int8mi", [x, n]) if is_timed(x) => {
                inner(x)?.then(Step::Add(negated(operand(n)?)))
            }
            ("decimal_sub" | "int4mi" | "int8mi", [n, x]) => {
                inner(x)?.then(Step::Negate).then(Step::Add(operand(n)?))
            }
            ("numeric_uminus" | "int4um" | "int8um", [x]) => inner(x)?.then(Step::Negate),
            ("decimal_mul" | "int4mul" | "int8mul", [x, n] | [n, x]) if is_timed(x) => {
                let factor = as_number(n)?;
                let is_factor =
                    |digits: &u16| factor == Numeric::from(10_i64.pow((*digits).into()));
                inner(x)?.then(Step::Scale((0..=FACTOR_DIGITS_MAX).find(is_factor)?))
            }
            ("decimal_div", [x, n]) => inner(x)?.then(Step::Divide(divisor(n)?)),
            ("int4div" | "int8div", [x, n]) => {
                let quotient = inner(x)?.then(Step::Divide(divisor(n)?));
                quotient.rounded(Rounding::TowardsZero)?
            }
            ("decimal_floor", [x]) => inner(x)?.rounded(Rounding::Down)?,
            ("decimal_ceil", [x]) => inner(x)?.rounded(Rounding::Up)?,
            ("decimal_trunc", [x]) => inner(x)?.rounded(Rounding::TowardsZero)?,
            ("decimal_round" | "cast_numeric_to_int4" | "cast_numeric_to_int8", [x]) => {
                inner(x)?.rounded(Rounding::Nearest)?
            }
            _ => return None,
        })
    }

    /// The seconds of a date, a timestamp, or the difference of two timestamps.
    fn seconds_of(e: &ScalarExpr, zone: Zone) -> Option<EpochNumber> {
        let ty = type_of_timed(e)?;
        if matches!(
            ty,
            SqlType::Date | SqlType::Timestamp(_) | SqlType::TimestampTz(_)
        ) {
            return Some(EpochNumber {
                time: zone.timestamp_of(e.clone(), ty),
                steps: vec![],
            });
        }
        let (time, value, is_subtracted) = match parts(e)? {
            ("timestamp_mi" | "timestamptz_mi", [a, b]) if !b.contains_mz_now() => (a, b, false),
            ("timestamp_mi" | "timestamptz_mi", [a, b]) if !a.contains_mz_now() => (b, a, true),
            _ => return None,
        };
        let value = zone.timestamp_of(value.clone(), type_of_timed(time)?);
        let seconds = numeric_call("extract_timestamp", vec![text("epoch"), value]);
        let since = EpochNumber::seconds_of(time, zone)?.then(Step::Add(negated(seconds)));
        Some(if is_subtracted {
            since.then(Step::Negate)
        } else {
            since
        })
    }

    fn then(mut self, step: Step) -> EpochNumber {
        self.steps.push(step);
        self
    }

    fn rounded(self, rounding: Rounding) -> Option<EpochNumber> {
        let rounds = |step: &&Step| matches!(step, Step::Round(_));
        (self.steps.iter().filter(rounds).count() < ROUNDINGS_MAX)
            .then(|| self.then(Step::Round(rounding)))
    }

    /// Whether `number >= value`, or `number > value`, is `wanted`. `number` is the chain's expression.
    fn is_above(
        &self,
        number: &ScalarExpr,
        value: &ScalarExpr,
        is_strict: bool,
        wanted: bool,
    ) -> Option<ScalarExpr> {
        let ty = type_of_timed(number)?;
        let limit = cast_to_numeric(value.clone(), ty)?;
        let mut threshold = Threshold {
            is_short: !matches!(ty, SqlType::Numeric(_)) || is_short(value),
            value: limit.clone(),
            is_strict,
        };
        let (mut operands, mut rises) = (vec![limit], true);
        for step in self.steps.iter().rev() {
            threshold = step.invert(threshold)?;
            match step {
                Step::Add(operand) => operands.push(operand.clone()),
                Step::Negate => rises = !rises,
                Step::Scale(_) | Step::Divide(_) | Step::Round(_) => {}
            }
        }
        threshold.value = arithmetic("mul", threshold.value, USECS_PER_SEC.into());
        let first = timestamp_at(threshold.least_integer());

        let op = if is_strict { "gt" } else { "ge" };
        let mut constant = compare(op, number.clone(), value.clone());
        replace_time(&mut constant, &mz_timestamp(0));
        let [always, never] = [rises, !rises].map(|result| {
            let test = if result { "is_true" } else { "is_false" };
            call(test, [constant.clone()], SqlType::Bool)
        });
        let [early, late] = [PgTimestamp::NEG_INFINITY, PgTimestamp::INFINITY].map(timestamp);
        let first = case(
            expr::and(operands.into_iter().map(is_finite).collect()),
            first,
            case(
                always,
                early,
                case(never, late, ScalarExpr::null(TIMESTAMP)),
            ),
        );
        let op = if rises == wanted { "ge" } else { "lt" };
        Some(compare(op, self.time.clone(), first))
    }
}

impl Step {
    /// The threshold of the input at which the output passes its own. `None` if that is not exact.
    fn invert(&self, of: Threshold) -> Option<Threshold> {
        Some(match self {
            Step::Add(operand) => Threshold {
                is_short: of.is_short && is_short(operand),
                value: numeric_call("decimal_sub", vec![of.value, operand.clone()]),
                ..of
            },
            Step::Negate => Threshold {
                value: negated(of.value),
                is_strict: !of.is_strict,
                ..of
            },
            Step::Scale(digits) => Threshold {
                value: arithmetic("mul", of.value, decimal(1, *digits)),
                is_short: false,
                ..of
            },
            Step::Divide(divisor) if of.is_short => Threshold {
                value: arithmetic("mul", of.value, *divisor),
                ..of
            },
            Step::Divide(_) => return None,
            Step::Round(rounding) => rounding.invert(of.least_integer()),
        })
    }
}

impl Rounding {
    /// The threshold from which on a number is rounded to `integer` or more.
    fn invert(self, integer: ScalarExpr) -> Threshold {
        // At zero and below, two of the roundings need a strict threshold. An amount that is smaller than
        // any difference of times makes it so.
        let by_sign = |positive: Numeric, other: Numeric| {
            let is_positive = compare("gt", integer.clone(), numeric(0.into()));
            let other = arithmetic("sub", numeric(other), decimal(1, 20));
            let distance = case(is_positive, numeric(positive), other);
            numeric_call("decimal_sub", vec![integer.clone(), distance])
        };
        let (value, is_strict) = match self {
            Rounding::Down => (integer, false),
            Rounding::Up => (arithmetic("sub", integer, 1.into()), true),
            Rounding::Nearest => (by_sign(decimal(5, 1), decimal(5, 1)), false),
            Rounding::TowardsZero => (by_sign(0.into(), 1.into()), false),
        };
        Threshold {
            value,
            is_strict,
            is_short: true,
        }
    }
}

impl Threshold {
    /// The least integer that satisfies the condition.
    fn least_integer(self) -> ScalarExpr {
        if self.is_strict {
            let below = numeric_call("decimal_floor", vec![self.value]);
            arithmetic("add", below, 1.into())
        } else {
            numeric_call("decimal_ceil", vec![self.value])
        }
    }
}

/// The timestamp at a whole number of microseconds since 1970, or the nearest one.
fn timestamp_at(micros: ScalarExpr) -> ScalarExpr {
    let [first, last] = [TIMESTAMP_MIN, TIMESTAMP_MAX].map(|time| {
        numeric(decimal(
            i128::from(time.0) + i128::from(UNIX_TO_PG_EPOCH_USECS),
            0,
        ))
    });
    let micros = numeric_call("greatest", vec![micros, first]);
    let micros = numeric_call("least", vec![micros, last]);
    // A float holds the days and the rest exactly, but not all microseconds.
    let units = [("div_trunc", interval(0, 1, 0)), ("mod", interval(0, 0, 1))];
    units.into_iter().fold(since_1970(0), |time, (op, unit)| {
        let count = arithmetic(op, micros.clone(), USECS_PER_DAY.into());
        let count = call("cast_numeric_to_int8", [count], SqlType::Int64);
        let count = call("cast_int8_to_float8", [count], SqlType::Float64);
        plus(time, call("interval_mul", [unit, count], SqlType::Interval))
    })
}

/// An expression that reads the time is a call or a choice, so its type depends on no column.
fn type_of_timed(e: &ScalarExpr) -> Option<&SqlType> {
    match e {
        ScalarExpr::Call { ty, .. } => Some(ty),
        ScalarExpr::If { then, els, .. } => type_of_timed(then).or_else(|| type_of_timed(els)),
        _ => None,
    }
}

fn compares_time(e: &ScalarExpr) -> bool {
    let is_condition = matches!(
        e,
        ScalarExpr::Call {
            ty: SqlType::Bool,
            ..
        }
    );
    is_condition && e.contains_mz_now() || e.children().into_iter().any(compares_time)
}

fn divisor(e: &ScalarExpr) -> Option<Numeric> {
    as_number(e).filter(|n| n.is_integral() && *n > Numeric::from(0))
}

/// Whether a number is known to be a whole number of millionths.
fn is_short(e: &ScalarExpr) -> bool {
    match (as_number(e), parts(e)) {
        (Some(n), _) => n.min_scale() <= 6,
        (None, Some(("numeric_uminus", [inner]))) => is_short(inner),
        (None, _) => unwidened(e) != e,
    }
}

fn is_finite(e: ScalarExpr) -> ScalarExpr {
    let magnitude = numeric_call("numeric_abs", vec![e]);
    compare("lt", magnitude, numeric(Numeric::INFINITY))
}

fn negated(e: ScalarExpr) -> ScalarExpr {
    numeric_call("numeric_uminus", vec![e])
}

fn arithmetic(op: &str, left: ScalarExpr, right: Numeric) -> ScalarExpr {
    numeric_call(&format!("decimal_{op}"), vec![left, numeric(right)])
}

fn decimal(mantissa: i128, scale: u16) -> Numeric {
    Numeric::from_parts(mantissa, scale).expect("the constant has few digits")
}
