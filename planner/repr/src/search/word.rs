//! Lexemes in the text forms of both types: bare, or in single quotes, with backslashes as escapes.

use crate::{SqlError, SqlState};
use std::fmt;

/// White space as C libraries define it, which leaves out the spaces that prevent a line break.
pub fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// Reads the text form of a value from left to right.
pub(super) struct WordReader<'a> {
    type_name: &'static str,
    whole: &'a str,
    rest: &'a str,
}

impl<'a> WordReader<'a> {
    pub fn new(type_name: &'static str, whole: &'a str) -> WordReader<'a> {
        WordReader {
            type_name,
            whole,
            rest: whole,
        }
    }

    pub fn syntax_error(&self) -> SqlError {
        self.error(&format!("syntax error in {}", self.type_name))
    }

    pub fn error(&self, problem: &str) -> SqlError {
        SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("{problem}: \"{}\"", self.whole),
        )
    }

    pub fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Takes the next character, if `read` gives a value for it.
    pub fn take<T>(&mut self, read: impl FnOnce(char) -> Option<T>) -> Option<T> {
        let next = self.peek()?;
        read(next).inspect(|_| self.rest = &self.rest[next.len_utf8()..])
    }

    pub fn skip(&mut self, expected: char) -> bool {
        self.take(|c| (c == expected).then_some(())).is_some()
    }

    /// Skips white space, and tells whether anything follows.
    pub fn has_more(&mut self) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        !self.rest.is_empty()
    }

    /// Takes digits. A number that is too large becomes the greatest one.
    pub fn number(&mut self) -> Option<u32> {
        let digits = std::iter::from_fn(|| self.take(|c| c.to_digit(10)));
        digits.reduce(|number, digit| number.saturating_mul(10).saturating_add(digit))
    }

    /// Takes a word. Without quotes it ends before white space, a colon or one of `delimiters`.
    pub fn word(&mut self, delimiters: &[char]) -> Result<String, SqlError> {
        let (is_quoted, mut word) = (self.skip('\''), String::new());
        loop {
            let ends = |c| is_space(c) || delimiters.contains(&c) || c == ':' && !word.is_empty();
            match self.take(|c| (is_quoted || !ends(c)).then_some(c)) {
                Some('\\') => word.push(
                    self.take(Some)
                        .ok_or_else(|| self.error("there is no escaped character"))?,
                ),
                Some('\'') if is_quoted && !self.skip('\'') => break,
                Some(c) => word.push(c),
                None if is_quoted => return Err(self.syntax_error()),
                None => break,
            }
        }
        crate::effort::report(16 * word.len(), 0)?;
        (!word.is_empty())
            .then_some(word)
            .ok_or_else(|| self.syntax_error())
    }
}

pub(super) fn write_quoted(text: &str, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    out.write_str("'")?;
    for part in text.split_inclusive(['\'', '\\']) {
        out.write_str(part)?;
        if part.ends_with(['\'', '\\']) {
            out.write_str(&part[part.len() - 1..])?;
        }
    }
    out.write_str("'")
}
