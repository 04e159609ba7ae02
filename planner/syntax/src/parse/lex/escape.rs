//! Escape strings (`E'...'`) as PostgreSQL reads them (15, 4.1.2.2). This module reads the strings
//! that sqlparser's tokenizer rejects: it knows neither bytes (`E'\xc3\xa4'`) nor surrogate pairs.

use repr::format::text_of;
use repr::{SqlError, SqlState};

/// A string that was read.
#[derive(Debug, PartialEq)]
pub(super) struct StringLiteral {
    pub value: String,
    /// Length in the text, with prefix and quotes.
    pub bytes: usize,
}

/// Reads the string that `text` begins with; `None` if it is no string of this kind, or has no end.
/// `at` is its position, from 1.
pub(super) fn escaped_string(text: &str, at: usize) -> Result<Option<StringLiteral>, SqlError> {
    if !text.starts_with("E'") && !text.starts_with("e'") {
        return Ok(None);
    }
    let mut value: Vec<u8> = vec![];
    // The first half of a character beyond 16 bits.
    let mut high = None;
    let mut read = 2;
    loop {
        let rest = &text[read..];
        let position = || at + text[..read].chars().count();
        let mut chars = rest.chars();
        let Some(first) = chars.next() else {
            return Ok(None);
        };
        let second = chars.next();
        if first == '\\' && matches!(second, Some('u' | 'U')) {
            let length = if second == Some('u') { 6 } else { 10 };
            let digits = rest.get(2..length);
            let digits = digits.filter(|d| d.bytes().all(|b| b.is_ascii_hexdigit()));
            let code = digits.and_then(|d| u32::from_str_radix(d, 16).ok());
            let code = code.ok_or_else(|| invalid_escape().at(position()))?;
            let c = match (high.take(), code) {
                (None, 0xd800..=0xdbff) => {
                    high = Some(code - 0xd800);
                    read += length;
                    continue;
                }
                (Some(high), 0xdc00..=0xdfff) => {
                    char::from_u32(0x10000 + (high << 10) + (code - 0xdc00))
                }
                (Some(_), _) | (None, 0xdc00..=0xdfff) => {
                    return Err(invalid("surrogate pair", &rest[..length]).at(position()));
                }
                (None, code) => char::from_u32(code).filter(|c| *c != '\0'),
            };
            let c = c.ok_or_else(|| invalid("escape value", &rest[..length]).at(position()))?;
            value.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
            read += length;
            continue;
        }
        if high.is_some() {
            let near = &rest[..first.len_utf8()];
            return Err(invalid("surrogate pair", near).at(position()));
        }
        read += match (first, second) {
            ('\'', Some('\'')) => {
                value.push(b'\'');
                2
            }
            ('\'', _) => break,
            ('\\', None) => return Ok(None),
            ('\\', Some(escaped)) => 1 + read_escaped(&rest[1..], escaped, &mut value),
            (plain, _) => {
                value.extend(&rest.as_bytes()[..plain.len_utf8()]);
                plain.len_utf8()
            }
        };
    }
    // The bytes are text only once all are there.
    let value = text_of(&value)
        .map_err(|e| SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, e.to_string()))?;
    Ok(Some(StringLiteral {
        value: value.to_owned(),
        bytes: read + 1,
    }))
}

/// Decodes the escape after a backslash, which begins with `c`, into `value`. Returns its length in
/// bytes of `text`.
fn read_escaped(text: &str, c: char, value: &mut Vec<u8>) -> usize {
    let digits = |start: usize, most: usize, radix| {
        let digits = text[start..].chars().take(most);
        digits.take_while(|d| d.is_digit(radix)).count()
    };
    let number = |start: usize, count: usize, radix| {
        let digits = &text[start..start + count];
        // An octal number may be longer than a byte: the rest is cut off, as in PostgreSQL.
        u32::from_str_radix(digits, radix).unwrap_or(0) as u8
    };
    let (byte, length) = match c {
        'b' => (8, 1),
        'f' => (12, 1),
        'n' => (b'\n', 1),
        'r' => (b'\r', 1),
        't' => (b'\t', 1),
        '0'..='7' => {
            let count = digits(0, 3, 8);
            (number(0, count, 8), count)
        }
        'x' if digits(1, 2, 16) > 0 => {
            let count = digits(1, 2, 16);
            (number(1, count, 16), 1 + count)
        }
        c => {
            value.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
            return c.len_utf8();
        }
    };
    value.push(byte);
    length
}

fn invalid(what: &str, near: &str) -> SqlError {
    let message = format!("invalid Unicode {what} at or near \"{near}\"");
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn invalid_escape() -> SqlError {
    SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape")
        .with_hint("Unicode escapes must be \\uXXXX or \\UXXXXXXXX.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &str) -> Result<Option<String>, (SqlState, Option<usize>, String)> {
        match escaped_string(text, 8) {
            Ok(read) => Ok(read.map(|read| {
                assert_eq!(read.bytes, text.trim_end().len(), "{text}");
                read.value
            })),
            Err(e) => Err((e.sqlstate, e.position, e.to_string())),
        }
    }

    #[test]
    fn bytes_and_surrogate_pairs_make_characters() {
        let read = |text| value(text).unwrap().unwrap();
        assert_eq!(read(r"E'\xc3\xa4 \303\244' "), "ä ä");
        assert_eq!(read(r"e'\ud83d\ude00\u00e4\U0001F600'"), "😀ä😀");
        assert_eq!(read(r"E'\x4g\xg\1018\é\'''\\\t\v'"), "\u{4}gxgA8é''\\\tv");
        assert_eq!(value("E'open\\'"), Ok(None));
        assert_eq!(value("'\\xff'"), Ok(None));
    }

    #[test]
    fn what_is_no_text_is_refused_as_in_postgres() {
        let bytes = |hex: &str| {
            let message = format!("invalid byte sequence for encoding \"UTF8\": {hex}");
            Err((SqlState::CHARACTER_NOT_IN_REPERTOIRE, None, message))
        };
        assert_eq!(value(r"E'\xff'"), bytes("0xff"));
        assert_eq!(value(r"E'ab\xc3\x28'"), bytes("0xc3 0x28"));
        assert_eq!(value(r"E'\xe2\x82'"), bytes("0xe2 0x82"));
        assert_eq!(value(r"E'a\400'"), bytes("0x00"));
        let syntax = |at, what: &str| {
            Err((
                SqlState::SYNTAX_ERROR,
                Some(at),
                format!("invalid Unicode {what}"),
            ))
        };
        assert_eq!(
            value(r"E'a\u0000'"),
            syntax(11, "escape value at or near \"\\u0000\"")
        );
        assert_eq!(
            value(r"E'ä\ud800'"),
            syntax(17, "surrogate pair at or near \"'\"")
        );
        assert_eq!(
            value(r"E'a\uzz'"),
            Err((
                SqlState::INVALID_ESCAPE_SEQUENCE,
                Some(11),
                "invalid Unicode escape".to_owned()
            ))
        );
    }
}
