//! Gives a key to a *band join*, in which two values differ by a bounded amount.
//!
//! The number line is cut into buckets as wide as the band. A row of one side is in one bucket.
//! The band of a row of the other side touches at most two, and the row is repeated for each:
//!
//! ```text
//! Filter b.x >= a.x - 3, b.x <= a.x + 7      Filter b.x >= a.x - 3, b.x <= a.x + 7
//!   Join (a, b)                       ->       Join on n = bucket(b.x)
//!                                                FlatMap n in bucket(a.x - 3) ..= bucket(a.x + 7)
//!                                                  a
//!                                                b
//! ```
//!
//! # Why it is right
//!
//! `bucket` never decreases, so `low <= x <= high` implies `bucket(low) <= bucket(x) <=
//! bucket(high)`. Each pair that passes the conditions therefore meets in exactly one bucket. The
//! conditions stay, and drop the other pairs. So the band may be wider than they are (see
//! `bounds`), and the bucket around zero may be twice as wide as the others. An inverted band has
//! at most one bucket.
//!
//! Buckets add no errors. They are computed in numerics, times in seconds, and values are clamped
//! before any arithmetic. The outermost buckets hold what is beyond: infinities, and NaN, which is
//! greater than all numbers.
//!
//! # Where it must not be applied
//!
//! To floats, whose sums are rounded, and to bounds that are not a constant distance apart. Nor to
//! values that can fail where another condition guards them, such as `a.t::int`. Adding a constant
//! does not count: that stays in the conditions, and the buckets are those of `a.x` itself. What is
//! left becomes a range join, which cannot spread the rows of one key over the workers.

mod bounds;

use crate::transform::Zone;
use crate::transform::filtered_join::{FilteredJoin, Side, rewrite_joins};
use crate::transform::scalars::{call, int8, numeric, numeric_call, parts, text, to_numeric};
use bounds::{Bound, bounds};
use plan::{Mir, ScalarExpr, TableFunc};
use planner::mir::{boxed, expr};
use repr::{Numeric, SqlType};

/// Bands of one input that repeat its rows: each doubles them.
const BANDS_PER_INPUT_MAX: usize = 2;

/// Buckets on either side of zero. Their numbers fit an int8.
const BUCKETS_MAX: i64 = 9_000_000_000_000_000_000;

/// `probe + low <= value <= probe + high`.
struct Band {
    value: Side,
    probe: Side,
    low: Numeric,
    high: Numeric,
}

pub fn band_joins(mir: &mut Mir, zone: Zone) {
    rewrite_joins(mir, |mut join| {
        let mut bands_of = vec![0; join.inputs.len()];
        for band in bands(&join, zone) {
            let repeated = band.probe.input;
            if bands_of[repeated] < BANDS_PER_INPUT_MAX && add_key(&mut join, band).is_some() {
                bands_of[repeated] += 1;
            }
        }
        bands_of.iter().any(|n| *n > 0).then(|| join.into_mir())
    });
}

/// One band for each pair of values that bound each other. The probe is the value to which the
/// query adds constants.
fn bands(join: &FilteredJoin, zone: Zone) -> Vec<Band> {
    let mut bounds = bounds(&join.predicates, zone);
    // The tightest come first.
    bounds.sort_by_key(|bound| bound.gap);
    let mut bands = vec![];
    while !bounds.is_empty() {
        let first = bounds.remove(0);
        let is_opposite = |b: &Bound| b.lesser == first.greater && b.greater == first.lesser;
        let is_parallel = |b: &Bound| b.lesser == first.lesser && b.greater == first.greater;
        let second = bounds.iter().find(|b| is_opposite(b)).cloned();
        bounds.retain(|b| !is_opposite(b) && !is_parallel(b));
        let Some(second) = second else { continue };
        let (upper, lower) = if first.shifted_side >= second.shifted_side {
            (first, second)
        } else {
            (second, first)
        };
        if let Some((value, probe)) = join.sides(&upper.lesser, &upper.greater) {
            bands.push(Band {
                value,
                probe,
                low: -lower.gap,
                high: upper.gap,
            });
        }
    }
    bands
}

/// Leaves the join as it is if the values have no buckets.
fn add_key(join: &mut FilteredJoin, band: Band) -> Option<()> {
    let width = band.high.checked_sub(band.low).ok()?;
    let width = if width > Numeric::ZERO {
        width
    } else {
        Numeric::ONE
    };
    let (value, probe) = (position(join, &band.value)?, position(join, &band.probe)?);
    let own = Side {
        input: band.value.input,
        expr: bucket(value, Numeric::ZERO, width)?,
    };
    let first = bucket(probe.clone(), band.low, width)?;
    let last = bucket(probe, band.high, width)?;
    let candidate = Side {
        input: band.probe.input,
        expr: ScalarExpr::Column(join.inputs[band.probe.input].arity()),
    };
    // NULL is in no band, and clamping would give it a bucket.
    for Side { input, expr: e } in [band.value, band.probe] {
        join.extend(input, |rows| {
            expr::filtered(rows, vec![expr::is_not_null(e)])
        });
    }
    join.extend(candidate.input, |rows| Mir::FlatMap {
        input: boxed(rows),
        func: TableFunc::GenerateSeriesInt64,
        args: vec![first, last, int8(1)],
        types: vec![SqlType::Int64.nullable(false)],
    });
    join.equate(own, candidate);
    Some(())
}

/// The value as a numeric: times in seconds.
fn position(join: &FilteredJoin, side: &Side) -> Option<ScalarExpr> {
    let extract = match join.type_of(side).ty {
        SqlType::Date => "extract_date",
        SqlType::Timestamp(_) => "extract_timestamp",
        SqlType::TimestampTz(_) => "extract_timestamptz",
        _ => return to_numeric(side.expr.clone(), &join.inputs[side.input].types()),
    };
    let args = vec![text("epoch"), side.expr.clone()];
    Some(numeric_call(extract, args))
}

/// The number of the bucket of `position + offset`.
fn bucket(position: ScalarExpr, offset: Numeric, width: Numeric) -> Option<ScalarExpr> {
    let end = width.checked_mul(BUCKETS_MAX.into()).ok()?;
    let (min, max) = ((-end).checked_sub(offset), end.checked_sub(offset));
    let mut value = numeric_call("greatest", vec![position, numeric(min.ok()?)]);
    value = numeric_call("least", vec![value, numeric(max.ok()?)]);
    if !offset.is_zero() {
        value = numeric_call("decimal_add", vec![value, numeric(offset)]);
    }
    let number = numeric_call("decimal_div_trunc", vec![value, numeric(width)]);
    Some(call("cast_numeric_to_int8", vec![number], SqlType::Int64))
}

/// Whether a join key has the form of [`bucket`].
pub(crate) fn is_bucket(key: &ScalarExpr) -> bool {
    let Some(("cast_numeric_to_int8", [number])) = parts(key) else {
        return false;
    };
    matches!(parts(number), Some(("decimal_div_trunc", _)))
}
