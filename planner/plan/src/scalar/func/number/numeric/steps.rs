//! How long calculations with long numerics take, in the steps of
//! [`effort`](crate::effort::effort), by the length of the numbers in words of 64 bits.
//!
//! These are estimates of the longest case. For numbers of one or two words they are next to
//! nothing.

use repr::json::JsonValue;
use repr::{Datum, Decimal};

/// Approximate number of decimal digits in a word.
const WORD_DIGITS: usize = 19;
/// Words of the digits that operations choose to show after the point, which are at most 1000.
const SCALE_WORDS: usize = 52;
/// Digits of the longest numeric, before and after the point.
const DIGITS_MAX: usize = 131_072 + 16_383;
/// Words of the longest result of `exp` and `ln`.
const SERIES_WORDS_MAX: usize = 190;

/// Number of words for the digits before and after the point, leading zeros included.
pub(super) fn words(number: &Decimal) -> usize {
    let bits = usize::try_from(number.mantissa().bits()).unwrap_or(usize::MAX);
    (bits / 64).max(usize::from(number.scale()) / WORD_DIGITS) + 1
}

/// Addition and subtraction.
pub(super) fn sum(x: usize, y: usize) -> usize {
    x.max(y)
}

/// Multiplication: long numbers are cut into parts, which saves most of the products of words.
pub(super) fn product(x: usize, y: usize) -> usize {
    let (short, long) = (x.min(y), x.max(y));
    long * short.min(8 * short.isqrt())
}

/// Division: each word of the quotient takes a walk over the divisor.
pub(super) fn quotient(x: usize, y: usize) -> usize {
    y * (x.saturating_sub(y) + SCALE_WORDS)
}

/// A root, by its own length: some divisions, each of which doubles the digits that are right.
pub(super) fn root(length: usize) -> usize {
    length * length * (length.ilog2() as usize + 1)
}

/// A factorial, by its own length.
pub(super) fn factorial(length: usize) -> usize {
    product(length, length)
}

/// Exponentials, logarithms and powers, by their own length: a series of products or divisions for
/// the digits after the point, and one division for all others.
pub(super) fn series(length: usize) -> usize {
    let terms = length.min(SERIES_WORDS_MAX);
    length * length + terms * terms * (terms + 32)
}

/// The text of a value: a division for each half of a numeric, for each half of those, and so on.
pub(crate) fn to_text(datum: Datum<'_>) -> usize {
    match datum {
        Datum::Decimal(_) => text(datum.packed_bytes_max() / 8),
        Datum::Array(array) => array.iter().map(to_text).sum(),
        Datum::Record(record) => record.iter().map(to_text).sum(),
        Datum::Jsonb(json) => match json.value() {
            JsonValue::Number(number) => to_text(number),
            JsonValue::Array(array) => array.iter().map(|v| to_text(Datum::Jsonb(v))).sum(),
            JsonValue::Object(object) => object.iter().map(|(_, v)| to_text(Datum::Jsonb(v))).sum(),
            JsonValue::Null | JsonValue::Bool(_) | JsonValue::String(_) => 0,
        },
        Datum::Null
        | Datum::Bool(_)
        | Datum::Int16(_)
        | Datum::Int32(_)
        | Datum::Int64(_)
        | Datum::Float32(_)
        | Datum::Float64(_)
        | Datum::Numeric(_)
        | Datum::String(_)
        | Datum::Bytes(_)
        | Datum::Date(_)
        | Datum::Time(_)
        | Datum::Timestamp(_)
        | Datum::TimestampTz(_)
        | Datum::Interval(_)
        | Datum::Uuid(_)
        | Datum::Inet(_)
        | Datum::TimeTz(_)
        | Datum::Citext(_)
        | Datum::TsVector(_)
        | Datum::TsQuery(_)
        | Datum::Range(_)
        | Datum::Multirange(_)
        | Datum::Oid(_)
        | Datum::MzTimestamp(_)
        | Datum::Enum(_) => 0,
    }
}

/// The digits of a number.
pub(crate) fn digits(number: &Decimal) -> usize {
    text(words(number))
}

/// The steps to convert a text of length `bytes` to a numeric. Spaces and leading zeros take no
/// division.
pub(crate) fn from_text(bytes: usize) -> usize {
    text(bytes.min(DIGITS_MAX) / WORD_DIGITS)
}

fn text(length: usize) -> usize {
    length.saturating_mul(length) / 2
}
