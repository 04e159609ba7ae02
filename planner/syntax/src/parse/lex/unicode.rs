//! Strings and identifiers with Unicode escapes: `U&'d\0061ta'`, `U&"d!0061ta" UESCAPE '!'`
//! (PostgreSQL 15, 4.1.1 and 4.1.2.3).
//!
//! sqlparser's tokenizer gives three tokens for each: `U`, `&` and the quoted text. They become one
//! here.

use super::is_significant;
use crate::parse::is_word;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::{Span, Token, TokenWithSpan, Word};

/// The tokens with plain strings and identifiers in the place of these.
pub(super) fn decoded(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    if !tokens.windows(3).any(|next| quoted(next).is_some()) {
        return Ok(tokens);
    }
    let mut plain = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while let Some(first) = rest.first() {
        let Some(text) = quoted(rest) else {
            plain.push(first.clone());
            rest = &rest[1..];
            continue;
        };
        let at = crate::ast::position(first.span);
        let (escape, clause) = escape_clause(&rest[3..]).map_err(|e| e.at(at))?;
        let value = decode(text, escape).map_err(|e| e.at(at))?;
        let token = match rest[2].token {
            Token::Word(_) => Token::make_word(&value, Some('"')),
            _ => Token::SingleQuotedString(value),
        };
        let span = Span::new(first.span.start, rest[2 + clause].span.end);
        plain.push(TokenWithSpan::new(token, span));
        rest = &rest[3 + clause..];
    }
    Ok(plain)
}

/// The quoted text, if the tokens begin with a `U&` string or identifier.
fn quoted(tokens: &[TokenWithSpan]) -> Option<&str> {
    let [prefix, ampersand, quoted, ..] = tokens else {
        return None;
    };
    if ampersand.token != Token::Ampersand || !is_word(prefix, "u") {
        return None;
    }
    match &quoted.token {
        Token::SingleQuotedString(value)
        | Token::Word(Word {
            value,
            quote_style: Some('"'),
            ..
        }) => Some(value),
        _ => None,
    }
}

/// The escape character, and the number of tokens that say so.
fn escape_clause(tokens: &[TokenWithSpan]) -> Result<(char, usize), SqlError> {
    let mut next = tokens.iter().zip(1..).filter(|(t, _)| is_significant(t));
    if !next.next().is_some_and(|(t, _)| is_word(t, "uescape")) {
        return Ok(('\\', 0));
    }
    let Some((Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text), length)) =
        next.next().map(|(t, length)| (&t.token, length))
    else {
        return Err(invalid(
            "UESCAPE must be followed by a simple string literal",
        ));
    };
    match text.as_bytes() {
        [c] if !c.is_ascii_hexdigit() && !c.is_ascii_whitespace() && !b"+'\"".contains(c) => {
            Ok((char::from(*c), length))
        }
        _ => Err(invalid("invalid Unicode escape character")),
    }
}

/// `escape` is a character of ASCII.
fn decode(text: &str, escape: char) -> Result<String, SqlError> {
    // UTF-16, because two escapes may be the halves of one character.
    let mut units: Vec<u16> = vec![];
    let mut rest = text;
    while let Some((plain, after)) = rest.split_once(escape) {
        units.extend(plain.encode_utf16());
        if let Some(after) = after.strip_prefix(escape) {
            units.push(escape as u16);
            rest = after;
            continue;
        }
        let (after, length) = after.strip_prefix('+').map_or((after, 4), |rest| (rest, 6));
        let digits = after.get(..length);
        let digits = digits.filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
        let Some(code) = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()) else {
            return Err(invalid("invalid Unicode escape")
                .with_hint("Unicode escapes must be \\XXXX or \\+XXXXXX."));
        };
        match (u16::try_from(code), char::from_u32(code)) {
            (Ok(unit @ 1..), _) => units.push(unit),
            (Err(_), Some(c)) => units.extend_from_slice(c.encode_utf16(&mut [0; 2])),
            (Ok(0), _) | (Err(_), None) => return Err(invalid("invalid Unicode escape value")),
        }
        rest = &after[length..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).map_err(|_| invalid("invalid Unicode surrogate pair"))
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}
