//! SELECT with AS OF, and SUBSCRIBE.

pub(super) mod copy;
mod envelope;
pub(super) mod explain;
pub(super) mod merge;
pub(super) mod with;

use super::{Parse, StatementParser, is_keyword, new_parser};
use crate::ast::{AsOf, QueryStatement, Statement, Subscribe, SubscribeRelation};
use crate::parse::ddl::create_as::select_into;
use crate::parse::option::parenthesized_options;
use envelope::envelope;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub(super) fn query_statement(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let query = query(parser)?;
    select_into(query)
}

/// A query and its AS OF. sqlparser would take `AS` for an alias, so the tokens are cut there
/// first.
pub(super) fn query(parser: &mut StatementParser<'_>) -> Parse<QueryStatement> {
    let start = parser.sqlparser.index();
    let Some(cut) = find_as_of(&parser.tokens, start) else {
        let query = parser.sql(|p| p.parse_query())?;
        return Ok(QueryStatement { query, as_of: None });
    };
    let mut head = new_parser(&parser.tokens[start..cut]);
    let query = head.parse_query().map_err(|e| parser.translate(e))?;
    if head.peek_token_ref().token != Token::EOF {
        return Err(parser.source.syntax_error(head.peek_token_ref()));
    }
    parser.restart_at(cut);
    let as_of = as_of_clause(parser)?;
    Ok(QueryStatement { query, as_of })
}

/// `AS OF [AT LEAST] expression`, if it comes next.
pub(super) fn as_of_clause(parser: &mut StatementParser<'_>) -> Parse<Option<AsOf>> {
    if !parser.accept(&["AS", "OF"]) {
        return Ok(None);
    }
    let at_least = parser.accept(&["AT", "LEAST"]);
    let expr = parser.expr()?;
    Ok(Some(AsOf { at_least, expr }))
}

pub(super) fn subscribe(parser: &mut StatementParser<'_>) -> Parse<Subscribe> {
    parser.expect("SUBSCRIBE")?;
    parser.accept(&["TO"]);
    let relation = if parser.accept_token(&Token::LParen) {
        let query = parser.sql(|p| p.parse_query())?;
        parser.expect_token(&Token::RParen)?;
        SubscribeRelation::Query(query)
    } else if parser.peek_words(&["SELECT"]) || parser.peek_words(&["VALUES"]) {
        return Err(parser
            .unexpected()
            .with_hint("Put the query in parentheses: SUBSCRIBE (SELECT ...)."));
    } else {
        SubscribeRelation::Name(parser.object_name()?)
    };
    let early = envelope(parser, None)?;
    let mut options = vec![];
    if parser.accept(&["WITH"]) {
        options = parenthesized_options(parser)?;
    }
    let as_of = as_of_clause(parser)?;
    let up_to = if parser.accept(&["UP", "TO"]) {
        Some(parser.expr()?)
    } else {
        None
    };
    Ok(Subscribe {
        relation,
        // Materialize documents the clause before WITH, and its examples have it at the end.
        envelope: envelope(parser, early)?,
        options,
        as_of,
        up_to,
    })
}

/// The index of an `AS` that begins an AS OF at this level of parentheses.
fn find_as_of(tokens: &[TokenWithSpan], start: usize) -> Option<usize> {
    let mut depth = 0usize;
    for (i, token) in tokens.iter().enumerate().skip(start) {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen if depth == 0 => return None,
            Token::RParen => depth -= 1,
            Token::Word(_) if depth == 0 && i > start && is_keyword(token, Keyword::AS) => {
                let (of, after) = (tokens.get(i + 1), tokens.get(i + 2).map(|t| &t.token));
                // `SELECT 1 AS of` names a column.
                let names_column = match after {
                    None | Some(Token::Comma) | Some(Token::RParen) => true,
                    Some(Token::Word(w)) => w.keyword == Keyword::FROM,
                    Some(_) => false,
                };
                if of.is_some_and(|t| is_keyword(t, Keyword::OF)) && !names_column {
                    return Some(i);
                }
            }
            _ => {}
        }
    }
    None
}
