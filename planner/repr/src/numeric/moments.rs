//! Variances and standard deviations, from exact sums and to the scale that Postgres chooses.

use num_bigint::BigInt;
use num_traits::{Signed, Zero};

use super::decimal::quotient_scale;
use super::{Decimal, NumericError, wide};

/// Bits of one limb of a sum that is kept in several counters.
const LIMB_BITS: u32 = 64;

/// How many finite numbers there are, their sum and the sum of their squares: all that a variance
/// needs. Mantissas are at one scale.
#[derive(Clone, Debug)]
pub struct Moments {
    count: BigInt,
    sum: BigInt,
    squares: BigInt,
    scale: u16,
}

impl Moments {
    /// Empty moments. Numbers added later must have at most this scale.
    pub fn new(scale: u16) -> Moments {
        Moments {
            count: BigInt::zero(),
            sum: BigInt::zero(),
            squares: BigInt::zero(),
            scale,
        }
    }

    /// From sums of [`Decimal::limbs`] at this scale.
    pub fn from_limbs(count: i128, sum: &[i128], squares: &[i128], scale: u16) -> Moments {
        Moments {
            count: count.into(),
            sum: whole(sum),
            squares: whole(squares),
            scale,
        }
    }

    /// Adds a finite number `times` times.
    ///
    /// # Panics
    /// If it is not finite or has a larger scale.
    pub fn add(&mut self, value: &Decimal, times: i64) {
        assert!(value.is_finite(), "moments are of finite numbers");
        let digits = self.scale.checked_sub(value.scale());
        let digits = digits.expect("no number has a larger scale than its moments");
        let mantissa = value.mantissa() * wide::big_ten_to(digits.into());
        self.count += times;
        self.sum += &mantissa * times;
        self.squares += &mantissa * &mantissa * times;
    }

    /// The moments of both sets of numbers together.
    pub fn merge(self, other: Moments) -> Moments {
        let scale = self.scale.max(other.scale);
        let (one, other) = (self.at(scale), other.at(scale));
        Moments {
            count: one.count + other.count,
            sum: one.sum + other.sum,
            squares: one.squares + other.squares,
            scale,
        }
    }

    /// With mantissas at a scale that is not smaller.
    fn at(self, scale: u16) -> Moments {
        let ten_to = wide::big_ten_to((scale - self.scale).into());
        Moments {
            count: self.count,
            sum: self.sum * &ten_to,
            squares: self.squares * &ten_to * &ten_to,
            scale,
        }
    }

    /// The variance; of a sample, or of the whole population. `None` over too few numbers.
    ///
    /// # Errors
    /// Overflow.
    pub fn variance(&self, sample: bool) -> Result<Option<Decimal>, NumericError> {
        let Some((mantissa, scale)) = self.exact_variance(sample) else {
            return Ok(None);
        };
        Decimal::new(mantissa, scale.into()).map(Some)
    }

    /// The square root of the variance.
    ///
    /// # Errors
    /// Overflow.
    pub fn deviation(&self, sample: bool) -> Result<Option<Decimal>, NumericError> {
        let Some((mantissa, scale)) = self.exact_variance(sample) else {
            return Ok(None);
        };
        // The root of the rounded variance, at its scale; in units of a tenth of the last digit,
        // which decides how to round.
        let tenths = (mantissa * wide::big_ten_to(u32::from(scale) + 2)).sqrt();
        let root = wide::big_div_round(&tenths, &BigInt::from(10));
        Decimal::new(root, scale.into()).map(Some)
    }

    /// Mantissa and scale of the variance.
    fn exact_variance(&self, sample: bool) -> Option<(BigInt, u16)> {
        let others = &self.count - i32::from(sample);
        if !others.is_positive() {
            return None;
        }
        let numerator = &self.count * &self.squares - &self.sum * &self.sum;
        if !numerator.is_positive() {
            return Some((BigInt::zero(), 0));
        }
        let divisor = &self.count * others;
        let digits = 2 * u32::from(self.scale);
        let scale = quotient_scale((numerator.magnitude(), digits), (divisor.magnitude(), 0));
        let quotient = match u32::from(scale).checked_sub(digits) {
            Some(up) => wide::big_div_round(&(numerator * wide::big_ten_to(up)), &divisor),
            None => {
                let down = wide::big_ten_to(digits - u32::from(scale));
                wide::big_div_round(&numerator, &(divisor * down))
            }
        };
        Some((quotient, scale))
    }
}

impl Decimal {
    /// The mantissa at a scale that is not smaller than the own, or its square, cut into limbs of
    /// 64 bits, the lowest first. All have the number's sign. So numbers can be added up in several
    /// counters, and taken away again.
    pub fn limbs(&self, scale: u16, squared: bool) -> Vec<i128> {
        let digits = scale.checked_sub(self.scale());
        let digits = digits.expect("a number has no larger scale than its sum");
        let mut mantissa = self.mantissa() * wide::big_ten_to(digits.into());
        if squared {
            mantissa = &mantissa * &mantissa;
        }
        let limbs = mantissa.iter_u64_digits().map(i128::from);
        if mantissa.is_negative() {
            limbs.map(|limb| -limb).collect()
        } else {
            limbs.collect()
        }
    }

    /// From a sum of limbs at this scale.
    ///
    /// # Errors
    /// Overflow.
    pub fn from_limbs(sum: &[i128], scale: u16) -> Result<Decimal, NumericError> {
        Decimal::new(whole(sum), scale.into())
    }
}

/// The number that counters of its limbs make up. A counter may have grown beyond 64 bits, or below
/// zero.
fn whole(limbs: &[i128]) -> BigInt {
    let all = limbs.iter().rev();
    all.fold(BigInt::zero(), |high, limb| (high << LIMB_BITS) + limb)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moments(scale: u16, values: &[&str]) -> Moments {
        let mut moments = Moments::new(scale);
        for value in values {
            moments.add(&Decimal::parse(value).unwrap(), 1);
        }
        moments
    }

    fn shown(result: Result<Option<Decimal>, NumericError>) -> String {
        result.unwrap().map_or("NULL".to_owned(), |n| n.to_string())
    }

    /// The expected values are PostgreSQL 15's.
    #[test]
    fn variances_have_the_digits_of_postgres() {
        let cases: [(u16, &[&str], [&str; 4]); 6] = [
            (0, &[], ["NULL", "NULL", "NULL", "NULL"]),
            (0, &["5"], ["NULL", "0", "NULL", "0"]),
            (
                0,
                &["1", "2", "4"],
                [
                    "2.3333333333333333",
                    "1.5555555555555556",
                    "1.5275252316519467",
                    "1.2472191289246471",
                ],
            ),
            (
                2,
                &["1.50", "2.25", "100"],
                [
                    "3209.6458333333333333",
                    "2139.7638888888888889",
                    "56.6537362698466105",
                    "46.2575819611108606",
                ],
            ),
            (
                10,
                &["0.0000012345", "0.0000012346"],
                [
                    "0.0000000000000000000050000000000000000000",
                    "0.0000000000000000000025000000000000000000",
                    "0.0000000000707106781186547524400844362105",
                    "0.0000000000500000000000000000000000000000",
                ],
            ),
            (
                0,
                &["1000000000000000000", "-9000000000000000000", "123"],
                [
                    "30333333333333333661333333333333338376",
                    "20222222222222222440888888888888892251",
                    "5507570547286102050",
                    "4496912521077347179",
                ],
            ),
        ];
        for (scale, values, [var_samp, var_pop, dev_samp, dev_pop]) in cases {
            let moments = moments(scale, values);
            assert_eq!(shown(moments.variance(true)), var_samp, "{values:?}");
            assert_eq!(shown(moments.variance(false)), var_pop, "{values:?}");
            assert_eq!(shown(moments.deviation(true)), dev_samp, "{values:?}");
            assert_eq!(shown(moments.deviation(false)), dev_pop, "{values:?}");
        }
    }

    #[test]
    fn limbs_are_the_same_sums() {
        let values = ["-123456789012345678901234567890.12", "5.00", "7.5"];
        let whole = moments(2, &values);
        let (mut sum, mut squares) = ([0i128; 2], [0i128; 4]);
        for value in values {
            let value = crate::Numeric::parse(value).unwrap();
            let mantissa = value.mantissa() * 10i128.pow(2 - u32::from(value.scale()));
            sum[0] += mantissa & i128::from(u64::MAX);
            sum[1] += mantissa >> LIMB_BITS;
            let square = BigInt::from(mantissa) * mantissa;
            for (slot, limb) in squares.iter_mut().zip(square.iter_u64_digits()) {
                *slot += i128::from(limb);
            }
        }
        let parts = Moments::from_limbs(3, &sum, &squares, 2);
        assert_eq!((parts.sum, parts.squares), (whole.sum, whole.squares));
    }

    #[test]
    fn moments_of_parts_are_those_of_the_whole() {
        let whole = moments(3, &["1.5", "-7", "2.125", "1e20"]);
        let merged = moments(1, &["1.5", "-7"]).merge(moments(3, &["2.125", "1e20"]));
        assert_eq!(merged.scale, 3);
        assert_eq!(shown(merged.variance(true)), shown(whole.variance(true)));
        assert_eq!(
            shown(merged.deviation(false)),
            shown(whole.deviation(false))
        );
    }
}
