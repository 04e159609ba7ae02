//! `corr`, `covar_...` and `regr_...`: aggregates over pairs of numbers, which are collected first.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // regression(array of records (y, x), name of the aggregate)
    FuncDef::null_aware("regression", regression)
        .nullable()
        .erring()
        .since(Level(1)),
];

/// Sums over the pairs, and sums of products of their distances from the means.
#[derive(Default)]
struct Sums {
    count: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

impl Sums {
    /// As Youngs and Cramer do it: without the difference of large sums.
    fn add(&mut self, x: f64, y: f64) {
        self.count += 1.0;
        self.x += x;
        self.y += y;
        if self.count > 1.0 {
            let (of_x, of_y) = (x * self.count - self.x, y * self.count - self.y);
            let scale = 1.0 / (self.count * (self.count - 1.0));
            self.xx += of_x * of_x * scale;
            self.yy += of_y * of_y * scale;
            self.xy += of_x * of_y * scale;
        } else if !x.is_finite() || !y.is_finite() {
            // There is no distance from an infinite mean.
            let none = |v: f64| if v.is_finite() { 0.0 } else { f64::NAN };
            (self.xx, self.yy) = (none(x), none(y));
            self.xy = f64::NAN;
        }
    }
}

fn regression<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let mut sums = Sums::default();
    let mut is_finite = true;
    if let Datum::Array(pairs) = a[0] {
        for pair in pairs.iter() {
            let Datum::Record(pair) = pair else { continue };
            let mut fields = pair.iter();
            if let (Some(Datum::Float64(y)), Some(Datum::Float64(x))) =
                (fields.next(), fields.next())
            {
                is_finite &= x.is_finite() && y.is_finite();
                sums.add(x, y);
            }
        }
    }
    let Sums {
        count,
        x,
        y,
        xx,
        yy,
        xy,
    } = sums;
    if is_finite && ![x, y, xx, yy, xy].iter().all(|sum| sum.is_finite()) {
        return Err(SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "value out of range: overflow",
        ));
    }
    let name = a[1].unwrap_str();
    if name == "regr_count" {
        return Ok(Datum::Int64(count as i64));
    }
    let value = match name {
        _ if count < 1.0 => None,
        "regr_avgx" => Some(x / count),
        "regr_avgy" => Some(y / count),
        "regr_sxx" => Some(xx),
        "regr_syy" => Some(yy),
        "regr_sxy" => Some(xy),
        "covar_pop" => Some(xy / count),
        "covar_samp" => (count > 1.0).then(|| xy / (count - 1.0)),
        "corr" => (xx != 0.0 && yy != 0.0).then(|| xy / (xx * yy).sqrt()),
        // A vertical line has none of these.
        _ if xx == 0.0 => None,
        "regr_slope" => Some(xy / xx),
        "regr_intercept" => Some((y - x * xy / xx) / count),
        "regr_r2" if yy == 0.0 => Some(1.0),
        "regr_r2" => Some(xy * xy / (xx * yy)),
        other => {
            let message = format!("there is no aggregate {other}");
            return Err(SqlError::new(SqlState::INTERNAL_ERROR, message));
        }
    };
    Ok(value.map_or(Datum::Null, Datum::Float64))
}
