//! Arithmetic and widening casts of ordinary values, evaluated without the interpreter.
//!
//! The interpreter copies the arguments and the result of every call, which takes several times as
//! long as an addition. These operations read their arguments in place and write the result in
//! place. They give up on whatever is rare: an error, a numeric of more than 38 digits, a float
//! that is not finite. The interpreter then evaluates the row.

use super::column::{Vector, VectorType};
use plan::Func;
use repr::{Datum, Numeric};
use repr::{Interval, PgTimestamp};

/// A function of two values of the same type, or of a timestamp and an interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// A cast of an integer that cannot fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Widening {
    /// From `smallint`. It has no kernel, because no vector holds that type.
    Int32,
    Int64,
    Float64,
    Numeric,
}

impl Arithmetic {
    pub fn of(func: Func) -> Option<Arithmetic> {
        Some(match func.name() {
            "int4pl" | "int8pl" | "float8pl" | "numeric_add" | "decimal_add" => Self::Add,
            "int4mi" | "int8mi" | "float8mi" | "numeric_sub" | "decimal_sub" => Self::Subtract,
            "int4mul" | "int8mul" | "float8mul" | "numeric_mul" | "decimal_mul" => Self::Multiply,
            "timestamp_pl_interval" => Self::Add,
            "timestamp_mi_interval" => Self::Subtract,
            "int4div" | "int8div" => Self::Divide,
            "int4mod" | "int8mod" => Self::Remainder,
            _ => return None,
        })
    }

    /// Writes the result to `out`; `None` if it gives up.
    #[inline(always)]
    pub fn apply(self, left: &Datum<'_>, right: &Datum<'_>, out: &mut Datum<'_>) -> Option<()> {
        if let (Datum::Numeric(x), Datum::Numeric(y)) = (left, right) {
            let Some(result) = self.of_small_numerics(x, y) else {
                return self.of_numerics(x, y, out);
            };
            *out = Datum::Numeric(result);
            return Some(());
        }
        match (left, right) {
            (Datum::Int64(x), Datum::Int64(y)) => *out = Datum::Int64(self.of_integers(*x, *y)?),
            (Datum::Int32(x), Datum::Int32(y)) => {
                let result = self.of_integers(i64::from(*x), i64::from(*y))?;
                *out = Datum::Int32(result.try_into().ok()?);
            }
            (Datum::Float64(x), Datum::Float64(y)) => {
                *out = Datum::Float64(self.of_floats(*x, *y)?)
            }
            (Datum::Timestamp(time), Datum::Interval(span)) => {
                *out = Datum::Timestamp(self.of_timestamp(*time, span)?)
            }
            (Datum::Null, _) | (_, Datum::Null) => *out = Datum::Null,
            _ => return None,
        }
        Some(())
    }

    /// `None` if it gives up for any row.
    pub fn of_vectors(self, x: &Vector, y: &Vector) -> Option<Box<Vector>> {
        if let (
            Self::Multiply,
            VectorType::Numeric { scale: a },
            VectorType::Numeric { scale: b },
        ) = (self, x.ty, y.ty)
        {
            let mut product = x.combined(y, i64::checked_mul)?;
            product.ty = VectorType::Numeric {
                scale: Numeric::from_small(0, a + b)?.scale(),
            };
            return Some(product);
        }
        let (x, y) = (x.aligned_with(y)?, y.aligned_with(x)?);
        let result = match self {
            Self::Add => x.combined(&y, i64::checked_add),
            Self::Subtract => x.combined(&y, i64::checked_sub),
            Self::Multiply => x.combined(&y, i64::checked_mul),
            Self::Divide => x.combined(&y, i64::checked_div),
            Self::Remainder => x.combined(&y, i64::checked_rem),
        };
        result.filter(|result| {
            result.ty != VectorType::Int32
                || result
                    .values
                    .iter()
                    .all(|value| i32::try_from(*value).is_ok())
        })
    }

    /// `None` if it gives up for any row.
    pub fn of_timestamps(self, times: &Vector, span: &Interval) -> Option<Box<Vector>> {
        let mut result = Box::new(times.clone());
        for value in &mut result.values {
            *value = self.of_timestamp(PgTimestamp(*value), span)?.0;
        }
        Some(result)
    }

    fn of_timestamp(self, time: PgTimestamp, span: &Interval) -> Option<PgTimestamp> {
        let span = match self {
            Self::Add => *span,
            Self::Subtract => span.checked_neg().ok()?,
            Self::Multiply | Self::Divide | Self::Remainder => return None,
        };
        time.checked_add_interval(span).ok()
    }

    #[inline(always)]
    fn of_integers(self, x: i64, y: i64) -> Option<i64> {
        match self {
            Self::Add => x.checked_add(y),
            Self::Subtract => x.checked_sub(y),
            Self::Multiply => x.checked_mul(y),
            Self::Divide => x.checked_div(y),
            Self::Remainder => x.checked_rem(y),
        }
    }

    #[inline(always)]
    fn of_floats(self, x: f64, y: f64) -> Option<f64> {
        let result = match self {
            Self::Add => x + y,
            Self::Subtract => x - y,
            // A product that underflows to zero is an error.
            Self::Multiply if x * y != 0.0 || x == 0.0 || y == 0.0 => x * y,
            Self::Multiply | Self::Divide | Self::Remainder => return None,
        };
        result.is_finite().then_some(result)
    }

    /// For mantissas of 64 bits, in the result too.
    #[inline(always)]
    fn of_small_numerics(self, x: &Numeric, y: &Numeric) -> Option<Numeric> {
        let (a, b) = (x.small_mantissa()?, y.small_mantissa()?);
        if self == Self::Multiply {
            return Numeric::from_small(a.checked_mul(b)?, x.scale() + y.scale());
        }
        let aligned = |mantissa: i64, digits: u16| {
            mantissa.checked_mul(*POWERS_OF_TEN.get(usize::from(digits))?)
        };
        let (a, b, scale) = match x.scale().checked_sub(y.scale()) {
            Some(digits) => (a, aligned(b, digits)?, x.scale()),
            None => (aligned(a, y.scale() - x.scale())?, b, y.scale()),
        };
        let result = match self {
            Self::Add => a.checked_add(b)?,
            Self::Subtract => a.checked_sub(b)?,
            Self::Multiply | Self::Divide | Self::Remainder => return None,
        };
        Numeric::from_small(result, scale)
    }

    #[inline(never)]
    fn of_numerics(self, x: &Numeric, y: &Numeric, out: &mut Datum<'_>) -> Option<()> {
        *out = Datum::Numeric(match self {
            Self::Add => x.checked_add(*y).ok()?,
            Self::Subtract => x.checked_sub(*y).ok()?,
            Self::Multiply => x.checked_mul(*y).ok()?,
            Self::Divide | Self::Remainder => return None,
        });
        Some(())
    }
}

/// All that fit 64 bits.
const POWERS_OF_TEN: [i64; 19] = {
    let mut powers = [1; 19];
    let mut exponent = 1;
    while exponent < powers.len() {
        powers[exponent] = 10 * powers[exponent - 1];
        exponent += 1;
    }
    powers
};

impl Widening {
    pub fn of(func: Func) -> Option<Widening> {
        Some(match func.name() {
            "cast_int2_to_int4" => Self::Int32,
            "cast_int4_to_int8" => Self::Int64,
            "cast_int4_to_float8" | "cast_int8_to_float8" => Self::Float64,
            "cast_int4_to_numeric" | "cast_int8_to_numeric" => Self::Numeric,
            _ => return None,
        })
    }

    pub fn of_vector(self, integers: &Vector) -> Option<Box<Vector>> {
        let ty = match self {
            Self::Int64 => VectorType::Int64,
            Self::Numeric => VectorType::Numeric { scale: 0 },
            Self::Int32 | Self::Float64 => return None,
        };
        Some(Box::new(Vector { ty, ..*integers }))
    }

    /// Writes the result to `out`; `None` if it gives up.
    #[inline(always)]
    pub fn apply(self, argument: &Datum<'_>, out: &mut Datum<'_>) -> Option<()> {
        let value = match argument {
            Datum::Int16(value) => i64::from(*value),
            Datum::Int32(value) => i64::from(*value),
            Datum::Int64(value) => *value,
            other => return other.is_null().then(|| *out = Datum::Null),
        };
        match self {
            Self::Int32 => *out = Datum::Int32(value.try_into().ok()?),
            Self::Int64 => *out = Datum::Int64(value),
            Self::Float64 => *out = Datum::Float64(value as f64),
            Self::Numeric => *out = Datum::Numeric(Numeric::from_small(value, 0)?),
        }
        Some(())
    }
}
