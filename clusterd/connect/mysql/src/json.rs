//! MySQL's binary form of JSON, which the log has, as text that gives the same `jsonb` as the text
//! of a query.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mysql_async::Value;

use crate::cell;
use crate::input::Input;
use crate::rows::clock_text;

/// The server allows 100 levels.
const DEPTH_MAX: usize = 128;
/// No value is longer as text than this many times its bytes. A damaged one could be, with offsets
/// that share a part.
const GROWTH_MAX: usize = 16;

/// `None`: the bytes are damaged.
pub(crate) fn text(bytes: &[u8]) -> Option<String> {
    let Some((tag, rest)) = bytes.split_first() else {
        // The server stores no bytes for a missing value in a NOT NULL column.
        return Some("null".to_owned());
    };
    let mut writer = Writer {
        text: String::new(),
        bytes_max: bytes.len().saturating_mul(GROWTH_MAX),
    };
    writer.value(*tag, Input(rest), 0)?;
    Some(writer.text)
}

struct Writer {
    text: String,
    bytes_max: usize,
}

impl Writer {
    fn value(&mut self, tag: u8, mut input: Input<'_>, depth: usize) -> Option<()> {
        if depth > DEPTH_MAX || self.text.len() > self.bytes_max {
            return None;
        }
        let text = match tag {
            0..=3 => return self.container(tag, input.0, depth),
            4 => (*["null", "true", "false"].get(usize::from(input.byte()?))?).to_owned(),
            5 => (input.little(2)? as i16).to_string(),
            6 => input.little(2)?.to_string(),
            7 => (input.little(4)? as i32).to_string(),
            8 => input.little(4)?.to_string(),
            9 => input.little(8)?.cast_signed().to_string(),
            10 => input.little(8)?.to_string(),
            11 => match f64::from_bits(input.little(8)?) {
                // The server writes these with a zero after the point, which `jsonb` keeps.
                whole if whole.fract() == 0.0 && whole.abs() < 1e15 => format!("{whole:.1}"),
                number => format!("{number:e}"),
            },
            12 => return self.string(counted(&mut input)?),
            15 => return self.opaque(input.byte()?, counted(&mut input)?),
            _ => return None,
        };
        self.text += &text;
        Some(())
    }

    /// An object or an array: a count, a size, where the keys are, and where the values are.
    fn container(&mut self, tag: u8, bytes: &[u8], depth: usize) -> Option<()> {
        let is_object = tag < 2;
        let width = if tag & 1 == 0 { 2 } else { 4 };
        let mut values = Input(bytes);
        let count = values.little(width)? as usize;
        values.take(width)?;
        let mut keys = Input(values.take(if is_object {
            count.checked_mul(width + 2)?
        } else {
            0
        })?);
        self.text.push(if is_object { '{' } else { '[' });
        for at in 0..count {
            if at > 0 {
                self.text.push(',');
            }
            if is_object {
                let (offset, length) = (keys.little(width)? as usize, keys.little(2)? as usize);
                self.string(bytes.get(offset..)?.get(..length)?)?;
                self.text.push(':');
            }
            let (tag, mut entry) = (values.byte()?, Input(values.take(width)?));
            // A value that fits stands in place of its offset.
            let value = match (tag, width) {
                (4..=6, _) | (7 | 8, 4) => entry,
                _ => Input(bytes.get(entry.little(width)? as usize..)?),
            };
            self.value(tag, value, depth + 1)?;
        }
        self.text.push(if is_object { '}' } else { ']' });
        Some(())
    }

    fn string(&mut self, bytes: &[u8]) -> Option<()> {
        self.text.push('"');
        for character in str::from_utf8(bytes).ok()?.chars() {
            match character {
                '"' | '\\' => self.text.extend(['\\', character]),
                ..' ' => self.text += &format!("\\u{:04x}", u32::from(character)),
                _ => self.text.push(character),
            }
        }
        self.text.push('"');
        Some(())
    }

    /// A value of the SQL type with this code.
    fn opaque(&mut self, code: u8, bytes: &[u8]) -> Option<()> {
        let mut input = Input(bytes);
        let text = match code {
            246 => {
                let (precision, scale) = (input.byte()?, input.byte()?);
                self.text += &cell::decimal(input.0, precision, scale)?;
                return Some(());
            }
            7 | 10..=12 => moment(code, input.little(8)?.cast_signed())?,
            253 => return self.string(bytes),
            _ => {
                let lines: Vec<String> =
                    bytes.chunks(57).map(|line| STANDARD.encode(line)).collect();
                format!("base64:type{code}:{}", lines.join("\n"))
            }
        };
        self.string(text.as_bytes())
    }
}

/// A date (code 10), a time (11), or both. The lowest 24 bits are microseconds.
fn moment(code: u8, packed: i64) -> Option<String> {
    let (whole, micros) = (
        packed.unsigned_abs() >> 24,
        (packed.unsigned_abs() & 0xff_ffff) as u32,
    );
    let value = match code {
        11 => cell::time(packed < 0, whole, micros),
        _ => cell::date_time(whole, micros),
    };
    match value {
        Value::Time(is_negative, days, hour, minute, second, micros) => {
            let sign = if is_negative { "-" } else { "" };
            let clock = clock_text(days * 24 + u32::from(hour), minute, second, micros, 6);
            Some(format!("{sign}{clock}"))
        }
        Value::Date(year, month, day, ..) if code == 10 => {
            Some(format!("{year:04}-{month:02}-{day:02}"))
        }
        Value::Date(year, month, day, hour, minute, second, micros) => {
            let clock = clock_text(hour.into(), minute, second, micros, 6);
            Some(format!("{year:04}-{month:02}-{day:02} {clock}"))
        }
        _ => None,
    }
}

/// Bytes after their number, of which each byte holds seven bits.
fn counted<'a>(input: &mut Input<'a>) -> Option<&'a [u8]> {
    let mut count = 0_u64;
    for shift in (0..35).step_by(7) {
        let byte = input.byte()?;
        count |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return input.take(count.try_into().ok()?);
        }
    }
    None
}
