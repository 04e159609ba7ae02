//! Logarithms and exponentials of binary fixed-point numbers: big integers in units of `2^-bits`.

use num_bigint::BigInt;
use num_traits::{One, ToPrimitive, Zero};

use super::{Decimal, big_ten_to};
use crate::numeric::wide;

/// Bits beyond those that are asked for, which rounding in the steps may spoil.
const GUARD_BITS: u64 = 32;

/// The number of bits needed for `digits` decimal digits.
pub(super) fn bits_for(digits: u32) -> u64 {
    (f64::from(digits) * std::f64::consts::LOG2_10) as u64 + 1
}

/// A positive decimal's natural logarithm.
pub(super) fn ln(value: &Decimal, bits: u64) -> BigInt {
    let work = bits + GUARD_BITS;
    let unit = BigInt::one() << work;
    // value = y * 2^doublings with y in [0.7, 1.5), or value = y if it is close to one: no constant
    // that must cancel out, then.
    let quotient = scaled(value, work);
    let (y, doublings, tens) = if quotient > &unit * 7u8 / 10u8 && quotient < &unit * 3u8 / 2u8 {
        (quotient, 0, 0)
    } else {
        let length = value.mantissa.bits();
        let half_to_one = shifted(&value.mantissa, work as i64 - length as i64);
        if half_to_one < &unit * 7u8 / 10u8 {
            (half_to_one << 1u8, length as i64 - 1, value.scale)
        } else {
            (half_to_one, length as i64, value.scale)
        }
    };
    let mut total = ln_near_one(y, work);
    if doublings != 0 || tens != 0 {
        let (ln_2, ln_10) = constants(work);
        total += ln_2 * doublings - ln_10 * tens;
    }
    total >> GUARD_BITS
}

/// The value in units of `2^-bits`.
fn scaled(value: &Decimal, bits: u64) -> BigInt {
    (&value.mantissa << bits) / big_ten_to(value.scale.into())
}

fn shifted(value: &BigInt, left: i64) -> BigInt {
    match left {
        0.. => value << left,
        _ => value >> left.unsigned_abs(),
    }
}

fn ln_near_one(mut y: BigInt, bits: u64) -> BigInt {
    let one = BigInt::one() << bits;
    // Each square root halves the logarithm, so that the series needs fewer terms. Not worth it for
    // short numbers, nor where y is very close to one.
    let closeness = bits.saturating_sub((&y - &one).bits());
    let roots = (bits.isqrt() / 4).saturating_sub(closeness);
    // Every root costs one bit of precision.
    let (work, one) = (bits + roots, one << roots);
    y <<= roots;
    for _ in 0..roots {
        y = (y << work).sqrt();
    }
    // ln y = 2 atanh((y - 1) / (y + 1))
    let x = ((&y - &one) << work) / (&y + &one);
    let square = (&x * &x) >> work;
    let (mut term, mut sum) = (x.clone(), x);
    let mut n = 1u32;
    loop {
        term = (term * &square) >> work;
        n += 2;
        let part = &term / n;
        if part.is_zero() {
            // Twice the series, doubled once more for each root, in units of 2^-bits.
            return sum << 1u8;
        }
        sum += part;
    }
}

/// ln 2 and ln 10, by Machin-like sums of atanh(1/31), atanh(1/49) and atanh(1/161).
fn constants(bits: u64) -> (BigInt, BigInt) {
    let [a, b, c] = [31u32, 49, 161].map(|n| atanh_inverse(n, bits + GUARD_BITS));
    let ln_2 = &a * 14u8 + &b * 10u8 + &c * 6u8;
    let ln_10 = a * 46u8 + b * 34u8 + c * 20u8;
    (ln_2 >> GUARD_BITS, ln_10 >> GUARD_BITS)
}

/// atanh(1/n).
fn atanh_inverse(n: u32, bits: u64) -> BigInt {
    let mut power = (BigInt::one() << bits) / n;
    let mut sum = power.clone();
    let mut k = 1u32;
    while !power.is_zero() {
        power /= n * n;
        k += 2;
        sum += &power / k;
    }
    sum
}

/// e to the power of a number of moderate size, in units of `2^-bits`: the result's, too.
pub(super) fn exp(argument: &BigInt, bits: u64) -> BigInt {
    // Each squaring may double the error.
    let squarings = bits.isqrt() / 2 + 1;
    let work = bits + squarings + GUARD_BITS;
    let argument = argument << (squarings + GUARD_BITS);
    // argument = doublings * ln 2 + rest
    let (ln_2, _) = constants(work);
    let doublings = wide::big_div_round(&argument, &ln_2);
    let rest = (argument - &doublings * ln_2) >> squarings;
    let one = BigInt::one() << work;
    let (mut term, mut sum) = (one.clone(), one);
    let mut n = 0u32;
    while !term.is_zero() {
        n += 1;
        term = ((term * &rest) >> work) / n;
        sum += &term;
    }
    for _ in 0..squarings {
        sum = (&sum * &sum) >> work;
    }
    let doublings = doublings.to_i64().expect("the caller bounds the argument");
    shifted(&sum, doublings - (work - bits) as i64)
}

/// A number in units of `2^-bits` at a decimal scale, rounded half away from zero.
pub(super) fn to_scale(value: &BigInt, bits: u64, scale: u16) -> BigInt {
    wide::big_div_round(
        &(value * big_ten_to(scale.into())),
        &(BigInt::one() << bits),
    )
}
