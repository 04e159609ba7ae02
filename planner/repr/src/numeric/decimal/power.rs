//! Numbers to the power of numbers.

use std::f64::consts::LOG10_E;

use num_bigint::BigInt;
use num_traits::{One, Signed, ToPrimitive};

use super::math::{EXP_ARGUMENT_MAX, GUARD_DIGITS, exp_at_scale, scale_for_weight};
use super::{Decimal, Precision, WHOLE_DIGITS_MAX, big_ten_to, digit_count, digits, fixed};
use crate::numeric::arith::{SIG_DIGITS_MIN, result_scale};
use crate::numeric::{Numeric, NumericError, wide};

impl Decimal {
    /// This number to a power.
    ///
    /// # Errors
    /// Zero to a negative power; a negative number to a fraction; overflow.
    pub fn power(&self, exponent: &Decimal, precision: Precision) -> Result<Decimal, NumericError> {
        if !self.is_finite() || !exponent.is_finite() {
            return self.power_special(exponent);
        }
        if self.is_zero() && exponent.is_negative() {
            return Err(NumericError::ZeroToNegativePower);
        }
        let integral = exponent.is_integral();
        if self.is_negative() && !integral {
            return Err(NumericError::ComplexPower);
        }
        let least = SIG_DIGITS_MIN
            .max(self.scale.into())
            .max(exponent.scale.into());
        if self.is_zero() {
            let value = i64::from(exponent.is_zero());
            let scale = match precision {
                Precision::Full if !integral => SIG_DIGITS_MIN,
                Precision::Full | Precision::Compact => result_scale(least).into(),
            };
            return Decimal::from(value).round(scale);
        }
        match exponent.to_whole().to_i32() {
            Ok(n) if integral => self.power_int(n, result_scale(least), precision),
            Ok(_) | Err(_) => self.power_any(exponent, precision),
        }
    }

    fn power_special(&self, exponent: &Decimal) -> Result<Decimal, NumericError> {
        let one = Decimal::one();
        if *self == one || exponent.is_zero() {
            return Ok(one);
        }
        if self.is_nan() || exponent.is_nan() {
            return Ok(Numeric::NAN.into());
        }
        if exponent.is_infinite() {
            if self.is_zero() && exponent.is_negative() {
                return Err(NumericError::ZeroToNegativePower);
            }
            let magnitude = self.abs();
            if magnitude == one {
                return Ok(one);
            }
            let grows = (magnitude > one) != exponent.is_negative();
            return Ok(if grows {
                Numeric::INFINITY.into()
            } else {
                Decimal::zero()
            });
        }
        if self.is_negative() && !exponent.is_integral() {
            return Err(NumericError::ComplexPower);
        }
        Ok(if exponent.is_negative() {
            Decimal::zero()
        } else if self.is_negative() && exponent.is_odd() {
            Numeric::NEG_INFINITY.into()
        } else {
            Numeric::INFINITY.into()
        })
    }

    /// A number that is not zero to an integer power.
    fn power_int(&self, n: i32, scale: u16, precision: Precision) -> Result<Decimal, NumericError> {
        let base = self.trim_scale();
        let weight = digits::log10(base.mantissa.magnitude()) - f64::from(base.scale);
        let weight = weight * f64::from(n);
        if weight > f64::from(WHOLE_DIGITS_MAX) + 1.0 {
            return Err(NumericError::Overflow);
        }
        if weight < -f64::from(scale) - 2.0 {
            return Ok(Decimal::unchecked(BigInt::default(), scale));
        }
        // Enough for all digits of the result, so that a power that ends there is exact.
        let whole_digits = weight.max(0.0) as u32 + 1;
        let bits = fixed::bits_for(u32::from(scale) + whole_digits + GUARD_DIGITS);
        let bits = bits + 2 * u64::from(n.unsigned_abs().max(1).ilog2());
        // mantissa^n / 10^(scale * n); the powers of two of the latter are a shift.
        let power = Float::power(&base.mantissa, n.unsigned_abs(), bits);
        let fives = Float::power(
            &BigInt::from(5).pow(base.scale.into()),
            n.unsigned_abs(),
            bits,
        );
        let twos = i64::from(base.scale) * i64::from(n.unsigned_abs());
        let (above, below, exponent) = match n {
            0.. => (
                power.digits,
                fives.digits,
                power.exponent - fives.exponent - twos,
            ),
            _ => (
                fives.digits,
                power.digits,
                fives.exponent + twos - power.exponent,
            ),
        };
        let (above, below) = match exponent {
            0.. => (above << exponent, below),
            _ => (above, below << exponent.unsigned_abs()),
        };
        let scale = match precision {
            Precision::Full => scale,
            Precision::Compact => {
                let whole_digits = digit_count((&above / &below).magnitude());
                precision.fit(scale, whole_digits)?
            }
        };
        let result = wide::big_div_round(&(above * big_ten_to(scale.into())), &below);
        Decimal::new(result, scale.into())
    }

    /// A number that is not zero to a power that is no small integer: `e^(exponent * ln(base))`.
    fn power_any(&self, exponent: &Decimal, precision: Precision) -> Result<Decimal, NumericError> {
        let base = self.abs();
        // |exponent| < 10^places
        let places = digit_count(exponent.mantissa.magnitude()) as i32 - i32::from(exponent.scale);
        let grows = (base > Decimal::one()) != exponent.is_negative();
        let far = places + base.ln_weight() > 8 && base != Decimal::one();
        let argument = |bits: u64| {
            let extra = fixed::bits_for(places.max(0) as u32);
            let product = fixed::ln(&base, bits + extra) * &exponent.mantissa;
            (product / big_ten_to(exponent.scale.into())) >> extra
        };
        let limit = f64::from(2 * EXP_ARGUMENT_MAX);
        let estimate = match (far, grows) {
            (true, true) => limit,
            (true, false) => -limit,
            (false, _) => {
                // A coarse product decides on the scale of the exact one.
                const COARSE_BITS: u64 = 64;
                let coarse = argument(COARSE_BITS).to_f64().unwrap_or(0.0);
                coarse / (1u128 << COARSE_BITS) as f64
            }
        };
        let scale = scale_for_weight(estimate * LOG10_E)
            .max(self.scale.into())
            .max(exponent.scale.into());
        let result = exp_at_scale(result_scale(scale), precision, estimate, argument)?;
        Ok(if self.is_negative() && exponent.is_odd() {
            result.neg()
        } else {
            result
        })
    }
}

/// `digits * 2^exponent`, cut off to a number of bits.
struct Float {
    digits: BigInt,
    exponent: i64,
}

impl Float {
    fn one() -> Float {
        Float {
            digits: BigInt::one(),
            exponent: 0,
        }
    }

    fn product(&self, other: &Float, bits: u64) -> Float {
        let digits = &self.digits * &other.digits;
        let cut = digits.bits().saturating_sub(bits);
        Float {
            // Towards zero for both signs.
            digits: if digits.is_negative() {
                -(-digits >> cut)
            } else {
                digits >> cut
            },
            exponent: self.exponent + other.exponent + cut as i64,
        }
    }

    /// By repeated squaring.
    fn power(base: &BigInt, n: u32, bits: u64) -> Float {
        let base = Float {
            digits: base.clone(),
            exponent: 0,
        };
        let mut result = Float::one();
        for bit in (0..u32::BITS - n.leading_zeros()).rev() {
            result = result.product(&result, bits);
            if n >> bit & 1 == 1 {
                result = result.product(&base, bits);
            }
        }
        result
    }
}
