//! Recognizes the tags, comments and entities of XML and HTML.

use super::Text;
use crate::characters::is_letter_or_digit;
use repr::search::is_space;

/// The text ends right after an escaped character in a quoted attribute. PostgreSQL then drops the whole tag.
pub(super) struct EndOfDocument;

fn begins_name(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || matches!(byte, b':' | b'_')
}

fn name_end(text: &Text<'_>, at: usize) -> usize {
    text.skip(at, |c| {
        is_letter_or_digit(c) || matches!(c, ':' | '_' | '.' | '-')
    })
}

/// The rest of `&amp;`, `&#38;` or `&#x26;` after the ampersand.
pub(super) fn entity(text: &Text<'_>, at: usize) -> Option<usize> {
    let end = match (text.byte(at), text.byte(at + 1)) {
        (b'#', b'x' | b'X') => text.skip_some(at + 2, u8::is_ascii_hexdigit)?,
        (b'#', _) => text.skip_some(at + 1, u8::is_ascii_digit)?,
        (first, _) => begins_name(first).then(|| name_end(text, at))?,
    };
    (text.byte(end) == b';').then_some(end + 1)
}

/// A tag or a comment. The name of a script or a style changes `is_in_script` even if its tag does not end.
pub(super) fn tag(
    text: &Text<'_>,
    start: usize,
    is_in_script: &mut bool,
) -> Result<Option<usize>, EndOfDocument> {
    let name_start = match (text.byte(start + 1), text.byte(start + 2)) {
        (b'!', b'-') if text.byte(start + 3) == b'-' => return Ok(text.skip_past(start + 4, "-->")),
        (b'!', b'D' | b'd') | (b'?', b'x') => return attributes(text, start + 3),
        (b'/', first) if first.is_ascii_alphabetic() => start + 2,
        (first, _) if begins_name(first) => start + 1,
        (_, _) => return Ok(None),
    };
    let end = name_end(text, name_start);
    if !text.char(end).is_some_and(|c| c == '>' || is_space(c)) {
        return Ok(text.has(end, "/>").then_some(end + 2));
    }
    let name = text.slice(name_start, end);
    if name.eq_ignore_ascii_case("script") || name.eq_ignore_ascii_case("style") {
        *is_in_script = name_start == start + 1;
    }
    attributes(text, end)
}

fn attributes(text: &Text<'_>, mut at: usize) -> Result<Option<usize>, EndOfDocument> {
    loop {
        at = text.skip(at, |c| {
            c.is_ascii_alphanumeric() || "=-_#/:.&?%~".contains(c) || is_space(c)
        });
        match text.byte(at) {
            b'>' => return Ok(Some(at + 1)),
            quote @ (b'\'' | b'"') => match quoted(text, at + 1, quote.into())? {
                Some(end) => at = end,
                None => return Ok(None),
            },
            _ => return Ok(None),
        }
    }
}

fn quoted(text: &Text<'_>, mut at: usize, quote: char) -> Result<Option<usize>, EndOfDocument> {
    loop {
        at = text.skip(at, |c| c != quote && c != '\\');
        if text.byte(at) != b'\\' {
            return Ok((at < text.len()).then_some(at + 1));
        }
        let Some(escaped) = text.char(at + 1) else {
            return Ok(None);
        };
        at += 1 + escaped.len_utf8();
        // A backslash right after an escaped character escapes nothing.
        at += usize::from(text.char(at).ok_or(EndOfDocument)? == '\\');
    }
}
