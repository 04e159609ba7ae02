//! Roots, exponentials and logarithms, at the scale that Postgres chooses and correctly rounded at
//! it.

use std::f64::consts::{LN_10, LOG10_E};

use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive, Zero};

use super::digits::log10;
use super::{Decimal, Precision, big_ten_to, digit_count, fixed, leading_group};
use crate::numeric::arith::{GROUP_DIGITS, SIG_DIGITS_MIN, result_scale};
use crate::numeric::{Kind, NumericError, wide};

/// Working digits beyond the result's.
pub(super) const GUARD_DIGITS: u32 = 12;
/// e to the power of this number or more is an error, to minus it zero, as in Postgres.
pub(super) const EXP_ARGUMENT_MAX: i32 = 6000;
/// The most digits by which the weight of a result moves its scale, in Postgres.
const WEIGHT_MAX: f64 = 2000.0;

impl Decimal {
    /// The square root.
    ///
    /// # Errors
    /// Of a negative number; overflow.
    pub fn sqrt(&self) -> Result<Decimal, NumericError> {
        if self.is_negative() {
            return Err(NumericError::SqrtOfNegative);
        }
        if !self.is_finite() {
            return Ok(self.clone());
        }
        let (weight, _) = leading_group(self.mantissa.magnitude(), self.scale.into());
        let root_weight = weight * GROUP_DIGITS / 2 + 1;
        let scale = result_scale((SIG_DIGITS_MIN - root_weight).max(self.scale.into()));
        // In units of 10^-(scale + 1): the last digit decides how to round; a root is never exactly
        // between two numbers of the scale unless that digit is exact.
        let up = 2 * (i32::from(scale) + 1) - i32::from(self.scale);
        let power = big_ten_to(up.unsigned_abs());
        let shifted = match up {
            0.. => &self.mantissa * power,
            _ => &self.mantissa / power,
        };
        let root = wide::big_div_round(&shifted.sqrt(), &BigInt::from(10));
        Decimal::new(root, scale.into())
    }

    /// e to the power of this number.
    ///
    /// # Errors
    /// Overflow.
    pub fn exp(&self, precision: Precision) -> Result<Decimal, NumericError> {
        match self.kind {
            Kind::Finite => {}
            Kind::NegInfinity => return Ok(Decimal::zero()),
            Kind::Infinity | Kind::NaN => return Ok(self.clone()),
        }
        let scale = scale_for_weight(self.estimate() * LOG10_E).max(self.scale.into());
        exp_at_scale(result_scale(scale), precision, self.estimate(), |bits| {
            (&self.mantissa << bits) / big_ten_to(self.scale.into())
        })
    }

    /// The nearest float, or an infinite one.
    pub(super) fn estimate(&self) -> f64 {
        let magnitude = log10(self.mantissa.magnitude()) - f64::from(self.scale);
        match self.mantissa.is_zero() || magnitude < -300.0 {
            true => 0.0,
            false if magnitude < 300.0 => self.nearest_f64(),
            false => f64::INFINITY.copysign(self.mantissa.signum().to_f64().unwrap_or(1.0)),
        }
    }

    /// The natural logarithm.
    ///
    /// # Errors
    /// Of zero or a negative number.
    pub fn ln(&self) -> Result<Decimal, NumericError> {
        self.check_log_argument()?;
        if !self.is_finite() {
            return Ok(self.clone());
        }
        let scale = SIG_DIGITS_MIN - self.ln_weight();
        let scale = result_scale(scale.max(self.scale.into()));
        let bits = fixed::bits_for(u32::from(scale) + GUARD_DIGITS);
        let ln = fixed::ln(self, bits);
        Decimal::new(fixed::to_scale(&ln, bits, scale), scale.into())
    }

    /// The logarithm to a base.
    ///
    /// # Errors
    /// Of (or to the base of) zero or a negative number; to base one: division by zero; overflow.
    pub fn log(&self, base: &Decimal) -> Result<Decimal, NumericError> {
        if self.is_nan() || base.is_nan() {
            return Ok(Decimal::from(crate::Numeric::NAN));
        }
        base.check_log_argument()?;
        self.check_log_argument()?;
        match (base.is_infinite(), self.is_infinite()) {
            (true, true) => return Ok(Decimal::from(crate::Numeric::NAN)),
            (true, false) => return Ok(Decimal::zero()),
            (false, true) => return Ok(self.clone()),
            (false, false) => {}
        }
        if *base == Decimal::one() {
            return Err(NumericError::DivisionByZero);
        }
        let (base_weight, weight) = (base.ln_weight(), self.ln_weight());
        let scale = SIG_DIGITS_MIN - (weight - base_weight);
        let scale = result_scale(scale.max(self.scale.into()).max(base.scale.into()));
        // An error of the divisor counts as many times as the quotient is larger than it.
        let magnified = (weight - 2 * base_weight).max(0) as u32;
        let bits = fixed::bits_for(u32::from(scale) + GUARD_DIGITS + magnified);
        let numerator = fixed::ln(self, bits) * big_ten_to(scale.into());
        let quotient = wide::big_div_round(&numerator, &fixed::ln(base, bits));
        Decimal::new(quotient, scale.into())
    }

    /// The logarithm to base ten.
    ///
    /// # Errors
    /// As [`Decimal::log`].
    pub fn log10(&self) -> Result<Decimal, NumericError> {
        self.log(&Decimal::from(10))
    }

    fn check_log_argument(&self) -> Result<(), NumericError> {
        if self.is_negative() {
            Err(NumericError::LogOfNegative)
        } else if self.is_zero() {
            Err(NumericError::LogOfZero)
        } else {
            Ok(())
        }
    }

    /// An estimate of the decimal weight of the natural logarithm, which its scale follows.
    pub(super) fn ln_weight(&self) -> i32 {
        let tenths = |n: i64| Decimal::unchecked(n.into(), 1);
        if *self >= tenths(9) && *self <= tenths(11) {
            // ln(1 + x) is about x.
            let x = &self.mantissa - big_ten_to(self.scale.into());
            let (weight, first) = leading_group(x.magnitude(), self.scale.into());
            return match first {
                0 => 0,
                first => weight * GROUP_DIGITS + f64::from(first).log10() as i32,
            };
        }
        let ln = (log10(self.mantissa.magnitude()) - f64::from(self.scale)) * LN_10;
        ln.abs().log10() as i32
    }
}

/// The scale at which a number of this decimal weight shows enough digits.
pub(super) fn scale_for_weight(weight: f64) -> i32 {
    SIG_DIGITS_MIN - weight.clamp(-WEIGHT_MAX, WEIGHT_MAX) as i32
}

/// e to the power of about `estimate` at a scale; `argument` makes the exact power in units of
/// `2^-bits`.
pub(super) fn exp_at_scale(
    scale: u16,
    precision: Precision,
    estimate: f64,
    argument: impl Fn(u64) -> BigInt,
) -> Result<Decimal, NumericError> {
    if estimate >= f64::from(EXP_ARGUMENT_MAX) {
        return Err(NumericError::Overflow);
    }
    let weight = estimate * LOG10_E;
    if weight < -f64::from(scale) - 2.0 {
        return Ok(Decimal::unchecked(BigInt::zero(), scale));
    }
    let whole_digits = weight.max(0.0) as u32 + 1;
    let bits = fixed::bits_for(u32::from(scale) + whole_digits + GUARD_DIGITS);
    let result = fixed::exp(&argument(bits), bits);
    let whole_digits = digit_count((&result >> bits).magnitude());
    let scale = precision.fit(scale, whole_digits)?;
    Decimal::new(fixed::to_scale(&result, bits, scale), scale.into())
}

impl Precision {
    /// Returns the number if it fits this precision.
    ///
    /// # Errors
    /// Overflow.
    pub fn check(self, number: Decimal) -> Result<Decimal, NumericError> {
        match self {
            Precision::Compact if number.to_compact().is_none() => Err(NumericError::Overflow),
            Precision::Compact | Precision::Full => Ok(number),
        }
    }

    /// The scale, or less where `whole_digits` digits before the point leave no room for it.
    pub(super) fn fit(self, scale: u16, whole_digits: u32) -> Result<u16, NumericError> {
        match self {
            Precision::Full => Ok(scale),
            // A number below one has no digits before the point, but its scale counts the zeros
            // after it.
            Precision::Compact if whole_digits == 0 => Ok(scale),
            Precision::Compact => {
                let room = 38u32.checked_sub(whole_digits);
                Ok(scale.min(room.ok_or(NumericError::Overflow)? as u16))
            }
        }
    }
}
