//! Arithmetic of numeric. Digits, scales and errors follow PostgreSQL.
//!
//! Almost all values and results fit 38 digits, and are calculated without an allocation. A result
//! that does not fit is calculated again as a [`Decimal`]. The functions named `numeric_...` whose
//! results may be larger have that limit for good (`compact`): those named `decimal_...` replace
//! them, and below their level the planner falls back. So no value beyond 38 digits comes to a node
//! that cannot read it.

pub(crate) mod compact;
pub(crate) mod steps;

use crate::effort::effort;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::numeric::Precision;
use repr::{Datum, Decimal, Level, Numeric, NumericError, RowArena, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("decimal_add", |_, _, a, arena| {
        let add = (Numeric::checked_add, Decimal::checked_add);
        binary(a, arena, add, steps::sum)
    })
    .commutes_to("decimal_add")
    .corrects("numeric_add", Level(1)),
    FuncDef::fallible("decimal_sub", |_, _, a, arena| {
        let sub = (Numeric::checked_sub, Decimal::checked_sub);
        binary(a, arena, sub, steps::sum)
    })
    .corrects("numeric_sub", Level(1)),
    FuncDef::fallible("decimal_mul", |_, _, a, arena| {
        let mul = (Numeric::checked_mul, Decimal::checked_mul);
        binary(a, arena, mul, steps::product)
    })
    .commutes_to("decimal_mul")
    .corrects("numeric_mul", Level(1)),
    FuncDef::fallible("decimal_div", |_, _, a, arena| {
        let div = (Numeric::checked_div, Decimal::checked_div);
        binary(a, arena, div, steps::quotient)
    })
    .corrects("numeric_div", Level(1)),
    FuncDef::fallible("decimal_div_trunc", |_, _, a, arena| {
        let div = (Numeric::checked_div_trunc, Decimal::checked_div_trunc);
        binary(a, arena, div, steps::quotient)
    })
    .corrects("numeric_div_trunc", Level(1)),
    FuncDef::fallible("decimal_mod", |_, _, a, arena| {
        let rem = (Numeric::checked_rem, Decimal::checked_rem);
        binary(a, arena, rem, steps::quotient)
    })
    .corrects("numeric_mod", Level(1)),
    FuncDef::strict("numeric_uminus", |_, _, a, arena| {
        Ok(match a[0] {
            Datum::Decimal(x) => x.unpack().neg().to_datum(arena),
            x => Datum::Numeric(-x.unwrap_numeric()),
        })
    }),
    FuncDef::strict("numeric_abs", |_, _, a, arena| {
        Ok(match a[0] {
            Datum::Decimal(x) => x.unpack().abs().to_datum(arena),
            x => Datum::Numeric(x.unwrap_numeric().abs()),
        })
    }),
    FuncDef::strict("numeric_sign", |_, _, a, _| {
        Ok(Datum::Numeric(match a[0] {
            Datum::Decimal(x) if x.unpack().is_negative() => -Numeric::ONE,
            Datum::Decimal(_) => Numeric::ONE,
            x => x.unwrap_numeric().signum(),
        }))
    }),
    FuncDef::fallible("decimal_ceil", |_, _, a, arena| {
        unary(a[0], arena, Numeric::ceil, Decimal::ceil)
    })
    .corrects("numeric_ceil", Level(1)),
    FuncDef::fallible("decimal_floor", |_, _, a, arena| {
        unary(a[0], arena, Numeric::floor, Decimal::floor)
    })
    .corrects("numeric_floor", Level(1)),
    // round(x), round(x, digits)
    FuncDef::fallible("decimal_round", |_, _, a, arena| {
        let digits = digits(a);
        unary(a[0], arena, |x| x.round(digits), |x| x.round(digits))
    })
    .corrects("numeric_round", Level(1)),
    FuncDef::fallible("decimal_trunc", |_, _, a, arena| {
        let digits = digits(a);
        unary(a[0], arena, |x| x.trunc(digits), |x| x.trunc(digits))
    })
    .corrects("numeric_trunc", Level(1)),
    FuncDef::strict("numeric_scale", |_, _, a, _| {
        Ok(match a[0] {
            Datum::Decimal(x) => Datum::Int32(x.scale().into()),
            x if x.unwrap_numeric().is_finite() => Datum::Int32(x.unwrap_numeric().scale().into()),
            _ => Datum::Null,
        })
    })
    .nullable(),
    FuncDef::strict("numeric_min_scale", |_, _, a, _| {
        Ok(match a[0] {
            Datum::Decimal(x) => Datum::Int32(x.unpack().min_scale().into()),
            x if x.unwrap_numeric().is_finite() => {
                Datum::Int32(x.unwrap_numeric().min_scale().into())
            }
            _ => Datum::Null,
        })
    })
    .nullable(),
    FuncDef::strict("numeric_trim_scale", |_, _, a, arena| {
        Ok(match a[0] {
            Datum::Decimal(x) => x.unpack().trim_scale().to_datum(arena),
            x => Datum::Numeric(x.unwrap_numeric().trim_scale()),
        })
    }),
    FuncDef::fallible("decimal_sqrt", |_, _, a, arena| {
        calculated(a[0].to_decimal().sqrt(), steps::root, arena)
    })
    .corrects("numeric_sqrt", Level(1)),
    FuncDef::fallible("decimal_exp", |_, _, a, arena| {
        let exp = a[0].to_decimal().exp(Precision::Full);
        calculated(exp, steps::series, arena)
    })
    .corrects("numeric_exp", Level(1)),
    FuncDef::fallible("decimal_ln", |_, _, a, arena| {
        calculated(a[0].to_decimal().ln(), steps::series, arena)
    })
    .corrects("numeric_ln", Level(1)),
    // log(base, x)
    FuncDef::fallible("decimal_log", |_, _, a, arena| {
        let log = a[1].to_decimal().log(&a[0].to_decimal());
        calculated(log, steps::series, arena)
    })
    .corrects("numeric_log", Level(1)),
    FuncDef::fallible("decimal_log10", |_, _, a, arena| {
        calculated(a[0].to_decimal().log10(), steps::series, arena)
    })
    .corrects("numeric_log10", Level(1)),
    FuncDef::fallible("decimal_power", |_, _, a, arena| {
        let exponent = a[1].to_decimal();
        let power = a[0].to_decimal().power(&exponent, Precision::Full);
        calculated(power, steps::series, arena)
    })
    .corrects("numeric_power", Level(1)),
    FuncDef::fallible("decimal_fac", |_, _, a, arena| {
        let factorial = factorial(a[0].unwrap_int64())?;
        calculated(factorial, steps::factorial, arena)
    })
    .corrects("numeric_fac", Level(1)),
    FuncDef::fallible("decimal_gcd", |_, _, a, arena| {
        let gcd = a[0].to_decimal().gcd(&a[1].to_decimal(), effort)?;
        Ok(gcd.to_datum(arena))
    })
    .corrects("numeric_gcd", Level(1)),
    FuncDef::fallible("decimal_lcm", |_, _, a, arena| {
        let lcm = a[0].to_decimal().lcm(&a[1].to_decimal(), effort)?;
        Ok(lcm.to_datum(arena))
    })
    .corrects("numeric_lcm", Level(1)),
];

pub(super) fn done<'a>(
    result: Result<Decimal, NumericError>,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    Ok(result?.to_datum(arena))
}

/// As [`done`], of a calculation whose result tells how long it has taken: tenths of a second at
/// most.
fn calculated<'a>(
    result: Result<Decimal, NumericError>,
    steps: fn(usize) -> usize,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let result = result?;
    effort(steps(steps::words(&result)))?;
    Ok(result.to_datum(arena))
}

/// In 38 digits if argument and result fit, else without a limit.
#[inline]
fn unary<'a>(
    x: Datum<'a>,
    arena: &'a RowArena,
    compact: impl Fn(Numeric) -> Result<Numeric, NumericError>,
    any: impl Fn(&Decimal) -> Result<Decimal, NumericError>,
) -> EvalResult<'a> {
    if let Datum::Numeric(x) = x {
        match compact(x) {
            Err(NumericError::Overflow) => {}
            result => return Ok(Datum::Numeric(result?)),
        }
    }
    done(any(&x.to_decimal()), arena)
}

/// In 38 digits if arguments and result fit, else without a limit; `steps` tells how long the
/// latter takes.
#[inline]
fn binary<'a>(
    a: &[Datum<'a>],
    arena: &'a RowArena,
    (compact, any): (
        impl Fn(Numeric, Numeric) -> Result<Numeric, NumericError>,
        impl Fn(&Decimal, &Decimal) -> Result<Decimal, NumericError>,
    ),
    steps: fn(usize, usize) -> usize,
) -> EvalResult<'a> {
    if let (Datum::Numeric(x), Datum::Numeric(y)) = (a[0], a[1]) {
        match compact(x, y) {
            Err(NumericError::Overflow) => {}
            result => return Ok(Datum::Numeric(result?)),
        }
    }
    let (x, y) = (a[0].to_decimal(), a[1].to_decimal());
    effort(steps(steps::words(&x), steps::words(&y)))?;
    done(any(&x, &y), arena)
}

fn factorial(n: i64) -> Result<Result<Decimal, NumericError>, SqlError> {
    let undefined = || {
        SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "factorial of a negative number is undefined",
        )
    };
    Decimal::factorial(n).ok_or_else(undefined)
}

fn digits(a: &[Datum<'_>]) -> i32 {
    a.get(1).map_or(0, |d| d.unwrap_int32())
}
