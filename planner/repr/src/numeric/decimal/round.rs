//! Rounding without a limit of 38 digits.

use num_bigint::BigInt;
use num_traits::One;

use super::{Decimal, big_ten_to, digit_count};
use crate::arena::RowArena;
use crate::datum::Datum;
use crate::numeric::round::ROUND_SCALES;
use crate::numeric::{NumericError, wide};
use crate::types::NumericTypmod;

impl Decimal {
    /// As [`crate::Numeric::round`].
    ///
    /// # Errors
    /// Overflow.
    pub fn round(&self, scale: i32) -> Result<Decimal, NumericError> {
        self.rescale_with(scale, wide::big_div_round)
    }

    /// As [`crate::Numeric::trunc`].
    ///
    /// # Errors
    /// Overflow.
    pub fn trunc(&self, scale: i32) -> Result<Decimal, NumericError> {
        self.rescale_with(scale, |mantissa, power| mantissa / power)
    }

    fn rescale_with(
        &self,
        scale: i32,
        divide: impl Fn(&BigInt, &BigInt) -> BigInt,
    ) -> Result<Decimal, NumericError> {
        if !self.is_finite() {
            return Ok(self.clone());
        }
        let scale = scale.clamp(*ROUND_SCALES.start(), *ROUND_SCALES.end());
        let cut = i32::from(self.scale) - scale;
        let power = big_ten_to(cut.unsigned_abs());
        let mantissa = match cut {
            ..=0 => &self.mantissa * power,
            _ => divide(&self.mantissa, &power),
        };
        match u32::try_from(scale) {
            Ok(scale) => Decimal::new(mantissa, scale),
            Err(_) => Decimal::new(mantissa * big_ten_to(scale.unsigned_abs()), 0),
        }
    }

    /// This finite number divided by `10^power`, rounded half away from zero to `scale` digits
    /// after the point.
    ///
    /// # Errors
    /// Overflow.
    pub fn shifted(&self, power: i32, scale: u32) -> Result<Decimal, NumericError> {
        let cut = i64::from(self.scale) + i64::from(power) - i64::from(scale);
        let unit =
            big_ten_to(u32::try_from(cut.unsigned_abs()).map_err(|_| NumericError::Overflow)?);
        let mantissa = match cut {
            ..=0 => &self.mantissa * unit,
            _ => wide::big_div_round(&self.mantissa, &unit),
        };
        Decimal::new(mantissa, scale)
    }

    /// The least integer that is not less.
    ///
    /// # Errors
    /// Overflow.
    pub fn ceil(&self) -> Result<Decimal, NumericError> {
        let whole = self.trunc(0)?;
        if *self > whole {
            Decimal::new(whole.mantissa + BigInt::one(), 0)
        } else {
            Ok(whole)
        }
    }

    /// The greatest integer that is not greater.
    ///
    /// # Errors
    /// Overflow.
    pub fn floor(&self) -> Result<Decimal, NumericError> {
        let whole = self.trunc(0)?;
        if *self < whole {
            Decimal::new(whole.mantissa - BigInt::one(), 0)
        } else {
            Ok(whole)
        }
    }

    /// Rounds to the declared scale and checks the declared precision.
    ///
    /// # Errors
    /// Field overflow.
    pub fn apply_typmod(&self, typmod: NumericTypmod) -> Result<Decimal, NumericError> {
        let NumericTypmod { precision, scale } = typmod;
        let overflow = |infinite| NumericError::FieldOverflow {
            precision,
            scale,
            infinite,
        };
        if self.is_nan() {
            return Ok(self.clone());
        }
        if self.is_infinite() {
            return Err(overflow(true));
        }
        let rounded = self.round(scale.into()).map_err(|_| overflow(false))?;
        let digits = digit_count(rounded.mantissa.magnitude()) as i32;
        // The position of the first digit that is not zero; fits where it is below the limit.
        let fits = digits - i32::from(rounded.scale) <= i32::from(precision) - i32::from(scale);
        if rounded.is_zero() || fits {
            Ok(rounded)
        } else {
            Err(overflow(false))
        }
    }
}

/// A numeric datum as a value of `numeric(precision, scale)`.
///
/// # Errors
/// Field overflow.
pub fn fit_typmod<'a>(
    datum: Datum<'_>,
    typmod: NumericTypmod,
    arena: &'a RowArena,
) -> Result<Datum<'a>, NumericError> {
    if let Datum::Numeric(compact) = datum
        && let Ok(fitted) = compact.apply_typmod(typmod)
    {
        return Ok(Datum::Numeric(fitted));
    }
    Ok(datum.to_decimal().apply_typmod(typmod)?.to_datum(arena))
}
