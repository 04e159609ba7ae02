//! CREATE and ALTER of secrets and connections.

use crate::ast::{ExternalChange, ExternalStatement, ObjectKind, Statement, WithOption};
use crate::parse::{Front, Parse};
use sqlparser::tokenizer::Token;

fn statement(statement: ExternalStatement) -> Statement {
    Statement::External(Box::new(statement))
}

impl Front<'_> {
    pub(crate) fn create_secret(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("SECRET")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        self.expect("AS")?;
        let value = Box::new(self.expr()?);
        Ok(statement(ExternalStatement::CreateSecret {
            name,
            if_not_exists,
            value,
        }))
    }

    pub(crate) fn create_connection(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("CONNECTION")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        self.expect("TO")?;
        let to = match self.accept(&["CONFLUENT", "SCHEMA", "REGISTRY"]) {
            true => "confluent schema registry".to_owned(),
            false => crate::parse::fold(&self.ident()?).to_lowercase(),
        };
        let options = self.parenthesized_options()?;
        let with = self.options_after_with()?;
        Ok(statement(ExternalStatement::CreateConnection {
            name,
            if_not_exists,
            to,
            options,
            with,
        }))
    }

    /// What comes after ALTER SECRET or ALTER CONNECTION.
    pub(crate) fn alter_external(&mut self, kind: ObjectKind) -> Parse<Statement> {
        let if_exists = self.accept(&["IF", "EXISTS"]);
        let name = self.object_name()?;
        let change = if kind == ObjectKind::Secret && self.accept(&["AS"]) {
            ExternalChange::Value(Box::new(self.expr()?))
        } else if self.accept(&["RENAME", "TO"]) {
            ExternalChange::Name(self.ident()?)
        } else if self.accept(&["OWNER", "TO"]) {
            ExternalChange::Owner(self.ident()?)
        } else if self.accept(&["SET", "SCHEMA"]) {
            ExternalChange::Schema(self.ident()?)
        } else if kind == ObjectKind::Connection {
            if self.peek_words(&["ROTATE", "KEYS"]) {
                return Ok(self.unsupported("ALTER CONNECTION ... ROTATE KEYS"));
            }
            self.connection_changes()?
        } else {
            return Err(self.unexpected());
        };
        Ok(statement(ExternalStatement::Alter {
            kind,
            name,
            if_exists,
            change,
        }))
    }

    /// `SET (...), RESET (...), ... [WITH (...)]`. DROP means RESET.
    fn connection_changes(&mut self) -> Parse<ExternalChange> {
        let (mut set, mut reset) = (vec![], vec![]);
        loop {
            let list = match self.accept(&["RESET"]) || self.accept(&["DROP"]) {
                true => &mut reset,
                false => self.expect("SET").map(|()| &mut set)?,
            };
            list.extend(self.parenthesized_options()?);
            if !self.accept_token(&Token::Comma) {
                let with = self.options_after_with()?;
                return Ok(ExternalChange::Options { set, reset, with });
            }
        }
    }

    /// `[WITH (...)]`
    pub(super) fn options_after_with(&mut self) -> Parse<Vec<WithOption>> {
        match self.accept(&["WITH"]) {
            true => self.parenthesized_options(),
            false => Ok(vec![]),
        }
    }

    pub(crate) fn validate(&mut self) -> Parse<Statement> {
        self.expect("VALIDATE")?;
        self.expect("CONNECTION")?;
        let name = self.object_name()?;
        Ok(statement(ExternalStatement::Validate(name)))
    }
}
