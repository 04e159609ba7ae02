//! Sort keys: an order-preserving (memcomparable) encoding of datums.
//!
//! A caller makes the key of a row by calling [`push`] for each column. Each encoding is a tag
//! byte, which orders the types, and a body, which orders the values that share the tag.
//!
//! * Encodings compare bytewise as [`Datum::cmp`] compares the datums, also across types.
//! * No encoding is a prefix of another. So keys compare column by column, and `starts_with` tests
//!   whether the leading columns are equal.
//! * No encoding starts with `0xFF`. So leading columns followed by `0xFF` are an upper bound of
//!   all keys that start with them.
//!
//! This is not a row format: `1.0` and `1.00` have the same bytes. [`unpack_first`] decodes only the
//! types whose equal values are identical, such as integers, times, text and UUIDs.
//!
//! # Caveats
//!
//! * The bytes are stored on disk. Changing them, or the order of datums, changes that format.
//! * The SQL type is not known here. Trailing spaces of `bpchar` count, and the `int4` 1 differs
//!   from the `int8` 1. Cast and apply [`Datum::key_canonical`] first where that matters.
//! * `citext` is lowercased with the standard library's Unicode tables. If a new Rust release adds
//!   a case pair, the keys that contain its upper-case letter change.
//! * Nothing is truncated, so a key can be longer than its value.

mod decode;
mod jsonb;
mod numeric;
mod primitive;
mod tag;
#[cfg(test)]
mod tests;

use repr::time::USECS_PER_DAY;
use repr::{ArrayRef, Datum, DatumIter, Inet, Interval, TimeTz};

pub use decode::{is_decodable, unpack_first};
use primitive::{push_bytes, push_float32, push_float64, push_signed, push_unsigned};

/// The whole encoding of NULL. It is greater than all other encodings.
pub const NULL: u8 = 0xFE;

/// Appends the encoding of `datum`. Apart from growing `out`, only `citext`, the types of text search
/// and numerics of more than 38 digits allocate.
pub fn push(datum: Datum<'_>, out: &mut Vec<u8>) {
    match datum {
        Datum::Null => out.push(NULL),
        Datum::Bool(v) => out.push(if v { tag::TRUE } else { tag::FALSE }),
        Datum::Int16(v) => push_signed(tag::INT16, v.into(), out),
        Datum::Int32(v) => push_signed(tag::INT32, v.into(), out),
        Datum::Int64(v) => push_signed(tag::INT64, v, out),
        Datum::Float32(v) => push_float32(v, out),
        Datum::Float64(v) => push_float64(v, out),
        Datum::Numeric(v) => numeric::push_compact(v, out),
        Datum::Decimal(v) => numeric::push_decimal(v, out),
        Datum::String(v) => push_bytes(tag::STRING, v.as_bytes(), out),
        Datum::Bytes(v) => push_bytes(tag::BYTES, v, out),
        Datum::Date(v) => push_signed(tag::DATE, v.0.into(), out),
        Datum::Time(v) => push_signed(tag::TIME, v.0, out),
        Datum::Timestamp(v) => push_signed(tag::TIMESTAMP, v.0, out),
        Datum::TimestampTz(v) => push_signed(tag::TIMESTAMP_TZ, v.0, out),
        Datum::Interval(v) => push_interval(v, out),
        Datum::Uuid(v) => {
            out.push(tag::UUID);
            out.extend_from_slice(&v.0);
        }
        Datum::Oid(v) => push_unsigned(tag::OID, v.into(), out),
        Datum::MzTimestamp(v) => push_unsigned(tag::MZ_TIMESTAMP, v, out),
        Datum::Array(v) => push_array(v, out),
        Datum::Record(v) => push_sequence(tag::RECORD, v.iter(), out),
        Datum::Jsonb(v) => jsonb::push(v, out),
        Datum::Enum(v) => push_bytes(tag::ENUM, v.key(), out),
        Datum::Inet(v) => push_inet(v, out),
        Datum::TimeTz(v) => push_timetz(v, out),
        Datum::Citext(v) => push_citext(v, out),
        Datum::TsVector(v) => push_bytes(tag::TSVECTOR, &v.order_key(), out),
        Datum::TsQuery(v) => push_bytes(tag::TSQUERY, &v.order_key(), out),
        Datum::Range(v) => push_sequence(tag::RANGE, v.fields(), out),
        Datum::Multirange(v) => push_sequence(tag::MULTIRANGE, v.ranges(), out),
    }
}

/// As [`push`], for hot loops: the most frequent types take no call.
#[inline(always)]
pub fn push_inline(datum: &Datum<'_>, out: &mut Vec<u8>) {
    match *datum {
        Datum::Int32(v) => push_signed(tag::INT32, v.into(), out),
        Datum::Int64(v) => push_signed(tag::INT64, v, out),
        Datum::Timestamp(v) => push_signed(tag::TIMESTAMP, v.0, out),
        Datum::String(v) => push_bytes(tag::STRING, v.as_bytes(), out),
        _ => push(*datum, out),
    }
}

/// The encoding of an integer or a timestamp without a buffer: its tag, and a word of which so many low
/// bytes follow, the most significant first.
#[inline(always)]
pub fn of_integer(datum: &Datum<'_>) -> Option<(u8, u64, u8)> {
    let (zero_tag, value) = match *datum {
        Datum::Int32(v) => (tag::INT32, v.into()),
        Datum::Int64(v) => (tag::INT64, v),
        Datum::Timestamp(v) => (tag::TIMESTAMP, v.0),
        Datum::TimestampTz(v) => (tag::TIMESTAMP_TZ, v.0),
        _ => return None,
    };
    let (tag, length) = primitive::signed_header(zero_tag, value);
    Some((tag, value.cast_unsigned(), length))
}

/// The justified length, as days and remaining microseconds, because it can exceed 64 bits.
#[inline(never)]
fn push_interval(interval: Interval, out: &mut Vec<u8>) {
    let (micros, day) = (interval.justified_usecs(), i128::from(USECS_PER_DAY));
    out.push(tag::INTERVAL);
    for part in [micros.div_euclid(day), micros.rem_euclid(day)] {
        let part = i64::try_from(part).expect("both parts are below 2^37");
        push_signed(tag::PART, part, out);
    }
}

/// The dimensions come last, because they only order arrays with equal elements.
#[inline(never)]
fn push_array(array: ArrayRef<'_>, out: &mut Vec<u8>) {
    push_sequence(tag::ARRAY, array.iter(), out);
    out.push(u8::try_from(array.ndims()).expect("at most ARRAY_DIMS_MAX"));
    for dim in array.dims() {
        push_unsigned(tag::PART, dim.length.into(), out);
    }
    for dim in array.dims() {
        push_signed(tag::PART, dim.lower_bound.into(), out);
    }
}

#[inline(never)]
fn push_sequence(tag: u8, datums: DatumIter<'_>, out: &mut Vec<u8>) {
    out.push(tag);
    for datum in datums {
        push(datum, out);
    }
    out.push(tag::END);
}

#[inline(never)]
fn push_inet(inet: Inet, out: &mut Vec<u8>) {
    let (tag, padding_bytes) = if inet.is_v6() {
        (tag::INET_V6, 0)
    } else {
        (tag::INET_V4, 12)
    };
    out.push(tag);
    out.extend_from_slice(&inet.network().address().to_be_bytes()[padding_bytes..]);
    out.push(inet.prefix_bits());
    out.extend_from_slice(&inet.address().to_be_bytes()[padding_bytes..]);
    out.push(inet.is_cidr().into());
}

#[inline(never)]
fn push_timetz(time: TimeTz, out: &mut Vec<u8>) {
    out.push(tag::TIME_TZ);
    push_signed(tag::PART, time.utc_micros(), out);
    push_signed(tag::PART, -i64::from(time.east_secs()), out);
}

#[inline(never)]
fn push_citext(text: &str, out: &mut Vec<u8>) {
    push_bytes(tag::CITEXT, repr::case::lower(text).as_bytes(), out);
}
