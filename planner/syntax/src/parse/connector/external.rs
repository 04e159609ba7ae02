//! CREATE and ALTER of secrets and connections.

use crate::ast::{ExternalChange, ExternalStatement, ObjectKind, Statement, WithOption};
use crate::parse;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser};
use sqlparser::tokenizer::Token;

fn statement(statement: ExternalStatement) -> Statement {
    Statement::External(Box::new(statement))
}

pub(crate) fn create_secret(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("SECRET")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    parser.expect("AS")?;
    let value = Box::new(parser.expr()?);
    Ok(statement(ExternalStatement::CreateSecret {
        name,
        if_not_exists,
        value,
    }))
}

pub(crate) fn create_connection(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("CONNECTION")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    parser.expect("TO")?;
    let to = if parser.accept(&["CONFLUENT", "SCHEMA", "REGISTRY"]) {
        "confluent schema registry".to_owned()
    } else {
        crate::parse::fold(&parser.ident()?).to_lowercase()
    };
    let options = parenthesized_options(parser)?;
    let with = options_after_with(parser)?;
    Ok(statement(ExternalStatement::CreateConnection {
        name,
        if_not_exists,
        to,
        options,
        with,
    }))
}

/// Parses the rest of ALTER SECRET or ALTER CONNECTION.
pub(crate) fn alter_external(
    parser: &mut StatementParser<'_>,
    kind: ObjectKind,
) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let name = parser.object_name()?;
    let change = if kind == ObjectKind::Secret && parser.accept(&["AS"]) {
        ExternalChange::Value(Box::new(parser.expr()?))
    } else if parser.accept(&["RENAME", "TO"]) {
        ExternalChange::Name(parser.ident()?)
    } else if parser.accept(&["OWNER", "TO"]) {
        ExternalChange::Owner(parser.ident()?)
    } else if parser.accept(&["SET", "SCHEMA"]) {
        ExternalChange::Schema(parser.ident()?)
    } else if kind == ObjectKind::Connection {
        if parser.peek_words(&["ROTATE", "KEYS"]) {
            return Ok(parse::unsupported(
                parser,
                "ALTER CONNECTION ... ROTATE KEYS",
            ));
        }
        connection_changes(parser)?
    } else {
        return Err(parser.unexpected());
    };
    Ok(statement(ExternalStatement::Alter {
        kind,
        name,
        if_exists,
        change,
    }))
}

/// `SET (...), RESET (...), ... [WITH (...)]`. DROP means RESET.
fn connection_changes(parser: &mut StatementParser<'_>) -> Parse<ExternalChange> {
    let (mut set, mut reset) = (vec![], vec![]);
    loop {
        let list = if parser.accept(&["RESET"]) || parser.accept(&["DROP"]) {
            &mut reset
        } else {
            parser.expect("SET").map(|()| &mut set)?
        };
        list.extend(parenthesized_options(parser)?);
        if !parser.accept_token(&Token::Comma) {
            let with = options_after_with(parser)?;
            return Ok(ExternalChange::Options { set, reset, with });
        }
    }
}

/// `[WITH (...)]`
pub(super) fn options_after_with(parser: &mut StatementParser<'_>) -> Parse<Vec<WithOption>> {
    if parser.accept(&["WITH"]) {
        parenthesized_options(parser)
    } else {
        Ok(vec![])
    }
}

pub(crate) fn validate(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("VALIDATE")?;
    parser.expect("CONNECTION")?;
    let name = parser.object_name()?;
    Ok(statement(ExternalStatement::Validate(name)))
}
