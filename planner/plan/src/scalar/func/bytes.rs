//! bytea: parts, and its encodings as text.

use super::text::{check_length, too_long};
use super::{EvalResult, FuncDef};
use crate::scalar::eval::EvalCtx;
use repr::format::text_of;
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(super) mod bit_text;
pub(super) mod bits;
pub(super) mod crypt;
pub(super) mod hash;
mod level_0;
pub(super) mod lookup_hash;

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("byteacat", |_, _, a, arena| {
        check_length(a[0].unwrap_bytes().len() + a[1].unwrap_bytes().len())?;
        let joined = [a[0].unwrap_bytes(), a[1].unwrap_bytes()].concat();
        Ok(Datum::Bytes(arena.push_bytes(&joined)))
    }),
    FuncDef::strict("byteaoctetlen", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_bytes().len() as i32))
    }),
    FuncDef::fallible("bytea_substr", |_, _, a, _| {
        substr(
            a[0].unwrap_bytes(),
            a[1].unwrap_int32(),
            Some(a[2].unwrap_int32()),
        )
    }),
    FuncDef::strict("bytea_substr_no_len", |_, _, a, _| {
        substr(a[0].unwrap_bytes(), a[1].unwrap_int32(), None)
    }),
    FuncDef::strict("byteapos", byteapos),
    FuncDef::strict("bytealike", |_, _, a, _| Ok(Datum::Bool(like(a)?))).erring(),
    FuncDef::fallible("byteanlike", |_, _, a, _| Ok(Datum::Bool(!like(a)?))).since(Level(1)),
    FuncDef::strict("byteatrim", |_, _, a, _| {
        let mut set = [false; 256];
        for byte in a[1].unwrap_bytes() {
            set[usize::from(*byte)] = true;
        }
        let mut bytes = a[0].unwrap_bytes();
        while let [first, rest @ ..] = bytes
            && set[usize::from(*first)]
        {
            bytes = rest;
        }
        while let [rest @ .., last] = bytes
            && set[usize::from(*last)]
        {
            bytes = rest;
        }
        Ok(Datum::Bytes(bytes))
    }),
    FuncDef::fallible("byteaGetByte", |_, _, a, _| {
        let (bytes, at) = (a[0].unwrap_bytes(), a[1].unwrap_int32());
        let found = usize::try_from(at).ok().and_then(|i| bytes.get(i));
        match found {
            Some(byte) => Ok(Datum::Int32(i32::from(*byte))),
            None => Err(SqlError::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                format!(
                    "index {at} out of valid range, 0..{}",
                    bytes.len() as i64 - 1
                ),
            )),
        }
    }),
    FuncDef::strict("md5_bytea", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(hash::md5_hex(a[0].unwrap_bytes())),
        ))
    }),
    FuncDef::fallible("bytes_encode", |_, _, a, arena| encode(a, arena, true))
        .corrects("binary_encode", Level(1)),
    FuncDef::fallible("binary_encode", |_, _, a, arena| encode(a, arena, false)),
    FuncDef::fallible("text_decode", |_, _, a, arena| {
        decode(a, arena, unhex, unbase64)
    })
    .corrects("binary_decode", Level(1)),
    FuncDef::fallible("binary_decode", |_, _, a, arena| {
        decode(a, arena, level_0::unhex, level_0::unbase64)
    }),
    FuncDef::fallible("pg_convert_from", pg_convert_from),
    FuncDef::fallible("pg_convert_to", |_, _, a, _| {
        check_encoding(a[1].unwrap_str())?;
        check_length(a[0].unwrap_str().len())?;
        Ok(Datum::Bytes(a[0].unwrap_str().as_bytes()))
    }),
];

/// LIKE over bytes: Latin-1 maps each byte to one character.
fn like(a: &[Datum<'_>]) -> Result<bool, SqlError> {
    let latin = |d: Datum<'_>| {
        let bytes = d.unwrap_bytes().iter();
        bytes.map(|b| char::from(*b)).collect::<String>()
    };
    super::text::pattern::like(&latin(a[0]), &latin(a[1]))
}

fn substr<'a>(bytes: &'a [u8], start: i32, length: Option<i32>) -> EvalResult<'a> {
    let start = i64::from(start);
    let end = match length {
        Some(n) if n < 0 => {
            return Err(SqlError::new(
                SqlState::SUBSTRING_ERROR,
                "negative substring length not allowed",
            ));
        }
        Some(n) => start + i64::from(n) - 1,
        None => bytes.len() as i64,
    };
    let from = (start.max(1) - 1).min(bytes.len() as i64) as usize;
    let to = end.clamp(from as i64, bytes.len() as i64) as usize;
    Ok(Datum::Bytes(&bytes[from..to]))
}

fn byteapos<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let found = memchr::memmem::find(a[0].unwrap_bytes(), a[1].unwrap_bytes());
    Ok(Datum::Int32(found.map_or(0, |at| at as i32 + 1)))
}

fn unrecognized(format: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("unrecognized encoding: \"{format}\""),
    )
}

/// `ends_lines`: the last line of base64 has its line break too if it is full. Level 0 leaves it
/// out.
fn encode<'a>(a: &[Datum<'a>], arena: &'a RowArena, ends_lines: bool) -> EvalResult<'a> {
    let (bytes, format) = (a[0].unwrap_bytes(), a[1].unwrap_str());
    if bytes.len() > super::text::TEXT_BYTES_MAX / 4 {
        return Err(too_long());
    }
    let text = match format.to_ascii_lowercase().as_str() {
        "hex" => hash::hex(bytes),
        "base64" if ends_lines && bytes.len().is_multiple_of(57) && !bytes.is_empty() => {
            base64(bytes) + "\n"
        }
        "base64" => base64(bytes),
        "escape" => escape(bytes),
        _ => return Err(unrecognized(format)),
    };
    Ok(Datum::String(arena.push_string(text)))
}

/// Reads text that stands for bytes.
type Reader = fn(&str) -> Result<Vec<u8>, SqlError>;

fn decode<'a>(a: &[Datum<'a>], arena: &'a RowArena, hex: Reader, base64: Reader) -> EvalResult<'a> {
    let (text, format) = (a[0].unwrap_str(), a[1].unwrap_str());
    let bytes = match format.to_ascii_lowercase().as_str() {
        "hex" => hex(text)?,
        "base64" => base64(text)?,
        "escape" => unescape(text)?,
        _ => return Err(unrecognized(format)),
    };
    Ok(Datum::Bytes(arena.push_bytes(&bytes)))
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\n' | '\t' | '\r')
}

/// White space may stand between bytes, not within one.
fn unhex(text: &str) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::with_capacity(text.len() / 2);
    let mut high = None;
    for c in text.chars() {
        if high.is_none() && is_blank(c) {
            continue;
        }
        let digit = c.to_digit(16).ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid hexadecimal digit: \"{c}\""),
            )
        })?;
        match high.take() {
            None => high = Some(digit),
            Some(first) => bytes.push((first * 16 + digit) as u8),
        }
    }
    match high {
        None => Ok(bytes),
        Some(_) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "invalid hexadecimal data: odd number of digits",
        )),
    }
}

const BASE64: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// With a line break after every 76 characters, as RFC 2045 asks.
fn base64(bytes: &[u8]) -> String {
    let mut text = String::new();
    for (i, chunk) in bytes.chunks(3).enumerate() {
        if i > 0 && i % 19 == 0 {
            text.push('\n');
        }
        let word =
            chunk.iter().fold(0u32, |word, b| word << 8 | u32::from(*b)) << (8 * (3 - chunk.len()));
        for position in 0..4 {
            let six = (word >> (18 - 6 * position)) & 63;
            text.push(if position <= chunk.len() {
                char::from(BASE64[six as usize])
            } else {
                '='
            });
        }
    }
    text
}

/// Where the text goes on after its padding, each further group has as few bytes as the padded one:
/// PostgreSQL's rule.
fn unbase64(text: &str) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let (mut word, mut digits, mut group_bytes) = (0u32, 0, 3);
    for c in text.chars().filter(|c| !is_blank(*c)) {
        let value = match BASE64.iter().position(|b| char::from(*b) == c) {
            Some(value) => value as u32,
            None if c == '=' => {
                if group_bytes == 3 {
                    if digits < 2 {
                        let message = "unexpected \"=\" while decoding base64 sequence";
                        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                    }
                    group_bytes = digits - 1;
                }
                0
            }
            None => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid symbol \"{c}\" found while decoding base64 sequence"),
                ));
            }
        };
        word = word << 6 | value;
        digits += 1;
        if digits == 4 {
            bytes.extend_from_slice(&word.to_be_bytes()[1..1 + group_bytes]);
            (word, digits) = (0, 0);
        }
    }
    if digits == 0 {
        return Ok(bytes);
    }
    let mut error = SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "invalid base64 end sequence",
    );
    error.hint =
        Some("Input data is missing padding, is truncated, or is otherwise corrupted.".to_owned());
    Err(error)
}

/// Zero and bytes beyond ASCII as `\nnn`, the backslash doubled.
fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\\' => text.push_str("\\\\"),
            0 | 0x80.. => text.push_str(&format!("\\{byte:03o}")),
            plain => text.push(char::from(*plain)),
        }
    }
    text
}

fn unescape(text: &str) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        rest = match (first, after) {
            (b'\\', [b'\\', after @ ..]) => {
                bytes.push(b'\\');
                after
            }
            (
                b'\\',
                [
                    x @ b'0'..=b'3',
                    y @ b'0'..=b'7',
                    z @ b'0'..=b'7',
                    after @ ..,
                ],
            ) => {
                bytes.push((x - b'0') << 6 | (y - b'0') << 3 | (z - b'0'));
                after
            }
            (b'\\', _) => {
                return Err(SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    "invalid input syntax for type bytea",
                ));
            }
            (plain, after) => {
                bytes.push(*plain);
                after
            }
        };
    }
    Ok(bytes)
}

fn check_encoding(name: &str) -> Result<(), SqlError> {
    let letters: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
    match letters.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" => Ok(()),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("encoding \"{name}\" is not supported"),
        )),
    }
}

fn pg_convert_from<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    _: &'a RowArena,
) -> EvalResult<'a> {
    check_encoding(a[1].unwrap_str())?;
    Ok(Datum::String(text_of(a[0].unwrap_bytes())?))
}
