//! Bit strings, as texts of zeros and ones.

use crate::effort::hold_row;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::format::low_bits;
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // A text as a bit string of the given length.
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
    FuncDef::fallible("bits_of_int4", |_, ty, a, arena| {
        of_integer(a[0].unwrap_int32().into(), ty, arena)
    })
    .since(Level(2)),
    FuncDef::fallible("bits_of_int8", |_, ty, a, arena| {
        of_integer(a[0].unwrap_int64(), ty, arena)
    })
    .since(Level(2)),
    FuncDef::fallible("bits_and", |_, _, a, arena| {
        combine(a, "AND", |x, y| x & y, arena)
    })
    .since(Level(2)),
    FuncDef::fallible("bits_or", |_, _, a, arena| {
        combine(a, "OR", |x, y| x | y, arena)
    })
    .since(Level(2)),
    FuncDef::fallible("bits_xor", |_, _, a, arena| {
        combine(a, "XOR", |x, y| x ^ y, arena)
    })
    .since(Level(2)),
    FuncDef::strict("bits_not", |_, _, a, arena| {
        let inverted = values(a[0]).map(|bit| digit(!bit));
        Ok(Datum::String(arena.push_string(inverted.collect())))
    })
    .since(Level(2)),
    FuncDef::strict("bits_count", |_, _, a, _| {
        Ok(Datum::Int64(values(a[0]).map(i64::from).sum()))
    })
    .since(Level(2)),
    FuncDef::strict("bits_octet_length", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_str().len().div_ceil(8) as i32))
    })
    .since(Level(2)),
    FuncDef::strict("bits_position", |_, _, a, _| {
        let bits = a[0].unwrap_str();
        // Unlike an empty text, an empty bit string does not contain itself.
        let found = bits.find(a[1].unwrap_str()).filter(|_| !bits.is_empty());
        Ok(Datum::Int32(found.map_or(0, |at| at as i32 + 1)))
    })
    .since(Level(2)),
    FuncDef::fallible("bits_get", |_, _, a, _| {
        let bits = a[0].unwrap_str();
        let at = index(bits, a[1].unwrap_int32())?;
        Ok(Datum::Int32((bits.as_bytes()[at] == b'1').into()))
    })
    .since(Level(2)),
    FuncDef::fallible("bits_set", |_, _, a, arena| {
        set(
            a[0].unwrap_str(),
            a[1].unwrap_int32(),
            a[2].unwrap_int32(),
            arena,
        )
    })
    .since(Level(2)),
];

fn values(bits: Datum<'_>) -> impl Iterator<Item = bool> {
    bits.unwrap_str().bytes().map(|digit| digit == b'1')
}

fn digit(bit: bool) -> char {
    if bit { '1' } else { '0' }
}

/// As many of the last bits as the type has.
fn of_integer<'a>(value: i64, ty: &SqlType, arena: &'a RowArena) -> EvalResult<'a> {
    let count = u32::try_from(ty.typmod()).unwrap_or(1);
    hold_row(arena.bytes() + count as usize)?;
    Ok(Datum::String(
        arena.push_string(low_bits(value, count).collect()),
    ))
}

fn combine<'a>(
    a: &[Datum<'a>],
    name: &str,
    op: fn(bool, bool) -> bool,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    if a[0].unwrap_str().len() != a[1].unwrap_str().len() {
        let message = format!("cannot {name} bit strings of different sizes");
        return Err(SqlError::new(
            SqlState::STRING_DATA_LENGTH_MISMATCH,
            message,
        ));
    }
    let bits = values(a[0]).zip(values(a[1])).map(|(x, y)| digit(op(x, y)));
    Ok(Datum::String(arena.push_string(bits.collect())))
}

fn index(bits: &str, n: i32) -> Result<usize, SqlError> {
    let at = usize::try_from(n).ok().filter(|at| *at < bits.len());
    at.ok_or_else(|| {
        let last = bits.len() as i64 - 1;
        let message = format!("bit index {n} out of valid range (0..{last})");
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    })
}

fn set<'a>(bits: &str, n: i32, value: i32, arena: &'a RowArena) -> EvalResult<'a> {
    let at = index(bits, n)?;
    if !matches!(value, 0 | 1) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "new bit must be 0 or 1",
        ));
    }
    let changed = format!("{}{value}{}", &bits[..at], &bits[at + 1..]);
    Ok(Datum::String(arena.push_string(changed)))
}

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
