//! Bit strings, as texts of zeros and ones.

use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    // A text as a string of so many bits.
    FuncDef::fallible("bits_of_text", |_, _, a, arena| {
        bits_of_text(a[0].unwrap_str(), a[1].unwrap_int32(), arena)
    })
    .since(Level(1)),
    FuncDef::fallible("bits_shifted_left", |_, _, a, arena| {
        Ok(shifted(
            a[0].unwrap_str(),
            a[1].unwrap_int32().into(),
            arena,
        ))
    })
    .since(Level(1)),
    FuncDef::fallible("bits_shifted_right", |_, _, a, arena| {
        let count = i64::from(a[1].unwrap_int32());
        Ok(shifted(a[0].unwrap_str(), -count, arena))
    })
    .since(Level(1)),
    FuncDef::fallible("bits_to_int4", |_, _, a, _| {
        let bits = number(a[0].unwrap_str(), 32, "integer")?;
        Ok(Datum::Int32(bits as u32 as i32))
    })
    .since(Level(1)),
    FuncDef::fallible("bits_to_int8", |_, _, a, _| {
        let bits = number(a[0].unwrap_str(), 64, "bigint")?;
        Ok(Datum::Int64(bits as i64))
    })
    .since(Level(1)),
];

/// `x1f` has hexadecimal digits, `b101` and `101` binary ones. A longer string loses its last bits,
/// a shorter one gets zeros.
fn bits_of_text<'a>(text: &str, length: i32, arena: &'a RowArena) -> EvalResult<'a> {
    let length = usize::try_from(length).unwrap_or(0);
    let (digits, radix, kind) = match text.as_bytes().first() {
        Some(b'x' | b'X') => (&text[1..], 16, "hexadecimal"),
        Some(b'b' | b'B') => (&text[1..], 2, "binary"),
        Some(_) | None => (text, 2, "binary"),
    };
    let mut bits = String::with_capacity(length + 4);
    for digit in digits.chars() {
        let Some(value) = digit.to_digit(radix) else {
            let message = format!("\"{digit}\" is not a valid {kind} digit");
            return Err(SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                message,
            ));
        };
        if bits.len() < length {
            match radix {
                16 => bits.push_str(&format!("{value:04b}")),
                _ => bits.push(if value == 1 { '1' } else { '0' }),
            }
        }
    }
    bits.truncate(length);
    bits.extend(std::iter::repeat_n('0', length - bits.len()));
    Ok(Datum::String(arena.push_string(bits)))
}

/// The length stays the same. A negative count shifts to the right.
fn shifted<'a>(bits: &str, count: i64, arena: &'a RowArena) -> Datum<'a> {
    let lost = usize::try_from(count.unsigned_abs()).map_or(bits.len(), |n| n.min(bits.len()));
    let zeros = "0".repeat(lost);
    let kept = bits.len() - lost;
    let shifted = if count >= 0 {
        format!("{}{zeros}", &bits[lost..])
    } else {
        format!("{zeros}{}", &bits[..kept])
    };
    Datum::String(arena.push_string(shifted))
}

fn number(bits: &str, most: usize, ty: &str) -> Result<u64, SqlError> {
    if bits.len() <= most {
        Ok(bits
            .bytes()
            .fold(0, |n, bit| n << 1 | u64::from(bit == b'1')))
    } else {
        Err(SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("{ty} out of range"),
        ))
    }
}
