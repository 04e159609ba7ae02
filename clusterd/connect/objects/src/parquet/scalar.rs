//! The logical types of columns, and the text form of their values.

use std::fmt::Write;

use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::schema::types::Type;
use repr::format::{FormatCtx, write_text};
use repr::time::{UNIX_TO_PG_EPOCH_DAYS, USECS_PER_DAY};
use repr::{Date, Datum, Interval, PgTimestamp, SqlType, Time, Uuid};

use super::arrow::IntegerMeaning;

/// The maximum width of a decimal. Writers use at most 32 bytes.
const DECIMAL_BYTES_MAX: usize = 64;
const SCALE_MAX: usize = 1000;
const JULIAN_DAY_OF_1970: i64 = 2_440_588;

/// A value as it is stored.
#[derive(Clone, Copy)]
pub(super) enum Raw<'a> {
    Bool(bool),
    Int32(i32),
    Int64(i64),
    Int96(&'a [u32]),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// The meaning of a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    /// The physical type alone gives the meaning.
    Plain,
    Unsigned,
    Decimal {
        scale: i32,
    },
    Half,
    Date,
    Time(TimeUnit),
    Timestamp {
        unit: TimeUnit,
        is_utc: bool,
    },
    Interval,
    /// An integer without a type of Parquet, for a column of dates, times or intervals.
    Counted(IntegerMeaning),
    Uuid,
    String,
    Json,
    Binary,
}

/// How a text stands in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Bare,
    Quoted,
}

const OUT_OF_RANGE: &str = "a date or time is out of range";
const MISMATCH: &str = "its type does not fit how it is stored";

impl Scalar {
    pub fn of(leaf: &Type) -> Scalar {
        let info = leaf.get_basic_info();
        // Older writers give only the converted type. The decoder derives it for the newer ones.
        match (info.logical_type_ref(), info.converted_type()) {
            (Some(LogicalType::Time(time)), _) => Scalar::Time(time.unit),
            (Some(LogicalType::Timestamp(time)), _) => Scalar::Timestamp {
                unit: time.unit,
                is_utc: time.is_adjusted_to_u_t_c,
            },
            (Some(LogicalType::Uuid), _) => Scalar::Uuid,
            (Some(LogicalType::Float16), _) => Scalar::Half,
            (_, ConvertedType::UTF8 | ConvertedType::ENUM) => Scalar::String,
            (_, ConvertedType::JSON) => Scalar::Json,
            (_, ConvertedType::DECIMAL) => Scalar::Decimal {
                scale: leaf.get_scale(),
            },
            (_, ConvertedType::DATE) => Scalar::Date,
            (_, ConvertedType::TIME_MILLIS) => Scalar::Time(TimeUnit::MILLIS),
            (_, ConvertedType::TIME_MICROS) => Scalar::Time(TimeUnit::MICROS),
            (_, ConvertedType::TIMESTAMP_MILLIS) => Scalar::Timestamp {
                unit: TimeUnit::MILLIS,
                is_utc: true,
            },
            (_, ConvertedType::TIMESTAMP_MICROS) => Scalar::Timestamp {
                unit: TimeUnit::MICROS,
                is_utc: true,
            },
            (_, ConvertedType::UINT_32 | ConvertedType::UINT_64) => Scalar::Unsigned,
            (_, ConvertedType::INTERVAL) => Scalar::Interval,
            _ => match leaf.get_physical_type() {
                Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Scalar::Binary,
                _ => Scalar::Plain,
            },
        }
    }

    /// Appends the value as SQL reads it. An error says what is wrong with it.
    pub fn write(self, raw: Raw<'_>, out: &mut String) -> Result<Form, &'static str> {
        let whole = match raw {
            Raw::Int32(number) => Some(i64::from(number)),
            Raw::Int64(number) => Some(number),
            _ => None,
        };
        match (self, raw, whole) {
            (Scalar::Plain, Raw::Bool(value), _) => bare(value, out),
            (Scalar::Plain, _, Some(number)) => bare(number, out),
            (Scalar::Unsigned, Raw::Int32(number), _) => bare(number.cast_unsigned(), out),
            (Scalar::Unsigned, Raw::Int64(number), _) => bare(number.cast_unsigned(), out),
            (Scalar::Plain, Raw::Float(value), _) => float(Datum::Float32(value), out),
            (Scalar::Plain, Raw::Double(value), _) => float(Datum::Float64(value), out),
            (Scalar::Half, Raw::Bytes(&[low, high]), _) => {
                float(Datum::Float32(half(u16::from_le_bytes([low, high]))), out)
            }
            (Scalar::Decimal { scale }, _, Some(number)) => {
                decimal(&number.to_be_bytes(), scale, out)
            }
            (Scalar::Decimal { scale }, Raw::Bytes(bytes), _) => decimal(bytes, scale, out),
            // Parquet has no infinities. Writers use the ends of the range; DuckDB negates the
            // upper one.
            (Scalar::Date, Raw::Int32(i32::MAX), _)
            | (Scalar::Timestamp { .. }, Raw::Int64(i64::MAX), _) => {
                quoted(Datum::Date(Date::INFINITY), out)
            }
            (Scalar::Date, Raw::Int32(days), _) if days <= -i32::MAX => {
                quoted(Datum::Date(Date::NEG_INFINITY), out)
            }
            (Scalar::Timestamp { .. }, Raw::Int64(count), _) if count <= -i64::MAX => {
                quoted(Datum::Date(Date::NEG_INFINITY), out)
            }
            (Scalar::Date, Raw::Int32(days), _) => {
                let date = Date::from_days(i64::from(days) - i64::from(UNIX_TO_PG_EPOCH_DAYS));
                quoted(Datum::Date(date.map_err(|_| OUT_OF_RANGE)?), out)
            }
            (Scalar::Time(unit), _, Some(count)) => {
                let time = micros(count, unit).filter(|time| (0..=USECS_PER_DAY).contains(time));
                quoted(Datum::Time(Time(time.ok_or(OUT_OF_RANGE)?)), out)
            }
            (Scalar::Timestamp { unit, is_utc }, Raw::Int64(count), _) => {
                timestamp(micros(count, unit), is_utc, out)
            }
            (Scalar::Plain, Raw::Int96(&[low, high, day]), _) => {
                let nanos = (u64::from(high) << 32 | u64::from(low)).cast_signed();
                let days = i64::from(day.cast_signed()) - JULIAN_DAY_OF_1970;
                let midnight = days.checked_mul(USECS_PER_DAY);
                let time = midnight.and_then(|time| time.checked_add(nanos.div_euclid(1000)));
                timestamp(time, true, out)
            }
            (Scalar::Counted(count), _, Some(number)) => counted(count, number, out),
            (Scalar::Counted(_), ..) => Scalar::Plain.write(raw, out),
            (Scalar::Interval, Raw::Bytes(bytes), _) => {
                let ([months, days, millis], []) = bytes.as_chunks::<4>() else {
                    return Err(MISMATCH);
                };
                let [months, days, millis] = [months, days, millis].map(|n| u32::from_le_bytes(*n));
                bare(format_args!("{months} mons {days} days {millis} ms"), out)?;
                Ok(Form::Quoted)
            }
            (Scalar::Uuid, Raw::Bytes(bytes), _) => {
                let bytes = bytes.try_into().map_err(|_| MISMATCH)?;
                quoted(Datum::Uuid(Uuid(bytes)), out)
            }
            (Scalar::String, Raw::Bytes(bytes), _) => {
                out.push_str(text(bytes)?);
                Ok(Form::Quoted)
            }
            (Scalar::Json, Raw::Bytes(bytes), _) => {
                let json = repr::json::check_text(text(bytes)?);
                bare(json.map_err(|_| "a value is not JSON")?, out)
            }
            (Scalar::Binary, Raw::Bytes(bytes), _) => quoted(Datum::Bytes(bytes), out),
            _ => Err(MISMATCH),
        }
    }
}

fn counted(count: IntegerMeaning, number: i64, out: &mut String) -> Result<Form, &'static str> {
    match count {
        IntegerMeaning::Unknown => {
            Err("the file does not say which unit of time its integers have")
        }
        IntegerMeaning::Number => bare(number, out),
        IntegerMeaning::Duration { per_second } => {
            let micros = i128::from(number) * 1_000_000 / i128::from(per_second);
            let micros = micros.try_into().map_err(|_| OUT_OF_RANGE)?;
            quoted(Datum::Interval(Interval::new(0, 0, micros)), out)
        }
        IntegerMeaning::SecondsOfDay => {
            Scalar::Time(TimeUnit::MILLIS).write(Raw::Int64(number.saturating_mul(1000)), out)
        }
        IntegerMeaning::Seconds { is_utc } => timestamp(number.checked_mul(1_000_000), is_utc, out),
        IntegerMeaning::DateMillis => {
            let days = number.div_euclid(USECS_PER_DAY / 1000).try_into();
            Scalar::Date.write(Raw::Int32(days.map_err(|_| OUT_OF_RANGE)?), out)
        }
    }
}

fn text(bytes: &[u8]) -> Result<&str, &'static str> {
    std::str::from_utf8(bytes).map_err(|_| "a text is not UTF-8")
}

fn bare(value: impl std::fmt::Display, out: &mut String) -> Result<Form, &'static str> {
    write!(out, "{value}").expect("strings take all text");
    Ok(Form::Bare)
}

fn quoted(datum: Datum<'_>, out: &mut String) -> Result<Form, &'static str> {
    // The text of these datums does not depend on the type.
    write_text(&SqlType::Unknown, datum, &FormatCtx::default(), out)
        .expect("strings take all text");
    Ok(Form::Quoted)
}

fn float(datum: Datum<'_>, out: &mut String) -> Result<Form, &'static str> {
    quoted(datum, out)?;
    // JSON has neither NaN nor Infinity.
    if out.ends_with(|last: char| last.is_ascii_digit()) {
        Ok(Form::Bare)
    } else {
        Ok(Form::Quoted)
    }
}

/// A number of IEEE 754's binary16.
fn half(bits: u16) -> f32 {
    let fraction = f32::from(bits & 0x3ff);
    let size = match i32::from(bits >> 10 & 0x1f) {
        0 => fraction * 2f32.powi(-24),
        31 if fraction == 0.0 => f32::INFINITY,
        31 => f32::NAN,
        exponent => (1024.0 + fraction) * 2f32.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

fn micros(count: i64, unit: TimeUnit) -> Option<i64> {
    match unit {
        TimeUnit::MILLIS => count.checked_mul(1000),
        TimeUnit::MICROS => Some(count),
        TimeUnit::NANOS => Some(count.div_euclid(1000)),
    }
}

fn timestamp(micros: Option<i64>, is_utc: bool, out: &mut String) -> Result<Form, &'static str> {
    let time = micros.and_then(|micros| PgTimestamp::from_unix_micros(micros).ok());
    let time = time.ok_or(OUT_OF_RANGE)?;
    if is_utc {
        quoted(Datum::TimestampTz(time), out)
    } else {
        quoted(Datum::Timestamp(time), out)
    }
}

/// `bytes`: two's complement, the most significant first.
fn decimal(bytes: &[u8], scale: i32, out: &mut String) -> Result<Form, &'static str> {
    let scale = usize::try_from(scale).ok().filter(|s| *s <= SCALE_MAX);
    let (Some(scale), 1..=DECIMAL_BYTES_MAX) = (scale, bytes.len()) else {
        return Err("a decimal is empty or has too many digits");
    };
    let is_negative = bytes[0] >= 0x80;
    let mut size = bytes.to_vec();
    if is_negative {
        let mut carry = true;
        for byte in size.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    // The last digit first.
    let (mut digits, mut size) = (vec![], &mut size[..]);
    while let Some(first) = size.iter().position(|byte| *byte != 0) {
        size = &mut size[first..];
        let mut rest = 0u16;
        for byte in size.iter_mut() {
            let part = rest << 8 | u16::from(*byte);
            (*byte, rest) = ((part / 10) as u8, part % 10);
        }
        digits.push(char::from(b'0' + rest as u8));
    }
    digits.resize(digits.len().max(scale + 1), '0');
    if scale > 0 {
        digits.insert(scale, '.');
    }
    digits.extend(is_negative.then_some('-'));
    out.extend(digits.iter().rev());
    Ok(Form::Bare)
}
