//! LISTEN, UNLISTEN and NOTIFY.

use crate::ast::Statement;
use crate::parse::{Parse, StatementParser, fold};
use sqlparser::tokenizer::Token;

pub(crate) fn notification(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    if parser.accept(&["LISTEN"]) {
        let channel = fold(&parser.ident()?);
        return Ok(Statement::Listen { channel });
    }
    if parser.accept(&["UNLISTEN"]) {
        let channel = match parser.accept_token(&Token::Mul) {
            true => None,
            false => Some(fold(&parser.ident()?)),
        };
        return Ok(Statement::Unlisten { channel });
    }
    parser.expect("NOTIFY")?;
    let channel = fold(&parser.ident()?);
    let payload = match parser.accept_token(&Token::Comma) {
        true => parser.string()?,
        false => String::new(),
    };
    Ok(Statement::Notify { channel, payload })
}
