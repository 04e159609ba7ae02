//! Comparing packed datums in SQL order. Integers, times, floats, short strings and most
//! numerics are not decoded.

use super::iter::load;
use super::{RowRef, tag};
use crate::datum::cmp_float64;
use std::cmp::Ordering;

impl RowRef<'_> {
    /// Whether the first column is NULL.
    #[inline]
    pub fn starts_with_null(self) -> bool {
        self.bytes.first() == Some(&tag::NULL)
    }

    /// Compares the first columns of two rows as their datums compare.
    ///
    /// # Panics
    /// If a row has no columns.
    #[inline(always)]
    pub fn cmp_first_column(self, other: RowRef<'_>) -> Ordering {
        let (left_tag, left) = (self.bytes[0], &self.bytes[1..]);
        let (right_tag, right) = (other.bytes[0], &other.bytes[1..]);
        if left_tag == right_tag && matches!(left_tag, tag::TIMESTAMP | tag::TIMESTAMPTZ) {
            return load(left, 8).cmp(&load(right, 8));
        }
        let lengths = |base: u8| (usize::from(left_tag - base), usize::from(right_tag - base));
        let (left_length, right_length) = match (left_tag, right_tag) {
            (tag::INT64..=tag::INT64_END, tag::INT64..=tag::INT64_END) => lengths(tag::INT64),
            (tag::INT32..=tag::INT32_END, tag::INT32..=tag::INT32_END) => lengths(tag::INT32),
            (tag::DATE, tag::DATE) => (4, 4),
            (tag::STRING.., tag::STRING..) => {
                let (left_length, right_length) = lengths(tag::STRING);
                return left[..left_length].cmp(&right[..right_length]);
            }
            (tag::NULL, tag::NULL) => return Ordering::Equal,
            _ => return self.cmp_first_datum(other),
        };
        load(left, left_length).cmp(&load(right, right_length))
    }

    #[inline(never)]
    fn cmp_first_datum(self, other: RowRef<'_>) -> Ordering {
        if self.bytes[0] == tag::FLOAT64 && other.bytes[0] == tag::FLOAT64 {
            let [left, right] =
                [self, other].map(|row| f64::from_bits(load(&row.bytes[1..], 8).cast_unsigned()));
            return cmp_float64(left, right);
        }
        match (short_numeric(self.bytes), short_numeric(other.bytes)) {
            (Some((scale, left)), Some((other_scale, right))) if scale == other_scale => {
                left.cmp(&right)
            }
            _ => self.column(0).cmp(&other.column(0)),
        }
    }
}

/// The scale and the mantissa of the first datum, if it is a numeric of at most 64 bits.
#[inline(always)]
fn short_numeric(bytes: &[u8]) -> Option<(u8, i64)> {
    let length = usize::from(bytes[0].wrapping_sub(tag::NUMERIC));
    (length <= 8).then(|| (bytes[1], load(&bytes[2..], length)))
}

#[cfg(test)]
mod tests {
    use crate::{Date, Datum, Numeric, PgTimestamp, Row};

    #[test]
    fn packed_datums_compare_like_decoded_ones() {
        let long = "a".repeat(128);
        let mut datums = vec![Datum::Null];
        datums.extend(
            [
                f64::NEG_INFINITY,
                -1.5,
                -0.0,
                0.0,
                2.0,
                f64::INFINITY,
                f64::NAN,
            ]
            .map(Datum::Float64),
        );
        datums.extend(["", "a", "a\0", "b", "é", &long[1..], &long].map(Datum::String));
        for n in [i64::MIN, -129, -128, -1, 0, 1, 127, 128, 1 << 31, i64::MAX] {
            datums.extend([
                Datum::Int64(n),
                Datum::Int32(n as i32),
                Datum::Date(Date(n as i32)),
                Datum::Timestamp(PgTimestamp(n)),
                Datum::TimestampTz(PgTimestamp(n)),
            ]);
            let numerics = [(1, 0), (1, 2), (100, 2)]
                .map(|(factor, scale)| Numeric::from_parts(i128::from(n) * factor, scale).unwrap());
            datums.extend(numerics.map(Datum::Numeric));
        }
        for left in &datums {
            let alone = Row::pack_slice(&[*left]);
            assert_eq!(alone.as_ref().starts_with_null(), left.is_null());
            for right in &datums {
                let followed = Row::pack_slice(&[*right, Datum::Int64(i64::MIN)]);
                let (alone, followed) = (alone.as_ref(), followed.as_ref());
                assert_eq!(alone.cmp_first_column(followed), left.cmp(right));
                assert_eq!(followed.cmp_first_column(alone), right.cmp(left));
            }
        }
    }
}
