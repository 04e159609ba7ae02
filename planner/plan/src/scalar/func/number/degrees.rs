//! Trigonometry in degrees, exact where the result is (`sind(30)` is 0.5), and the inverse
//! hyperbolic functions.

use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("dsind", |_, _, a, _| in_degrees(a, sind)).since(Level(1)),
    FuncDef::fallible("dcosd", |_, _, a, _| in_degrees(a, cosd)).since(Level(1)),
    FuncDef::fallible("dtand", |_, _, a, _| {
        in_degrees(a, |x| quotient(sind(x), cosd(x), x))
    })
    .since(Level(1)),
    FuncDef::fallible("dcotd", |_, _, a, _| {
        in_degrees(a, |x| quotient(cosd(x), sind(x), x))
    })
    .since(Level(1)),
    FuncDef::fallible("dasind", |_, _, a, _| of_ratio(a, asind)).since(Level(1)),
    FuncDef::fallible("dacosd", |_, _, a, _| {
        of_ratio(a, |x| {
            if x >= 0.0 {
                acosd_of_positive(x)
            } else {
                90.0 + asind_of_positive(-x)
            }
        })
    })
    .since(Level(1)),
    FuncDef::strict("datand", |_, _, a, _| {
        Ok(Datum::Float64(
            a[0].unwrap_float64().atan() / 1f64.atan() * 45.0,
        ))
    })
    .since(Level(1)),
    FuncDef::strict("datan2d", |_, _, a, _| {
        let angle = a[0].unwrap_float64().atan2(a[1].unwrap_float64());
        Ok(Datum::Float64(angle / 1f64.atan() * 45.0))
    })
    .since(Level(1)),
    FuncDef::strict("dasinh", |_, _, a, _| {
        Ok(Datum::Float64(a[0].unwrap_float64().asinh()))
    })
    .since(Level(1)),
    FuncDef::fallible("dacosh", |_, _, a, _| match a[0].unwrap_float64() {
        x if x < 1.0 => Err(out_of_range()),
        x => Ok(Datum::Float64(x.acosh())),
    })
    .since(Level(1)),
    FuncDef::fallible("datanh", |_, _, a, _| match a[0].unwrap_float64() {
        x if x.abs() > 1.0 => Err(out_of_range()),
        x => Ok(Datum::Float64(x.atanh())),
    })
    .since(Level(1)),
];

fn out_of_range() -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "input is out of range",
    )
}

fn in_degrees<'a>(a: &[Datum<'a>], f: impl Fn(f64) -> f64) -> EvalResult<'a> {
    match a[0].unwrap_float64() {
        x if x.is_infinite() => Err(out_of_range()),
        x => Ok(Datum::Float64(f(x))),
    }
}

fn of_ratio<'a>(a: &[Datum<'a>], f: impl Fn(f64) -> f64) -> EvalResult<'a> {
    match a[0].unwrap_float64() {
        x if x.abs() > 1.0 => Err(out_of_range()),
        x => Ok(Datum::Float64(f(x))),
    }
}

/// For 0 to 30 degrees, scaled so that the last is exact.
fn small_sine(x: f64) -> f64 {
    x.to_radians().sin() / 30f64.to_radians().sin() / 2.0
}

/// For 0 to 60 degrees, scaled so that the last is exact.
fn large_cosine(x: f64) -> f64 {
    1.0 - (1.0 - x.to_radians().cos()) / (1.0 - 60f64.to_radians().cos()) / 2.0
}

fn sind(x: f64) -> f64 {
    let x = x % 360.0;
    let (x, sign) = (x.abs(), 1f64.copysign(x));
    let (x, sign) = if x > 180.0 {
        (360.0 - x, -sign)
    } else {
        (x, sign)
    };
    let x = if x > 90.0 { 180.0 - x } else { x };
    sign * if x <= 30.0 {
        small_sine(x)
    } else {
        large_cosine(90.0 - x)
    }
}

fn cosd(x: f64) -> f64 {
    let x = (x % 360.0).abs();
    let x = if x > 180.0 { 360.0 - x } else { x };
    let (x, sign) = if x > 90.0 {
        (180.0 - x, -1.0)
    } else {
        (x, 1.0)
    };
    sign * if x <= 60.0 {
        large_cosine(x)
    } else {
        small_sine(90.0 - x)
    }
}

/// Scaled so that it is exact for 45 degrees; never a negative zero.
fn quotient(above: f64, below: f64, x: f64) -> f64 {
    if x.is_nan() {
        return x;
    }
    let of_45 = sind(45.0) / cosd(45.0);
    above / below / of_45 + 0.0
}

fn asind_of_positive(x: f64) -> f64 {
    if x <= 0.5 {
        x.asin() / 0.5f64.asin() * 30.0
    } else {
        90.0 - x.acos() / 0.5f64.acos() * 60.0
    }
}

fn acosd_of_positive(x: f64) -> f64 {
    if x <= 0.5 {
        90.0 - x.asin() / 0.5f64.asin() * 30.0
    } else {
        x.acos() / 0.5f64.acos() * 60.0
    }
}

fn asind(x: f64) -> f64 {
    if x >= 0.0 {
        asind_of_positive(x)
    } else {
        -asind_of_positive(-x)
    }
}
