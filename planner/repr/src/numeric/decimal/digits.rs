//! Counting decimal digits of big integers, and the scales that follow from them.

use num_bigint::BigUint;
use num_traits::ToPrimitive;

use super::super::arith::{GROUP_DIGITS, SIG_DIGITS_MIN, result_scale};
use super::super::wide;

/// The number of decimal digits; 0 for 0.
pub(in crate::numeric) fn digit_count(value: &BigUint) -> u32 {
    if let Some(small) = value.to_u128() {
        return wide::digit_count(small);
    }
    // The logarithm tells it, except next to a power of ten.
    let log = log10(value);
    let nearest = log.round();
    if (log - nearest).abs() > 1e-6 {
        return log as u32 + 1;
    }
    let power = BigUint::from(10u32).pow(nearest as u32);
    nearest as u32 + u32::from(*value >= power)
}

/// The decimal logarithm of a positive number, to about 10 digits after the point.
pub(super) fn log10(value: &BigUint) -> f64 {
    let cut = value.bits().saturating_sub(64);
    let leading = (value >> cut).to_f64().unwrap_or(f64::INFINITY);
    leading.log10() + cut as f64 * std::f64::consts::LOG10_2
}

/// The first of Postgres's base-10000 digits that is not zero, and its weight (0: the units); zeros
/// for zero.
pub(in crate::numeric) fn leading_group(mantissa: &BigUint, scale: u32) -> (i32, u32) {
    let scale = scale as i32;
    let exponent = match digit_count(mantissa) {
        0 => return (0, 0),
        digits => digits as i32 - 1 - scale,
    };
    let weight = exponent.div_euclid(GROUP_DIGITS);
    let cut = scale + weight * GROUP_DIGITS;
    let power = BigUint::from(10u32).pow(cut.unsigned_abs());
    let group = match cut {
        0.. => mantissa / power,
        _ => mantissa * power,
    };
    (weight, group.to_u32().expect("a group has four digits"))
}

/// The scale of a quotient of numbers, each as mantissa and scale: at least 16 significant digits,
/// and no fewer digits after the point than either has.
pub(in crate::numeric) fn quotient_scale(
    dividend: (&BigUint, u32),
    divisor: (&BigUint, u32),
) -> u16 {
    let (weight, first) = leading_group(dividend.0, dividend.1);
    let (divisor_weight, divisor_first) = leading_group(divisor.0, divisor.1);
    let weight = weight - divisor_weight - i32::from(first <= divisor_first);
    let scale = SIG_DIGITS_MIN - weight * GROUP_DIGITS;
    result_scale(scale.max(dividend.1 as i32).max(divisor.1 as i32))
}
