//! The tokens of a block.

use super::{Body, one};
use crate::parse::{Parse, Parsed, fold};
use repr::{SqlError, SqlState};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan};

impl Body<'_> {
    pub(super) fn peek(&self) -> Option<&TokenWithSpan> {
        self.tokens.get(self.at)
    }

    pub(super) fn is(&self, at: usize, wanted: &str) -> bool {
        let token = self.tokens.get(at).map(|t| &t.token);
        matches!(token, Some(Token::Word(w)) if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(wanted))
    }

    pub(super) fn accept(&mut self, word: &str) -> bool {
        let found = self.is(self.at, word);
        self.at += usize::from(found);
        found
    }

    pub(super) fn take(&mut self, token: &Token) -> bool {
        let found = self.peek().is_some_and(|t| t.token == *token);
        self.at += usize::from(found);
        found
    }

    pub(super) fn unexpected(&self) -> SqlError {
        match self.peek() {
            Some(token) => self.source.syntax_error(token),
            None => SqlError::syntax(None),
        }
    }

    pub(super) fn expect(&mut self, word: &str) -> Parse<()> {
        if self.accept(word) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    pub(super) fn semicolon(&mut self) -> Parse<()> {
        if self.take(&Token::SemiColon) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    /// An identifier.
    pub(super) fn name(&mut self) -> Parse<String> {
        let Some(Token::Word(word)) = self.peek().map(|t| &t.token) else {
            return Err(self.unexpected());
        };
        let name = fold(&Ident {
            value: word.value.clone(),
            quote_style: word.quote_style,
            span: sqlparser::tokenizer::Span::empty(),
        });
        self.at += 1;
        Ok(name)
    }

    /// `<<name>>`
    pub(super) fn label(&mut self) -> Parse<Option<String>> {
        if !self.take(&Token::ShiftLeft) {
            return Ok(None);
        }
        let name = self.name()?;
        if self.take(&Token::ShiftRight) {
            Ok(Some(name))
        } else {
            Err(self.unexpected())
        }
    }

    /// The label may stand behind END, too.
    pub(super) fn label_again(&mut self, label: Option<&str>) -> Parse<()> {
        if !matches!(self.peek().map(|t| &t.token), Some(Token::Word(_))) {
            return Ok(());
        }
        let again = self.name()?;
        match label {
            Some(label) if label == again => Ok(()),
            Some(label) => {
                let message =
                    format!("end label \"{again}\" differs from block's label \"{label}\"");
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
            None => {
                let message = format!("end label \"{again}\" specified for unlabeled block");
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
        }
    }

    pub(super) fn ends(&self, token: &Token) -> bool {
        self.peek().is_some_and(|t| t.token == *token)
    }

    /// Skips tokens up to a semicolon or what `is_end` says, which also gets the number of open
    /// parentheses and CASEs.
    pub(super) fn skip(&mut self, is_end: impl Fn(&Self, usize) -> bool) {
        let mut depth = 0usize;
        while self.peek().is_some() && !self.ends(&Token::SemiColon) && !is_end(self, depth) {
            let opens = self.ends(&Token::LParen) || self.is(self.at, "CASE");
            let closes = self.ends(&Token::RParen) || (depth > 0 && self.is(self.at, "END"));
            depth = (depth + usize::from(opens)).saturating_sub(usize::from(closes));
            self.at += 1;
        }
    }

    /// The text from this token up to the current one.
    pub(super) fn text_from(&self, from: usize) -> &str {
        self.text_of(from, self.at)
    }

    pub(super) fn text_of(&self, from: usize, to: usize) -> &str {
        match self.tokens[from..to] {
            [] => "",
            [ref first, .., ref last] => {
                &self.text[self.source.byte_range(first).start..self.source.byte_range(last).end]
            }
            [ref only] => &self.text[self.source.byte_range(only)],
        }
    }

    pub(super) fn up_to_semicolon(&mut self) -> Parse<String> {
        let from = self.at;
        self.skip(|_, _| false);
        let text = self.text_from(from).to_owned();
        self.semicolon()?;
        Ok(text)
    }

    /// A query for the value of an expression, which ends with one of these words or, if there are
    /// none, with a semicolon.
    pub(super) fn value(&mut self, ends: &[&str]) -> Parse<Parsed> {
        let value = self.expression(ends, false)?;
        match ends {
            [] => self.semicolon()?,
            _ if self.peek().is_some() && !self.ends(&Token::SemiColon) => self.at += 1,
            _ => return Err(self.unexpected()),
        }
        Ok(value)
    }

    /// A query for the value of an expression up to one of these words, a semicolon or, in a list,
    /// a comma, which are not read.
    pub(super) fn expression(&mut self, ends: &[&str], in_list: bool) -> Parse<Parsed> {
        let from = self.at;
        self.skip(|body, depth| {
            let is_end = || ends.iter().any(|end| body.is(body.at, end));
            depth == 0 && (is_end() || (in_list && body.ends(&Token::Comma)))
        });
        let text = self.text_from(from);
        if text.is_empty() {
            Err(self.unexpected())
        } else {
            one(&format!("SELECT {text}"))
        }
    }
}
