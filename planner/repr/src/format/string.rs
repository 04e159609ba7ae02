//! Strings and their length limits.

use crate::arena::RowArena;
use crate::{SqlError, SqlState};

/// The most bytes of a `name`.
const NAME_BYTES_MAX: usize = 63;

/// Text from a client, which may hold anything but the zero byte.
pub fn checked_text(text: &str) -> Result<&str, SqlError> {
    if text.as_bytes().contains(&0) {
        return Err(SqlError::new(
            SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
        ));
    }
    Ok(text)
}

/// Text that has come as bytes.
///
/// # Errors
/// 22021 if it is not UTF-8 or holds a zero byte.
pub fn text_of(bytes: &[u8]) -> Result<&str, SqlError> {
    match std::str::from_utf8(bytes) {
        Ok(text) => checked_text(text),
        Err(error) => Err(not_utf8(&bytes[error.valid_up_to()..])),
    }
}

/// Names as many bytes as the first of them says that the character has.
fn not_utf8(bytes: &[u8]) -> SqlError {
    let length = match bytes.first() {
        Some(0xc0..=0xdf) => 2,
        Some(0xe0..=0xef) => 3,
        Some(0xf0..=0xf7) => 4,
        _ => 1,
    };
    let hex = bytes.iter().take(length).map(|b| format!(" 0x{b:02x}"));
    let hex: String = hex.collect();
    let message = format!("invalid byte sequence for encoding \"UTF8\":{hex}");
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
}

/// The byte offset after `length` characters, if there are more.
fn cut_at(text: &str, length: u32) -> Option<usize> {
    let length = length as usize;
    if text.len() <= length {
        return None;
    }
    text.char_indices().nth(length).map(|(at, _)| at)
}

fn cut(text: &str, at: usize, explicit: bool, ty: &str, n: u32) -> Result<usize, SqlError> {
    // SQL lets blanks be cut off silently.
    if explicit || text[at..].bytes().all(|b| b == b' ') {
        return Ok(at);
    }
    Err(SqlError::new(
        SqlState::STRING_DATA_RIGHT_TRUNCATION,
        format!("value too long for type {ty}({n})"),
    ))
}

/// Fits a string to `varchar(length)`. An explicit cast cuts; an assignment refuses to cut anything
/// but blanks.
///
/// # Errors
/// Too long (22001).
pub fn varchar_fit(text: &str, length: Option<u32>, explicit: bool) -> Result<&str, SqlError> {
    let Some((n, at)) = length.and_then(|n| Some((n, cut_at(text, n)?))) else {
        return Ok(text);
    };
    Ok(&text[..cut(text, at, explicit, "character varying", n)?])
}

/// Fits a string to `character(length)`: cut as by [`varchar_fit`], or padded with blanks.
///
/// # Errors
/// Too long (22001).
pub fn char_fit<'a>(
    text: &'a str,
    length: Option<u32>,
    explicit: bool,
    arena: &'a RowArena,
) -> Result<&'a str, SqlError> {
    let Some(n) = length else { return Ok(text) };
    if let Some(at) = cut_at(text, n) {
        return Ok(&text[..cut(text, at, explicit, "character", n)?]);
    }
    match (n as usize).saturating_sub(text.chars().count()) {
        0 => Ok(text),
        missing => {
            // The text of an array or a record can ask for any number of padded values.
            crate::effort::report(missing, arena.bytes() + missing)?;
            Ok(arena.push_string(text.to_owned() + &" ".repeat(missing)))
        }
    }
}

/// Cuts a string to what fits a `name`.
pub fn name_fit(text: &str) -> &str {
    let mut end = text.len().min(NAME_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// The one byte of a `"char"` as its text form: none for zero, `\ooo` beyond ASCII. This is what a
/// datum of the type holds.
pub fn char_of_byte(byte: u8, arena: &RowArena) -> &str {
    match byte {
        0 => "",
        0x80.. => arena.push_string(format!("\\{byte:03o}")),
        ascii => arena.push_string(char::from(ascii).to_string()),
    }
}

/// The byte that a text means as a `"char"`: an octal number after a backslash, or its first byte.
pub fn byte_of_char(text: &str) -> u8 {
    match *text.as_bytes() {
        [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7'] => {
            (a - b'0') << 6 | (b - b'0') << 3 | (c - b'0')
        }
        [first, ..] => first,
        [] => 0,
    }
}

/// The text that a `"char"` keeps of a longer one.
pub(super) fn char_fit_byte<'a>(text: &'a str, arena: &'a RowArena) -> &'a str {
    match text.as_bytes() {
        [] | [1..0x80] => text,
        _ => char_of_byte(byte_of_char(text), arena),
    }
}

/// The first character, which level 0 keeps whole.
pub(super) fn first_char(text: &str) -> &str {
    &text[..text.chars().next().map_or(0, char::len_utf8)]
}
