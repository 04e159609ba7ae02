//! Syntax around functions that return rows and records, in words that the library knows.
//!
//! | text | what the library reads |
//! |---|---|
//! | `ROWS FROM (f(), g())` | a call of the function [`ROWS_FROM`] |
//! | `(record).*` | the field [`ALL_FIELDS`] |
//! | `f() AS (a int, b text)` | the alias [`NO_ALIAS`] with these columns |
//! | `f(VARIADIC array)` | an argument with the name [`VARIADIC`] |
//!
//! Its names are quoted with a backtick, which no PostgreSQL text can do.

use crate::parse::is_word;
use crate::parse::lex::{is_significant, keyword};
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

pub(super) const QUOTE: char = '`';
const ROWS_FROM: &str = "rows from";
const ALL_FIELDS: &str = "*";
const NO_ALIAS: &str = "";
const VARIADIC: &str = "variadic";

pub(super) fn is_mark(ident: &Ident, name: &str) -> bool {
    ident.quote_style == Some(QUOTE) && ident.value == name
}

/// Whether a function's name stands for `ROWS FROM`.
pub fn is_rows_from(ident: &Ident) -> bool {
    is_mark(ident, ROWS_FROM)
}

/// Whether a field stands for all of them: `(record).*`.
pub fn is_all_fields(ident: &Ident) -> bool {
    is_mark(ident, ALL_FIELDS)
}

/// Whether an alias is none: it only holds column definitions.
pub fn is_no_alias(ident: &Ident) -> bool {
    is_mark(ident, NO_ALIAS)
}

/// Whether an argument's name stands for VARIADIC.
pub fn is_variadic(ident: &Ident) -> bool {
    is_mark(ident, VARIADIC)
}

pub(super) fn word(name: &str, like: &TokenWithSpan) -> TokenWithSpan {
    TokenWithSpan {
        token: Token::Word(Word {
            value: name.to_owned(),
            quote_style: Some(QUOTE),
            keyword: Keyword::NoKeyword,
        }),
        span: like.span,
    }
}

/// A change of the token at some place.
enum Edit {
    /// Another word stands there.
    Replace(&'static str),
    /// The name of an argument stands there.
    Name(&'static str),
    /// A word follows.
    Append(&'static str),
    /// It is left out.
    Drop,
}

/// Rewrites the tokens of a text.
pub(crate) fn plain_records(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let edits = edits(&tokens);
    if edits.is_empty() {
        return tokens;
    }
    let mut plain = Vec::with_capacity(tokens.len() + edits.len());
    let mut edits = edits.into_iter().peekable();
    for (i, token) in tokens.into_iter().enumerate() {
        match edits.next_if(|(place, _)| *place == i) {
            None => plain.push(token),
            Some((_, Edit::Replace(name))) => plain.push(word(name, &token)),
            Some((_, Edit::Name(name))) => {
                plain.push(word(name, &token));
                plain.push(TokenWithSpan::new(Token::RArrow, token.span));
            }
            Some((_, Edit::Append(name))) => {
                let more = word(name, &token);
                plain.push(token);
                plain.push(more);
            }
            Some((_, Edit::Drop)) => {}
        }
    }
    plain
}

/// What to change, in the order of the text.
fn edits(tokens: &[TokenWithSpan]) -> Vec<(usize, Edit)> {
    let mut edits = vec![];
    let mut last: Option<&TokenWithSpan> = None;
    for (i, token) in tokens.iter().enumerate() {
        if !is_significant(&token) {
            continue;
        }
        let before = last.replace(token);
        let mut ahead = (i + 1..)
            .zip(&tokens[i + 1..])
            .filter(|(_, t)| is_significant(t));
        match before.map(|t| &t.token) {
            Some(Token::RParen | Token::RBracket) => match &token.token {
                Token::Period => {
                    if let Some((star, _)) = ahead.next().filter(|(_, t)| t.token == Token::Mul) {
                        edits.push((star, Edit::Replace(ALL_FIELDS)));
                    }
                }
                Token::Word(_) if keyword(token) == Some(Keyword::AS) => {
                    let is_definition = defines_columns(&mut ahead.map(|(_, t)| t));
                    edits.extend(is_definition.then_some((i, Edit::Append(NO_ALIAS))));
                }
                _ => {}
            },
            Some(Token::LParen | Token::Comma) if keyword(token) == Some(Keyword::VARIADIC) => {
                edits.push((i, Edit::Name(VARIADIC)));
            }
            // `t.* IS NULL` and `t.*::text` ask for the whole row.
            Some(Token::Word(_)) if token.token == Token::Period => {
                let (star, after) = (ahead.next(), ahead.next());
                if let Some((star, _)) = star.filter(|(_, t)| t.token == Token::Mul)
                    && after.is_some_and(|(_, t)| is_operator(t))
                {
                    edits.push((i, Edit::Drop));
                    edits.push((star, Edit::Drop));
                }
            }
            Some(_) if is_word(token, "rows") => {
                let from = ahead
                    .next()
                    .filter(|(_, t)| keyword(t) == Some(Keyword::FROM));
                if let Some((from, _)) = from
                    && begins_item(before, &mut ahead.map(|(_, t)| t))
                {
                    edits.push((i, Edit::Replace(ROWS_FROM)));
                    edits.push((from, Edit::Drop));
                }
            }
            _ => {}
        }
    }
    edits
}

/// Whether the token is an operator that rows have.
fn is_operator(token: &TokenWithSpan) -> bool {
    use Token::{DoubleColon, Eq, Gt, GtEq, Lt, LtEq, Neq};
    matches!(token.token, DoubleColon | Eq | Neq | Lt | LtEq | Gt | GtEq)
        || matches!(keyword(token), Some(Keyword::IS | Keyword::IN))
}

/// Whether the token is a name, and not the first word of a query in parentheses.
fn is_name(token: &TokenWithSpan) -> bool {
    let begins_query = matches!(
        keyword(token),
        Some(
            Keyword::SELECT
                | Keyword::WITH
                | Keyword::VALUES
                | Keyword::TABLE
                | Keyword::INSERT
                | Keyword::UPDATE
                | Keyword::DELETE
        )
    );
    matches!(token.token, Token::Word(_)) && !begins_query
}

/// Whether `(name type` comes next, rather than a query.
fn defines_columns(ahead: &mut dyn Iterator<Item = &TokenWithSpan>) -> bool {
    let (open, name, ty) = (ahead.next(), ahead.next(), ahead.next());
    open.is_some_and(|t| t.token == Token::LParen)
        && name.is_some_and(is_name)
        && ty.is_some_and(|t| matches!(t.token, Token::Word(_)))
}

/// Whether `rows` before FROM is the first word of ROWS FROM, and no name: it stands where a FROM
/// item does, and calls follow.
fn begins_item(
    before: Option<&TokenWithSpan>,
    ahead: &mut dyn Iterator<Item = &TokenWithSpan>,
) -> bool {
    let is_place = before.is_some_and(|t| {
        t.token == Token::Comma
            || matches!(
                keyword(t),
                Some(Keyword::FROM | Keyword::JOIN | Keyword::LATERAL | Keyword::USING)
            )
    });
    if !is_place || ahead.next().is_none_or(|t| t.token != Token::LParen) {
        return false;
    }
    // A function's name, perhaps with a schema.
    loop {
        let (name, after) = (ahead.next(), ahead.next());
        let is_named = name.is_some_and(is_name);
        match after.map(|t| &t.token) {
            Some(Token::LParen) => return is_named,
            Some(Token::Period) if is_named => {}
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::{parse_expr, parse_query};

    #[test]
    fn rows_is_a_name_where_no_item_can_stand() {
        for text in [
            "select * from rows from (f(1), g.h())",
            "select * from t, rows from (f(1)) with ordinality as x(a, b)",
            "select * from t join lateral rows from (f(1)) x on true",
        ] {
            let query = parse_query(text).expect(text).to_string();
            assert!(query.contains("`rows from`("), "{query}");
        }
        for text in [
            "select rows from (select 1 as rows) t",
            "select a, rows from (values (1, 2)) t (a, rows)",
            "select * from rows",
        ] {
            let query = parse_query(text).expect(text).to_string();
            assert!(!query.contains('`'), "{query}");
        }
    }

    #[test]
    fn definitions_of_columns_are_no_query() {
        let text = "select * from f(1) as (a int, b text[])";
        let query = parse_query(text).expect(text).to_string();
        assert!(query.contains("AS `` (a INT, b TEXT[])"), "{query}");
        let text = "with t(a) as (select 1), u(b) as (values (1)) select (f(t)).*, count(*) from t";
        let query = parse_query(text).expect(text).to_string();
        assert!(query.contains("(f(t)).`*`"), "{query}");
        assert!(parse_expr("(a).b").is_ok());
    }
}
