//! Text: parts, search, case, concatenation. Positions and lengths count characters.

pub(super) mod convert;
pub(super) mod format_text;
pub(super) mod identifier;
pub(super) mod normal_form;
pub(super) mod pad;
pub(super) mod pattern;
pub(super) mod quote;
pub(crate) mod regex;
pub(super) mod similar;
pub(super) mod unaccent;

use super::bytes::hash;
use super::{EvalResult, FuncDef};
use crate::effort::wanted;
use crate::scalar::eval::EvalCtx;
use repr::case::{lower, lower_char, upper_char};
use repr::short_bytes::find_either;
use repr::{Datum, RowArena, SqlError, SqlState, SqlType};
use std::collections::HashMap;

pub(super) use crate::scalar::eval::TEXT_BYTES_MAX;

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("textcat", textcat),
    FuncDef::null_aware("text_concat", text_concat)
        .erring()
        .by_session(),
    FuncDef::null_aware("text_concat_ws", text_concat_ws)
        .nullable()
        .erring()
        .by_session(),
    FuncDef::strict("lower", |_, _, a, arena| {
        Ok(Datum::String(arena.push_string(lower(a[0].unwrap_str()))))
    }),
    FuncDef::strict("upper", |_, _, a, arena| {
        Ok(Datum::String(arena.push_string(upper(a[0].unwrap_str()))))
    }),
    FuncDef::strict("initcap", |_, _, a, arena| {
        Ok(Datum::String(arena.push_string(initcap(a[0].unwrap_str()))))
    }),
    FuncDef::strict("textlen", |_, _, a, _| {
        Ok(Datum::Int32(chars(a[0].unwrap_str())))
    }),
    // The blanks that pad a character(n) do not count.
    FuncDef::strict("bpcharlen", |_, _, a, _| {
        Ok(Datum::Int32(chars(a[0].unwrap_str().trim_end_matches(' '))))
    }),
    FuncDef::strict("textoctetlen", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_str().len() as i32))
    }),
    FuncDef::strict("bit_length", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_str().len() as i32 * 8))
    }),
    FuncDef::fallible("text_substr", |_, _, a, _| {
        substr(
            a[0].unwrap_str(),
            a[1].unwrap_int32(),
            Some(a[2].unwrap_int32()),
        )
    }),
    FuncDef::strict("text_substr_no_len", |_, _, a, _| {
        substr(a[0].unwrap_str(), a[1].unwrap_int32(), None)
    }),
    FuncDef::fallible("textoverlay", textoverlay),
    // position(b in a) and strpos(a, b)
    FuncDef::strict("textpos", |_, _, a, _| {
        Ok(Datum::Int32(position(a[0].unwrap_str(), a[1].unwrap_str())))
    }),
    FuncDef::fallible("replace_text", replace_text),
    FuncDef::strict("text_left", |_, _, a, _| {
        Ok(Datum::String(left(a[0].unwrap_str(), a[1].unwrap_int32())))
    }),
    FuncDef::strict("text_right", |_, _, a, _| {
        Ok(Datum::String(right(a[0].unwrap_str(), a[1].unwrap_int32())))
    }),
    FuncDef::fallible("repeat", repeat),
    FuncDef::strict("text_reverse", |_, _, a, arena| {
        let reversed = by_parts(a[0].unwrap_str(), true, |part, reversed| {
            reversed.extend(part.chars().rev());
        });
        Ok(Datum::String(arena.push_string(reversed?)))
    }),
    FuncDef::fallible("split_part", split_part),
    FuncDef::strict("text_starts_with", |_, _, a, _| {
        Ok(Datum::Bool(
            a[0].unwrap_str().starts_with(a[1].unwrap_str()),
        ))
    }),
    FuncDef::strict("ascii", |_, _, a, _| {
        Ok(Datum::Int32(
            a[0].unwrap_str().chars().next().map_or(0, |c| c as i32),
        ))
    }),
    FuncDef::fallible("chr", chr),
    FuncDef::strict("translate", translate),
    FuncDef::strict("md5_text", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(hash::md5_hex(a[0].unwrap_str().as_bytes())),
        ))
    }),
    FuncDef::strict("to_hex32", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(format!("{:x}", a[0].unwrap_int32())),
        ))
    }),
    FuncDef::strict("to_hex64", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(format!("{:x}", a[0].unwrap_int64())),
        ))
    }),
];

fn chars(s: &str) -> i32 {
    if s.is_ascii() {
        s.len() as i32
    } else {
        s.chars().count() as i32
    }
}

pub(super) fn too_long() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "requested length too large",
    )
}

/// Fails if a text of length `bytes` would exceed the size or memory limit.
pub(super) fn check_length(bytes: usize) -> Result<(), SqlError> {
    if bytes > TEXT_BYTES_MAX {
        Err(too_long())
    } else {
        crate::effort::hold_row(bytes)
    }
}

fn textcat<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let (x, y) = (a[0].unwrap_str(), a[1].unwrap_str());
    check_length(x.len() + y.len())?;
    let mut text = String::with_capacity(x.len() + y.len());
    text.push_str(x);
    text.push_str(y);
    Ok(Datum::String(arena.push_string(text)))
}

/// `concat(...)`: NULL arguments are left out.
fn text_concat<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    join(ctx, a, "", arena)
}

/// `concat_ws(separator, ...)`: NULL without a separator; NULL arguments are left out.
fn text_concat_ws<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    if a[0].is_null() {
        return Ok(Datum::Null);
    }
    join(ctx, &a[1..], a[0].unwrap_str(), arena)
}

fn join<'a>(
    ctx: &EvalCtx,
    parts: &[Datum<'a>],
    separator: &str,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let mut text = String::new();
    let mut first = true;
    for part in parts.iter().filter(|d| !d.is_null()) {
        if !std::mem::take(&mut first) {
            text.push_str(separator);
        }
        ctx.write_text(*part, &mut text);
        check_length(text.len())?;
    }
    Ok(Datum::String(arena.push_string(text)))
}

pub(super) fn upper(s: &str) -> String {
    if s.is_ascii() {
        s.to_ascii_uppercase()
    } else {
        s.chars().map(upper_char).collect()
    }
}

pub(super) fn initcap(s: &str) -> String {
    let mut inside_word = false;
    s.chars()
        .map(|c| {
            let cased = if inside_word {
                lower_char(c)
            } else {
                upper_char(c)
            };
            inside_word = c.is_alphanumeric();
            cased
        })
        .collect()
}

/// The byte offset of the character at this index, or the end.
fn offset(s: &str, index: usize) -> usize {
    if s.is_ascii() {
        return index.min(s.len());
    }
    s.char_indices().nth(index).map_or(s.len(), |(at, _)| at)
}

/// The characters from position `start` (1-based, may lie before the text) on.
fn substr<'a>(s: &'a str, start: i32, length: Option<i32>) -> EvalResult<'a> {
    let start = i64::from(start);
    let end = match length {
        Some(n) if n < 0 => {
            return Err(SqlError::new(
                SqlState::SUBSTRING_ERROR,
                "negative substring length not allowed",
            ));
        }
        Some(n) => Some(start + i64::from(n)),
        None => None,
    };
    let from = usize::try_from(start.max(1) - 1).unwrap_or(usize::MAX);
    let s = &s[offset(s, from)..];
    let taken = match end {
        Some(end) => usize::try_from(end - start.max(1)).unwrap_or(0),
        None => return Ok(Datum::String(s)),
    };
    Ok(Datum::String(&s[..offset(s, taken)]))
}

/// `overlay(a placing b from start for count)`; three arguments count the characters of `b`.
fn textoverlay<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let (s, new, start) = (a[0].unwrap_str(), a[1].unwrap_str(), a[2].unwrap_int32());
    let count = a.get(3).map_or_else(|| chars(new), |d| d.unwrap_int32());
    if start <= 0 {
        return Err(SqlError::new(
            SqlState::SUBSTRING_ERROR,
            "negative substring length not allowed",
        ));
    }
    let tail_start = i64::from(start) + i64::from(count);
    let head = &s[..offset(s, start as usize - 1)];
    let tail = &s[offset(s, usize::try_from(tail_start - 1).unwrap_or(0))..];
    check_length(head.len() + new.len() + tail.len())?;
    Ok(Datum::String(arena.push_string([head, new, tail].concat())))
}

pub(super) fn position(s: &str, part: &str) -> i32 {
    s.find(part).map_or(0, |at| chars(&s[..at]) + 1)
}

fn replace_text<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let (s, from, to) = (a[0].unwrap_str(), a[1].unwrap_str(), a[2].unwrap_str());
    if from.is_empty() || !s.contains(from) {
        return Ok(a[0]);
    }
    let added = s.matches(from).count().saturating_mul(to.len());
    check_length(s.len().saturating_add(added))?;
    Ok(Datum::String(arena.push_string(s.replace(from, to))))
}

/// The first `n` characters; with a negative `n`, all but the last `-n`.
fn left(s: &str, n: i32) -> &str {
    let take = if n >= 0 {
        i64::from(n)
    } else {
        i64::from(chars(s)) + i64::from(n)
    };
    &s[..offset(s, usize::try_from(take).unwrap_or(0))]
}

/// The last `n` characters; with a negative `n`, all but the first `-n`.
fn right(s: &str, n: i32) -> &str {
    let skip = if n < 0 {
        // The least integer is its own negation, as in PostgreSQL, and skips nothing.
        i64::from(n.wrapping_neg())
    } else {
        i64::from(chars(s)) - i64::from(n)
    };
    &s[offset(s, usize::try_from(skip).unwrap_or(0))..]
}

fn repeat<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let (s, times) = (
        a[0].unwrap_str(),
        usize::try_from(a[1].unwrap_int32()).unwrap_or(0),
    );
    check_length(s.len().saturating_mul(times))?;
    Ok(Datum::String(arena.push_string(s.repeat(times))))
}

/// `split_part(text, delimiter, n)`: field `n`, from the end if negative; empty if there is none.
fn split_part<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let (s, delimiter, n) = (a[0].unwrap_str(), a[1].unwrap_str(), a[2].unwrap_int32());
    if n == 0 {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "field position must not be zero",
        ));
    }
    if delimiter.is_empty() || s.is_empty() {
        let whole = n == 1 || n == -1;
        return Ok(Datum::String(if whole { s } else { "" }));
    }
    let index = n.unsigned_abs() as usize - 1;
    let field = if let (&[byte], 1..) = (delimiter.as_bytes(), n) {
        // A search for a string takes long to set up.
        let end_of = |start| find_either(byte, byte, s.as_bytes(), start);
        let next = |start, _| Some(end_of(start) + 1).filter(|next| *next <= s.len());
        (0..index)
            .try_fold(0, next)
            .map(|start| &s[start..end_of(start)])
    } else if n > 0 {
        s.split(delimiter).nth(index)
    } else {
        s.rsplit(delimiter).nth(index)
    };
    Ok(Datum::String(field.unwrap_or("")))
}

fn chr<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let code = a[0].unwrap_int32();
    if code == 0 {
        return Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "null character not permitted",
        ));
    }
    if code < 0 {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "character number must be positive",
        ));
    }
    match char::from_u32(code as u32) {
        Some(c) => Ok(Datum::String(arena.push_str(c.encode_utf8(&mut [0; 4])))),
        None if code > 0x10_ffff => Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("requested character too large for encoding: {code}"),
        )),
        None => Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("requested character not valid for encoding: {code}"),
        )),
    }
}

/// `translate(text, from, to)`: character by character; those of `from` without partner in `to` are
/// removed.
fn translate<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let mut to = a[2].unwrap_str().chars();
    // If a character occurs twice, its first occurrence wins.
    let mut partners: HashMap<char, Option<char>> = HashMap::new();
    for c in a[1].unwrap_str().chars() {
        let partner = to.next();
        partners.entry(c).or_insert(partner);
    }
    let partner = |c: char| partners.get(&c).copied().unwrap_or(Some(c));
    let translated = by_parts(a[0].unwrap_str(), false, |part, translated| {
        translated.extend(part.chars().filter_map(partner));
    });
    Ok(Datum::String(arena.push_string(translated?)))
}

/// Bytes of a text between two looks at whether the statement is still wanted: some milliseconds.
const PART_BYTES: usize = 1 << 18;

/// Makes a text from the parts of another, from first to last or `backwards`.
fn by_parts(
    text: &str,
    backwards: bool,
    mut add: impl FnMut(&str, &mut String),
) -> Result<String, SqlError> {
    let mut made = String::with_capacity(text.len());
    let mut rest = text;
    while rest.len() > PART_BYTES {
        wanted()?;
        let part;
        (part, rest) = if backwards {
            let (rest, part) = rest.split_at(rest.ceil_char_boundary(rest.len() - PART_BYTES));
            (part, rest)
        } else {
            rest.split_at(rest.floor_char_boundary(PART_BYTES))
        };
        add(part, &mut made);
    }
    add(rest, &mut made);
    Ok(made)
}
