//! Decodes the types whose encoding determines the datum.

use crate::primitive::{take_bytes, take_signed, take_unsigned};
use crate::{NULL, tag};
use repr::short_bytes::as_text;
use repr::{Date, Datum, PgTimestamp, RowPacker, Time, Uuid};

/// Whether [`unpack_first`] restores this datum. The other types have equal values that are not
/// identical, such as `1.0` and `1.00`, or their encoding omits a part, such as an enum's label.
#[inline(always)]
pub fn is_decodable(datum: Datum<'_>) -> bool {
    match datum {
        Datum::Null
        | Datum::Bool(_)
        | Datum::Int16(_)
        | Datum::Int32(_)
        | Datum::Int64(_)
        | Datum::String(_)
        | Datum::Bytes(_)
        | Datum::Date(_)
        | Datum::Time(_)
        | Datum::Timestamp(_)
        | Datum::TimestampTz(_)
        | Datum::Uuid(_)
        | Datum::Oid(_)
        | Datum::MzTimestamp(_) => true,
        Datum::Float32(_)
        | Datum::Float64(_)
        | Datum::Numeric(_)
        | Datum::Decimal(_)
        | Datum::Interval(_)
        | Datum::Array(_)
        | Datum::Record(_)
        | Datum::Jsonb(_)
        | Datum::Enum(_)
        | Datum::Inet(_)
        | Datum::TimeTz(_)
        | Datum::Citext(_)
        | Datum::TsVector(_)
        | Datum::TsQuery(_)
        | Datum::Range(_)
        | Datum::Multirange(_) => false,
    }
}

/// Appends the first datum of `key` to `out`, and returns the rest of the key. Returns `None` if
/// the datum is not [decodable](is_decodable), or if the key is empty or cut short.
///
/// Only a string that contains the byte 0 or 1 allocates.
#[inline]
pub fn unpack_first<'k>(key: &'k [u8], out: &mut RowPacker) -> Option<&'k [u8]> {
    let (&first, mut rest) = key.split_first()?;
    let body = &mut rest;
    // An integer type of `n` bytes has `n + 1` tags below its tag of zero, and `n` above.
    let is_signed = |zero: u8, bytes: u8| (zero - 1 - bytes..=zero + bytes).contains(&first);
    let is_unsigned = |zero: u8, bytes: u8| (zero..=zero + bytes).contains(&first);
    if is_signed(tag::INT64, 8) {
        out.push_inline(&Datum::Int64(take_signed(tag::INT64, first, body)?));
    } else if is_signed(tag::INT32, 4) {
        out.push_inline(&Datum::Int32(take_signed(tag::INT32, first, body)? as i32));
    } else if first == tag::STRING {
        out.push_inline(&Datum::String(as_text(&take_bytes(body)?)?));
    } else if first == tag::BYTES {
        out.push(Datum::Bytes(&take_bytes(body)?));
    } else {
        out.push(match first {
            NULL => Datum::Null,
            tag::FALSE => Datum::FALSE,
            tag::TRUE => Datum::TRUE,
            tag::UUID => Datum::Uuid(Uuid(body.split_off(..16)?.try_into().ok()?)),
            _ if is_signed(tag::INT16, 2) => {
                Datum::Int16(take_signed(tag::INT16, first, body)? as i16)
            }
            _ if is_signed(tag::DATE, 4) => {
                Datum::Date(Date(take_signed(tag::DATE, first, body)? as i32))
            }
            _ if is_signed(tag::TIME, 8) => Datum::Time(Time(take_signed(tag::TIME, first, body)?)),
            _ if is_signed(tag::TIMESTAMP, 8) => {
                Datum::Timestamp(PgTimestamp(take_signed(tag::TIMESTAMP, first, body)?))
            }
            _ if is_signed(tag::TIMESTAMP_TZ, 8) => {
                Datum::TimestampTz(PgTimestamp(take_signed(tag::TIMESTAMP_TZ, first, body)?))
            }
            _ if is_unsigned(tag::OID, 4) => {
                Datum::Oid(take_unsigned(tag::OID, first, body)? as u32)
            }
            _ if is_unsigned(tag::MZ_TIMESTAMP, 8) => {
                Datum::MzTimestamp(take_unsigned(tag::MZ_TIMESTAMP, first, body)?)
            }
            _ => return None,
        });
    }
    Some(rest)
}
