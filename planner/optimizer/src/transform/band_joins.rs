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
//! Buckets add no errors: the function `band_bucket` has one for every value.
//!
//! # Where it must not be applied
//!
//! To floats, whose sums are rounded, and to bounds that are not a constant distance apart. Nor to
//! values that can fail where another condition guards them, such as `a.t::int`. Adding a constant
//! does not count: that stays in the conditions, and the buckets are those of `a.x` itself. A
//! remaining join becomes a range join, which cannot spread the rows of one key over the workers.

mod bounds;

use crate::transform::Maintenance;
use crate::transform::filtered_join::{FilteredJoin, Side, rewrite_joins};
use crate::transform::scalars::{call, int8, numeric, parts};
use bounds::{Bound, bounds};
use plan::{Mir, ScalarExpr, TableFunc};
use planner::mir::{boxed, expr};
use repr::{Numeric, SqlType};

/// Bands of one input that repeat its rows: each doubles them.
const BANDS_PER_INPUT_MAX: usize = 2;
/// An input is much smaller than another if that has more than this many times its rows.
const SMALLER_FACTOR: u64 = 4;

/// `probe + low <= value <= probe + high`.
struct Band {
    value: Side,
    probe: Side,
    low: Numeric,
    high: Numeric,
}

pub fn band_joins(mir: &mut Mir, maintenance: &Maintenance<'_>) {
    rewrite_joins(mir, |mut join| {
        let mut bands_of = vec![0; join.inputs.len()];
        for band in bands(&join, maintenance) {
            let repeated = band.probe.input;
            if bands_of[repeated] < BANDS_PER_INPUT_MAX && add_key(&mut join, band).is_some() {
                bands_of[repeated] += 1;
            }
        }
        bands_of.iter().any(|n| *n > 0).then(|| join.into_mir())
    });
}

/// One band for each pair of values that bound each other. The probe is the value of a much smaller
/// input, or else the one to which the query adds constants.
fn bands(join: &FilteredJoin, maintenance: &Maintenance<'_>) -> Vec<Band> {
    let mut bounds = bounds(&join.predicates, maintenance.zone);
    let rows = |e: &ScalarExpr| {
        join.side(e)
            .map_or(0, |side| maintenance.rows_below(&join.inputs[side.input]))
    };
    // The tightest come first.
    bounds.sort_by_key(|bound| bound.gap);
    let as_probe = |bound: &Bound| {
        (
            rows(&bound.greater) < rows(&bound.lesser) / SMALLER_FACTOR,
            bound.shifted_side,
        )
    };
    let mut bands = vec![];
    while !bounds.is_empty() {
        let first = bounds.remove(0);
        let is_opposite = |b: &Bound| b.lesser == first.greater && b.greater == first.lesser;
        let is_parallel = |b: &Bound| b.lesser == first.lesser && b.greater == first.greater;
        let second = bounds.iter().find(|b| is_opposite(b)).cloned();
        bounds.retain(|b| !is_opposite(b) && !is_parallel(b));
        let Some(second) = second else { continue };
        let (upper, lower) = if as_probe(&first) >= as_probe(&second) {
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
    if !has_buckets(join, &band.value) || !has_buckets(join, &band.probe) {
        return None;
    }
    let own = Side {
        input: band.value.input,
        expr: bucket(&band.value, Numeric::ZERO, width),
    };
    let first = bucket(&band.probe, band.low, width);
    let last = bucket(&band.probe, band.high, width);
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

fn has_buckets(join: &FilteredJoin, side: &Side) -> bool {
    matches!(
        join.type_of(side).ty,
        SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Numeric(_)
            | SqlType::Date
            | SqlType::Timestamp(_)
            | SqlType::TimestampTz(_)
    )
}

/// The number of the bucket of `value + offset`. Distances of times are in seconds.
fn bucket(value: &Side, offset: Numeric, width: Numeric) -> ScalarExpr {
    let args = vec![value.expr.clone(), numeric(offset), numeric(width)];
    call("band_bucket", args, SqlType::Int64)
}

/// Whether a join key is a [`bucket`].
pub(crate) fn is_bucket(key: &ScalarExpr) -> bool {
    matches!(parts(key), Some(("band_bucket", _)))
}
