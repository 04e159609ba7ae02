//! LISTEN, UNLISTEN and NOTIFY.

use crate::ast::Statement;
use crate::parse::{Front, Parse, fold};
use sqlparser::tokenizer::Token;

impl Front<'_> {
    pub(crate) fn notification(&mut self) -> Parse<Statement> {
        if self.accept(&["LISTEN"]) {
            let channel = fold(&self.ident()?);
            return Ok(Statement::Listen { channel });
        }
        if self.accept(&["UNLISTEN"]) {
            let channel = match self.accept_token(&Token::Mul) {
                true => None,
                false => Some(fold(&self.ident()?)),
            };
            return Ok(Statement::Unlisten { channel });
        }
        self.expect("NOTIFY")?;
        let channel = fold(&self.ident()?);
        let payload = match self.accept_token(&Token::Comma) {
            true => self.string()?,
            false => String::new(),
        };
        Ok(Statement::Notify { channel, payload })
    }
}
