//! Tokens of JSON text, and errors in PostgreSQL's words.

use crate::{SqlError, SqlState};
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// Nothing was read yet.
    None,
    String,
    Number,
    ObjectStart,
    ObjectEnd,
    ArrayStart,
    ArrayEnd,
    Comma,
    Colon,
    True,
    False,
    Null,
    End,
}

/// A JSON syntax error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    EscapeInvalid,
    EscapeRequired,
    ExpectedEnd,
    ExpectedArrayNext,
    ExpectedColon,
    ExpectedValue,
    ExpectedObjectFirst,
    ExpectedObjectNext,
    ExpectedString,
    InvalidToken,
    ZeroCharacter,
    UnicodeFormat,
    HighSurrogate,
    LowSurrogate,
}

/// How many bytes before an error are shown.
const CONTEXT_BYTES: usize = 50;

pub(super) struct Lexer<'a> {
    text: &'a str,
    /// The last token, and where it is.
    pub token: Token,
    pub start: usize,
    pub end: usize,
    /// The value of the last string, if values are wanted.
    pub string: Cow<'a, str>,
    unescape: bool,
    line: usize,
    line_start: usize,
}

/// Letters, digits and everything beyond ASCII: what makes one word for messages.
fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}

impl<'a> Lexer<'a> {
    pub fn new(text: &'a str, unescape: bool) -> Lexer<'a> {
        Lexer {
            text,
            token: Token::None,
            start: 0,
            end: 0,
            string: Cow::Borrowed(""),
            unescape,
            line: 1,
            line_start: 0,
        }
    }

    pub fn text(&self) -> &'a str {
        self.text
    }

    /// Reads the next token.
    pub fn next(&mut self) -> Result<Token, SqlError> {
        let bytes = self.text.as_bytes();
        let mut at = self.end;
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = bytes.get(at) {
            if bytes[at] == b'\n' {
                self.line += 1;
                self.line_start = at + 1;
            }
            at += 1;
        }
        self.start = at;
        let single = |token| (token, at + 1);
        let (token, end) = match bytes.get(at) {
            None => (Token::End, at),
            Some(b'{') => single(Token::ObjectStart),
            Some(b'}') => single(Token::ObjectEnd),
            Some(b'[') => single(Token::ArrayStart),
            Some(b']') => single(Token::ArrayEnd),
            Some(b',') => single(Token::Comma),
            Some(b':') => single(Token::Colon),
            Some(b'"') => (Token::String, self.string(at)?),
            Some(b'-') => (Token::Number, self.number(at + 1)?),
            Some(b'0'..=b'9') => (Token::Number, self.number(at)?),
            Some(_) => self.word(at)?,
        };
        (self.token, self.end) = (token, end);
        Ok(token)
    }

    fn word(&mut self, start: usize) -> Result<(Token, usize), SqlError> {
        let bytes = self.text.as_bytes();
        let length = bytes[start..].iter().take_while(|b| is_word(**b)).count();
        let end = start + length;
        let token = match &bytes[start..end] {
            b"true" => Token::True,
            b"false" => Token::False,
            b"null" => Token::Null,
            _ => return self.fail_to(Problem::InvalidToken, end.max(start + 1)),
        };
        Ok((token, end))
    }

    /// The end of a number whose digits begin here.
    fn number(&mut self, mut at: usize) -> Result<usize, SqlError> {
        let bytes = self.text.as_bytes();
        let digits = |at: usize| {
            bytes[at..]
                .iter()
                .take_while(|b| b.is_ascii_digit())
                .count()
        };
        let whole = digits(at);
        // A zero stands alone.
        let mut valid = whole > 0;
        at += match bytes.get(at) {
            Some(b'0') => 1,
            _ => whole,
        };
        if bytes.get(at) == Some(&b'.') {
            let fraction = digits(at + 1);
            valid &= fraction > 0;
            at += 1 + fraction;
        }
        if let Some(b'e' | b'E') = bytes.get(at) {
            at += 1;
            if let Some(b'+' | b'-') = bytes.get(at) {
                at += 1;
            }
            let exponent = digits(at);
            valid &= exponent > 0;
            at += exponent;
        }
        let junk = bytes[at..].iter().take_while(|b| is_word(**b)).count();
        if valid && junk == 0 {
            Ok(at)
        } else {
            self.fail_to(Problem::InvalidToken, at + junk)
        }
    }

    /// The end of a string that begins here; its value goes to `self.string`.
    fn string(&mut self, start: usize) -> Result<usize, SqlError> {
        let text = self.text;
        let bytes = text.as_bytes();
        let mut value = String::new();
        let mut high_surrogate = None;
        let mut plain_from = start + 1;
        let mut at = plain_from;
        loop {
            let Some(&byte) = bytes.get(at) else {
                return self.fail_to(Problem::InvalidToken, at);
            };
            match byte {
                b'"' => break,
                0..0x20 => return self.fail_to(Problem::EscapeRequired, at),
                b'\\' => {}
                _ => {
                    if high_surrogate.is_some() {
                        return self.fail_after(Problem::LowSurrogate, at);
                    }
                    at += 1;
                    continue;
                }
            }
            if self.unescape {
                value.push_str(&text[plain_from..at]);
            }
            at += 1;
            let Some(&escape) = bytes.get(at) else {
                return self.fail_to(Problem::InvalidToken, at);
            };
            if escape == b'u' {
                let mut code = 0;
                for _ in 0..4 {
                    at += 1;
                    let Some(digit) = bytes.get(at) else {
                        return self.fail_to(Problem::InvalidToken, at);
                    };
                    match char::from(*digit).to_digit(16) {
                        Some(digit) => code = code * 16 + digit,
                        None => return self.fail_after(Problem::UnicodeFormat, at),
                    }
                }
                if self.unescape {
                    match (code, high_surrogate.take()) {
                        (0xd800..0xdc00, None) => high_surrogate = Some(code),
                        (0xd800..0xdc00, Some(_)) => {
                            return self.fail_after(Problem::HighSurrogate, at);
                        }
                        (0xdc00..0xe000, Some(high)) => {
                            let code = 0x10000 + ((high & 0x3ff) << 10) + (code & 0x3ff);
                            value.extend(char::from_u32(code));
                        }
                        (0xdc00..0xe000, None) | (_, Some(_)) => {
                            return self.fail_after(Problem::LowSurrogate, at);
                        }
                        (0, None) => return self.fail_after(Problem::ZeroCharacter, at),
                        (code, None) => value.extend(char::from_u32(code)),
                    }
                }
            } else {
                if high_surrogate.is_some() {
                    return self.fail_after(Problem::LowSurrogate, at);
                }
                let meant = match escape {
                    b'"' | b'\\' | b'/' => char::from(escape),
                    b'b' => '\x08',
                    b'f' => '\x0c',
                    b'n' => '\n',
                    b'r' => '\r',
                    b't' => '\t',
                    _ => {
                        self.start = at;
                        return self.fail_after(Problem::EscapeInvalid, at);
                    }
                };
                if self.unescape {
                    value.push(meant);
                }
            }
            at += 1;
            plain_from = at;
        }
        if high_surrogate.is_some() {
            return self.fail_after(Problem::LowSurrogate, at);
        }
        if self.unescape {
            let rest = &text[plain_from..at];
            self.string = if plain_from == start + 1 {
                Cow::Borrowed(rest)
            } else {
                Cow::Owned(value + rest)
            };
        }
        Ok(at + 1)
    }

    /// Fails with the token read so far, which ends before `end`.
    fn fail_to<T>(&mut self, problem: Problem, end: usize) -> Result<T, SqlError> {
        // In the middle of a character beyond ASCII only if that is part of the token.
        self.end = (end..=self.text.len())
            .find(|at| self.text.is_char_boundary(*at))
            .unwrap_or(self.text.len());
        Err(self.error(problem))
    }

    /// Fails with the character at `at` as the last one of the token.
    fn fail_after<T>(&mut self, problem: Problem, at: usize) -> Result<T, SqlError> {
        self.fail_to(problem, at + 1)
    }

    /// The error of the last token.
    #[cold]
    pub fn error(&self, problem: Problem) -> SqlError {
        let token = &self.text[self.start.min(self.end)..self.end];
        let expected = |what: &str| format!("Expected {what}, but found \"{token}\".");
        let detail = match problem {
            Problem::ExpectedEnd
            | Problem::ExpectedArrayNext
            | Problem::ExpectedColon
            | Problem::ExpectedValue
            | Problem::ExpectedObjectFirst
            | Problem::ExpectedObjectNext
            | Problem::ExpectedString
                if self.token == Token::End =>
            {
                "The input string ended unexpectedly.".to_owned()
            }
            Problem::EscapeInvalid => format!("Escape sequence \"\\{token}\" is invalid."),
            Problem::EscapeRequired => {
                let byte = self.text.as_bytes().get(self.end).copied().unwrap_or(0);
                format!("Character with value 0x{byte:02x} must be escaped.")
            }
            Problem::ExpectedEnd => expected("end of input"),
            Problem::ExpectedArrayNext => expected("\",\" or \"]\""),
            Problem::ExpectedColon => expected("\":\""),
            Problem::ExpectedValue => expected("JSON value"),
            Problem::ExpectedObjectFirst => expected("string or \"}\""),
            Problem::ExpectedObjectNext => expected("\",\" or \"}\""),
            Problem::ExpectedString => expected("string"),
            Problem::InvalidToken => format!("Token \"{token}\" is invalid."),
            Problem::ZeroCharacter => "\\u0000 cannot be converted to text.".to_owned(),
            Problem::UnicodeFormat => {
                "\"\\u\" must be followed by four hexadecimal digits.".to_owned()
            }
            Problem::HighSurrogate => {
                "Unicode high surrogate must not follow a high surrogate.".to_owned()
            }
            Problem::LowSurrogate => {
                "Unicode low surrogate must follow a high surrogate.".to_owned()
            }
        };
        let error = match problem {
            Problem::ZeroCharacter => SqlError::new(
                SqlState::UNTRANSLATABLE_CHARACTER,
                "unsupported Unicode escape sequence",
            ),
            _ => SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                "invalid input syntax for type json",
            ),
        };
        error.with_detail(detail).with_context(self.context())
    }

    /// The line up to the end of the last token, or the last part of it.
    fn context(&self) -> String {
        let mut from = self.line_start;
        while self.end - from >= CONTEXT_BYTES {
            from += 1;
            while !self.text.is_char_boundary(from) {
                from += 1;
            }
        }
        if from - self.line_start <= 3 {
            from = self.line_start;
        }
        let before = if from > self.line_start { "..." } else { "" };
        let next = self.text.as_bytes().get(self.end);
        let goes_on = !matches!(next, None | Some(b'\n' | b'\r'));
        let after = if self.token != Token::End && goes_on {
            "..."
        } else {
            ""
        };
        let shown = &self.text[from..self.end];
        format!("JSON data, line {}: {before}{shown}{after}", self.line)
    }
}
