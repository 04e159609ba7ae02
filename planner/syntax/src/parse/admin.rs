//! ALTER NODE, DROP NODE, CREATE JOIN TOKEN, ALTER SYSTEM ROTATE.

use super::{Parse, StatementParser};
use crate::ast::{
    ChangeNode, CreateJoinToken, NodeChange, RotateKeys, Statement, ValidFor, position,
};
use sqlparser::tokenizer::Token;

/// A node's number, as SHOW NODES has it; `n2`, as messages have it, will do.
pub fn node_number(text: &str) -> Option<u64> {
    let digits = text.strip_prefix(['n', 'N']).unwrap_or(text);
    digits.parse().ok()
}

pub(super) fn alter_node(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let node = node(parser)?;
    let change = if parser.accept(&["DRAIN"]) {
        NodeChange::Drain
    } else if parser.accept(&["UNDRAIN"]) {
        NodeChange::Undrain
    } else {
        return Err(parser.unexpected());
    };
    Ok(Statement::ChangeNode(ChangeNode { node, change }))
}

pub(super) fn rotate(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    if parser.accept(&["SECRETS", "KEY"]) {
        return Ok(Statement::RotateKeys(RotateKeys::Secrets));
    }
    if parser.accept(&["SERVER", "AUTHORITY"]) {
        return Ok(Statement::RotateKeys(RotateKeys::ServerAuthority));
    }
    if parser.accept(&["MESH", "AUTHORITY"]) {
        return Ok(Statement::RotateKeys(RotateKeys::Authority));
    }
    Err(parser.unexpected())
}

pub(super) fn drop_node(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let node = node(parser)?;
    let change = NodeChange::Drop { if_exists };
    Ok(Statement::ChangeNode(ChangeNode { node, change }))
}

fn node(parser: &mut StatementParser<'_>) -> Parse<u64> {
    let number = match &parser.sqlparser.peek_token_ref().token {
        Token::Number(number, _) => node_number(number),
        Token::Word(word) if word.quote_style.is_none() => node_number(&word.value),
        _ => None,
    };
    let Some(number) = number else {
        return Err(parser.unexpected());
    };
    parser.sqlparser.advance_token();
    Ok(number)
}

pub(super) fn create_join_token(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("JOIN")?;
    parser.expect("TOKEN")?;
    let valid_for = valid_for(parser)?;
    Ok(Statement::CreateJoinToken(CreateJoinToken { valid_for }))
}

pub(super) fn valid_for(parser: &mut StatementParser<'_>) -> Parse<Option<ValidFor>> {
    if !parser.accept(&["VALID"]) {
        return Ok(None);
    }
    parser.expect("FOR")?;
    parser.accept(&["INTERVAL"]);
    let at = position(parser.sqlparser.peek_token_ref().span);
    Ok(Some((parser.string()?, at)))
}
