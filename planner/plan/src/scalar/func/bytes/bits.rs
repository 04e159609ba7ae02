//! bytea: changing bytes and bits, and trimming one end.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::text::check_length;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("byteaSetByte", |_, _, a, arena| {
        let (at, value) = (a[1].unwrap_int32(), a[2].unwrap_int32());
        let mut bytes = a[0].unwrap_bytes().to_vec();
        let at = place(i64::from(at), bytes.len())?;
        // Only the lowest eight bits are kept, as in PostgreSQL.
        bytes[at] = value as u8;
        Ok(Datum::Bytes(arena.push_bytes(&bytes)))
    })
    .since(Level(1)),
    // Bits are counted from the lowest one of the first byte.
    FuncDef::fallible("byteaGetBit", |_, _, a, _| {
        let bytes = a[0].unwrap_bytes();
        let at = place(a[1].unwrap_int64(), bytes.len() * 8)?;
        Ok(Datum::Int32(i32::from(bytes[at / 8] >> (at % 8) & 1)))
    })
    .since(Level(1)),
    FuncDef::fallible("byteaSetBit", |_, _, a, arena| {
        let mut bytes = a[0].unwrap_bytes().to_vec();
        let at = place(a[1].unwrap_int64(), bytes.len() * 8)?;
        match a[2].unwrap_int32() {
            0 => bytes[at / 8] &= !(1 << (at % 8)),
            1 => bytes[at / 8] |= 1 << (at % 8),
            _ => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "new bit must be 0 or 1",
                ));
            }
        }
        Ok(Datum::Bytes(arena.push_bytes(&bytes)))
    })
    .since(Level(1)),
    FuncDef::strict("bytea_bit_count", |_, _, a, _| {
        let ones = a[0]
            .unwrap_bytes()
            .iter()
            .map(|b| i64::from(b.count_ones()));
        Ok(Datum::Int64(ones.sum()))
    })
    .since(Level(1)),
    FuncDef::strict("bytealtrim", |_, _, a, _| {
        let (bytes, set) = (a[0].unwrap_bytes(), a[1].unwrap_bytes());
        let kept = bytes.iter().position(|b| !set.contains(b));
        Ok(Datum::Bytes(&bytes[kept.unwrap_or(bytes.len())..]))
    })
    .since(Level(1)),
    FuncDef::strict("byteartrim", |_, _, a, _| {
        let (bytes, set) = (a[0].unwrap_bytes(), a[1].unwrap_bytes());
        let kept = bytes.iter().rposition(|b| !set.contains(b));
        Ok(Datum::Bytes(&bytes[..kept.map_or(0, |last| last + 1)]))
    })
    .since(Level(1)),
    FuncDef::fallible("byteaoverlay", byteaoverlay).since(Level(1)),
];

/// A place from 0 on in something so long.
fn place(at: i64, length: usize) -> Result<usize, SqlError> {
    let found = usize::try_from(at).ok().filter(|at| *at < length);
    found.ok_or_else(|| {
        let message = format!("index {at} out of valid range, 0..{}", length as i64 - 1);
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    })
}

/// `overlay(bytes placing bytes from start [for length])`.
fn byteaoverlay<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let (bytes, new) = (a[0].unwrap_bytes(), a[1].unwrap_bytes());
    let start = i64::from(a[2].unwrap_int32());
    if start <= 0 {
        let message = "negative substring length not allowed";
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, message));
    }
    let length = a
        .get(3)
        .map_or(new.len() as i64, |n| i64::from(n.unwrap_int32()));
    let before = &bytes[..bytes.len().min(start as usize - 1)];
    let rest = (start - 1 + length).clamp(0, bytes.len() as i64) as usize;
    check_length(before.len() + new.len() + bytes.len() - rest)?;
    let whole = [before, new, &bytes[rest..]].concat();
    Ok(Datum::Bytes(arena.push_bytes(&whole)))
}
