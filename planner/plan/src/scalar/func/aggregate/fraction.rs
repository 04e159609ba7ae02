//! Values at a place in a group: of an array of records with one field each, in ascending order.

use crate::scalar::func::{EvalResult, FuncDef};
use repr::{ArrayDim, Datum, Interval, Level, RowArena, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    // array_percentile_disc(values, fraction, whether they are read backwards): the first value
    // that so much of the group is not after.
    FuncDef::null_aware("array_percentile_disc", |_, _, a, arena| {
        at_fractions(a, false, arena)
    })
    .nullable()
    .erring()
    .since(Level(1)),
    // array_percentile_cont(values, fraction, whether they are read backwards): between two values
    // where the place is.
    FuncDef::null_aware("array_percentile_cont", |_, _, a, arena| {
        at_fractions(a, true, arena)
    })
    .nullable()
    .erring()
    .since(Level(1)),
    // array_mode(values, whether they are read backwards): the most frequent value, the first one
    // of several.
    FuncDef::null_aware("array_mode", |_, _, a, _| Ok(mode(a[0], a[1].is_true())))
        .nullable()
        .since(Level(1)),
];

/// The values that are not NULL, in the order in which they are asked for.
fn values<'a>(collected: Datum<'a>, backwards: bool) -> Vec<Datum<'a>> {
    let Datum::Array(array) = collected else {
        return vec![];
    };
    let value = |record| match record {
        Datum::Record(record) => record.iter().next().filter(|value| !value.is_null()),
        _ => None,
    };
    let mut values: Vec<Datum<'a>> = array.iter().filter_map(value).collect();
    if backwards {
        values.reverse();
    }
    values
}

/// The value at a fraction, or an array of those at each of several.
fn at_fractions<'a>(a: &[Datum<'a>], continuous: bool, arena: &'a RowArena) -> EvalResult<'a> {
    let values = values(a[0], a[2].is_true());
    let at = |fraction: Datum<'a>| match fraction {
        Datum::Float64(fraction) if !(0.0..=1.0).contains(&fraction) => {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
        }
        Datum::Float64(fraction) if !values.is_empty() => {
            let (positions, share) = place(fraction, continuous, values.len() as u64);
            interpolate(positions.map(|at| values[at as usize]), share)
        }
        _ => Ok(Datum::Null),
    };
    match a[1] {
        Datum::Array(_) if values.is_empty() => Ok(Datum::Null),
        Datum::Array(fractions) => {
            let dims: Vec<ArrayDim> = fractions.dims().collect();
            let found: Vec<Datum<'a>> = fractions.iter().map(at).collect::<Result<_, _>>()?;
            crate::scalar::func::array::check_size(&found)?;
            Ok(arena.make_datum(|packer| packer.push_array(&dims, &found)))
        }
        fraction => at(fraction),
    }
}

/// The positions of the two values between which a percentile of `count` values lies, and how far
/// it is on the way from the first to the second.
pub(crate) fn place(fraction: f64, continuous: bool, count: u64) -> ([u64; 2], f64) {
    let last = count - 1;
    if !continuous {
        let place = (fraction * count as f64).ceil() as u64;
        return ([place.saturating_sub(1).min(last); 2], 0.0);
    }
    let place = fraction * last as f64;
    let positions = [place.floor(), place.ceil()].map(|at| (at as u64).min(last));
    (positions, place - place.floor())
}

pub(crate) fn interpolate([low, high]: [Datum<'_>; 2], share: f64) -> EvalResult<'_> {
    Ok(match (low, high) {
        (Datum::Float64(low), Datum::Float64(high)) if share > 0.0 => {
            Datum::Float64(low + share * (high - low))
        }
        (Datum::Interval(low), Datum::Interval(high)) if share > 0.0 => {
            Datum::Interval(between(low, high, share)?)
        }
        (low, _) => low,
    })
}

fn between(low: Interval, high: Interval, share: f64) -> Result<Interval, SqlError> {
    let step = high.checked_sub(low)?.checked_mul(share)?;
    Ok(low.checked_add(step)?)
}

fn mode<'a>(collected: Datum<'a>, backwards: bool) -> Datum<'a> {
    let values = values(collected, backwards);
    let mut best: Option<(usize, Datum<'a>)> = None;
    for equal in values.chunk_by(|l, r| l.cmp(r).is_eq()) {
        if best.is_none_or(|(most, _)| equal.len() > most) {
            best = Some((equal.len(), equal[0]));
        }
    }
    best.map_or(Datum::Null, |(_, value)| value)
}
