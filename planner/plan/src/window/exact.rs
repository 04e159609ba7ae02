//! Sums of floats without rounding: what was added can be taken away again.

/// Bits of a digit.
const DIGIT: u32 = 32;
/// Digits from the least bit of a float (2^-1074) up to the sum of many of the greatest.
const DIGITS: usize = 68;
/// The exponent of the least bit.
const LEAST: i32 = -1074;

/// A sum of finite floats. Each digit has room for carries: they are passed on when the sum is
/// read, which has to happen before 2^31 numbers were added or taken away.
#[derive(Clone)]
pub(super) struct ExactSum([i64; DIGITS]);

impl ExactSum {
    pub fn new() -> ExactSum {
        ExactSum([0; DIGITS])
    }

    /// Adds a finite number, or takes it away.
    pub fn add(&mut self, value: f64, is_added: bool) {
        let bits = value.to_bits();
        let (exponent, fraction) = ((bits >> 52) as usize & 0x7ff, bits & ((1 << 52) - 1));
        // Subnormal numbers have the exponent of the least normal ones, and no leading one.
        let (mantissa, shift) = match exponent {
            0 => (fraction, 0),
            normal => (fraction | 1 << 52, normal - 1),
        };
        let (digit, shift) = (shift / DIGIT as usize, shift % DIGIT as usize);
        let mut rest = u128::from(mantissa) << shift;
        let is_positive = value.is_sign_positive() == is_added;
        for digit in &mut self.0[digit..digit + 3] {
            let part = i64::from(rest as u32);
            *digit += if is_positive { part } else { -part };
            rest >>= DIGIT;
        }
    }

    /// The sum, rounded once; infinite if it is too large.
    pub fn value(&self) -> f64 {
        let (mut digits, mut carry) = ([0u32; DIGITS], 0i64);
        for (digit, sum) in digits.iter_mut().zip(&self.0) {
            let sum = sum + carry;
            *digit = sum as u32;
            carry = sum >> DIGIT;
        }
        let is_negative = carry < 0;
        if is_negative {
            // The number is its digits minus a power of two.
            let mut carry = 1;
            for digit in &mut digits {
                let sum = u64::from(!*digit) + carry;
                *digit = sum as u32;
                carry = sum >> DIGIT;
            }
        }
        let highest = digits.iter().rposition(|digit| *digit != 0).unwrap_or(0);
        // Three digits have more bits than a float; of those below only matters whether there are
        // any.
        let lowest = highest.saturating_sub(2);
        let top = digits[lowest..=highest].iter().rev();
        let mut top = top.fold(0u128, |top, digit| top << DIGIT | u128::from(*digit));
        if digits[..lowest].iter().any(|digit| *digit != 0) {
            top |= 1;
        }
        let value = top as f64 * power_of_two(LEAST + lowest as i32 * DIGIT as i32);
        if is_negative { -value } else { value }
    }
}

/// 2^n for any n that a float can have.
fn power_of_two(n: i32) -> f64 {
    match n {
        ..-1022 => f64::from_bits(1 << (n - LEAST)),
        _ => f64::from_bits(((n + 1023) as u64) << 52),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(values: &[f64]) -> f64 {
        let mut sum = ExactSum::new();
        values.iter().for_each(|v| sum.add(*v, true));
        sum.value()
    }

    #[test]
    fn sums_are_rounded_once() {
        let tiny = f64::from_bits(1);
        let cases: [(&[f64], f64); 14] = [
            (&[], 0.0),
            (&[0.1], 0.1),
            (&[-0.1], -0.1),
            (&[tiny], tiny),
            (&[tiny, -tiny, -tiny], -tiny),
            (&[f64::MIN_POSITIVE, -tiny], f64::MIN_POSITIVE - tiny),
            (&[1e300, 1.0, -1e300], 1.0),
            (&[f64::MAX, f64::MAX, -f64::MAX], f64::MAX),
            (&[f64::MAX, f64::MAX], f64::INFINITY),
            (&[-f64::MAX, -f64::MAX], f64::NEG_INFINITY),
            // Halfway between two floats; a little more decides.
            (&[1.0, f64::EPSILON / 2.0], 1.0),
            (&[1.0, f64::EPSILON / 2.0, 1e-300], 1.0 + f64::EPSILON),
            (&[-1.0, -f64::EPSILON / 2.0, -1e-300], -1.0 - f64::EPSILON),
            (&[0.1; 10], 1.0),
        ];
        for (values, expected) in cases {
            assert_eq!(sum(values), expected, "{values:?}");
        }
    }

    #[test]
    fn what_is_taken_away_leaves_no_trace() {
        let mut state = 7u64;
        let mut random = || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            // Any finite number.
            Some(f64::from_bits(state ^ state >> 29))
                .filter(|v| v.is_finite())
                .unwrap_or(-1.5)
        };
        for _ in 0..200 {
            let (kept, passing) = (random(), [random(), random(), random()]);
            let mut sum = ExactSum::new();
            passing.iter().for_each(|v| sum.add(*v, true));
            sum.add(kept, true);
            passing.iter().for_each(|v| sum.add(*v, false));
            assert_eq!(sum.value(), kept);
        }
    }
}
