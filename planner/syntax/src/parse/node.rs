//! ALTER NODE, DROP NODE, CREATE JOIN TOKEN, ALTER SYSTEM ROTATE.

use super::{Front, Parse};
use crate::ast::{
    ChangeNode, CreateJoinToken, NodeChange, RenewKeys, Statement, ValidFor, position,
};
use sqlparser::tokenizer::Token;

/// A node's number, as SHOW NODES has it; `n2`, as messages have it, will do.
pub fn node_number(text: &str) -> Option<u64> {
    let digits = text.strip_prefix(['n', 'N']).unwrap_or(text);
    digits.parse().ok()
}

impl Front<'_> {
    pub(super) fn alter_node(&mut self) -> Parse<Statement> {
        let node = self.node()?;
        let change = if self.accept(&["DRAIN"]) {
            NodeChange::Drain
        } else if self.accept(&["UNDRAIN"]) {
            NodeChange::Undrain
        } else {
            return Err(self.unexpected());
        };
        Ok(Statement::ChangeNode(ChangeNode { node, change }))
    }

    pub(super) fn rotate(&mut self) -> Parse<Statement> {
        if self.accept(&["SECRETS", "KEY"]) {
            return Ok(Statement::RenewKeys(RenewKeys::Secrets));
        }
        if self.accept(&["SERVER", "AUTHORITY"]) {
            return Ok(Statement::RenewKeys(RenewKeys::ServerAuthority));
        }
        if self.accept(&["MESH", "AUTHORITY"]) {
            return Ok(Statement::RenewKeys(RenewKeys::Authority));
        }
        Err(self.unexpected())
    }

    pub(super) fn drop_node(&mut self) -> Parse<Statement> {
        let if_exists = self.accept(&["IF", "EXISTS"]);
        let node = self.node()?;
        let change = NodeChange::Drop { if_exists };
        Ok(Statement::ChangeNode(ChangeNode { node, change }))
    }

    fn node(&mut self) -> Parse<u64> {
        let number = match &self.parser.peek_token_ref().token {
            Token::Number(number, _) => node_number(number),
            Token::Word(word) if word.quote_style.is_none() => node_number(&word.value),
            _ => None,
        };
        let Some(number) = number else {
            return Err(self.unexpected());
        };
        self.parser.advance_token();
        Ok(number)
    }

    pub(super) fn create_join_token(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("JOIN")?;
        self.expect("TOKEN")?;
        let valid_for = self.valid_for()?;
        Ok(Statement::CreateJoinToken(CreateJoinToken { valid_for }))
    }

    pub(super) fn valid_for(&mut self) -> Parse<Option<ValidFor>> {
        if !self.accept(&["VALID"]) {
            return Ok(None);
        }
        self.expect("FOR")?;
        self.accept(&["INTERVAL"]);
        let at = position(self.parser.peek_token_ref().span);
        Ok(Some((self.string()?, at)))
    }
}
