//! The lexer for code that looks at each statement without parsing it: the plan cache and the
//! statistics.
//!
//! sqlparser's tokenizer allocates for each token and refuses a text that was cut. Here tokens are
//! slices of the text, and a string or comment without an end takes the rest of it.
//!
//! All functions are inline, because the profile `quick` optimizes the plan cache but not this crate.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Word,
    QuotedName,
    /// With its sign, if a minus cannot be a subtraction there.
    Number,
    /// A string in single quotes without a prefix.
    String,
    /// A parameter, or a string with a prefix or in dollar quotes.
    OtherConstant,
    /// An operator, or one character of punctuation.
    Symbol,
}

#[derive(Clone, Copy, Debug)]
pub struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
    /// The offset in bytes.
    pub start: usize,
    /// The white space and the comments before the token.
    pub space: &'a str,
}

impl Token<'_> {
    /// Stands before the first token and after the last.
    pub const NONE: Token<'static> = Token {
        kind: Kind::Symbol,
        text: "",
        start: 0,
        space: "",
    };

    /// Whether this is one of these unquoted words or symbols.
    #[inline]
    pub fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    #[inline]
    pub fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }

    #[inline]
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Whether a minus after this token is a sign.
    #[inline]
    fn expects_operand(&self) -> bool {
        self.kind == Kind::Symbol && !matches!(self.text, ")" | "]")
            || self.is_any(&[
                "select", "where", "and", "or", "between", "when", "then", "else",
            ])
    }
}

pub struct Tokens<'a> {
    sql: &'a str,
    previous: Token<'a>,
    /// The last token was `E'...'`. A string on the next line continues it, with its escapes.
    escapes: bool,
}

impl<'a> Tokens<'a> {
    #[inline]
    pub fn new(sql: &'a str) -> Self {
        Tokens {
            sql,
            previous: Token::NONE,
            escapes: false,
        }
    }

    /// The kind and the length of the token with which `rest` begins.
    #[inline]
    fn scan(&mut self, rest: &str) -> Option<(Kind, usize)> {
        let bytes = rest.as_bytes();
        let escapes = std::mem::take(&mut self.escapes);
        Some(match bytes {
            [] => return None,
            [b'\'', ..] => {
                self.escapes = escapes;
                (Kind::String, quoted(bytes, 0, escapes))
            }
            [b'e' | b'E', b'\'', ..] => {
                self.escapes = true;
                (Kind::OtherConstant, quoted(bytes, 1, true))
            }
            [b'b' | b'B' | b'x' | b'X' | b'n' | b'N', b'\'', ..] => {
                (Kind::OtherConstant, quoted(bytes, 1, false))
            }
            [b'u' | b'U', b'&', b'\'', ..] => (Kind::OtherConstant, quoted(bytes, 2, false)),
            [b'"', ..] => (Kind::QuotedName, quoted(bytes, 0, false)),
            [b'$', ..] => (Kind::OtherConstant, dollar(rest)),
            [b'-', b'0'..=b'9' | b'.', ..] if self.previous.expects_operand() => {
                (Kind::Number, number(bytes))
            }
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => (Kind::Number, number(bytes)),
            [first, ..] if is_of_word(*first) => (
                Kind::Word,
                span(bytes, |byte| is_of_word(byte) || byte == b'$'),
            ),
            _ => (Kind::Symbol, symbol(bytes)),
        })
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    #[inline]
    fn next(&mut self) -> Option<Token<'a>> {
        let rest = &self.sql[self.previous.end()..];
        let (space, rest) = rest.split_at(space(rest.as_bytes()));
        let (kind, length) = self.scan(rest)?;
        self.previous = Token {
            kind,
            text: &rest[..length],
            start: self.sql.len() - rest.len(),
            space,
        };
        Some(self.previous)
    }
}

/// The length of a symbol. An operator ends before a comment, and before the sign of a number.
#[inline]
fn symbol(bytes: &[u8]) -> usize {
    let is_operator = |at: usize| b"=<>!+-*/%~|&#^@?".contains(&bytes[at]);
    let continues = |at: &usize| {
        is_operator(at - 1)
            && is_operator(*at)
            && !matches!(
                bytes[*at..],
                [b'-', b'-' | b'.' | b'0'..=b'9', ..] | [b'/', b'*', ..]
            )
    };
    1 + (1..bytes.len()).take_while(continues).count()
}

#[inline]
fn is_of_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

#[inline]
fn span(bytes: &[u8], accept: impl Fn(u8) -> bool) -> usize {
    bytes.iter().take_while(|byte| accept(**byte)).count()
}

/// Length of leading spaces and comments, which nest.
#[inline]
fn space(bytes: &[u8]) -> usize {
    // Most tokens follow at most one space. No space or comment begins with a byte after `/`.
    match bytes {
        [b' ', b'0'..=u8::MAX, ..] => return 1,
        [b'0'..=u8::MAX, ..] => return 0,
        _ => {}
    }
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
#[inline]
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
#[inline]
fn dollar(text: &str) -> usize {
    let end = 1 + span(&text.as_bytes()[1..], is_of_word);
    if !text[end..].starts_with('$') {
        return end;
    }
    let (tag, body) = text.split_at(end + 1);
    body.find(tag).map_or(text.len(), |at| at + 2 * tag.len())
}

#[inline]
fn number(bytes: &[u8]) -> usize {
    let continues = |pair: &&[u8]| {
        pair[1].is_ascii_alphanumeric()
            || matches!(pair, [_, b'.' | b'_'] | [b'e' | b'E', b'+' | b'-'])
    };
    1 + bytes.windows(2).take_while(continues).count()
}
