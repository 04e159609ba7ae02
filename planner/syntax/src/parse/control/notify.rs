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
        let channel = if parser.accept_token(&Token::Mul) {
            None
        } else {
            Some(fold(&parser.ident()?))
        };
        return Ok(Statement::Unlisten { channel });
    }
    parser.expect("NOTIFY")?;
    let channel = fold(&parser.ident()?);
    let payload = if parser.accept_token(&Token::Comma) {
        parser.string()?
    } else {
        String::new()
    };
    Ok(Statement::Notify { channel, payload })
}
