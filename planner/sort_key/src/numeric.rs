//! Numerics of both sizes, in one encoding that does not depend on the scale.
//!
//! Zero, NaN and the infinities are only a tag. Any other number is `±0.digits * 10^exponent`,
//! without leading or trailing zeros in the digits. Its tag has the sign. The exponent follows,
//! then a byte for each pair of digits: twice its value, plus one unless it is the last pair. The
//! body of a negative number is inverted, which reverses the order because it is prefix-free.
//!
//! For example, 12.300 is `0.1230 * 10^2`: the tag `2A`, the exponent `81 02`, the pairs `19 3C`.

use repr::Numeric;
use repr::numeric::PackedDecimal;

use crate::primitive::push_signed;
use crate::tag;

/// The decimal digits that always fit a `u64`. A compact mantissa has at most twice as many.
const WORD_DIGITS: usize = 19;
const WORD_BASE: u128 = 10u128.pow(WORD_DIGITS as u32);

pub fn push_compact(value: Numeric, out: &mut Vec<u8>) {
    let is_negative = value.is_negative();
    if value.mantissa() != 0 {
        let mut buffer = [0; 2 * WORD_DIGITS];
        let magnitude = value.mantissa().unsigned_abs();
        // Division of 128 bits is slow, so it is not done for each digit.
        let start = match u64::try_from(magnitude) {
            Ok(word) => write_digits(word, &mut buffer),
            Err(_) => {
                let (high, low) = buffer.split_at_mut(WORD_DIGITS);
                write_digits((magnitude % WORD_BASE) as u64, low);
                write_digits((magnitude / WORD_BASE) as u64, high)
            }
        };
        push_nonzero(is_negative, &buffer[start..], value.scale(), out);
    } else if value.is_finite() {
        out.push(tag::NUMERIC_ZERO);
    } else if value.is_nan() {
        out.push(tag::NUMERIC_NAN);
    } else if is_negative {
        out.push(tag::NUMERIC_NEG_INFINITY);
    } else {
        out.push(tag::NUMERIC_INFINITY);
    }
}

/// A packed decimal has more than 38 digits, so it is finite and not zero.
#[inline(never)]
pub fn push_decimal(packed: PackedDecimal<'_>, out: &mut Vec<u8>) {
    let value = packed.unpack();
    let digits = value.mantissa().magnitude().to_radix_be(10);
    push_nonzero(value.is_negative(), &digits, value.scale(), out);
}

/// Writes the decimal digits at the end of `buffer`, and returns the index of the first.
fn write_digits(mut word: u64, buffer: &mut [u8]) -> usize {
    let mut start = buffer.len();
    while word != 0 {
        start -= 1;
        buffer[start] = (word % 10) as u8;
        word /= 10;
    }
    start
}

/// `digits` must not start with a zero.
fn push_nonzero(is_negative: bool, digits: &[u8], scale: u16, out: &mut Vec<u8>) {
    let last = digits.iter().rposition(|digit| *digit != 0);
    let pairs = digits[..=last.expect("the number is not zero")].chunks(2);
    out.push(if is_negative {
        tag::NUMERIC_NEGATIVE
    } else {
        tag::NUMERIC_POSITIVE
    });
    let start = out.len();
    push_signed(tag::PART, digits.len() as i64 - i64::from(scale), out);
    out.extend(pairs.map(|pair| 2 * (10 * pair[0] + pair.get(1).unwrap_or(&0)) + 1));
    let body = &mut out[start..];
    body[body.len() - 1] -= 1;
    if is_negative {
        body.iter_mut().for_each(|byte| *byte = !*byte);
    }
}
