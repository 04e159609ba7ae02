//! Arithmetic without a limit of 38 digits. The rules are those of [`Numeric`]'s.

use num_bigint::{BigInt, BigUint};
use num_traits::{One, Signed, Zero};

use super::{Decimal, big_ten_to, quotient_scale};
use crate::numeric::{Kind, Numeric, NumericError, SCALE_MAX, wide};

/// The greatest number whose factorial has at most 131,072 digits.
const FACTORIAL_MAX: i64 = 32_177;

impl Decimal {
    fn special(kind: Kind) -> Decimal {
        Numeric::special(kind).into()
    }

    /// A substitute for this number where the other operand is NaN or an infinity: only its sign
    /// matters.
    fn stand_in(&self) -> Numeric {
        match self.kind {
            Kind::Finite => Numeric::from(match self.mantissa.signum().is_zero() {
                true => 0,
                false if self.is_negative() => -1,
                false => 1,
            }),
            Kind::NegInfinity | Kind::Infinity | Kind::NaN => Numeric::special(self.kind),
        }
    }

    /// The result of an operation with NaN or an infinity, which the compact form calculates as
    /// well.
    pub(super) fn by_sign(
        &self,
        other: &Decimal,
        operation: fn(Numeric, Numeric) -> Result<Numeric, NumericError>,
    ) -> Option<Result<Decimal, NumericError>> {
        if self.is_finite() && other.is_finite() {
            return None;
        }
        Some(operation(self.stand_in(), other.stand_in()).map(Decimal::from))
    }

    /// The sum, at the larger scale.
    ///
    /// # Errors
    /// Overflow.
    pub fn checked_add(&self, other: &Decimal) -> Result<Decimal, NumericError> {
        if let Some(result) = self.by_sign(other, Numeric::checked_add) {
            return result;
        }
        let scale = self.scale.max(other.scale);
        Decimal::new(
            self.mantissa_at(scale) + other.mantissa_at(scale),
            scale.into(),
        )
    }

    /// The difference, at the larger scale.
    ///
    /// # Errors
    /// Overflow.
    pub fn checked_sub(&self, other: &Decimal) -> Result<Decimal, NumericError> {
        self.checked_add(&other.neg())
    }

    /// The product, at the sum of the scales; exact, unless that is beyond the greatest scale.
    ///
    /// # Errors
    /// Overflow.
    pub fn checked_mul(&self, other: &Decimal) -> Result<Decimal, NumericError> {
        if let Some(result) = self.by_sign(other, Numeric::checked_mul) {
            return result;
        }
        let product = &self.mantissa * &other.mantissa;
        let scale = u32::from(self.scale) + u32::from(other.scale);
        match scale.checked_sub(SCALE_MAX.into()) {
            None | Some(0) => Decimal::new(product, scale),
            Some(beyond) => {
                let rounded = wide::big_div_round(&product, &big_ten_to(beyond));
                Decimal::new(rounded, SCALE_MAX.into())
            }
        }
    }

    /// The quotient, rounded half away from zero to at least 16 significant digits, and to no fewer
    /// digits after the point than either input has.
    ///
    /// # Errors
    /// Division by zero; overflow.
    pub fn checked_div(&self, other: &Decimal) -> Result<Decimal, NumericError> {
        if let Some(result) = self.by_sign(other, Numeric::checked_div) {
            return result;
        }
        if other.is_zero() {
            return Err(NumericError::DivisionByZero);
        }
        let scale = quotient_scale(
            (self.mantissa.magnitude(), self.scale.into()),
            (other.mantissa.magnitude(), other.scale.into()),
        );
        let (numerator, divisor) = self.ratio(other, scale);
        Decimal::new(wide::big_div_round(&numerator, &divisor), scale.into())
    }

    /// Integers whose ratio is the quotient in units of `10^-scale`.
    fn ratio(&self, other: &Decimal, scale: u16) -> (BigInt, BigInt) {
        let up = i32::from(scale) + i32::from(other.scale) - i32::from(self.scale);
        let power = big_ten_to(up.unsigned_abs());
        match up {
            0.. => (&self.mantissa * power, other.mantissa.clone()),
            _ => (self.mantissa.clone(), &other.mantissa * power),
        }
    }

    /// The remainder with the sign of the dividend, at the larger scale.
    ///
    /// # Errors
    /// Division by zero.
    pub fn checked_rem(&self, other: &Decimal) -> Result<Decimal, NumericError> {
        if other.is_infinite() && self.is_finite() {
            return Ok(self.clone());
        }
        if let Some(result) = self.by_sign(other, Numeric::checked_rem) {
            return result;
        }
        if other.is_zero() {
            return Err(NumericError::DivisionByZero);
        }
        let scale = self.scale.max(other.scale);
        Decimal::new(
            self.mantissa_at(scale) % other.mantissa_at(scale),
            scale.into(),
        )
    }

    /// The quotient cut off to an integer: SQL's `div`.
    ///
    /// # Errors
    /// Division by zero; overflow.
    pub fn checked_div_trunc(&self, other: &Decimal) -> Result<Decimal, NumericError> {
        if let Some(result) = self.by_sign(other, Numeric::checked_div_trunc) {
            return result;
        }
        if other.is_zero() {
            return Err(NumericError::DivisionByZero);
        }
        let (numerator, divisor) = self.ratio(other, 0);
        Decimal::new(numerator / divisor, 0)
    }

    /// The number with the other sign.
    pub fn neg(&self) -> Decimal {
        match self.kind {
            Kind::Finite => Decimal::unchecked(-&self.mantissa, self.scale),
            Kind::Infinity => Decimal::special(Kind::NegInfinity),
            Kind::NegInfinity => Decimal::special(Kind::Infinity),
            Kind::NaN => self.clone(),
        }
    }

    /// The absolute value.
    pub fn abs(&self) -> Decimal {
        if self.is_negative() {
            self.neg()
        } else {
            self.clone()
        }
    }

    /// The greatest common divisor, at the larger scale; NaN unless both are finite.
    ///
    /// The longest numbers take seconds. `go_on` is told after how many words of work it is asked
    /// again.
    ///
    /// # Errors
    /// That of `go_on`.
    pub fn gcd<E>(
        &self,
        other: &Decimal,
        go_on: impl FnMut(usize) -> Result<(), E>,
    ) -> Result<Decimal, E> {
        if !self.is_finite() || !other.is_finite() {
            return Ok(Decimal::special(Kind::NaN));
        }
        let scale = self.scale.max(other.scale);
        let [x, y] = [self, other].map(|d| d.mantissa_at(scale).into_parts().1);
        Ok(Decimal::unchecked(gcd(x, y, go_on)?.into(), scale))
    }

    /// The least common multiple, at the larger scale; NaN unless both are finite.
    ///
    /// # Errors
    /// Overflow; as [`Decimal::gcd`].
    pub fn lcm<E: From<NumericError>>(
        &self,
        other: &Decimal,
        go_on: impl FnMut(usize) -> Result<(), E>,
    ) -> Result<Decimal, E> {
        let gcd = self.gcd(other, go_on)?;
        if gcd.is_nan() || gcd.is_zero() {
            return Ok(gcd);
        }
        let scale = gcd.scale;
        let factor = self.mantissa_at(scale) / &gcd.mantissa;
        let multiple = (factor * other.mantissa_at(scale)).abs();
        Ok(Decimal::new(multiple, scale.into())?)
    }

    /// The product of the integers from 1 to `n`.
    ///
    /// # Errors
    /// Overflow. `None` for a negative number, which has no factorial.
    pub fn factorial(n: i64) -> Option<Result<Decimal, NumericError>> {
        match n {
            ..0 => None,
            0..=FACTORIAL_MAX => Some(Decimal::new(product(1, n.max(1)), 0)),
            _ => Some(Err(NumericError::Overflow)),
        }
    }

    /// Whether this integer is odd.
    pub(super) fn is_odd(&self) -> bool {
        let canonical = self.trim_scale();
        canonical.scale == 0 && (canonical.mantissa % 2u8).abs().is_one()
    }
}

/// The greatest common divisor, by subtraction and halving: numbers of many thousand digits take
/// far longer by divisions.
fn gcd<E>(
    x: BigUint,
    y: BigUint,
    mut go_on: impl FnMut(usize) -> Result<(), E>,
) -> Result<BigUint, E> {
    let (larger, mut a) = if x < y { (y, x) } else { (x, y) };
    if a.is_zero() {
        return Ok(larger);
    }
    // One division brings both to the length of the smaller.
    let mut b = larger % &a;
    if b.is_zero() {
        return Ok(a);
    }
    let twos = |n: &BigUint| n.trailing_zeros().unwrap_or(0);
    let common = twos(&a).min(twos(&b));
    a >>= twos(&a);
    b >>= twos(&b);
    // Both are odd, so that their difference is even.
    while a != b {
        go_on(a.iter_u64_digits().len())?;
        if a < b {
            std::mem::swap(&mut a, &mut b);
        }
        a -= &b;
        a >>= twos(&a);
    }
    Ok(a << common)
}

/// The product of the integers of a range. Halves of similar size multiply faster than one after
/// the other.
fn product(first: i64, last: i64) -> BigInt {
    match last - first {
        0 => first.into(),
        1 => BigInt::from(first) * last,
        _ => {
            let middle = first + (last - first) / 2;
            product(first, middle) * product(middle + 1, last)
        }
    }
}
