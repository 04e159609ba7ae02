//! One value of a row in the log, in the form in which a query returns it.

use mysql_async::Value;

use crate::input::Input;
use crate::json;
use crate::types::Kind;

/// How the log stores the values of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Integer {
        bytes: u8,
    },
    Decimal {
        precision: u8,
        scale: u8,
    },
    Float,
    Double,
    Bit {
        bits: u16,
    },
    Year,
    Date,
    Time {
        digits: u8,
    },
    DateTime {
        digits: u8,
    },
    Timestamp {
        digits: u8,
    },
    /// CHAR or BINARY without its padding, after a length of this many bytes.
    Padded {
        prefix: u8,
    },
    Bytes {
        prefix: u8,
    },
    Enum {
        bytes: u8,
    },
    Set {
        bytes: u8,
    },
    Json {
        prefix: u8,
    },
    /// A value that can only be skipped.
    Opaque {
        prefix: u8,
    },
}

/// How many bytes hold up to nine digits of a decimal.
const DIGITS_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

impl Stored {
    /// Reads the type with this code. `details` has those of all columns, one after another.
    pub(crate) fn read(code: u8, details: &mut Input<'_>) -> Option<Stored> {
        let prefix_for = |bytes_max: u64| if bytes_max < 256 { 1 } else { 2 };
        let mut up_to = |max: u8| details.byte().filter(|detail| *detail <= max);
        Some(match code {
            1 => Stored::Integer { bytes: 1 },
            2 => Stored::Integer { bytes: 2 },
            9 => Stored::Integer { bytes: 3 },
            3 => Stored::Integer { bytes: 4 },
            8 => Stored::Integer { bytes: 8 },
            4 => up_to(4).map(|_| Stored::Float)?,
            5 => up_to(8).map(|_| Stored::Double)?,
            10 | 14 => Stored::Date,
            13 => Stored::Year,
            15 => Stored::Bytes {
                prefix: prefix_for(details.little(2)?),
            },
            16 => Stored::Bit {
                bits: u16::from(up_to(7)?) + 8 * u16::from(up_to(8)?),
            },
            17 => Stored::Timestamp { digits: up_to(6)? },
            18 => Stored::DateTime { digits: up_to(6)? },
            19 => Stored::Time { digits: up_to(6)? },
            // Compressed columns of MariaDB, and vectors of MySQL.
            140 | 242 => Stored::Opaque { prefix: up_to(4)? },
            141 => Stored::Opaque {
                prefix: prefix_for(details.little(2)?),
            },
            245 => Stored::Json { prefix: up_to(4)? },
            246 => {
                let precision = up_to(u8::MAX)?;
                Stored::Decimal {
                    precision,
                    scale: up_to(precision)?,
                }
            }
            252 | 255 => Stored::Bytes { prefix: up_to(4)? },
            254 => match (details.byte()?, details.byte()?) {
                (247, bytes @ ..=2) => Stored::Enum { bytes },
                (248, bytes @ ..=8) => Stored::Set { bytes },
                (254, _) => Stored::Padded { prefix: 1 },
                // Two bits of the type are the inverted high bits of the length.
                (0xce | 0xde | 0xee, _) => Stored::Padded { prefix: 2 },
                _ => return None,
            },
            _ => return None,
        })
    }

    /// Whether columns of this kind are stored like this.
    pub(crate) fn holds(self, kind: Kind) -> bool {
        match kind {
            Kind::Integer { bytes, .. } => self == Stored::Integer { bytes },
            Kind::Decimal { precision, scale } => self == Stored::Decimal { precision, scale },
            Kind::Float => self == Stored::Float,
            Kind::Double => self == Stored::Double,
            Kind::Bit { bits } => self == Stored::Bit { bits: bits.into() },
            Kind::Year => self == Stored::Year,
            Kind::Date => self == Stored::Date,
            Kind::Time { digits } => self == Stored::Time { digits },
            Kind::DateTime { digits } => self == Stored::DateTime { digits },
            Kind::Timestamp { digits } => self == Stored::Timestamp { digits },
            Kind::Char(_) | Kind::Binary { .. } | Kind::Uuid => {
                matches!(self, Stored::Padded { .. })
            }
            Kind::Text(_) | Kind::Blob | Kind::Geometry => matches!(self, Stored::Bytes { .. }),
            Kind::Enum(_) => matches!(self, Stored::Enum { .. }),
            Kind::Set(_) => matches!(self, Stored::Set { .. }),
            Kind::Json => matches!(self, Stored::Json { .. }),
        }
    }

    /// Takes the bytes of one value.
    pub(crate) fn take<'a>(self, input: &mut Input<'a>) -> Option<&'a [u8]> {
        let fraction = |digits: u8| usize::from(digits.div_ceil(2));
        let count = match self {
            Stored::Integer { bytes } | Stored::Enum { bytes } | Stored::Set { bytes } => {
                bytes.into()
            }
            Stored::Decimal { precision, scale } => decimal_groups(precision, scale)?
                .map(|digits| DIGITS_BYTES[digits])
                .sum(),
            Stored::Float => 4,
            Stored::Double => 8,
            Stored::Bit { bits } => bits.div_ceil(8).into(),
            Stored::Year => 1,
            Stored::Date => 3,
            Stored::Time { digits } => 3 + fraction(digits),
            Stored::DateTime { digits } => 5 + fraction(digits),
            Stored::Timestamp { digits } => 4 + fraction(digits),
            Stored::Padded { prefix }
            | Stored::Bytes { prefix }
            | Stored::Json { prefix }
            | Stored::Opaque { prefix } => {
                return input.prefixed(prefix.into());
            }
        };
        input.take(count)
    }
}

/// The value of the bytes that [`Stored::take`] has returned for a type that holds `kind`. `labels`
/// are those of an ENUM or a SET.
pub(crate) fn value(kind: Kind, bytes: &[u8], labels: &[Vec<u8>]) -> Option<Value> {
    let mut input = Input(bytes);
    let padded = |length: usize| {
        let mut bytes = bytes.to_vec();
        bytes.resize(length.max(bytes.len()), 0);
        bytes
    };
    Some(match kind {
        Kind::Integer {
            is_unsigned: true, ..
        } => Value::UInt(input.little(bytes.len())?),
        Kind::Integer { .. } => {
            let unused = 64 - 8 * bytes.len();
            Value::Int((input.little(bytes.len())? << unused).cast_signed() >> unused)
        }
        Kind::Decimal { precision, scale } => {
            Value::Bytes(decimal(bytes, precision, scale)?.into())
        }
        Kind::Float => Value::Float(f32::from_le_bytes(bytes.try_into().ok()?)),
        Kind::Double => Value::Double(f64::from_le_bytes(bytes.try_into().ok()?)),
        Kind::Year => match input.byte()? {
            0 => Value::Int(0),
            year => Value::Int(1900 + i64::from(year)),
        },
        Kind::Date => {
            let date = input.little(3)?;
            Value::Date(
                (date >> 9) as u16,
                (date >> 5 & 15) as u8,
                (date & 31) as u8,
                0,
                0,
                0,
                0,
            )
        }
        Kind::Time { .. } => {
            // The fraction is part of the number, so a negative time borrows from its seconds.
            let number = input.big(bytes.len())?.cast_signed() - (1 << (8 * bytes.len() - 1));
            let fraction_bytes = bytes.len() - 3;
            let clock = number.unsigned_abs() >> (8 * fraction_bytes);
            let fraction = number.unsigned_abs() & ((1 << (8 * fraction_bytes)) - 1);
            time(number < 0, clock, micros(fraction, fraction_bytes)?)
        }
        Kind::DateTime { .. } => {
            let whole = input.big(5)?.checked_sub(1 << 39)?;
            date_time(whole, micros(input.big(bytes.len() - 5)?, bytes.len() - 5)?)
        }
        Kind::Timestamp { .. } => {
            let seconds = input.big(4)?;
            timestamp(
                seconds,
                micros(input.big(bytes.len() - 4)?, bytes.len() - 4)?,
            )
        }
        Kind::Bit { .. } | Kind::Char(_) | Kind::Text(_) | Kind::Blob | Kind::Geometry => {
            Value::Bytes(bytes.to_vec())
        }
        Kind::Binary { bytes } => Value::Bytes(padded(bytes.into())),
        Kind::Uuid => {
            let number = u128::from_be_bytes(padded(16).try_into().ok()?);
            Value::Bytes(format!("{number:032x}").into())
        }
        Kind::Enum(_) => match input.little(bytes.len())? as usize {
            // The server stores 0 for a value that is not in the list.
            0 => Value::Bytes(vec![]),
            number => Value::Bytes(labels.get(number - 1)?.clone()),
        },
        Kind::Set(charset) => {
            let members = input.little(bytes.len())?;
            let mut text = vec![];
            for bit in (0..64).filter(|bit| members >> bit & 1 == 1) {
                if !text.is_empty() {
                    text.extend(charset.comma());
                }
                text.extend(labels.get(bit)?);
            }
            Value::Bytes(text)
        }
        Kind::Json => Value::Bytes(json::text(bytes)?.into()),
    })
}

/// A fraction of a second, of which each byte holds two digits.
fn micros(fraction: u64, bytes: usize) -> Option<u32> {
    let micros = fraction * 100_u64.pow(3 - bytes as u32);
    (micros < 1_000_000).then_some(micros as u32)
}

/// `clock` has hours, and six bits each for minutes and seconds.
pub(crate) fn time(is_negative: bool, clock: u64, micros: u32) -> Value {
    let hours = (clock >> 12 & 1023) as u32;
    let (minute, second) = ((clock >> 6 & 63) as u8, (clock & 63) as u8);
    Value::Time(
        is_negative,
        hours / 24,
        (hours % 24) as u8,
        minute,
        second,
        micros,
    )
}

/// `whole` has months, of which a year has 13, then five bits each for day and hour, and six each
/// for minute and second.
pub(crate) fn date_time(whole: u64, micros: u32) -> Value {
    let months = whole >> 22;
    let bits = |at: u32, count: u32| (whole >> at & ((1 << count) - 1)) as u8;
    Value::Date(
        (months / 13) as u16,
        (months % 13) as u8,
        bits(17, 5),
        bits(12, 5),
        bits(6, 6),
        bits(0, 6),
        micros,
    )
}

/// Seconds since 1970 as a time in UTC. Zero is the zero date.
fn timestamp(seconds: u64, micros: u32) -> Value {
    if seconds == 0 && micros == 0 {
        return Value::Date(0, 0, 0, 0, 0, 0, 0);
    }
    // Years that begin in March have their leap day last. From 1968 on every fourth has one, except
    // for that of 2100.
    const MARCH_1968_TO_1970: u64 = 671;
    const MARCH_2100: u64 = 47_541;
    let days = seconds / 86_400;
    let days = days + MARCH_1968_TO_1970 + u64::from(days >= MARCH_2100);
    let years = (4 * days + 3) / 1461;
    let day_of_year = days - 1461 * years / 4;
    let months = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * months + 2) / 5 + 1;
    let (year, month) = (1968 + years + (months + 2) / 12, (months + 2) % 12 + 1);
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    Value::Date(
        year as u16,
        month as u8,
        day as u8,
        hour as u8,
        minute as u8,
        second as u8,
        micros,
    )
}

/// How many digits each group of a decimal has. Groups of nine go outwards from the point.
fn decimal_groups(precision: u8, scale: u8) -> Option<impl Iterator<Item = usize>> {
    let (whole, scale) = (
        usize::from(precision.checked_sub(scale)?),
        usize::from(scale),
    );
    let full = std::iter::repeat_n(9, whole / 9 + scale / 9);
    let groups = [whole % 9].into_iter().chain(full).chain([scale % 9]);
    Some(groups.filter(|digits| *digits > 0))
}

/// The text of a decimal. Its first bit is set unless it is negative, and a negative one has all
/// bits inverted.
pub(crate) fn decimal(bytes: &[u8], precision: u8, scale: u8) -> Option<String> {
    let is_negative = bytes.first()? & 0x80 == 0;
    let mut bytes: Vec<u8> = bytes
        .iter()
        .map(|byte| if is_negative { !byte } else { *byte })
        .collect();
    bytes[0] ^= 0x80;
    let mut input = Input(&bytes);
    let mut digits = String::new();
    for count in decimal_groups(precision, scale)? {
        digits += &format!("{:0count$}", input.big(DIGITS_BYTES[count])?);
    }
    if digits.len() != usize::from(precision) {
        return None;
    }
    let (whole, fraction) = digits.split_at(usize::from(precision - scale));
    let whole = Some(whole.trim_start_matches('0')).filter(|whole| !whole.is_empty());
    let sign = if is_negative { "-" } else { "" };
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{}{point}{fraction}", whole.unwrap_or("0")))
}
