//! Sums and variances of floats that are computed exactly, and rounded once.
//!
//! Every finite float is an integer multiple of 2^-1074. That integer has up to 2,098 bits, of
//! which 53 adjacent ones can be set. It is cut into limbs of 60 bits, so a float adds to two
//! [counters](super::counters), and its square to three. The result is rounded to the nearest
//! float, ties to even. It does not depend on the order of the values, and a value that is taken
//! away leaves no trace:
//!
//! ```text
//! 1e300 + 1 - 1e300    added one by one: 0    exactly: 1
//! ```
//!
//! NaNs and infinities are counted, and decide the result while they are there.

use super::Spread;
use super::counters::{Counter, Totals};
use super::eval::overflow;
use num_bigint::{BigInt, BigUint, Sign};
use repr::{Datum, SqlError};
use serde::{Deserialize, Serialize};

/// An aggregate of floats whose result is the float nearest to the true one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExactFloat {
    Sum32,
    Sum64,
    /// Variance or standard deviation of float8. A standard deviation is the root of the rounded
    /// variance.
    Spread(Spread),
}

/// Leaves room in an `i128` for as many values as a bigint counts.
const LIMB_BITS: u32 = 60;
const LIMB: u128 = (1 << LIMB_BITS) - 1;

/// The precision and range of a floating-point type.
#[derive(Clone, Copy)]
struct Format {
    mantissa_bits: i64,
    /// The exponent of the least positive number.
    least: i64,
}

const FLOAT32: Format = Format {
    mantissa_bits: 24,
    least: -149,
};
const FLOAT64: Format = Format {
    mantissa_bits: 53,
    least: -1074,
};

impl ExactFloat {
    pub(super) fn count_value(self, value: Datum<'_>, add: &mut dyn FnMut(Counter, i128)) {
        let value = match value {
            Datum::Float32(value) => f64::from(value),
            other => other.unwrap_float64(),
        };
        let is_negative = value.is_sign_negative();
        if value.is_nan() {
            return add(Counter::Nans, 1);
        } else if value.is_infinite() && is_negative {
            return add(Counter::NegInfinities, 1);
        } else if value.is_infinite() {
            return add(Counter::Infinities, 1);
        } else if value == 0.0 {
            return add(Counter::NegZeros, is_negative.into());
        }
        let bits = value.to_bits();
        let fraction = u128::from(bits & ((1 << 52) - 1));
        // Subnormal numbers have the exponent of the least normal ones, and no leading one.
        let (mantissa, shift) = match (bits >> 52) as u32 & 0x7ff {
            0 => (fraction, 0),
            exponent => (fraction | 1 << 52, exponent - 1),
        };
        let sign = if is_negative { -1 } else { 1 };
        cut(mantissa, shift, |limb, amount| {
            add(Counter::Sum { scale: 0, limb }, sign * amount)
        });
        if let ExactFloat::Spread(_) = self {
            cut(mantissa * mantissa, 2 * shift, |limb, amount| {
                add(Counter::Squares { scale: 0, limb }, amount)
            });
        }
    }

    pub(super) fn value_of_counters(
        self,
        count: i128,
        totals: Totals<'_>,
    ) -> Result<Datum<'static>, SqlError> {
        let sums = Sums::of(totals);
        let (value, datum) = match self {
            ExactFloat::Sum32 => {
                let sum = sums.sum(count, FLOAT32) as f32;
                (sum.into(), Datum::Float32(sum))
            }
            ExactFloat::Sum64 => {
                let sum = sums.sum(count, FLOAT64);
                (sum, Datum::Float64(sum))
            }
            ExactFloat::Spread(measure) if count <= measure.sample.into() => {
                return Ok(Datum::Null);
            }
            ExactFloat::Spread(Spread { sample, root }) => {
                let variance = sums.variance(count, sample);
                let measured = if root { variance.sqrt() } else { variance };
                (variance, Datum::Float64(measured))
            }
        };
        if value.is_infinite() && sums.not_finite.is_none() {
            return Err(overflow());
        }
        Ok(datum)
    }
}

/// Cuts `magnitude << shift` into limbs, and tells their numbers and values.
fn cut(magnitude: u128, shift: u32, mut add: impl FnMut(u16, i128)) {
    let (mut limb, shift) = ((shift / LIMB_BITS) as u16, shift % LIMB_BITS);
    add(limb, (magnitude << shift & LIMB) as i128);
    let mut rest = magnitude >> (LIMB_BITS - shift);
    while rest != 0 {
        limb += 1;
        add(limb, (rest & LIMB) as i128);
        rest >>= LIMB_BITS;
    }
}

#[derive(Default)]
struct Sums {
    /// In units of the least float.
    sum: BigInt,
    /// In units of its square.
    squares: BigInt,
    neg_zeros: i128,
    /// The sum of the NaNs and infinities.
    not_finite: Option<f64>,
}

impl Sums {
    fn of(totals: Totals<'_>) -> Sums {
        let mut sums = Sums::default();
        for (counter, total) in totals {
            let at = |limb: u16| BigInt::from(total) << (u32::from(limb) * LIMB_BITS);
            let mut meet = |value: f64| {
                let other = sums.not_finite.unwrap_or(value);
                // Not by adding them: the sign of such a NaN depends on the processor.
                sums.not_finite = Some(if other == value { value } else { f64::NAN });
            };
            match counter {
                Counter::Nans => meet(f64::NAN),
                Counter::Infinities => meet(f64::INFINITY),
                Counter::NegInfinities => meet(f64::NEG_INFINITY),
                Counter::NegZeros => sums.neg_zeros += total,
                Counter::Sum { limb, .. } => sums.sum += at(limb),
                Counter::Squares { limb, .. } => sums.squares += at(limb),
                Counter::Values { .. } | Counter::Merged => {}
            }
        }
        sums
    }

    fn sum(&self, count: i128, format: Format) -> f64 {
        if let Some(sum) = self.not_finite {
            return sum;
        }
        let magnitude = round(self.sum.magnitude(), FLOAT64.least, format);
        if self.sum.sign() == Sign::Minus || self.neg_zeros == count {
            -magnitude
        } else {
            magnitude
        }
    }

    fn variance(&self, count: i128, sample: bool) -> f64 {
        if self.not_finite.is_some() {
            return f64::NAN;
        }
        let dividend = &self.squares * count - &self.sum * &self.sum;
        let divisor = BigInt::from(count) * (count - i128::from(sample));
        let quotient = &dividend / &divisor;
        // One more bit, far below any float, says whether the quotient was cut off.
        let is_cut = &quotient * divisor != dividend;
        let quotient = quotient * 2u8 + u8::from(is_cut);
        round(quotient.magnitude(), 2 * FLOAT64.least - 1, FLOAT64)
    }
}

/// `magnitude * 2^exponent` with the bits that the format has, or infinity if no float8 is so
/// large. The exponent is at most that of the least float8.
fn round(magnitude: &BigUint, exponent: i64, format: Format) -> f64 {
    let last_bit = (exponent + magnitude.bits() as i64 - format.mantissa_bits).max(format.least);
    let shift = (last_bit - exponent) as u64;
    let kept = (magnitude >> shift).iter_u64_digits().next().unwrap_or(0);
    let has_half = shift > 0 && magnitude.bit(shift - 1);
    let has_more = magnitude.trailing_zeros().is_some_and(|n| n + 1 < shift);
    let rounded = kept + u64::from(has_half && (has_more || kept % 2 == 1));
    let unit = match last_bit {
        ..-1022 => f64::from_bits(1 << (last_bit - FLOAT64.least)),
        -1022..1024 => f64::from_bits(((last_bit + 1023) as u64) << 52),
        1024.. => f64::INFINITY,
    };
    rounded as f64 * unit
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agg::{Accumulator, AggregateFunc};
    use repr::RowArena;

    /// The bits of the result, or `None` for an error.
    fn of(exact: ExactFloat, changes: &[(f64, i64)]) -> Option<u64> {
        let func = AggregateFunc::ExactFloat(exact);
        let mut sums = Accumulator::new(&func).unwrap();
        for (value, times) in changes {
            sums.add(&func, Datum::Float64(*value), *times);
        }
        match sums.value(&func, &RowArena::new()).ok()? {
            Datum::Float32(value) => Some(f64::from(value).to_bits()),
            value => Some(value.unwrap_float64().to_bits()),
        }
    }

    fn once(values: &[f64]) -> Vec<(f64, i64)> {
        values.iter().map(|value| (*value, 1)).collect()
    }

    #[test]
    fn sums_are_rounded_once() {
        let tiny = f64::from_bits(1);
        let cases: &[(&[f64], Option<f64>)] = &[
            (&[0.1], Some(0.1)),
            (&[-0.1], Some(-0.1)),
            (&[tiny, -tiny, -tiny], Some(-tiny)),
            (&[f64::MIN_POSITIVE, -tiny], Some(f64::MIN_POSITIVE - tiny)),
            (&[1e300, 1.0, -1e300], Some(1.0)),
            (&[f64::MAX, f64::MAX, -f64::MAX], Some(f64::MAX)),
            (&[f64::MAX, f64::MAX], None),
            (&[-f64::MAX, -f64::MAX], None),
            // Halfway between two floats; a little more decides.
            (&[1.0, f64::EPSILON / 2.0], Some(1.0)),
            (&[1.0, f64::EPSILON / 2.0, 1e-300], Some(1.0 + f64::EPSILON)),
            (&[0.1; 10], Some(1.0)),
            (&[-0.0, -0.0], Some(-0.0)),
            (&[-0.0, 0.0], Some(0.0)),
            (&[-1.0, 1.0, -0.0], Some(0.0)),
            (&[f64::INFINITY, 1.0, f64::INFINITY], Some(f64::INFINITY)),
            (&[f64::INFINITY, f64::NEG_INFINITY], Some(f64::NAN)),
            (&[f64::NAN, f64::NEG_INFINITY], Some(f64::NAN)),
        ];
        for (values, expected) in cases {
            let sum = of(ExactFloat::Sum64, &once(values));
            assert_eq!(sum, expected.map(f64::to_bits), "{values:?}");
        }
        // Rounded to a float8 first, this would be a tie, and become 1.
        let half = f64::from(f32::EPSILON) / 2.0;
        let sum = of(ExactFloat::Sum32, &once(&[1.0, half, 1e-30]));
        assert_eq!(sum, Some((1.0 + 2.0 * half).to_bits()));
        assert_eq!(of(ExactFloat::Sum32, &[(f32::MAX.into(), 2)]), None);
    }

    /// The processor rounds the sum of two floats, and a product, once.
    #[test]
    fn results_are_those_of_single_operations_whatever_came_and_went() {
        let mut state = 7u64;
        let mut random = || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            state ^ state >> 29
        };
        let finite = |value: f64| value.is_finite().then(|| value.to_bits());
        let variance = ExactFloat::Spread(Spread {
            sample: false,
            root: false,
        });
        for _ in 0..2000 {
            let bits = random();
            // `a` and `b` are of similar size, so that the bits of both matter.
            let [a, b, gone] = [bits, bits ^ random() >> 7, random()].map(f64::from_bits);
            if !a.is_finite() || !b.is_finite() {
                continue;
            }
            let sum = [(gone, 3), (a, 1), (f64::NAN, 1), (b, 1), (gone, -3)];
            let sum = of(ExactFloat::Sum64, &[&sum[..], &[(f64::NAN, -1)]].concat());
            assert_eq!(sum, finite(a + b), "{a:e} + {b:e}");
            let times = (random() >> 20) as i64;
            let product = of(ExactFloat::Sum64, &[(a, times)]);
            assert_eq!(product, finite(a * times as f64), "{a:e} * {times}");
            let square = of(variance, &[(gone, 1), (a, 5), (-a, 5), (gone, -1)]);
            assert_eq!(square, finite(a * a), "{a:e} squared");
        }
    }

    #[test]
    fn a_large_mean_does_not_blur_a_variance() {
        let sample = ExactFloat::Spread(Spread {
            sample: true,
            root: false,
        });
        let values = once(&[1e15 + 1.0, 1e15 + 2.0, 1e15 + 4.0]);
        assert_eq!(of(sample, &values), Some((7.0f64 / 3.0).to_bits()));
    }
}
