//! Values at a place in a group: of an array of records with one field each, in ascending order.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{ArrayDim, Datum, Interval, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // array_percentile_disc(values, fraction, whether they are read backwards): the first value
    // that so much of the group is not after.
    FuncDef::null_aware("array_percentile_disc", |_, _, a, arena| {
        at_fractions(a, arena, &discrete)
    })
    .nullable()
    .erring()
    .since(Level(1)),
    // array_percentile_cont(values, fraction, whether they are read backwards): between two values
    // where the place is.
    FuncDef::null_aware("array_percentile_cont", |_, _, a, arena| {
        at_fractions(a, arena, &continuous)
    })
    .nullable()
    .erring()
    .since(Level(1)),
    // array_mode(values, whether they are read backwards): the most frequent value, the first one
    // of several.
    FuncDef::null_aware("array_mode", mode)
        .nullable()
        .since(Level(1)),
];

/// The values that are not NULL, in the order in which they are asked for.
fn values<'a>(collected: Datum<'a>, backwards: Datum<'a>) -> Vec<Datum<'a>> {
    let Datum::Array(array) = collected else {
        return vec![];
    };
    let value = |record| match record {
        Datum::Record(record) => record.iter().next().filter(|value| !value.is_null()),
        _ => None,
    };
    let mut values: Vec<Datum<'a>> = array.iter().filter_map(value).collect();
    if backwards.is_true() {
        values.reverse();
    }
    values
}

type Pick = dyn for<'a> Fn(&[Datum<'a>], f64) -> EvalResult<'a>;

/// The value at a fraction, or an array of those at each of several.
fn at_fractions<'a>(a: &[Datum<'a>], arena: &'a RowArena, pick: &Pick) -> EvalResult<'a> {
    let values = values(a[0], a[2]);
    let at = |fraction: Datum<'a>| match fraction {
        Datum::Float64(fraction) if !(0.0..=1.0).contains(&fraction) => {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
        }
        Datum::Float64(fraction) if !values.is_empty() => pick(&values, fraction),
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

fn discrete<'a>(values: &[Datum<'a>], fraction: f64) -> EvalResult<'a> {
    let place = (fraction * values.len() as f64).ceil() as usize;
    Ok(values[place.saturating_sub(1).min(values.len() - 1)])
}

fn continuous<'a>(values: &[Datum<'a>], fraction: f64) -> EvalResult<'a> {
    let place = fraction * (values.len() - 1) as f64;
    let (low, high) = (
        values[place.floor() as usize],
        values[place.ceil() as usize],
    );
    let share = place - place.floor();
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

fn mode<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let values = values(a[0], a[1]);
    let mut best: Option<(usize, Datum<'a>)> = None;
    for equal in values.chunk_by(|l, r| l.cmp(r).is_eq()) {
        if best.is_none_or(|(most, _)| equal.len() > most) {
            best = Some((equal.len(), equal[0]));
        }
    }
    Ok(best.map_or(Datum::Null, |(_, value)| value))
}
