//! Numbers that stand for values where many are compared.

use crate::datum::Datum;

/// A number that orders like the value as far as it can tell: a lesser one means a lesser value, an
/// equal one means nothing. NULL has the greatest.
#[inline]
pub fn order_prefix(value: Datum<'_>) -> u64 {
    match value {
        Datum::Null => u64::MAX,
        Datum::Bool(v) => u64::from(v),
        Datum::Int16(v) => of_signed(i64::from(v)),
        Datum::Int32(v) => of_signed(i64::from(v)),
        Datum::Int64(v) => of_signed(v),
        Datum::Date(v) => of_signed(i64::from(v.0)),
        Datum::Time(v) => of_signed(v.0),
        Datum::Timestamp(v) | Datum::TimestampTz(v) => of_signed(v.0),
        Datum::Oid(v) => u64::from(v),
        Datum::MzTimestamp(v) => v,
        Datum::String(v) => of_bytes(v.as_bytes()),
        Datum::Bytes(v) => of_bytes(v),
        Datum::Uuid(v) => of_bytes(&v.0),
        Datum::Enum(v) => of_bytes(v.key()),
        // Some of these are equal without being identical, or compare by parts.
        Datum::Float32(_)
        | Datum::Float64(_)
        | Datum::Numeric(_)
        | Datum::Decimal(_)
        | Datum::Interval(_)
        | Datum::Array(_)
        | Datum::Record(_)
        | Datum::Inet(_)
        | Datum::TimeTz(_)
        | Datum::Citext(_)
        | Datum::TsVector(_)
        | Datum::TsQuery(_)
        | Datum::Range(_)
        | Datum::Multirange(_)
        | Datum::Jsonb(_) => 0,
    }
}

/// Whether equal numbers of two values of this kind mean equal values, but for the greatest number.
#[inline]
pub fn prefix_is_exact(value: Datum<'_>) -> bool {
    matches!(
        value,
        Datum::Bool(_)
            | Datum::Int16(_)
            | Datum::Int32(_)
            | Datum::Int64(_)
            | Datum::Date(_)
            | Datum::Time(_)
            | Datum::Timestamp(_)
            | Datum::TimestampTz(_)
            | Datum::Oid(_)
            | Datum::MzTimestamp(_)
    )
}

fn of_signed(value: i64) -> u64 {
    value as u64 ^ (1 << 63)
}

fn of_bytes(bytes: &[u8]) -> u64 {
    let mut first = [0; 8];
    let length = bytes.len().min(8);
    first[..length].copy_from_slice(&bytes[..length]);
    u64::from_be_bytes(first)
}

/// The first 16 bytes, padded with zeros. If these numbers differ, the byte strings have their order.
#[inline]
pub fn byte_prefix(bytes: &[u8]) -> u128 {
    // A short string is read as two pieces that overlap, which is several times as fast as a copy of any length.
    let both = |first: u64, last: u64, width: usize| {
        u128::from(first) << (8 * (16 - width)) | u128::from(last) << (8 * (16 - bytes.len()))
    };
    if let Some(first) = bytes.first_chunk() {
        u128::from_be_bytes(*first)
    } else if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
        both(u64::from_be_bytes(*first), u64::from_be_bytes(*last), 8)
    } else if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
        both(
            u32::from_be_bytes(*first).into(),
            u32::from_be_bytes(*last).into(),
            4,
        )
    } else {
        bytes
            .iter()
            .zip([120, 112, 104])
            .fold(0, |all, (byte, shift)| all | u128::from(*byte) << shift)
    }
}

/// The order of two byte strings. Short ones are compared without a call of the C library.
#[inline]
pub fn compare_bytes(a: &[u8], b: &[u8]) -> std::cmp::Ordering {
    if a.len().max(b.len()) > size_of::<u128>() {
        return a.cmp(b);
    }
    (byte_prefix(a), a.len()).cmp(&(byte_prefix(b), b.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Date, Uuid};

    #[test]
    fn byte_strings_of_any_length_keep_their_order() {
        let patterns = [
            [0; 20],
            [255; 20],
            std::array::from_fn(|at| at as u8),
            std::array::from_fn(|at| !(at as u8)),
        ];
        let all = Vec::from_iter(
            patterns
                .iter()
                .flat_map(|bytes| (0..=20).map(|length| &bytes[..length])),
        );
        for a in &all {
            let padded = std::array::from_fn(|at| a.get(at).copied().unwrap_or(0));
            assert_eq!(byte_prefix(a), u128::from_be_bytes(padded));
            assert!(all.iter().all(|b| compare_bytes(a, b) == a.cmp(b)));
        }
    }

    #[test]
    fn numbers_order_like_their_values() {
        let kinds: Vec<Vec<Datum<'_>>> = vec![
            [i64::MIN, -1, 0, 1, i64::MAX].map(Datum::Int64).to_vec(),
            [i32::MIN, 0, 7].map(Datum::Int32).to_vec(),
            [-3, 4].map(|day| Datum::Date(Date(day))).to_vec(),
            [
                "",
                "\0",
                "a",
                "a\0",
                "ab",
                "abcdefgh",
                "abcdefghi",
                "\u{10ffff}",
            ]
            .map(Datum::String)
            .to_vec(),
            vec![Datum::Uuid(Uuid([1; 16])), Datum::Uuid(Uuid([2; 16]))],
            vec![Datum::FALSE, Datum::TRUE],
        ];
        for mut kind in kinds {
            kind.push(Datum::Null);
            for (l, r) in kind.iter().zip(&kind[1..]) {
                assert!(l < r && order_prefix(*l) <= order_prefix(*r), "{l:?} {r:?}");
                if prefix_is_exact(*l) && order_prefix(*l) != u64::MAX {
                    assert!(order_prefix(*l) < order_prefix(*r), "{l:?} {r:?}");
                }
            }
        }
    }
}
