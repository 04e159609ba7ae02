//! CREATE TABLE with LIKE among its columns.
//!
//! The clauses are cut out, and the rest is parsed like any CREATE TABLE.

use crate::ast::{ConstraintNotes, CreateTableLike, Like, Statement, sql};
use crate::parse::{Parse, StatementParser, new_parser};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `None`: there is no LIKE.
pub(super) fn create_table_like(
    parser: &mut StatementParser<'_>,
    notes: &ConstraintNotes,
) -> Parse<Option<Statement>> {
    let elements = elements(&parser.tokens);
    if !elements
        .iter()
        .any(|element| is(&parser.tokens, element, &["LIKE"]))
    {
        return Ok(None);
    }
    let (mut likes, mut rest, mut at) = (vec![], vec![], 0);
    for element in &elements {
        if is(&parser.tokens, element, &["LIKE"]) {
            let tokens = parser.tokens[element.clone()].to_vec();
            likes.push(like(&mut StatementParser::new(parser.source, tokens), at)?);
            continue;
        }
        let is_constraint = is(
            &parser.tokens,
            element,
            &[
                "CONSTRAINT",
                "PRIMARY",
                "UNIQUE",
                "CHECK",
                "FOREIGN",
                "EXCLUDE",
            ],
        );
        at += usize::from(!is_constraint);
        rest.push(element.clone());
    }
    let (Some(first), Some(last)) = (elements.first(), elements.last()) else {
        return Ok(None);
    };
    let mut tokens = parser.tokens[..first.start].to_vec();
    for (i, element) in rest.into_iter().enumerate() {
        if i > 0 {
            // The comma before it.
            tokens.push(parser.tokens[element.start - 1].clone());
        }
        tokens.extend_from_slice(&parser.tokens[element]);
    }
    tokens.extend_from_slice(&parser.tokens[last.end..]);
    parser.sqlparser = new_parser(&tokens);
    parser.tokens = tokens;
    match parser.sql(|p| p.parse_statement())? {
        sql::Statement::CreateTable(create) => {
            let like = CreateTableLike {
                create,
                likes,
                notes: notes.clone(),
            };
            Ok(Some(Statement::CreateTableLike(Box::new(like))))
        }
        _ => Err(parser.unexpected()),
    }
}

fn like(parser: &mut StatementParser<'_>, at: usize) -> Parse<Like> {
    parser.expect("LIKE")?;
    let relation = parser.object_name()?;
    let mut options = vec![];
    while !parser.at_end() {
        let includes = parser.accept(&["INCLUDING"]);
        if !includes {
            parser.expect("EXCLUDING")?;
        }
        options.push((includes, crate::parse::fold(&parser.ident()?)));
    }
    Ok(Like {
        relation,
        at,
        options,
    })
}

/// Where the columns and constraints of a CREATE TABLE are: between the first parenthesis and its
/// end, separated by commas.
fn elements(tokens: &[TokenWithSpan]) -> Vec<std::ops::Range<usize>> {
    let (mut found, mut start, mut depth) = (vec![], 0, 0usize);
    for (at, token) in tokens.iter().enumerate() {
        match token.token {
            Token::LParen => {
                depth += 1;
                if depth == 1 {
                    start = at + 1;
                }
            }
            Token::RParen => {
                depth = depth.saturating_sub(1);
                if depth == 0 {
                    found.push(start..at);
                    return found;
                }
            }
            Token::Comma if depth == 1 => {
                found.push(start..at);
                start = at + 1;
            }
            _ => {}
        }
    }
    vec![]
}

/// Whether an element begins with one of these words, not quoted.
fn is(tokens: &[TokenWithSpan], element: &std::ops::Range<usize>, words: &[&str]) -> bool {
    match tokens[element.clone()].first().map(|token| &token.token) {
        Some(Token::Word(word)) if word.quote_style.is_none() => {
            words.iter().any(|w| word.value.eq_ignore_ascii_case(w))
        }
        Some(_) | None => false,
    }
}
