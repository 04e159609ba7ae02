//! CREATE TABLE AS and SELECT INTO.

use crate::ast::{CreateTableAs, QueryStatement, Statement, TableSource, sql};
use crate::error::unsupported_feature;
use crate::parse;
use crate::parse::ddl::create;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser, query};
use repr::SqlError;
use sqlparser::ast::{Expr, ObjectName, Query, SetExpr};
use sqlparser::tokenizer::Token;

/// Whether CREATE TABLE is followed by a query: after the name come only names of columns, and
/// later AS.
pub(super) fn peek_create_table_as(parser: &StatementParser<'_>) -> bool {
    let token = |n: usize| &parser.sqlparser.peek_nth_token_ref(n).token;
    let word = |n: usize| parser.word(n).unwrap_or_default();
    let mut n = 1;
    while word(n) != "TABLE" {
        n += 1;
    }
    n += 1;
    if word(n) == "IF" {
        n += 3;
    }
    n += 1;
    while *token(n) == Token::Period {
        n += 2;
    }
    if *token(n) == Token::LParen {
        while matches!(token(n), Token::LParen | Token::Comma) {
            n += 2;
        }
        if *token(n) != Token::RParen {
            return false;
        }
        n += 1;
    }
    let mut depth = 0;
    loop {
        match token(n) {
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            Token::EOF => return false,
            _ if depth == 0 && word(n) == "AS" => return true,
            _ => {}
        }
        n += 1;
    }
}

pub(super) fn create_table_as(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    let _ = parser.accept(&["GLOBAL"]) || parser.accept(&["LOCAL"]);
    let temporary = parser.accept(&["TEMPORARY"]) || parser.accept(&["TEMP"]);
    parser.accept(&["UNLOGGED"]);
    parser.expect("TABLE")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    let mut columns = vec![];
    if parser.accept_token(&Token::LParen) {
        columns = create::idents(parser)?;
        parser.expect_token(&Token::RParen)?;
    }
    let on_commit = storage_options(parser)?;
    parser.expect("AS")?;
    let source = if parser.peek_words(&["EXECUTE"]) {
        match parse::execute(parser)? {
            Statement::Execute { name, args } => TableSource::Prepared { name, args },
            _ => return Err(parser.unexpected()),
        }
    } else {
        TableSource::Query(without_as_of(query::query(parser)?)?)
    };
    let with_data = !parser.accept(&["WITH", "NO", "DATA"]);
    parser.accept(&["WITH", "DATA"]);
    Ok(Statement::CreateTableAs(Box::new(CreateTableAs {
        name,
        columns,
        if_not_exists,
        temporary,
        on_commit,
        source,
        with_data,
        tag: "CREATE TABLE AS",
    })))
}

/// Passes over what means nothing here: where and how rows are stored. Returns the ON COMMIT
/// clause among that.
fn storage_options(parser: &mut StatementParser<'_>) -> Parse<Option<sql::OnCommit>> {
    if parser.accept(&["USING"]) {
        parser.ident()?;
    }
    if parser.accept(&["WITH"]) {
        parenthesized_options(parser)?;
    }
    let mut on_commit = None;
    if parser.accept(&["ON", "COMMIT"]) {
        on_commit = Some(if parser.accept(&["PRESERVE", "ROWS"]) {
            sql::OnCommit::PreserveRows
        } else if parser.accept(&["DELETE", "ROWS"]) {
            sql::OnCommit::DeleteRows
        } else {
            parser.expect("DROP")?;
            sql::OnCommit::Drop
        });
    }
    if parser.accept(&["TABLESPACE"]) {
        parser.ident()?;
    }
    Ok(on_commit)
}

/// A query, or CREATE TABLE AS if it has INTO.
pub(crate) fn select_into(mut statement: QueryStatement) -> Parse<Statement> {
    let Some(into) = take_into(&mut statement.query) else {
        return Ok(Statement::Query(statement));
    };
    let [target] = into.targets.as_slice() else {
        return Err(SqlError::syntax(Some(",")));
    };
    let name = match target {
        Expr::Identifier(name) => vec![name.clone()],
        Expr::CompoundIdentifier(names) => names.clone(),
        other => return Err(SqlError::syntax(Some(&other.to_string()))),
    };
    Ok(Statement::CreateTableAs(Box::new(CreateTableAs {
        name: ObjectName::from(name),
        columns: vec![],
        if_not_exists: false,
        temporary: into.temporary,
        on_commit: None,
        source: TableSource::Query(without_as_of(statement)?),
        with_data: true,
        tag: "SELECT INTO",
    })))
}

fn without_as_of(statement: QueryStatement) -> Parse<Box<Query>> {
    match statement.as_of {
        None => Ok(statement.query),
        Some(_) => Err(unsupported_feature("AS OF in CREATE TABLE AS")),
    }
}

/// Takes INTO out of the first SELECT of a query.
fn take_into(query: &mut Query) -> Option<sql::SelectInto> {
    let mut body = query.body.as_mut();
    loop {
        match body {
            SetExpr::Select(select) => return select.into.take(),
            SetExpr::SetOperation { left, .. } => body = left.as_mut(),
            _ => return None,
        }
    }
}
