//! `parse_ident` takes a qualified name apart; `unistr` resolves Unicode escapes.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("parse_ident", parse_ident).since(Level(1)),
    FuncDef::fallible("unistr", |_, _, a, arena| {
        Ok(Datum::String(arena.push_string(unistr(a[0].unwrap_str())?)))
    })
    .since(Level(1)),
];

/// `parse_ident(name [, strict])`: the parts of the name, as an array.
fn parse_ident<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let strict = a.get(1).is_none_or(|strict| strict.unwrap_bool());
    let invalid = |detail: &str| {
        let message = format!("string is not a valid identifier: \"{text}\"");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_optional_detail((!detail.is_empty()).then(|| detail.to_owned()))
    };
    let is_blank = |c: char| matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0b' | '\x0c');
    let starts = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
    let continues = |c: char| starts(c) || c.is_ascii_digit() || c == '$';
    let mut parts: Vec<String> = vec![];
    let mut rest = text.trim_start_matches(is_blank);
    loop {
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut part = String::new();
            rest = quoted;
            loop {
                let Some((before, after)) = rest.split_once('"') else {
                    return Err(invalid("String has unclosed double quotes."));
                };
                part.push_str(before);
                rest = after;
                match rest.strip_prefix('"') {
                    Some(after) => {
                        part.push('"');
                        rest = after;
                    }
                    None => break,
                }
            }
            if part.is_empty() {
                return Err(invalid("Quoted identifier must not be empty."));
            }
            parts.push(part);
        } else if rest.starts_with(starts) {
            let end = rest.find(|c: char| !continues(c)).unwrap_or(rest.len());
            parts.push(rest[..end].to_ascii_lowercase());
            rest = &rest[end..];
        } else if rest.starts_with('.') {
            return Err(invalid("No valid identifier before \".\"."));
        } else if !parts.is_empty() {
            return Err(invalid("No valid identifier after \".\"."));
        } else {
            return Err(invalid(""));
        }
        rest = rest.trim_start_matches(is_blank);
        match rest.strip_prefix('.') {
            Some(after) => rest = after.trim_start_matches(is_blank),
            None if rest.is_empty() || !strict => break,
            None => return Err(invalid("")),
        }
    }
    let parts: Vec<Datum<'_>> = parts.iter().map(|part| Datum::String(part)).collect();
    Ok(crate::scalar::func::array::list(&parts, arena))
}

/// `\XXXX`, `\+XXXXXX`, `\uXXXX` and `\UXXXXXXXX` are characters, `\\` a backslash.
fn unistr(text: &str) -> Result<String, SqlError> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    // The first half of a character in UTF-16.
    let mut high: Option<u32> = None;
    let unpaired = || SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode surrogate pair");
    while let Some(at) = rest.find('\\') {
        if high.is_some() && at > 0 {
            return Err(unpaired());
        }
        out.push_str(&rest[..at]);
        let escape = &rest[at + 1..];
        if let Some(after) = escape.strip_prefix('\\') {
            if high.is_some() {
                return Err(unpaired());
            }
            out.push('\\');
            rest = after;
            continue;
        }
        let (skipped, digits) = match escape.bytes().next() {
            Some(b'+') => (1, 6),
            Some(b'u') => (1, 4),
            Some(b'U') => (1, 8),
            _ => (0, 4),
        };
        let code = escape
            .get(skipped..skipped + digits)
            .filter(|code| code.bytes().all(|b| b.is_ascii_hexdigit()))
            .and_then(|code| u32::from_str_radix(code, 16).ok());
        let Some(code) = code else {
            let hint = "Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.";
            return Err(
                SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape").with_hint(hint),
            );
        };
        rest = &escape[skipped + digits..];
        let code = match (high.take(), code) {
            (None, 0xd800..0xdc00) => {
                high = Some(code);
                continue;
            }
            (Some(high), 0xdc00..0xe000) => 0x10000 + ((high - 0xd800) << 10) + (code - 0xdc00),
            (None, code) if !(0xdc00..0xe000).contains(&code) => code,
            (_, _) => return Err(unpaired()),
        };
        let c = char::from_u32(code).filter(|c| *c != '\0');
        out.push(c.ok_or_else(|| {
            SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape value")
        })?);
    }
    if high.is_some() {
        return Err(unpaired());
    }
    out.push_str(rest);
    Ok(out)
}
