//! Bit strings. A value is held as its text, zeros and ones, which is ordered as the bits are.

use crate::{RowArena, SqlError, SqlState, SqlType};

/// `x1f` has hexadecimal digits, `b101` and `101` binary ones.
pub(super) fn parse<'a>(text: &'a str, arena: &'a RowArena) -> Result<&'a str, SqlError> {
    let (digits, radix, kind) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 16, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 2, "binary"),
    };
    if let Some(wrong) = digits.chars().find(|c| !c.is_digit(radix)) {
        let message = format!("\"{wrong}\" is not a valid {kind} digit");
        return Err(SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            message,
        ));
    }
    if radix == 2 {
        return Ok(digits);
    }
    reserve(4 * digits.len(), arena)?;
    let values = digits.chars().filter_map(|c| c.to_digit(radix));
    Ok(arena.push_string(values.flat_map(|value| low_bits(value.into(), 4)).collect()))
}

/// The last `count` bits of a two's complement, the most significant first.
pub fn low_bits(value: i64, count: u32) -> impl Iterator<Item = char> {
    (0..count).rev().map(move |at| {
        if (value >> at.min(63)) & 1 == 1 {
            '1'
        } else {
            '0'
        }
    })
}

/// The first `count` bits of the bytes.
pub(super) fn unpack<'a>(
    bytes: &[u8],
    count: usize,
    arena: &'a RowArena,
) -> Result<&'a str, SqlError> {
    reserve(count, arena)?;
    let bits = bytes.iter().flat_map(|byte| low_bits((*byte).into(), 8));
    Ok(arena.push_string(bits.take(count).collect()))
}

/// Eight bits to a byte; the last is filled with zeros.
pub(super) fn pack(bits: &str) -> impl Iterator<Item = u8> {
    bits.as_bytes().chunks(8).map(|chunk| {
        let byte = chunk
            .iter()
            .fold(0u8, |byte, digit| (byte << 1) | (digit & 1));
        byte << (8 - chunk.len())
    })
}

/// Fits bits to the length of `bit(n)` or `bit varying(n)`. Only an explicit cast cuts or pads.
///
/// # Errors
/// Another length (22026), or too long (22001).
pub fn bits_fit<'a>(
    bits: &'a str,
    ty: &SqlType,
    explicit: bool,
    arena: &'a RowArena,
) -> Result<&'a str, SqlError> {
    let length = match *ty {
        SqlType::Bit(Some(n)) => n as usize,
        SqlType::VarBit(Some(n)) => bits.len().min(n as usize),
        _ => return Ok(bits),
    };
    if length != bits.len() && !explicit {
        return Err(if let SqlType::Bit(_) = ty {
            let message = format!("bit string length {} does not match type {ty}", bits.len());
            SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message)
        } else {
            let message = format!("bit string too long for type {ty}");
            SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message)
        });
    }
    if let Some(first) = bits.get(..length) {
        return Ok(first);
    }
    reserve(length, arena)?;
    Ok(arena.push_string(bits.to_owned() + &"0".repeat(length - bits.len())))
}

/// Asks for the memory first: a short input can stand for many bits.
fn reserve(bits: usize, arena: &RowArena) -> Result<(), SqlError> {
    crate::effort::report(bits, arena.bytes() + bits)
}
