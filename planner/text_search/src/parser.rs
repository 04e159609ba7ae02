//! Splits a text into tokens as PostgreSQL's default parser does.
//!
//! The first character decides which kinds of token are tried, in a fixed order. A *recognizer* gets an offset
//! and returns the end of its longest match. A URL and a hyphenated word come whole, and then in parts:
//!
//! ```text
//! see a.org/x      see (word)   a.org/x (URL)   a.org (host)   /x (URL path)
//! up-to-date       up-to-date (hyphenated)   up   -   to   -   date
//! ```
//!
//! A recognizer may read far before it fails, and the next token may try the same again. So the failure of a
//! host name is remembered, and all other work beyond a multiple of the text's length is refused.

mod address;
mod kind;
mod markup;
mod number;
mod text;

pub use kind::TokenKind;

use crate::characters::{is_letter, is_letter_or_digit, is_mark};
use repr::{SqlError, SqlState};
use text::Text;

/// The parser in `pg_ts_parser`.
pub const PARSER_OID: u32 = 3722;

/// How often the recognizers may read each byte on average, beside a constant allowance.
const READS_PER_BYTE_MAX: usize = 32;
const READS_ALLOWED: usize = 1 << 24;
const STEPS_PER_READ: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    pub kind: TokenKind,
    pub text: &'a str,
}

/// The kind of a token and the offset of its end.
type Match = (TokenKind, usize);

#[derive(Clone, Copy, Debug)]
enum Mode {
    Plain,
    /// The parts of a hyphenated word follow.
    WordParts,
    /// The host of a URL follows, and ends here.
    UrlHost(usize),
    UrlPath,
}

/// The characters that a word has had so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Alphabet {
    Ascii,
    Letters,
    LettersAndDigits,
}

impl Alphabet {
    fn choose(self, kinds: [TokenKind; 3]) -> TokenKind {
        kinds[self as usize]
    }
}

/// The tokens of a text.
pub struct Tokens<'a> {
    text: Text<'a>,
    at: usize,
    mode: Mode,
    /// Everything between `<script>` or `<style>` and its closing tag is blank.
    is_in_script: bool,
    /// No host name begins before this offset.
    hostless_end: usize,
    reads_reported: usize,
}

impl<'a> Tokens<'a> {
    pub fn new(text: &'a str) -> Tokens<'a> {
        Tokens {
            text: Text::new(text),
            at: 0,
            mode: Mode::Plain,
            is_in_script: false,
            hostless_end: 0,
            reads_reported: 0,
        }
    }

    fn next_token(&mut self) -> Result<Option<Token<'a>>, SqlError> {
        let start = self.at;
        let Some((kind, end)) = self.recognize(start) else {
            return Ok(None);
        };
        let has_parts = matches!(kind, TokenKind::Url) || kind.is_hyphenated();
        self.at = if has_parts { start } else { end };
        let reads = self.text.reads();
        crate::spend(
            STEPS_PER_READ * (reads - std::mem::replace(&mut self.reads_reported, reads)),
        )?;
        if reads > READS_ALLOWED + READS_PER_BYTE_MAX * self.text.len() {
            let message = "text is too ambiguous for the text search parser";
            let detail = "It has thousands of unfinished tags, comments or paths.";
            return Err(
                SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_detail(detail)
            );
        }
        Ok(Some(Token {
            kind,
            text: self.text.slice(start, end),
        }))
    }

    fn recognize(&mut self, at: usize) -> Option<Match> {
        let first = self.text.char(at)?;
        match std::mem::replace(&mut self.mode, Mode::Plain) {
            Mode::Plain => {}
            Mode::UrlHost(end) => {
                self.mode = Mode::UrlPath;
                return Some((TokenKind::Host, end));
            }
            Mode::UrlPath => return Some((TokenKind::UrlPath, address::url_path(&self.text, at)?)),
            Mode::WordParts => {
                if let Some(part) = self.word_part(at, first) {
                    self.mode = Mode::WordParts;
                    return Some(part);
                }
            }
        }
        let (text, next) = (&self.text, at + first.len_utf8());
        let found = match first {
            '<' => match markup::tag(text, at, &mut self.is_in_script) {
                Ok(end) => end.map(|end| (TokenKind::Tag, end)),
                Err(markup::EndOfDocument) => return None,
            },
            _ if self.is_in_script => None,
            '0'..='9' => Some(self.after_digits(at)),
            '-' | '+' => number::signed(text, next),
            '&' => markup::entity(text, next).map(|end| (TokenKind::Entity, end)),
            '~' | '/' | '.' => address::path(text, at).map(|end| (TokenKind::File, end)),
            _ if first.is_ascii_alphabetic() => Some(self.after_ascii_letters(at)),
            _ if is_letter(first) => Some(self.word(at)),
            _ => None,
        };
        Some(found.unwrap_or_else(|| (TokenKind::Blank, self.blank_end(next))))
    }

    fn blank_end(&self, at: usize) -> usize {
        self.text.skip(at, |c| match c {
            '<' => false,
            _ if self.is_in_script => true,
            '-' | '+' | '&' | '/' => false,
            _ => !is_letter_or_digit(c),
        })
    }

    fn after_ascii_letters(&mut self, start: usize) -> Match {
        let end = self.text.skip_ascii(start, u8::is_ascii_alphabetic);
        let host = match self.text.byte(end) {
            b'.' | b'-' | b'_' | b'@' | b'0'..=b'9' => self.address(start),
            b':' if self.text.has(end, "://") => Some((TokenKind::Protocol, end + 3)),
            _ => None,
        };
        host.unwrap_or_else(|| self.word(start))
    }

    fn after_digits(&mut self, start: usize) -> Match {
        let end = self.text.skip_ascii(start, u8::is_ascii_digit);
        if let Some(end) = number::exponent(&self.text, end) {
            return (TokenKind::Scientific, end);
        }
        if let Some(address) = self.address(start) {
            return address;
        }
        let found = match self.text.char(end) {
            Some('.') => number::fraction(&self.text, end),
            Some('/') => address::path(&self.text, end).map(|end| (TokenKind::File, end)),
            Some(c) if is_letter(c) || is_mark(c) => Some(self.word(start)),
            Some(_) | None => None,
        };
        found.unwrap_or((TokenKind::UnsignedInteger, end))
    }

    /// A host name, a URL or an email address.
    fn address(&mut self, start: usize) -> Option<Match> {
        let found = match start < self.hostless_end {
            true => None,
            false => address::host_or_email(&self.text, start, &mut self.hostless_end),
        };
        if let Some((TokenKind::Host, host_end)) = found
            && let Some(end) = address::url_path(&self.text, host_end)
        {
            self.mode = Mode::UrlHost(host_end);
            return Some((TokenKind::Url, end));
        }
        found
    }

    /// A word, or the longer token that it begins.
    fn word(&mut self, start: usize) -> Match {
        use TokenKind::{
            AsciiHyphenated, AsciiWord, Hyphenated, NumericHyphenated, NumericWord, Word,
        };
        let (mut alphabet, word_end) = self.letters_and_digits(start);
        let longer = match (self.text.byte(word_end), alphabet) {
            (_, Alphabet::Letters) => None,
            (b'@', _) => address::email(&self.text, word_end).map(|end| (TokenKind::Email, end)),
            (b'.' | b'/', _) => {
                address::file(&self.text, word_end).map(|end| (TokenKind::File, end))
            }
            (_, _) => None,
        };
        if let Some(longer) = longer {
            return longer;
        }
        let mut end = word_end;
        while self.text.byte(end) == b'-'
            && let Some((of_part, part_end)) = self.part_with_letter(end + 1)
        {
            (alphabet, end) = (alphabet.max(of_part), part_end);
        }
        if end == word_end {
            return (alphabet.choose([AsciiWord, Word, NumericWord]), end);
        }
        self.mode = Mode::WordParts;
        (
            alphabet.choose([AsciiHyphenated, Hyphenated, NumericHyphenated]),
            end,
        )
    }

    fn letters_and_digits(&self, start: usize) -> (Alphabet, usize) {
        let mut alphabet = Alphabet::Ascii;
        let end = self
            .text
            .skip(self.text.skip_ascii(start, u8::is_ascii_alphabetic), |c| {
                alphabet = alphabet.max(match c {
                    '0'..='9' => Alphabet::LettersAndDigits,
                    _ if c.is_ascii_alphabetic() => Alphabet::Ascii,
                    _ if is_letter(c) || is_mark(c) => Alphabet::Letters,
                    _ => return false,
                });
                true
            });
        (alphabet, end)
    }

    /// A part of a hyphenated word, which cannot be a number.
    fn part_with_letter(&self, start: usize) -> Option<(Alphabet, usize)> {
        let after_digits = self.text.skip_ascii(start, u8::is_ascii_digit);
        let next = self.text.char(after_digits)?;
        (is_letter(next) || after_digits > start && is_mark(next))
            .then(|| self.letters_and_digits(start))
    }

    fn word_part(&self, at: usize, first: char) -> Option<Match> {
        use TokenKind::{AsciiPart, Blank, NumericPart, Part};
        if first == '-' {
            let next = self.text.char(at + 1)?;
            return (is_letter_or_digit(next) || is_mark(next)).then_some((Blank, at + 1));
        }
        let (alphabet, end) = self.part_with_letter(at)?;
        Some((alphabet.choose([AsciiPart, Part, NumericPart]), end))
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Result<Token<'a>, SqlError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_token().transpose()
    }
}
