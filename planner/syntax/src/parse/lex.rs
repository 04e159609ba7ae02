//! Tokens and their places in the text.

pub mod depth;
mod escape;
mod operators;
mod unicode;

use repr::{SqlError, SqlState};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer, Whitespace};
use std::ops::Range;

/// The text, with a way from characters to bytes.
pub(crate) struct Source<'s> {
    text: &'s str,
    /// Byte offset of each character and of the end; empty if the text is ASCII.
    bytes: Vec<usize>,
    /// The character after each token.
    token_ends: Vec<u64>,
}

/// The tokens of a text without white space and comments, with escapes decoded. The column of a
/// span counts characters from the start of the text.
pub(super) fn tokenize(sql: &str) -> Result<(Source<'_>, Vec<TokenWithSpan>), SqlError> {
    tokenize_without(sql, 0..0)
}

/// As [`tokenize`], without the tokens in these bytes.
pub(super) fn tokenize_without(
    sql: &str,
    mut skipped: Range<usize>,
) -> Result<(Source<'_>, Vec<TokenWithSpan>), SqlError> {
    let (is_ascii, lines) = (sql.is_ascii(), sql.matches('\n').count());
    let offsets = lines + if is_ascii { 0 } else { sql.len() };
    // Vectors double as they grow.
    plan::budget::reserve(2 * offsets * size_of::<u64>());
    let bytes = if is_ascii {
        vec![]
    } else {
        let mut bytes: Vec<usize> = sql.char_indices().map(|(i, _)| i).collect();
        bytes.push(sql.len());
        bytes
    };
    let mut source = Source {
        text: sql,
        bytes,
        token_ends: vec![],
    };
    let breaks = sql.match_indices('\n');
    let breaks = breaks.map(|(byte, _)| source.characters_before(byte + 1));
    let line_starts = Vec::from_iter(std::iter::once(0).chain(breaks));
    let mut tokens = vec![];
    // Characters that have been read.
    let mut read = 0;
    loop {
        let mut rest = source.bytes_of(read + 1, u64::MAX);
        if !skipped.is_empty() {
            rest.end = skipped.start.max(rest.start);
        }
        let rest = &sql[rest];
        let first_line = line_starts.partition_point(|start| *start <= read) - 1;
        let absolute = |location: Location| -> Location {
            match location.line {
                0 => location,
                1 => Location::new(1, read + location.column),
                line => {
                    let line = first_line + line as usize - 1;
                    let start = line_starts[line.min(line_starts.len() - 1)];
                    Location::new(1, start + location.column)
                }
            }
        };
        let tokenized = Tokenizer::new(&super::DIALECT, rest)
            .tokenize_with_location_into_buf_with_mapper(&mut tokens, |t| {
                plan::budget::checkpoint();
                TokenWithSpan {
                    span: Span::new(absolute(t.span.start), absolute(t.span.end)),
                    token: plain_word(t.token),
                }
            });
        let Err(error) = tokenized else {
            if skipped.is_empty() {
                break;
            }
            read = source.characters_before(std::mem::take(&mut skipped).end);
            continue;
        };
        let start = absolute(error.location);
        let rest = &sql[source.bytes_of(start.column, u64::MAX)];
        let Some(string) = escape::escaped_string(rest, start.column as usize)? else {
            return Err(source.lexical_error(&error.message, start));
        };
        read = start.column - 1 + rest[..string.bytes].chars().count() as u64;
        tokens.push(TokenWithSpan {
            token: Token::EscapedStringLiteral(string.value),
            span: Span::new(start, Location::new(1, read + 1)),
        });
    }
    if let Some(error) = source.junk_after_number(&tokens) {
        return Err(error);
    }
    let mut tokens = source.continued_strings(tokens);
    // Each blank is a token, and decoding looks past them.
    tokens.dedup_by(|next, first| !is_significant(&&*next) && !is_significant(&&*first));
    let mut tokens = unicode::decoded(tokens)?;
    tokens.retain(|token| is_significant(&token));
    let tokens = operators::plain_operators(operators::signs_apart(plain_names(tokens)));
    source.token_ends = tokens.iter().map(|token| token.span.end.column).collect();
    Ok((source, tokens))
}

/// Words that mean something to other databases only: here they are names, such as `top` and
/// `settings`. `substr` is a function like any other. sqlparser's grammar of grouping sets lacks
/// nesting, so their words are names, too.
fn plain_word(token: Token) -> Token {
    use Keyword::{
        ANTI, ASOF, CONNECT, CUBE, DISTRIBUTE, FORMAT, GLOBAL, GROUPING, MATCH_CONDITION,
        MATCH_RECOGNIZE, MINUS, OPEN, OUTPUT, PIVOT, PREWHERE, ROLLUP, SEMI, SETTINGS, SORT,
        SUBSTR, TOP, UNPIVOT,
    };
    match token {
        Token::Word(mut word)
            if matches!(
                word.keyword,
                ANTI | ASOF
                    | CONNECT
                    | CUBE
                    | DISTRIBUTE
                    | FORMAT
                    | GLOBAL
                    | GROUPING
                    | MATCH_CONDITION
                    | MATCH_RECOGNIZE
                    | MINUS
                    | OPEN
                    | OUTPUT
                    | PIVOT
                    | PREWHERE
                    | ROLLUP
                    | SEMI
                    | SETTINGS
                    | SORT
                    | SUBSTR
                    | TOP
                    | UNPIVOT
            ) =>
        {
            word.keyword = Keyword::NoKeyword;
            Token::Word(word)
        }
        token => token,
    }
}

/// A word after a period is a name, whatever it means elsewhere: `pg_catalog.substring(...)`,
/// `t.order`.
fn plain_names(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut follows_period = false;
    for token in tokens.iter_mut().map(|t| &mut t.token) {
        if follows_period && let Token::Word(word) = token {
            word.keyword = Keyword::NoKeyword;
        }
        follows_period = *token == Token::Period;
    }
    tokens
}

/// The value of a string in quotes.
fn string_value(token: &Token) -> Option<&String> {
    match token {
        Token::SingleQuotedString(value)
        | Token::EscapedStringLiteral(value)
        | Token::NationalStringLiteral(value)
        | Token::HexStringLiteral(value)
        | Token::SingleQuotedByteStringLiteral(value) => Some(value),
        _ => None,
    }
}

fn string_value_mut(token: &mut Token) -> Option<&mut String> {
    match token {
        Token::SingleQuotedString(value)
        | Token::EscapedStringLiteral(value)
        | Token::NationalStringLiteral(value)
        | Token::HexStringLiteral(value)
        | Token::SingleQuotedByteStringLiteral(value) => Some(value),
        _ => None,
    }
}

/// The keyword that an unquoted word is.
pub(super) fn keyword(token: &TokenWithSpan) -> Option<Keyword> {
    match &token.token {
        Token::Word(word) if word.quote_style.is_none() => Some(word.keyword),
        _ => None,
    }
}

fn is_significant(token: &&TokenWithSpan) -> bool {
    !matches!(token.token, Token::Whitespace(_))
}

impl<'s> Source<'s> {
    pub(super) fn text(&self) -> &'s str {
        self.text
    }

    fn characters_before(&self, byte: usize) -> u64 {
        match self.bytes.is_empty() {
            true => byte as u64,
            false => self.bytes.partition_point(|start| *start < byte) as u64,
        }
    }

    /// Bytes of the characters `start..end` (from 1).
    fn bytes_of(&self, start: u64, end: u64) -> Range<usize> {
        let byte = |position: u64| {
            let index = position.saturating_sub(1) as usize;
            if self.bytes.is_empty() {
                index.min(self.text.len())
            } else {
                self.bytes[index.min(self.bytes.len() - 1)]
            }
        };
        let (start, end) = (byte(start), byte(end));
        start..end.max(start)
    }

    pub(super) fn byte_range(&self, token: &TokenWithSpan) -> Range<usize> {
        if token.span.start.line == 0 {
            return self.text.len()..self.text.len();
        }
        self.bytes_of(token.span.start.column, token.span.end.column)
    }

    /// The byte after the last token that ends at or before a character.
    pub(super) fn token_end_before(&self, column: u64) -> usize {
        let before = &self.token_ends[..self.token_ends.partition_point(|end| *end <= column)];
        before.last().map_or(0, |end| self.bytes_of(1, *end).end)
    }

    pub(super) fn syntax_error(&self, token: &TokenWithSpan) -> SqlError {
        if token.token == Token::EOF || token.span.start.line == 0 {
            return self.end_of_input();
        }
        let text = &self.text[self.byte_range(token)];
        SqlError::syntax(Some(text)).at(token.span.start.column as usize)
    }

    /// A number with letters directly behind it, which sqlparser reads as two tokens, or as bits.
    fn junk_after_number(&self, tokens: &[TokenWithSpan]) -> Option<SqlError> {
        let junk = |start: &TokenWithSpan, end: &TokenWithSpan| {
            let text = &self.text[self.byte_range(start).start..self.byte_range(end).end];
            let message = format!("trailing junk after numeric literal at or near \"{text}\"");
            SqlError::new(SqlState::SYNTAX_ERROR, message).at(start.span.start.column as usize)
        };
        tokens
            .windows(2)
            .find_map(|pair| match (&pair[0].token, &pair[1].token) {
                (Token::Number(..), Token::Word(word))
                    if word.quote_style.is_none() && pair[0].span.end == pair[1].span.start =>
                {
                    Some(junk(&pair[0], &pair[1]))
                }
                _ => None,
            })
    }

    /// Refuses names and parameters that sqlparser accepts but PostgreSQL does not. Stored
    /// definitions are not checked: they may have such a name.
    pub(super) fn check_names(&self, tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
        for token in tokens {
            let what = match &token.token {
                Token::Word(word) if word.value.is_empty() && word.quote_style == Some('"') => {
                    "zero-length delimited identifier"
                }
                // Only HTTP can carry it. The names of `hoist` rely on its absence.
                Token::Word(word) if word.value.contains('\0') => {
                    return Err(SqlError::new(
                        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
                        "invalid byte sequence for encoding \"UTF8\": 0x00",
                    ));
                }
                Token::Placeholder(name)
                    if name.starts_with('$')
                        && name[1..].starts_with(|c: char| c.is_ascii_digit())
                        && !name[1..].bytes().all(|b| b.is_ascii_digit()) =>
                {
                    "trailing junk after parameter"
                }
                _ => continue,
            };
            let near = &self.text[self.byte_range(token)];
            let error = SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("{what} at or near \"{near}\""),
            );
            return Err(error.at(token.span.start.column as usize));
        }
        Ok(())
    }

    /// Puts strings together that only white space with a line break separates (PostgreSQL 15,
    /// 4.1.2.1).
    fn continued_strings(&self, tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
        let strings = tokens.iter().filter(|t| string_value(&t.token).is_some());
        if strings.count() < 2 {
            return tokens;
        }
        let mut joined: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
        for token in tokens {
            if !matches!(token.token, Token::SingleQuotedString(_)) {
                joined.push(token);
                continue;
            }
            let between = joined.iter().rev().take_while(|t| !is_significant(t));
            let (mut spaces, mut broken, mut comment) = (0, false, false);
            for space in between {
                spaces += 1;
                match &space.token {
                    Token::Whitespace(Whitespace::Newline) => broken = true,
                    Token::Whitespace(Whitespace::SingleLineComment { comment, .. }) => {
                        broken |= comment.ends_with('\n');
                    }
                    Token::Whitespace(Whitespace::MultiLineComment(_)) => comment = true,
                    _ => {}
                }
            }
            let start = joined.len() - spaces;
            if broken
                && !comment
                && let Some(first) = joined[..start].last_mut()
                && let Some(more) = self.continuation(first, &token)
                && let Some(value) = string_value_mut(&mut first.token)
            {
                value.push_str(&more);
                first.span.end = token.span.end;
                joined.truncate(start);
                continue;
            }
            joined.push(token);
        }
        joined
    }

    /// The value of a string that continues `first`. It is read with the prefix of `first`, such as
    /// E.
    fn continuation(&self, first: &TokenWithSpan, next: &TokenWithSpan) -> Option<String> {
        string_value(&first.token)?;
        let text = &self.text[self.byte_range(first)];
        let prefix = &text[..text.find('\'')?];
        let text = format!("{prefix}{}", &self.text[self.byte_range(next)]);
        let tokens = Tokenizer::new(&super::DIALECT, &text).tokenize().ok()?;
        match tokens.as_slice() {
            [token] => string_value(token).cloned(),
            _ => None,
        }
    }

    pub(super) fn end_of_input(&self) -> SqlError {
        SqlError::syntax(None).at(self.text.chars().count() + 1)
    }

    fn lexical_error(&self, message: &str, location: Location) -> SqlError {
        let position = location.column as usize;
        let rest = &self.text[self.bytes_of(location.column, u64::MAX)];
        let error = if message.contains("nterminated") && message.contains("comment") {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("unterminated /* comment at or near \"{rest}\""),
            )
        } else if message.contains("identifier") || rest.starts_with('"') {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("unterminated quoted identifier at or near \"{rest}\""),
            )
        } else if message.contains("nterminated") {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("unterminated quoted string at or near \"{rest}\""),
            )
        } else {
            let near: String = rest.chars().take(1).collect();
            match near.as_str() {
                "" => SqlError::syntax(None),
                near => SqlError::syntax(Some(near)),
            }
        };
        error.at(position)
    }
}

/// The column in a message of sqlparser that ends in `at Line: 1, Column: 7`.
pub(super) fn position_in_message(message: &str) -> Option<usize> {
    let (_, tail) = message.rsplit_once(" at Line: ")?;
    let (_, column) = tail.split_once("Column: ")?;
    column.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(sql: &str) -> Vec<String> {
        let (_, tokens) = tokenize(sql).expect("a text of strings");
        let strings = tokens.iter().filter_map(|t| string_value(&t.token));
        strings.cloned().collect()
    }

    #[test]
    fn strings_go_on_after_a_line_break() {
        assert_eq!(strings("'a'\n  'b'\n'c''d'"), ["abc'd"]);
        assert_eq!(strings("'a' -- a comment\n 'b'"), ["ab"]);
        assert_eq!(strings("E'a\\t'\n'b\\t'"), ["a\tb\t"]);
        assert_eq!(strings("'é'\n'ü', 'x'\n'y'"), ["éü", "xy"]);
        // Two strings, which are a syntax error.
        assert_eq!(strings("'a' 'b'"), ["a", "b"]);
        assert_eq!(strings("'a' /*\n*/ 'b'"), ["a", "b"]);
        assert_eq!(strings("'a',\n'b'"), ["a", "b"]);
    }
}
