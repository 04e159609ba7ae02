//! Tokens and their places in the text.

pub mod depth;
mod escape;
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
}

/// The tokens of a text, in the form that the library parses.
pub(super) fn tokenize(sql: &str) -> Result<(Source<'_>, Vec<TokenWithSpan>), SqlError> {
    let (source, tokens) = written_tokens(sql)?;
    Ok((source, rewritten(tokens)?))
}

/// The same for a client's statements, whose names are checked before a rewrite adds its own.
pub(super) fn tokenize_checked(sql: &str) -> Result<(Source<'_>, Vec<TokenWithSpan>), SqlError> {
    let (source, tokens) = written_tokens(sql)?;
    source.check_names(&tokens)?;
    Ok((source, rewritten(tokens)?))
}

/// The tokens as they were written, with escapes decoded. The column of a span counts characters
/// from the start of the text.
fn written_tokens(sql: &str) -> Result<(Source<'_>, Vec<TokenWithSpan>), SqlError> {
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
    let source = Source { text: sql, bytes };
    let mut line_starts = vec![0u64];
    for (i, c) in sql.chars().enumerate() {
        if c == '\n' {
            line_starts.push(i as u64 + 1);
        }
    }
    let mut tokens = vec![];
    // Characters that have been read.
    let mut read = 0;
    loop {
        let rest = &sql[source.bytes_of(read + 1, u64::MAX)];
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
        let Err(error) = tokenized else { break };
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
    // Each blank is a token. Passes that look for the neighbours of every token would take
    // quadratic time for a run of them.
    tokens.dedup_by(|next, first| !is_significant(&&*next) && !is_significant(&&*first));
    Ok((source, unicode::decoded(tokens)?))
}

/// Replaces syntax that the library does not know by syntax that it does.
fn rewritten(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let tokens = super::rewrite::fetch_first::plain_fetch(plain_names(tokens));
    let tokens = plain_operators(signs_apart(tokens));
    let tokens = super::rewrite::relation::plain_relations(plain_tables(tokens));
    let tokens = plain_substring(plain_between(plain_national(tokens)));
    let tokens = super::rewrite::grouping::plain_group_by(plain_interval(tokens));
    let tokens =
        super::rewrite::records::plain_records(super::rewrite::search_cycle::plain_walks(tokens)?);
    let tokens = super::rewrite::mutual::plain_mutual(tokens)?;
    let tokens = super::rewrite::asof::marked_joins(tokens);
    let tokens = super::rewrite::select_list::plain_empty_lists(tokens);
    let tokens = super::rewrite::null_treatment::behind_parenthesis(tokens);
    let tokens = super::rewrite::window::with_window_heads(tokens);
    Ok(super::rewrite::locking::plain_locks(tokens))
}

/// Words that mean something to other databases only: here they are names, such as `top` and
/// `settings`. `substr` is a function like any other.
fn plain_word(token: Token) -> Token {
    use Keyword::{
        ANTI, ASOF, CONNECT, DISTRIBUTE, FORMAT, GLOBAL, MATCH_CONDITION, MATCH_RECOGNIZE, MINUS,
        OPEN, OUTPUT, PIVOT, PREWHERE, SEMI, SETTINGS, SORT, SUBSTR, TOP, UNPIVOT,
    };
    match token {
        Token::Word(mut word)
            if matches!(
                word.keyword,
                ANTI | ASOF
                    | CONNECT
                    | DISTRIBUTE
                    | FORMAT
                    | GLOBAL
                    | MATCH_CONDITION
                    | MATCH_RECOGNIZE
                    | MINUS
                    | OPEN
                    | OUTPUT
                    | PIVOT
                    | PREWHERE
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

/// A column may be called `interval`: an operator after the word, or the end of an operand, tells.
fn plain_interval(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_interval = |t: &TokenWithSpan| keyword(t) == Some(Keyword::INTERVAL);
    if !tokens.iter().any(is_interval) {
        return tokens;
    }
    let significant: Vec<usize> = (0..tokens.len())
        .filter(|i| is_significant(&&tokens[*i]))
        .collect();
    for place in significant.windows(3) {
        let [before, word, after] = [place[0], place[1], place[2]].map(|i| &tokens[i]);
        let compares = matches!(
            after.token,
            Token::Eq
                | Token::Neq
                | Token::Lt
                | Token::LtEq
                | Token::Gt
                | Token::GtEq
                | Token::Plus
                | Token::Minus
                | Token::Mul
                | Token::Div
        );
        let is_type = before.token == Token::DoubleColon || keyword(before) == Some(Keyword::AS);
        if keyword(word) == Some(Keyword::INTERVAL)
            && compares
            && !is_type
            && let Token::Word(word) = &mut tokens[place[1]].token
        {
            word.keyword = Keyword::NoKeyword;
        }
    }
    tokens
}

/// A word after a period is a name, whatever it means elsewhere: `pg_catalog.substring(...)`,
/// `t.order`.
fn plain_names(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut follows_period = false;
    for token in tokens.iter_mut().map(|t| &mut t.token) {
        match token {
            Token::Whitespace(_) => continue,
            Token::Word(word) if follows_period => word.keyword = Keyword::NoKeyword,
            _ => {}
        }
        follows_period = *token == Token::Period;
    }
    tokens
}

/// `NATIONAL CHARACTER` is `CHARACTER`, and `NCHAR VARYING` is `CHAR VARYING`.
fn plain_national(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 0..tokens.len() {
        let next = || {
            tokens[at + 1..]
                .iter()
                .find(is_significant)
                .and_then(keyword)
        };
        tokens[at].token = match keyword(&tokens[at]) {
            Some(Keyword::NCHAR) if next() == Some(Keyword::VARYING) => Token::make_keyword("CHAR"),
            Some(Keyword::NATIONAL)
                if matches!(next(), Some(Keyword::CHAR | Keyword::CHARACTER)) =>
            {
                Token::Whitespace(Whitespace::Space)
            }
            _ => continue,
        };
    }
    tokens
}

/// Takes a sign off the end of an operator, which it belongs to only after one of some characters
/// (PostgreSQL 15, 4.1.3): `x>-1` compares with -1.
fn signs_apart(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let with_sign = |t: &TokenWithSpan| match &t.token {
        Token::CustomBinaryOperator(name) => {
            name.ends_with(['+', '-'])
                && !name.contains(['~', '!', '@', '#', '%', '^', '&', '|', '`', '?'])
        }
        _ => false,
    };
    if !tokens.iter().any(with_sign) {
        return tokens;
    }
    let mut apart = Vec::with_capacity(tokens.len() + 1);
    for token in tokens {
        let Token::CustomBinaryOperator(name) = &token.token else {
            apart.push(token);
            continue;
        };
        let operator = match name.trim_end_matches(['+', '-']) {
            "" => &name[..1],
            operator => operator,
        };
        let Some(plain) = Some(&token)
            .filter(|t| with_sign(t))
            .and_then(|_| plain_operator(operator))
        else {
            apart.push(token);
            continue;
        };
        let Span { start, end } = token.span;
        let mut at = Location::new(start.line, start.column + operator.len() as u64);
        let signs = &name[operator.len()..];
        apart.push(TokenWithSpan {
            token: plain,
            span: Span::new(start, at),
        });
        for sign in signs.chars() {
            let after = Location::new(at.line, at.column + 1);
            let token = if sign == '-' {
                Token::Minus
            } else {
                Token::Plus
            };
            apart.push(TokenWithSpan {
                token,
                span: Span::new(at, after.min(end)),
            });
            at = after;
        }
    }
    apart
}

fn plain_operator(operator: &str) -> Option<Token> {
    Some(match operator {
        "+" => Token::Plus,
        "-" => Token::Minus,
        "->" => Token::Arrow,
        "->>" => Token::LongArrow,
        "=>" => Token::RArrow,
        "<<" => Token::ShiftLeft,
        ">>" => Token::ShiftRight,
        "<" => Token::Lt,
        "<=" => Token::LtEq,
        ">" => Token::Gt,
        ">=" => Token::GtEq,
        "<>" => Token::Neq,
        "=" => Token::Eq,
        "*" => Token::Mul,
        "/" => Token::Div,
        _ => return None,
    })
}

/// Replaces `OPERATOR(pg_catalog.=)` by `=`, which is parsed in more places. All operators are of
/// that schema.
fn plain_operators(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_word = |t: &TokenWithSpan, word: &str| matches!(&t.token, Token::Word(w) if w.value.eq_ignore_ascii_case(word));
    if !tokens.iter().any(|t| is_word(t, "operator")) {
        return tokens;
    }
    let mut plain = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while let Some((first, tail)) = rest.split_first() {
        if is_word(first, "operator")
            && let Some((operator, close)) = spelled_out(tail)
        {
            plain.push(TokenWithSpan {
                token: operator.clone(),
                span: Span::new(first.span.start, tail[close].span.end),
            });
            rest = &tail[close + 1..];
            continue;
        }
        plain.push(first.clone());
        rest = tail;
    }
    plain
}

/// The operator of `(pg_catalog.=)` or `(=)`, and the place of the closing parenthesis.
fn spelled_out(tokens: &[TokenWithSpan]) -> Option<(&Token, usize)> {
    let mut next = tokens.iter().zip(0..).filter(|(t, _)| is_significant(t));
    next.next().filter(|(t, _)| t.token == Token::LParen)?;
    let (mut operator, _) = next.next()?;
    if matches!(&operator.token, Token::Word(w) if w.value.eq_ignore_ascii_case("pg_catalog")) {
        next.next().filter(|(t, _)| t.token == Token::Period)?;
        (operator, _) = next.next()?;
    }
    let (_, close) = next.next().filter(|(t, _)| t.token == Token::RParen)?;
    let is_symbol = |c: char| "+-*/<>=~!@#%^&|?".contains(c);
    let is_operator = operator.token.to_string().chars().all(is_symbol);
    is_operator.then_some((&operator.token, close))
}

/// Replaces `BETWEEN SYMMETRIC`, which the library does not know, by `BETWEEN NOT`, which nothing
/// else means; and drops ASYMMETRIC.
fn plain_between(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is = |t: &TokenWithSpan, word: &str| {
        matches!(&t.token, Token::Word(w)
            if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(word))
    };
    if !tokens
        .iter()
        .any(|t| is(t, "symmetric") || is(t, "asymmetric"))
    {
        return tokens;
    }
    let mut plain: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for mut token in tokens {
        let mut before = plain
            .iter()
            .rev()
            .filter(|t| !matches!(t.token, Token::Whitespace(_)));
        if before.next().is_some_and(|t| is(t, "between")) {
            if is(&token, "asymmetric") {
                continue;
            }
            if is(&token, "symmetric") {
                token.token = Token::make_keyword("NOT");
            }
        }
        plain.push(token);
    }
    plain
}

/// Writes `substring(x SIMILAR y ESCAPE z)`, which the library does not know, as
/// `substring(x FROM y FOR z)`: of texts that means the same.
fn plain_substring(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| keyword(t) == Some(Keyword::SIMILAR)) {
        return tokens;
    }
    let significant: Vec<usize> = (0..tokens.len())
        .filter(|i| is_significant(&&tokens[*i]))
        .collect();
    // For each open parenthesis, whether it is that of a substring, and whether SIMILAR was in it.
    let mut open: Vec<(bool, bool)> = vec![];
    for (n, at) in significant.iter().enumerate() {
        let next = |n: usize| significant.get(n).and_then(|at| keyword(&tokens[*at]));
        match &tokens[*at].token {
            Token::LParen => {
                let of_substring = n > 0 && next(n - 1) == Some(Keyword::SUBSTRING);
                open.push((of_substring, false));
            }
            Token::RParen => {
                open.pop();
            }
            Token::Word(_) => {
                let word = keyword(&tokens[*at]);
                let plain = match (word, open.last_mut()) {
                    (Some(Keyword::SIMILAR), Some((true, similar)))
                        if next(n + 1) != Some(Keyword::TO) =>
                    {
                        *similar = true;
                        "FROM"
                    }
                    (Some(Keyword::ESCAPE), Some((true, true))) => "FOR",
                    _ => continue,
                };
                tokens[*at].token = Token::make_keyword(plain);
            }
            _ => {}
        }
    }
    tokens
}

/// Replaces the command `TABLE name` by `SELECT * FROM name`: the library's own parser of it
/// swallows the words that follow.
fn plain_tables(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_table = |t: &TokenWithSpan| keyword(t) == Some(Keyword::TABLE);
    if !tokens.iter().any(is_table) {
        return tokens;
    }
    let mut plain: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len() + 2);
    // The first AS of these is followed by a query or statement; any other may be followed by a
    // name.
    let mut expects_as = false;
    let mut inserts = false;
    // The statement is EXPLAIN or DECLARE.
    let mut introduces_query = false;
    for token in tokens {
        let mut before = plain.iter().rev().filter(is_significant);
        let last = before.next();
        let begins_query = match last.map(|t| &t.token) {
            None | Some(Token::LParen | Token::RParen | Token::SemiColon) => true,
            Some(Token::Word(w)) => match w.keyword {
                Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT | Keyword::ALL => true,
                Keyword::DISTINCT | Keyword::EXPLAIN => true,
                Keyword::ANALYZE | Keyword::VERBOSE | Keyword::FOR => introduces_query,
                Keyword::AS => expects_as,
                _ => inserts,
            },
            Some(_) => inserts,
        };
        if last.and_then(keyword) == Some(Keyword::AS) && is_significant(&&token) {
            expects_as = false;
        }
        match keyword(&token) {
            Some(Keyword::CREATE | Keyword::PREPARE) => expects_as = true,
            Some(Keyword::INTO) => inserts = last.and_then(keyword) == Some(Keyword::INSERT),
            Some(Keyword::EXPLAIN | Keyword::DECLARE) => introduces_query = true,
            _ if token.token == Token::SemiColon => {
                (expects_as, inserts, introduces_query) = (false, false, false);
            }
            _ => {}
        }
        if !begins_query || !is_table(&token) {
            plain.push(token);
            continue;
        }
        let span = token.span;
        let words = [
            Token::make_keyword("SELECT"),
            Token::Mul,
            Token::make_keyword("FROM"),
        ];
        plain.extend(words.map(|token| TokenWithSpan { token, span }));
    }
    plain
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

pub(super) fn is_significant(token: &&TokenWithSpan) -> bool {
    !matches!(token.token, Token::Whitespace(_))
}

impl<'s> Source<'s> {
    pub(super) fn text(&self) -> &'s str {
        self.text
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

    pub(super) fn syntax_error(&self, token: &TokenWithSpan) -> SqlError {
        if token.token == Token::EOF || token.span.start.line == 0 {
            return self.end_of_input();
        }
        let text = &self.text[self.byte_range(token)];
        SqlError::syntax(Some(text)).at(token.span.start.column as usize)
    }

    /// A number with letters directly behind it, which the library reads as two tokens, or as bits.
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

    /// Refuses names and parameters that the library takes. Stored definitions are not checked:
    /// they may have such a name.
    fn check_names(&self, tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
        for token in tokens {
            let what = match &token.token {
                Token::Word(word) if word.value.is_empty() && word.quote_style == Some('"') => {
                    "zero-length delimited identifier"
                }
                // Only HTTP can carry it. Encodings of `ast::clauses` rely on its absence.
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

    /// What a string adds to an earlier one: it is read as if it had that one's prefix, such as E.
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
