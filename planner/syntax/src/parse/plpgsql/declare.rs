//! DECLARE.

use super::{BodyParser, one, syntax_error};
use crate::ast::plpgsql::{Declaration, DeclarationKind, VariableType};
use crate::parse::ddl::function::function_type;
use crate::parse::{Parse, StatementParser};
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

impl BodyParser<'_> {
    /// Parses the declarations between DECLARE and BEGIN.
    pub(super) fn declarations(&mut self) -> Parse<Vec<Declaration>> {
        let mut declared: Vec<Declaration> = vec![];
        while !self.is(self.at, "BEGIN") {
            // DECLARE may be repeated.
            if self.accept("DECLARE") {
                continue;
            }
            plan::budget::checkpoint();
            let (line, name) = (self.line(), self.name()?);
            if declared.iter().any(|other| other.name == name) {
                return Err(syntax_error(format!(
                    "duplicate declaration at or near \"{name}\""
                )));
            }
            let kind = self.declaration(&name)?;
            self.semicolon()?;
            declared.push(Declaration { name, line, kind });
        }
        Ok(declared)
    }

    fn declaration(&mut self, name: &str) -> Parse<DeclarationKind> {
        if self.is(self.at, "ALIAS") && self.is(self.at + 1, "FOR") {
            self.at += 2;
            return self.target().map(DeclarationKind::Alias);
        }
        let scroll = self.scroll()?;
        if scroll.is_some() || self.is(self.at, "CURSOR") {
            return self.cursor(scroll);
        }
        let is_constant = self.accept("CONSTANT");
        let ty = self.variable_type()?;
        let collation = self.accept("COLLATE").then(|| self.target()).transpose()?;
        let not_null = self.accept("NOT");
        if not_null {
            self.expect("NULL")?;
        }
        let has_value =
            self.take(&Token::Assignment) || self.take(&Token::Eq) || self.accept("DEFAULT");
        if not_null && !has_value {
            let message = format!(
                "variable \"{name}\" must have a default value, since it's declared NOT NULL"
            );
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        Ok(DeclarationKind::Variable {
            ty,
            collation,
            is_constant,
            not_null,
            value: has_value.then(|| self.expression(&[], false)).transpose()?,
        })
    }

    fn cursor(&mut self, scroll: Option<bool>) -> Parse<DeclarationKind> {
        self.expect("CURSOR")?;
        let parameters = self.parenthesized(|body| Ok((body.name()?, body.variable_type()?)))?;
        if !self.accept("IS") {
            self.expect("FOR")?;
        }
        Ok(DeclarationKind::Cursor {
            scroll,
            parameters,
            query: one(self.text_up_to(&[], false)?)?,
        })
    }

    fn variable_type(&mut self) -> Parse<VariableType> {
        let from = self.at;
        self.skip(|body, depth| {
            let mut words = ["NOT", "DEFAULT", "COLLATE"].iter();
            let mut signs = [Token::Assignment, Token::Eq, Token::Comma, Token::RParen].into_iter();
            depth == 0
                && (signs.any(|sign| body.ends(&sign)) || words.any(|word| body.is(body.at, word)))
        });
        let tokens = &self.tokens[from..self.at];
        if tokens.is_empty() {
            return Err(self.unexpected());
        }
        let mut parser = StatementParser::of_written(&self.source, tokens)?;
        let ty = if tokens.iter().any(|token| token.token == Token::Mod) {
            let name = parser.object_name()?;
            parser.expect_token(&Token::Mod)?;
            if parser.accept(&["ROWTYPE"]) {
                VariableType::RowOf(name)
            } else {
                parser.expect("TYPE")?;
                VariableType::TypeOf(name)
            }
        } else {
            VariableType::Named(function_type(&mut parser)?)
        };
        parser.expect_end()?;
        Ok(ty)
    }
}
