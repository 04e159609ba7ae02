//! Tokens of a path.

use crate::{SqlError, SqlState};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    /// A word that is not in quotes: a keyword or a key.
    Word(String),
    String(String),
    Variable(String),
    /// The text, and whether it is an integer.
    Number(String, bool),
    /// An operator or a bracket.
    Symbol(&'static str),
    End,
}

pub(super) struct Lexer<'a> {
    text: &'a str,
    at: usize,
    /// The text that error messages quote for the last token.
    pub near: &'a str,
}

const SYMBOLS: [&str; 28] = [
    "&&", "||", "**", "<=", "==", "<>", "!=", ">=", "!", "<", ">", "?", "%", "$", ".", "[", "]",
    "{", "}", "(", ")", "@", ",", "*", "-", "+", "/", ":",
];

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c')
}

/// Whether the character can be part of a word.
fn is_plain(c: char) -> bool {
    !is_blank(c) && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(c)
}

impl<'a> Lexer<'a> {
    pub fn new(text: &'a str) -> Lexer<'a> {
        Lexer {
            text,
            at: 0,
            near: "",
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn first(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// An error at the last token.
    pub fn error(&self, what: &str) -> SqlError {
        error_at(self.near, what)
    }

    /// Consumes `bytes` bytes.
    fn take(&mut self, bytes: usize) -> &'a str {
        let taken = &self.rest()[..bytes];
        self.at += bytes;
        self.near = taken;
        taken
    }

    pub fn next(&mut self) -> Result<Token, SqlError> {
        self.skip_blanks()?;
        let Some(c) = self.first() else {
            self.near = "";
            return Ok(Token::End);
        };
        let rest = self.rest();
        let second = rest[c.len_utf8()..].chars().next();
        match c {
            '"' => {
                self.take(1);
                Ok(Token::String(self.quoted()?))
            }
            '$' if second == Some('"') => {
                self.take(2);
                Ok(Token::Variable(self.quoted()?))
            }
            '$' if second.is_some_and(is_plain) => {
                let length = rest[1..].find(|c| !is_plain(c)).unwrap_or(rest.len() - 1);
                Ok(Token::Variable(self.take(1 + length)[1..].to_owned()))
            }
            '0'..='9' => self.number(),
            '.' if second.is_some_and(|c| c.is_ascii_digit()) => self.number(),
            c if is_plain(c) || c == '\\' => self.word(),
            _ => match SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
                Some(symbol) => {
                    self.take(symbol.len());
                    Ok(Token::Symbol(symbol))
                }
                None => {
                    self.take(c.len_utf8());
                    Err(self.error("syntax error"))
                }
            },
        }
    }

    fn skip_blanks(&mut self) -> Result<(), SqlError> {
        loop {
            let rest = self.rest().trim_start_matches(is_blank);
            self.at = self.text.len() - rest.len();
            let Some(comment) = rest.strip_prefix("/*") else {
                return Ok(());
            };
            match comment.find("*/") {
                Some(end) => self.at += end + 4,
                None => {
                    self.near = "";
                    return Err(self.error("unexpected end of comment"));
                }
            }
        }
    }

    fn number(&mut self) -> Result<Token, SqlError> {
        let rest = self.rest();
        let bytes = rest.as_bytes();
        let digits = |at: usize| {
            bytes[at..]
                .iter()
                .take_while(|b| b.is_ascii_digit())
                .count()
        };
        let mut length = match bytes[0] {
            b'0' => 1,
            _ => digits(0),
        };
        let mut is_integer = true;
        if bytes.get(length) == Some(&b'.') {
            is_integer = false;
            length += 1 + digits(length + 1);
        }
        if let Some(b'e' | b'E') = bytes.get(length) {
            let sign = usize::from(matches!(bytes.get(length + 1), Some(b'+' | b'-')));
            let exponent = digits(length + 1 + sign);
            if exponent > 0 {
                is_integer = false;
                length += 1 + sign + exponent;
            }
        }
        if let Some(junk) = rest[length..].chars().next().filter(|c| is_plain(*c)) {
            self.take(length + junk.len_utf8());
            return Err(self.error("trailing junk after numeric literal"));
        }
        Ok(Token::Number(self.take(length).to_owned(), is_integer))
    }

    fn word(&mut self) -> Result<Token, SqlError> {
        let mut word = String::new();
        loop {
            match self.first() {
                Some('\\') => word.push(self.escape()?),
                Some(c) if is_plain(c) => {
                    word.push(c);
                    self.at += c.len_utf8();
                }
                _ => break,
            }
        }
        // A word is known to end by what comes after it.
        let rest = self.rest();
        let blanks = rest.len() - rest.trim_start_matches(is_blank).len();
        let after = self.first().map_or(0, char::len_utf8);
        self.near = &rest[..blanks.max(after)];
        Ok(Token::Word(word))
    }

    /// The rest of a string up to its closing quote.
    fn quoted(&mut self) -> Result<String, SqlError> {
        let mut value = String::new();
        loop {
            match self.first() {
                None => {
                    self.near = "";
                    return Err(self.error("unexpected end of quoted string"));
                }
                Some('"') => {
                    self.take(1);
                    return Ok(value);
                }
                Some('\\') => value.push(self.escape()?),
                Some(c) => {
                    value.push(c);
                    self.at += c.len_utf8();
                }
            }
        }
    }

    /// The character that an escape means, as in JavaScript.
    fn escape(&mut self) -> Result<char, SqlError> {
        self.at += 1;
        let Some(c) = self.first() else {
            self.near = "";
            return Err(self.error("unexpected end after backslash"));
        };
        self.at += c.len_utf8();
        Ok(match c {
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            'x' => {
                let code = self.hex(2, "invalid hex character sequence")?;
                self.character(code)?
            }
            'u' => {
                let code = self.unicode()?;
                match code {
                    0xd800..0xdc00 if self.rest().starts_with("\\u") => {
                        self.at += 2;
                        match self.unicode()? {
                            low @ 0xdc00..0xe000 => {
                                self.character(0x10000 + ((code & 0x3ff) << 10) + (low & 0x3ff))?
                            }
                            0xd800..0xdc00 => {
                                return Err(surrogate("high surrogate must not follow a high"));
                            }
                            _ => return Err(surrogate("low surrogate must follow a high")),
                        }
                    }
                    0xd800..0xe000 => return Err(surrogate("low surrogate must follow a high")),
                    code => self.character(code)?,
                }
            }
            other => other,
        })
    }

    fn unicode(&mut self) -> Result<u32, SqlError> {
        const INVALID: &str = "invalid Unicode escape sequence";
        let Some(braces) = self.rest().strip_prefix('{') else {
            return self.hex(4, INVALID);
        };
        let digits = braces.find('}').filter(|n| (1..=6).contains(n));
        let code = digits.and_then(|n| u32::from_str_radix(&braces[..n], 16).ok());
        match (digits, code) {
            (Some(digits), Some(code)) => {
                self.at += digits + 2;
                Ok(code)
            }
            _ => {
                self.near = "\\u";
                Err(self.error(INVALID))
            }
        }
    }

    fn hex(&mut self, digits: usize, invalid: &str) -> Result<u32, SqlError> {
        let found = self.rest().get(..digits);
        let found = found.filter(|text| text.bytes().all(|b| b.is_ascii_hexdigit()));
        match found.and_then(|text| u32::from_str_radix(text, 16).ok()) {
            Some(code) => {
                self.at += digits;
                Ok(code)
            }
            None => {
                self.near = if digits == 2 { "\\x" } else { "\\u" };
                Err(self.error(invalid))
            }
        }
    }

    fn character(&self, code: u32) -> Result<char, SqlError> {
        if code == 0 {
            return Err(SqlError::new(
                SqlState::UNTRANSLATABLE_CHARACTER,
                "unsupported Unicode escape sequence",
            )
            .with_detail("\\u0000 cannot be converted to text."));
        }
        char::from_u32(code).ok_or_else(|| self.error("invalid Unicode escape sequence"))
    }
}

/// An error at a place that shows this text.
pub(super) fn error_at(near: &str, what: &str) -> SqlError {
    let place = match near {
        "" => "at end".to_owned(),
        near => format!("at or near \"{near}\""),
    };
    SqlError::new(
        SqlState::SYNTAX_ERROR,
        format!("{what} {place} of jsonpath input"),
    )
}

fn surrogate(what: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_TEXT_REPRESENTATION,
        "invalid input syntax for type jsonpath",
    )
    .with_detail(format!("Unicode {what} surrogate."))
}
