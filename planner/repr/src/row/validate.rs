//! Checking bytes that came from outside before they are trusted as a row.

use super::iter::sign_extended;
use super::pack::wide_int_bytes;
use super::tag;
use crate::array::ARRAY_DIMS_MAX;
use crate::array::RecordRef;
use crate::error::ReprError;
use crate::numeric::{Numeric, SCALE_MAX, check_packed};
use crate::range::{MultirangeRef, RangeRef};
use crate::search::{TsQueryRef, TsVectorRef};
use crate::short_bytes::as_text;
use crate::time::{Time, TimeTz};

/// Records may nest; deeper than this is not a row of ours.
const DEPTH_MAX: usize = 32;

/// Checks that the bytes are exactly what a packer would write for some datums.
pub(super) fn validate(bytes: &[u8]) -> Result<(), ReprError> {
    let mut validator = Validator { bytes, at: 0 };
    loop {
        validator.at = bytes.len() - skip_plain_datums(&bytes[validator.at..]).len();
        if validator.at == bytes.len() {
            return Ok(());
        }
        validator.datum(bytes.len(), 0)?;
    }
}

/// Skips valid datums of the most frequent kinds. [`Validator`] decides about any other.
#[inline(always)]
fn skip_plain_datums(mut bytes: &[u8]) -> &[u8] {
    while let Some(&tag) = bytes.first()
        && let Some(([_, body @ ..], rest)) =
            bytes.split_at_checked(tag::WIDTH[usize::from(tag)].into())
    {
        let is_valid = match tag {
            tag::STRING.. => body.is_ascii(),
            tag::NULL..=tag::INT64_END => is_minimal(body),
            _ => matches!(
                tag,
                tag::FLOAT64 | tag::DATE | tag::TIMESTAMP | tag::TIMESTAMPTZ
            ),
        };
        if !is_valid {
            break;
        }
        bytes = rest;
    }
    bytes
}

/// Whether packed bytes begin with a numeric.
pub(crate) fn is_numeric(bytes: &[u8]) -> bool {
    matches!(
        bytes.first().copied(),
        Some(tag::NUMERIC..=tag::NUMERIC_WIDE | tag::NUMERIC_LARGE)
    )
}

struct Validator<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Validator<'a> {
    /// Checks datums up to the offset `end` and returns how many there are.
    fn datums(&mut self, end: usize, depth: usize) -> Result<u64, ReprError> {
        let mut count = 0;
        while self.at < end {
            self.datum(end, depth)?;
            count += 1;
        }
        Ok(count)
    }

    fn datum(&mut self, end: usize, depth: usize) -> Result<(), ReprError> {
        let offset = self.at;
        let bytes = &self.bytes[offset..end];
        let tag = bytes[0];
        let width = match tag::WIDTH[usize::from(tag)] {
            0 => variable_width(bytes, offset)?,
            width => usize::from(width),
        };
        let Some(datum) = bytes.get(..width) else {
            return Err(ReprError::Truncated { offset });
        };
        let malformed = |reason| ReprError::Malformed { offset, reason };
        match tag {
            tag::STRING.. => check_utf8(&datum[1..]).map_err(malformed)?,
            tag::STRING_LONG => {
                check_long(&datum[5..], tag::STRING_SHORT_MAX).map_err(malformed)?;
                check_utf8(&datum[5..]).map_err(malformed)?;
            }
            tag::BYTES_LONG => {
                check_long(&datum[5..], usize::from(u8::MAX)).map_err(malformed)?;
            }
            tag::INT16..=tag::INT64_END if !is_minimal(&datum[1..]) => {
                return Err(malformed("integer is not in its shortest form"));
            }
            tag::OID..=tag::OID_END if width > 1 && datum[width - 1] == 0 => {
                return Err(malformed("oid has leading zeros"));
            }
            tag::NUMERIC..=tag::NUMERIC_END => check_mantissa(&datum[2..]).map_err(malformed)?,
            tag::NUMERIC_WIDE => check_numeric_wide(datum).map_err(malformed)?,
            tag::NUMERIC_LARGE => check_packed(&datum[5..]).map_err(malformed)?,
            tag::JSONB => crate::json::validate(&datum[2..]).map_err(malformed)?,
            tag::JSONB_LONG => {
                check_long(&datum[5..], usize::from(u8::MAX)).map_err(malformed)?;
                crate::json::validate(&datum[5..]).map_err(malformed)?;
            }
            tag::ENUM => crate::enumeration::validate(&datum[2..]).map_err(malformed)?,
            tag::ARRAY => {
                self.at += 5;
                self.array(offset + width, depth)?;
            }
            tag::RECORD => {
                self.at += 5;
                self.nested(offset + width, depth)?;
            }
            tag::RANGE | tag::MULTIRANGE => {
                self.at += 5;
                self.nested(offset + width, depth)?;
                // SAFETY: `nested` has checked that these are packed datums.
                let fields = unsafe { RecordRef::from_bytes_unchecked(&datum[5..]) };
                let is_valid = match tag {
                    tag::RANGE => RangeRef(fields).is_valid(),
                    _ => MultirangeRef(fields).is_valid(),
                };
                if !is_valid {
                    return Err(malformed("range is not in its canonical form"));
                }
            }
            tag::TIME => check_time(datum).map_err(malformed)?,
            tag::TIMETZ => check_timetz(&datum[1..]).map_err(malformed)?,
            tag::CITEXT => check_utf8(&datum[5..]).map_err(malformed)?,
            tag::TSVECTOR => TsVectorRef::validate(&datum[5..]).map_err(malformed)?,
            tag::TSQUERY => TsQueryRef::validate(&datum[5..]).map_err(malformed)?,
            tag::INET => check_inet(&datum[1..]).map_err(malformed)?,
            // Any bits are a value.
            _ => {}
        }
        self.at = offset + width;
        Ok(())
    }

    fn nested(&mut self, end: usize, depth: usize) -> Result<u64, ReprError> {
        if depth == DEPTH_MAX {
            return Err(ReprError::Malformed {
                offset: self.at,
                reason: "datums nest too deeply",
            });
        }
        self.datums(end, depth + 1)
    }

    fn array(&mut self, end: usize, depth: usize) -> Result<(), ReprError> {
        let offset = self.at;
        let malformed = |reason| ReprError::Malformed { offset, reason };
        let body = &self.bytes[offset..end];
        let ndims = usize::from(*body.first().ok_or(malformed("array has no header"))?);
        if ndims > ARRAY_DIMS_MAX {
            return Err(malformed("array has too many dimensions"));
        }
        let header = body
            .get(1..1 + 8 * ndims)
            .ok_or(malformed("array header is cut short"))?;
        let mut expected = u64::from(ndims > 0);
        for dim in header.as_chunks::<8>().0 {
            let length = u32::from_le_bytes([dim[4], dim[5], dim[6], dim[7]]);
            // Lengths up to the body's keep the product from overflowing before it is compared.
            expected = expected
                .checked_mul(u64::from(length))
                .ok_or(malformed("array is too large"))?;
        }
        if ndims > 0 && expected == 0 {
            return Err(malformed("array has an empty dimension"));
        }
        self.at += 1 + header.len();
        if self.nested(end, depth)? != expected {
            return Err(malformed("array dimensions and elements disagree"));
        }
        Ok(())
    }
}

fn check_inet(body: &[u8]) -> Result<(), &'static str> {
    let value = body.try_into().ok().and_then(crate::inet::Inet::unpack);
    value.map(|_| ()).ok_or("address and prefix disagree")
}

fn variable_width(bytes: &[u8], offset: usize) -> Result<usize, ReprError> {
    let byte = |at: usize| {
        let byte = bytes.get(at).copied();
        byte.map(usize::from).ok_or(ReprError::Truncated { offset })
    };
    match bytes[0] {
        tag::BYTES | tag::JSONB | tag::ENUM => Ok(2 + byte(1)?),
        tag::NUMERIC_WIDE => Ok(4 + byte(3)?),
        tag::BYTES_LONG
        | tag::STRING_LONG
        | tag::CITEXT
        | tag::TSVECTOR
        | tag::TSQUERY
        | tag::RANGE
        | tag::MULTIRANGE
        | tag::ARRAY
        | tag::RECORD
        | tag::NUMERIC_LARGE
        | tag::JSONB_LONG => Ok(5 + (byte(1)? | byte(2)? << 8 | byte(3)? << 16 | byte(4)? << 24)),
        tag => Err(ReprError::UnknownTag { tag, offset }),
    }
}

fn check_utf8(body: &[u8]) -> Result<(), &'static str> {
    as_text(body).map(|_| ()).ok_or("string is not UTF-8")
}

fn check_time(datum: &[u8]) -> Result<(), &'static str> {
    let micros = sign_extended(&datum[1..]);
    if (0..=i128::from(Time::MAX.0)).contains(&micros) {
        Ok(())
    } else {
        Err("time of day is out of range")
    }
}

fn check_timetz(body: &[u8]) -> Result<(), &'static str> {
    let value = body.try_into().ok().and_then(TimeTz::unpack);
    value
        .map(|_| ())
        .ok_or("time of day or offset is out of range")
}

fn check_long(body: &[u8], short_max: usize) -> Result<(), &'static str> {
    if body.len() > short_max {
        Ok(())
    } else {
        Err("short value in the long form")
    }
}

/// Whether the highest byte of an integer does more than extend the sign.
#[inline(always)]
fn is_minimal(body: &[u8]) -> bool {
    !matches!(body, [0] | [.., ..0x80, 0] | [.., 0x80..=0xff, 0xff])
}

fn check_mantissa(body: &[u8]) -> Result<(), &'static str> {
    let mantissa = sign_extended(body);
    if wide_int_bytes(mantissa) != body.len() {
        return Err("mantissa is not in its shortest form");
    }
    if mantissa.unsigned_abs() > Numeric::MANTISSA_MAX as u128 {
        return Err("mantissa is too large");
    }
    Ok(())
}

fn check_numeric_wide(datum: &[u8]) -> Result<(), &'static str> {
    let scale = u16::from_le_bytes([datum[1], datum[2]]);
    if scale <= u16::from(u8::MAX) {
        return Err("small scale in the wide form");
    }
    if scale > SCALE_MAX {
        return Err("scale is too large");
    }
    if datum.len() > 4 + 16 {
        return Err("mantissa is too long");
    }
    check_mantissa(&datum[4..])
}
