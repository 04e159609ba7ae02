//! Numerics of any size that Postgres has: 131,072 digits before the point and 16,383 after it.
//!
//! Almost all values fit 38 digits. They are a [`Numeric`], which is copied like an integer.
//! Calculations turn to a [`Decimal`], which allocates, only where an operand or the result is
//! larger. In rows and datums such a value is a [`PackedDecimal`]. A value that fits 38 digits is
//! never one: each value has one form only.

mod arith;
mod binary;
mod convert;
mod digits;
mod fixed;
mod math;
mod power;
mod round;
mod text;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use num_bigint::{BigInt, Sign};
use num_traits::{One, Signed, ToPrimitive, Zero};

use super::wide::big_ten_to;
use super::{Kind, Numeric, NumericError, SCALE_MAX};
use crate::arena::RowArena;
use crate::datum::Datum;

pub(super) use digits::{digit_count, leading_group, quotient_scale};
pub use round::fit_typmod;

/// The most digits before the point, as in Postgres.
pub const WHOLE_DIGITS_MAX: u32 = 131_072;

/// How many digits the results of `exp` and `power` may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// At most 38: where the scale that Postgres chooses would need more, it is a smaller one.
    /// Plans that were stored by the first release count on it.
    Compact,
    /// As many as Postgres has.
    Full,
}

/// Any numeric. `Eq`, `Ord` and `Hash` go by value, as for [`Numeric`].
#[derive(Clone)]
pub struct Decimal {
    // Invariant: below 10^WHOLE_DIGITS_MAX; zero, with scale zero, unless the kind is Finite.
    mantissa: BigInt,
    scale: u16,
    kind: Kind,
}

impl Decimal {
    /// `mantissa / 10^scale`.
    ///
    /// # Errors
    /// Overflow, if Postgres could not hold the number.
    pub fn new(mantissa: BigInt, scale: u32) -> Result<Decimal, NumericError> {
        let scale = u16::try_from(scale).map_err(|_| NumericError::Overflow)?;
        let whole = digit_count(mantissa.magnitude()).saturating_sub(scale.into());
        if scale > SCALE_MAX || whole > WHOLE_DIGITS_MAX {
            return Err(NumericError::Overflow);
        }
        Ok(Decimal::unchecked(mantissa, scale))
    }

    fn unchecked(mantissa: BigInt, scale: u16) -> Decimal {
        Decimal {
            mantissa,
            scale,
            kind: Kind::Finite,
        }
    }

    /// Zero, with no digit after the point.
    pub fn zero() -> Decimal {
        Decimal::unchecked(BigInt::zero(), 0)
    }

    fn one() -> Decimal {
        Decimal::unchecked(BigInt::one(), 0)
    }

    /// The digits as one integer. Zero for NaN and the infinities.
    pub fn mantissa(&self) -> &BigInt {
        &self.mantissa
    }

    /// How many digits follow the point. Zero for NaN and the infinities.
    pub fn scale(&self) -> u16 {
        self.scale
    }

    /// Whether this is NaN.
    pub fn is_nan(&self) -> bool {
        self.kind == Kind::NaN
    }

    /// Whether this is one of the infinities.
    pub fn is_infinite(&self) -> bool {
        matches!(self.kind, Kind::Infinity | Kind::NegInfinity)
    }

    /// Whether this is a number.
    pub fn is_finite(&self) -> bool {
        self.kind == Kind::Finite
    }

    /// Whether this is zero.
    pub fn is_zero(&self) -> bool {
        self.is_finite() && self.mantissa.is_zero()
    }

    /// Whether this is less than zero.
    pub fn is_negative(&self) -> bool {
        self.kind == Kind::NegInfinity || self.mantissa.is_negative()
    }

    /// The value as a [`Numeric`], if it fits 38 digits.
    pub fn to_compact(&self) -> Option<Numeric> {
        match self.kind {
            Kind::Finite => Numeric::from_parts(self.mantissa.to_i128()?, self.scale).ok(),
            Kind::NegInfinity | Kind::Infinity | Kind::NaN => Some(Numeric::special(self.kind)),
        }
    }

    /// As [`Decimal::to_compact`].
    ///
    /// # Errors
    /// Overflow, if the value needs more than 38 digits.
    pub fn into_compact(self) -> Result<Numeric, NumericError> {
        self.to_compact().ok_or(NumericError::Overflow)
    }

    /// The value as a datum, which borrows from the arena only if it needs more than 38 digits.
    pub fn to_datum<'a>(&self, arena: &'a RowArena) -> Datum<'a> {
        match self.to_compact() {
            Some(compact) => Datum::Numeric(compact),
            None => Datum::Decimal(PackedDecimal::new(arena.push_bytes(&self.packed()))),
        }
    }

    /// The bytes that a [`PackedDecimal`] views.
    fn packed(&self) -> Vec<u8> {
        let mut bytes = self.scale.to_le_bytes().to_vec();
        bytes.extend(self.mantissa.to_signed_bytes_le());
        bytes
    }

    /// The one representative of all numerics equal to this one: no trailing zeros after the point.
    pub fn trim_scale(&self) -> Decimal {
        if self.mantissa.is_zero() {
            return Decimal {
                scale: 0,
                ..self.clone()
            };
        }
        // 10^n divides no number that 2^n does not divide.
        let zeros_max = self.mantissa.trailing_zeros().unwrap_or(0);
        let (mut mantissa, mut scale) = (self.mantissa.clone(), self.scale);
        let mut step = match u16::try_from(zeros_max).unwrap_or(u16::MAX).min(scale) {
            0 => 0,
            zeros => 1u16 << zeros.ilog2(),
        };
        while step > 0 {
            if scale >= step {
                let power = big_ten_to(step.into());
                let quotient = &mantissa / &power;
                if &quotient * power == mantissa {
                    (mantissa, scale) = (quotient, scale - step);
                }
            }
            step /= 2;
        }
        Decimal::unchecked(mantissa, scale)
    }

    /// The least scale that shows the value exactly.
    pub fn min_scale(&self) -> u16 {
        self.trim_scale().scale
    }

    /// Whether nothing follows the point. False for NaN and the infinities.
    pub fn is_integral(&self) -> bool {
        self.is_finite() && self.min_scale() == 0
    }

    /// The mantissa at a scale that is not smaller than the own.
    fn mantissa_at(&self, scale: u16) -> BigInt {
        match scale - self.scale {
            0 => self.mantissa.clone(),
            digits => &self.mantissa * big_ten_to(digits.into()),
        }
    }
}

impl From<Numeric> for Decimal {
    fn from(compact: Numeric) -> Decimal {
        Decimal {
            mantissa: compact.mantissa().into(),
            scale: compact.scale,
            kind: compact.kind,
        }
    }
}

impl From<i64> for Decimal {
    fn from(value: i64) -> Decimal {
        Decimal::unchecked(value.into(), 0)
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Decimal) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Decimal {}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        if self.kind != Kind::Finite || other.kind != Kind::Finite {
            return self.kind.cmp(&other.kind);
        }
        let sign = |d: &Decimal| match d.mantissa.sign() {
            Sign::Minus => -1,
            Sign::NoSign => 0,
            Sign::Plus => 1,
        };
        let signs = sign(self).cmp(&sign(other));
        if signs.is_ne() || self.mantissa.is_zero() {
            return signs;
        }
        // The places of the first digits decide most cases without large products.
        let place =
            |d: &Decimal| i64::from(digit_count(d.mantissa.magnitude())) - i64::from(d.scale);
        let places = place(self).cmp(&place(other));
        if places.is_ne() {
            return if self.is_negative() {
                places.reverse()
            } else {
                places
            };
        }
        let scale = self.scale.max(other.scale);
        self.mantissa_at(scale).cmp(&other.mantissa_at(scale))
    }
}

impl Hash for Decimal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let canonical = self.trim_scale();
        match canonical.to_compact() {
            Some(compact) => compact.hash(state),
            None => (canonical.mantissa, canonical.scale).hash(state),
        }
    }
}

/// A finite number of more than 38 digits, as rows hold it: two bytes of scale and the mantissa in
/// as few bytes as its two's complement needs, both little-endian.
#[derive(Clone, Copy)]
pub struct PackedDecimal<'a> {
    bytes: &'a [u8],
}

impl<'a> PackedDecimal<'a> {
    /// Views what [`Decimal::packed`] made.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> PackedDecimal<'a> {
        PackedDecimal { bytes }
    }

    #[inline]
    pub(crate) fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// How many digits follow the point.
    pub fn scale(self) -> u16 {
        u16::from_le_bytes([self.bytes[0], self.bytes[1]])
    }

    /// The value to calculate with.
    pub fn unpack(self) -> Decimal {
        Decimal::unchecked(BigInt::from_signed_bytes_le(&self.bytes[2..]), self.scale())
    }
}

impl fmt::Debug for PackedDecimal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.unpack(), f)
    }
}

impl fmt::Display for PackedDecimal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.unpack(), f)
    }
}

/// Why bytes are no [`PackedDecimal`].
pub(crate) fn check_packed(bytes: &[u8]) -> Result<(), &'static str> {
    /// Size of the largest mantissa: 147,455 digits.
    const MANTISSA_BYTES_MAX: usize = 61_230;
    let Some((scale, mantissa)) = bytes.split_first_chunk::<2>() else {
        return Err("numeric has no scale");
    };
    if u16::from_le_bytes(*scale) > SCALE_MAX {
        return Err("scale is too large");
    }
    if mantissa.len() > MANTISSA_BYTES_MAX {
        return Err("mantissa is too long");
    }
    // The sign is in the highest bit; a byte that only repeats it is left out.
    if let [.., before, last] = mantissa
        && matches!((last, before >> 7), (0x00, 0) | (0xff, 1))
    {
        return Err("mantissa is not in its shortest form");
    }
    let small = match <[u8; 16]>::try_from(mantissa) {
        Ok(word) => i128::from_le_bytes(word).unsigned_abs() <= Numeric::MANTISSA_MAX as u128,
        Err(_) => mantissa.len() < 16,
    };
    if small {
        Err("small numeric in the large form")
    } else {
        Ok(())
    }
}
