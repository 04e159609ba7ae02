//! MERGE.

use crate::ast::{Merge, MergeAction, MergeClause, Statement};
use crate::parse::ddl::create;
use crate::parse::{Parse, StatementParser};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

pub(crate) fn merge(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("MERGE")?;
    parser.expect("INTO")?;
    parser.accept(&["ONLY"]);
    let target = parser.object_name()?;
    parser.accept_token(&Token::Mul);
    let alias = if parser.accept(&["AS"]) || !parser.peek_words(&["USING"]) {
        Some(parser.ident()?)
    } else {
        None
    };
    parser.expect("USING")?;
    let source = parser.sql(Parser::parse_table_and_joins)?;
    parser.expect("ON")?;
    let on = parser.expr()?;
    let mut clauses = vec![merge_clause(parser)?];
    while parser.peek_words(&["WHEN"]) {
        clauses.push(merge_clause(parser)?);
    }
    Ok(Statement::Merge(Box::new(Merge {
        target,
        alias,
        source,
        on,
        clauses,
    })))
}

fn merge_clause(parser: &mut StatementParser<'_>) -> Parse<MergeClause> {
    parser.expect("WHEN")?;
    let matched = !parser.accept(&["NOT"]);
    parser.expect("MATCHED")?;
    let condition = if parser.accept(&["AND"]) {
        Some(parser.expr()?)
    } else {
        None
    };
    parser.expect("THEN")?;
    let action = match parser.word(0).as_deref() {
        Some("DO") => {
            parser.expect("DO")?;
            parser.expect("NOTHING")?;
            MergeAction::DoNothing
        }
        Some("DELETE") if matched => {
            parser.expect("DELETE")?;
            MergeAction::Delete
        }
        Some("UPDATE") if matched => {
            parser.expect("UPDATE")?;
            parser.expect("SET")?;
            let assignments =
                |p: &mut Parser<'static>| p.parse_comma_separated(Parser::parse_assignment);
            MergeAction::Update(parser.sql(assignments)?)
        }
        Some("INSERT") if !matched => merged_row(parser)?,
        Some(_) | None => return Err(parser.unexpected()),
    };
    Ok(MergeClause {
        matched,
        condition,
        action,
    })
}

fn merged_row(parser: &mut StatementParser<'_>) -> Parse<MergeAction> {
    parser.expect("INSERT")?;
    let mut columns = vec![];
    if parser.accept_token(&Token::LParen) {
        columns = create::idents(parser)?;
        parser.expect_token(&Token::RParen)?;
    }
    let values = if parser.accept(&["DEFAULT", "VALUES"]) {
        None
    } else {
        parser.expect("VALUES")?;
        let row = |p: &mut Parser<'static>| {
            p.parse_parenthesized(|p| p.parse_comma_separated(Parser::parse_expr))
        };
        Some(parser.sql(row)?)
    };
    Ok(MergeAction::Insert { columns, values })
}
