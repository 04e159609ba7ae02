//! Statements without their constants and comments, for statistics and bug reports.
//!
//! `select a /* why */ from t where b = -5 and c = $1 order by 1` becomes
//! `select a from t where b = $1 and c = $2 order by 1`. Parameters are numbered along with the
//! constants, so it makes no difference which of them a driver or the plan cache has replaced.
//!
//! It does not use the parser's tokenizer, which allocates for each token and refuses a text that
//! was cut. Here a string or comment without an end takes the rest of the text.

use std::fmt::Write;

/// The text with `$n` in place of constants, and single blanks in place of comments and spaces.
pub fn normalize(sql: &str) -> String {
    let (mut text, mut constants) = (String::new(), 0);
    for token in Tokens::new(sql) {
        if token.follows_space && !text.is_empty() {
            text.push(' ');
        }
        if token.kind == Kind::Constant {
            constants += 1;
            let _ = write!(text, "${constants}");
        } else {
            text.push_str(token.text);
        }
    }
    text
}

/// Bytes that are equal for statements that differ only in constants, comments, spaces, and the
/// case of unquoted words.
pub fn fingerprint(sql: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 * sql.len());
    for Token { kind, text, .. } in Tokens::new(sql) {
        match kind {
            Kind::Constant => bytes.push(b'$'),
            Kind::Word => bytes.extend(text.bytes().map(|byte| byte.to_ascii_lowercase())),
            Kind::Verbatim | Kind::Symbol => bytes.extend(text.bytes()),
        }
        bytes.push(0);
    }
    bytes
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Constant,
    Word,
    /// A quoted name, or the position of a column.
    Verbatim,
    Symbol,
}

#[derive(Clone, Copy)]
struct Token<'a> {
    kind: Kind,
    text: &'a str,
    follows_space: bool,
}

impl Token<'_> {
    /// Whether a minus after it is a sign.
    fn expects_operand(&self) -> bool {
        const WORDS: [&str; 8] = [
            "select", "where", "and", "or", "between", "when", "then", "else",
        ];
        match self.kind {
            Kind::Symbol => !matches!(self.text, ")" | "]"),
            Kind::Word => is_any(self.text, &WORDS),
            Kind::Constant | Kind::Verbatim => false,
        }
    }
}

struct Tokens<'a> {
    rest: &'a str,
    previous: Token<'a>,
    /// The last token was `E'...'`. A string on the next line continues it, with its escapes.
    escapes: bool,
    /// After ORDER BY or GROUP BY, up to the next bracket or SELECT.
    has_positions: bool,
}

impl<'a> Tokens<'a> {
    fn new(sql: &'a str) -> Self {
        Tokens {
            rest: sql.trim_end().trim_end_matches(';'),
            previous: Token {
                kind: Kind::Symbol,
                text: "",
                follows_space: false,
            },
            escapes: false,
            has_positions: false,
        }
    }

    /// Kind and length of the next token.
    fn scan(&mut self) -> Option<(Kind, usize)> {
        let bytes = self.rest.as_bytes();
        let escapes = std::mem::take(&mut self.escapes);
        Some(match bytes {
            [] => return None,
            [b'\'', ..] => {
                self.escapes = escapes;
                (Kind::Constant, quoted(bytes, 0, escapes))
            }
            [b'e' | b'E', b'\'', ..] => {
                self.escapes = true;
                (Kind::Constant, quoted(bytes, 1, true))
            }
            [b'b' | b'B' | b'x' | b'X' | b'n' | b'N', b'\'', ..] => {
                (Kind::Constant, quoted(bytes, 1, false))
            }
            [b'u' | b'U', b'&', b'\'', ..] => (Kind::Constant, quoted(bytes, 2, false)),
            [b'"', ..] => (Kind::Verbatim, quoted(bytes, 0, false)),
            [b'$', ..] => (Kind::Constant, dollar(self.rest)),
            [b'-', b'0'..=b'9' | b'.', ..] if self.previous.expects_operand() => {
                (Kind::Constant, number(bytes))
            }
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
                let length = number(bytes);
                let is_position =
                    self.has_positions && length <= 2 && is_any(self.previous.text, &["by", ","]);
                (
                    if is_position {
                        Kind::Verbatim
                    } else {
                        Kind::Constant
                    },
                    length,
                )
            }
            [first, ..] if is_of_word(*first) => {
                let length = span(bytes, |byte| is_of_word(byte) || byte == b'$');
                let is_value = is_any(&self.rest[..length], &["true", "false"])
                    && !is_any(self.previous.text, &["is", "not"]);
                (if is_value { Kind::Constant } else { Kind::Word }, length)
            }
            _ => (Kind::Symbol, 1),
        })
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let skipped = space(self.rest.as_bytes());
        self.rest = &self.rest[skipped..];
        let (kind, length) = self.scan()?;
        let (text, rest) = self.rest.split_at(length);
        if is_any(text, &["by", "select", "(", ")", "["]) {
            self.has_positions =
                is_any(self.previous.text, &["order", "group"]) && kind == Kind::Word;
        }
        self.rest = rest;
        self.previous = Token {
            kind,
            text,
            follows_space: skipped > 0,
        };
        Some(self.previous)
    }
}

fn is_any(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| text.eq_ignore_ascii_case(word))
}

fn is_of_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn span(bytes: &[u8], accept: impl Fn(u8) -> bool) -> usize {
    bytes.iter().take_while(|byte| accept(**byte)).count()
}

/// Length of leading spaces and comments, which nest.
fn space(bytes: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0);
    loop {
        match &bytes[at..] {
            [b'/', b'*', ..] => (at, depth) = (at + 2, depth + 1),
            [b'*', b'/', ..] if depth > 0 => (at, depth) = (at + 2, depth - 1),
            [byte, ..] if depth > 0 || byte.is_ascii_whitespace() => at += 1,
            line @ [b'-', b'-', ..] => at += span(line, |byte| !matches!(byte, b'\n' | b'\r')),
            _ => return at,
        }
    }
}

/// Length of a token whose opening quote is at `open`.
fn quoted(bytes: &[u8], open: usize, escapes: bool) -> usize {
    let (quote, mut at) = (bytes[open], open + 1);
    while let Some(&byte) = bytes.get(at) {
        if byte == quote && bytes.get(at + 1) != Some(&quote) {
            return at + 1;
        }
        at += 1 + usize::from(byte == quote || escapes && byte == b'\\');
    }
    bytes.len()
}

/// Length of a parameter or of a string in dollar quotes.
fn dollar(text: &str) -> usize {
    let end = 1 + span(&text.as_bytes()[1..], is_of_word);
    if !text[end..].starts_with('$') {
        return end;
    }
    let (tag, body) = text.split_at(end + 1);
    body.find(tag).map_or(text.len(), |at| at + 2 * tag.len())
}

fn number(bytes: &[u8]) -> usize {
    let continues = |pair: &&[u8]| {
        pair[1].is_ascii_alphanumeric()
            || matches!(pair, [_, b'.' | b'_'] | [b'e' | b'E', b'+' | b'-'])
    };
    1 + bytes.windows(2).take_while(continues).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_constant_is_left_wherever_the_text_is_cut() {
        let sql = "select \"ä'\", 'Z''Z', E'Z\\'Z'\n'\\'Z', $q$Z$$Z$q$, U&'Z', a1-7, -7.7e-7 /* Z /* ' */ Z */ -- Z\n\
                   from t where b = $9 and c is true order by 1, 2 limit 7;";
        assert_eq!(
            normalize(sql),
            "select \"ä'\", $1, $2 $3, $4, $5, a1-$6, $7 from t where b = $8 and c is true order by 1, 2 limit $9"
        );
        for (end, _) in sql.char_indices() {
            assert!(!normalize(&sql[..end]).contains('Z'), "{end}");
        }
    }

    #[test]
    fn fingerprints_follow_the_structure() {
        assert_eq!(fingerprint("SELECT a=-1;"), fingerprint("select a = $1"));
        assert_ne!(fingerprint("select \"A\""), fingerprint("select \"a\""));
        assert_ne!(fingerprint("select a b"), fingerprint("select ab"));
    }
}
