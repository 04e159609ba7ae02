//! Arithmetic of numeric as the first release has it: a result of more than 38 digits is an error
//! (22003), and so is an argument.
//!
//! Plans that were stored by that release name these functions, and while a node of it is a member,
//! all plans do ([`repr::Level`]): it can neither calculate with larger values nor read them.

use super::factorial;
use crate::effort::effort;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::numeric::Precision;
use repr::{Datum, Decimal, Feature, Numeric, NumericError};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("numeric_add", |_, _, a, _| {
        done(a[0].compact_numeric()?.checked_add(a[1].compact_numeric()?))
    })
    .commutes_to("numeric_add"),
    FuncDef::fallible("numeric_sub", |_, _, a, _| {
        done(a[0].compact_numeric()?.checked_sub(a[1].compact_numeric()?))
    }),
    FuncDef::fallible("numeric_mul", |_, _, a, _| {
        done(a[0].compact_numeric()?.checked_mul(a[1].compact_numeric()?))
    })
    .commutes_to("numeric_mul"),
    FuncDef::fallible("numeric_div", |_, _, a, _| {
        done(a[0].compact_numeric()?.checked_div(a[1].compact_numeric()?))
    }),
    FuncDef::fallible("numeric_div_trunc", |_, _, a, _| {
        done(
            a[0].compact_numeric()?
                .checked_div_trunc(a[1].compact_numeric()?),
        )
    }),
    FuncDef::fallible("numeric_mod", |_, _, a, _| {
        done(a[0].compact_numeric()?.checked_rem(a[1].compact_numeric()?))
    }),
    FuncDef::fallible("numeric_ceil", |_, _, a, _| {
        done(a[0].compact_numeric()?.ceil())
    }),
    FuncDef::fallible("numeric_floor", |_, _, a, _| {
        done(a[0].compact_numeric()?.floor())
    }),
    // round(x), round(x, digits)
    FuncDef::fallible("numeric_round", |_, _, a, _| {
        done(a[0].compact_numeric()?.round(digits(a)))
    }),
    FuncDef::fallible("numeric_trunc", |_, _, a, _| {
        done(a[0].compact_numeric()?.trunc(digits(a)))
    }),
    FuncDef::fallible("numeric_sqrt", |_, _, a, _| {
        narrowed(Decimal::from(a[0].compact_numeric()?).sqrt())
    }),
    FuncDef::fallible("numeric_exp", |_, _, a, _| {
        narrowed(Decimal::from(a[0].compact_numeric()?).exp(Precision::Compact))
    }),
    FuncDef::fallible("numeric_ln", |_, _, a, _| {
        narrowed(Decimal::from(a[0].compact_numeric()?).ln())
    }),
    // log(base, x)
    FuncDef::fallible("numeric_log", |_, _, a, _| {
        narrowed(Decimal::from(a[1].compact_numeric()?).log(&a[0].compact_numeric()?.into()))
    }),
    FuncDef::fallible("numeric_log10", |_, _, a, _| {
        narrowed(Decimal::from(a[0].compact_numeric()?).log10())
    }),
    FuncDef::fallible("numeric_power", |_, _, a, _| {
        let (base, exponent) = (a[0].compact_numeric()?, a[1].compact_numeric()?);
        narrowed(Decimal::from(base).power(&exponent.into(), Precision::Compact))
    }),
    // 34! is the first with more than 38 digits.
    FuncDef::fallible("numeric_fac", |_, _, a, _| {
        narrowed(factorial(a[0].unwrap_int64().min(34))?)
    }),
    FuncDef::fallible("numeric_gcd", |_, _, a, _| {
        let (x, y) = (a[0].compact_numeric()?, a[1].compact_numeric()?);
        narrowed(Ok(Decimal::from(x).gcd(&y.into(), effort)?))
    }),
    FuncDef::fallible("numeric_lcm", |_, _, a, _| {
        let (x, y) = (a[0].compact_numeric()?, a[1].compact_numeric()?);
        narrowed(Ok(Decimal::from(x).lcm(&y.into(), effort)?))
    }),
];

/// The result of a calculation without a limit, if it fits 38 digits.
fn narrowed<'a>(result: Result<Decimal, NumericError>) -> EvalResult<'a> {
    done(result.and_then(Decimal::into_compact))
}

fn done<'a>(result: Result<Numeric, NumericError>) -> EvalResult<'a> {
    match result {
        Ok(value) => Ok(Datum::Numeric(value)),
        Err(error) => Err(error.into()),
    }
}

fn digits(a: &[Datum<'_>]) -> i32 {
    const DIGITS_MAX: i32 = 2000;
    super::digits(a).clamp(-DIGITS_MAX, DIGITS_MAX)
}

/// The value, unless it is or holds a numeric of more than 38 digits.
pub(crate) fn without_large(datum: Datum<'_>) -> EvalResult<'_> {
    if datum.level() < Feature::LargeNumerics.level() {
        Ok(datum)
    } else {
        Err(NumericError::Overflow.into())
    }
}
