//! Multiplicities of rows, and differences of them, without overflow.
//!
//! Joins multiply multiplicities: four tables of 100,000 equal rows have 10^20 combinations. If
//! such a number wrapped around, the answer would be wrong; if it saturated, it could not be
//! decreased correctly when rows are deleted. So numbers are exact below 2^125 and computed modulo
//! a prime above that: sums and products do not depend on the order of operations, and a number
//! that returns to the range is correct again. Code that returns or counts rows calls
//! [`WideDiff::count`], and reports an error if the number is out of range.

use differential_dataflow::difference::{IsZero, Semigroup};
use repr::SqlError;
use serde::{Deserialize, Serialize};
use std::ops::{Add, AddAssign, Mul, Neg};

/// The modulus: the first prime p after the digits of pi for which (p - 1) / 2 is prime, too. It is
/// far from any power of a likely number of rows, so that such a power is not mistaken for a small
/// number; modulo a power of two, the join of eight tables of 65,536 rows would be empty.
const PRIME: i128 = 0x6487_ed51_10b4_611a_6263_3145_c06e_2adf;
/// The largest absolute value; the range is symmetric around zero.
const LARGEST: i128 = PRIME / 2;

/// A multiplicity, or a difference of one. Stored as two halves, because the alignment of an `i128`
/// would add padding to every update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WideDiff {
    high: i64,
    low: u64,
}

impl WideDiff {
    pub const ZERO: WideDiff = WideDiff { high: 0, low: 0 };
    pub const ONE: WideDiff = WideDiff { high: 0, low: 1 };

    /// The inverse of [`WideDiff::get`].
    #[inline]
    pub fn new(value: i128) -> WideDiff {
        WideDiff {
            high: (value >> 64) as i64,
            low: value as u64,
        }
    }

    #[inline]
    pub fn get(self) -> i128 {
        (i128::from(self.high) << 64) | i128::from(self.low)
    }

    /// The multiplicity as an ordinary [`repr::Diff`].
    ///
    /// # Errors
    /// 22003 if it is out of range.
    #[inline]
    pub fn count(self) -> Result<repr::Diff, SqlError> {
        i64::try_from(self.get()).map_err(|_| SqlError::too_many_rows())
    }

    /// Whether a row with this multiplicity is present. A number that is out of range counts as
    /// positive.
    #[inline]
    pub fn is_present(self) -> bool {
        i64::try_from(self.get()).map_or(true, |count| count > 0)
    }
}

/// The sum modulo [`PRIME`] of two numbers within [`LARGEST`].
#[inline]
pub fn plus(a: i128, b: i128) -> i128 {
    centred(a + b)
}

/// The product modulo [`PRIME`] of two numbers within [`LARGEST`].
#[inline(always)]
pub fn times(a: i128, b: i128) -> i128 {
    match i64::try_from(b) {
        Ok(b) if a.unsigned_abs() >> 64 == 0 => centred(a * i128::from(b)),
        Ok(_) | Err(_) => wide_product(a, b),
    }
}

/// The representative within [`LARGEST`] of a number below 2^127.
#[inline(always)]
fn centred(value: i128) -> i128 {
    // Nearly every number has fewer than 96 bits, which is quicker to see.
    if i32::try_from((value >> 64) as i64).is_ok() {
        return value;
    }
    centred_large(value)
}

#[cold]
fn centred_large(value: i128) -> i128 {
    if value > LARGEST {
        value - PRIME
    } else if value < -LARGEST {
        value + PRIME
    } else {
        value
    }
}

#[cold]
fn wide_product(a: i128, b: i128) -> i128 {
    let (mut product, mut part, mut rest) = (0, a, b.unsigned_abs());
    while rest > 0 {
        if rest & 1 == 1 {
            product = plus(product, part);
        }
        part = plus(part, part);
        rest >>= 1;
    }
    if b < 0 { -product } else { product }
}

impl From<repr::Diff> for WideDiff {
    #[inline]
    fn from(diff: repr::Diff) -> WideDiff {
        WideDiff {
            high: diff >> 63,
            low: diff as u64,
        }
    }
}

impl Add for WideDiff {
    type Output = WideDiff;

    #[inline]
    fn add(self, other: WideDiff) -> WideDiff {
        WideDiff::new(plus(self.get(), other.get()))
    }
}

impl AddAssign for WideDiff {
    #[inline]
    fn add_assign(&mut self, other: WideDiff) {
        *self = *self + other;
    }
}

impl Neg for WideDiff {
    type Output = WideDiff;

    #[inline]
    fn neg(self) -> WideDiff {
        WideDiff::new(-self.get())
    }
}

impl Mul for WideDiff {
    type Output = WideDiff;

    #[inline]
    fn mul(self, other: WideDiff) -> WideDiff {
        WideDiff::new(times(self.get(), other.get()))
    }
}

impl IsZero for WideDiff {
    #[inline]
    fn is_zero(&self) -> bool {
        *self == WideDiff::ZERO
    }
}

impl Semigroup for WideDiff {
    #[inline]
    fn plus_equals(&mut self, other: &WideDiff) {
        *self += *other;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn product(factors: &[i64]) -> WideDiff {
        let factors = factors.iter().copied().map(WideDiff::from);
        factors.fold(WideDiff::ONE, WideDiff::mul)
    }

    #[test]
    fn numbers_in_range_are_exact() {
        for n in [0, 1, -1, 77, i64::MAX, i64::MIN, -(1 << 40)] {
            assert_eq!(WideDiff::from(n).count(), Ok(n));
            assert_eq!(WideDiff::from(n).get(), i128::from(n));
        }
        assert_eq!(
            product(&[-3_000_000_000, 3_000_000_000]).count(),
            Ok(-9_000_000_000_000_000_000)
        );
        assert!(WideDiff::from(i64::MIN) < WideDiff::from(-1));
        assert!(WideDiff::from(-1) < WideDiff::ZERO && WideDiff::ZERO < WideDiff::from(i64::MAX));
    }

    #[test]
    fn numbers_out_of_range_are_errors() {
        let too_many = Err(SqlError::too_many_rows());
        assert_eq!((WideDiff::from(i64::MAX) + WideDiff::ONE).count(), too_many);
        assert_eq!(product(&[i64::MIN, i64::MIN]).count(), too_many);
        // Joins of a table with itself whose results exceed any fixed number of bits.
        for rows in [2, 3, 10, 256, 1000, 65_536, -100_000, 1 << 20] {
            for factors in 64..200 {
                assert_eq!(
                    product(&vec![rows; factors]).count(),
                    too_many,
                    "{rows} rows {factors} times"
                );
            }
        }
    }

    #[test]
    fn numbers_return_to_the_range_exactly() {
        // (a + b) * (c + d), computed in parts of any size, minus the same parts.
        for exponent in 1..12 {
            let [a, b, c, d] = [100_003i64, 99_991, -70_001, 65_536]
                .map(|n| (0..exponent).fold(WideDiff::ONE, |all, _| all * WideDiff::from(n)));
            let whole = (a + b) * (c + d);
            let parts = [a * c, b * c, a * d, b * d];
            let sum = parts.into_iter().fold(WideDiff::ZERO, WideDiff::add);
            assert_eq!(whole, sum, "to the power of {exponent}");
            let rest = parts
                .into_iter()
                .fold(whole + WideDiff::from(5), |rest, part| rest + -part);
            assert_eq!(rest.count(), Ok(5), "to the power of {exponent}");
        }
    }
}
