//! The tokens of a block.

use super::{BodyParser, expression};
use crate::parse::{Parse, Parsed, fold};
use repr::{SqlError, SqlState};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The identifier or the numbered parameter that a token is.
pub(super) fn name_of(token: &TokenWithSpan) -> Option<String> {
    match &token.token {
        Token::Word(word) => Some(fold(&Ident {
            value: word.value.clone(),
            quote_style: word.quote_style,
            span: token.span,
        })),
        Token::Placeholder(number) => Some(number.clone()),
        _ => None,
    }
}

impl<'t> BodyParser<'t> {
    /// The number of the next token's line.
    pub(super) fn line(&mut self) -> u32 {
        let next = self.peek().map(|token| self.source.byte_range(token).start);
        let (counted, line) = self.line;
        let next = next.unwrap_or(counted).max(counted);
        let breaks = self.text[counted..next].matches('\n').count();
        self.line = (next, line.saturating_add(breaks as u32));
        self.line.1
    }

    /// The next token in upper case, if it is a word without quotes.
    pub(super) fn word(&self) -> Option<String> {
        match &self.peek()?.token {
            Token::Word(word) if word.quote_style.is_none() => Some(word.value.to_uppercase()),
            _ => None,
        }
    }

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

    /// An identifier, or a numbered parameter.
    pub(super) fn name(&mut self) -> Parse<String> {
        let name = self
            .peek()
            .and_then(name_of)
            .ok_or_else(|| self.unexpected())?;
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
    /// parentheses, brackets and CASEs.
    pub(super) fn skip(&mut self, is_end: impl Fn(&Self, usize) -> bool) {
        let mut depth = 0usize;
        while self.peek().is_some() && !self.ends(&Token::SemiColon) && !is_end(self, depth) {
            let is_field = self.at > 0 && self.tokens[self.at - 1].token == Token::Period;
            let is_keyword = |word| !is_field && self.is(self.at, word);
            let opens =
                self.ends(&Token::LParen) || self.ends(&Token::LBracket) || is_keyword("CASE");
            let closes =
                self.ends(&Token::RParen) || self.ends(&Token::RBracket) || is_keyword("END");
            depth = (depth + usize::from(opens)).saturating_sub(usize::from(closes));
            self.at += 1;
        }
    }

    /// The text from this token up to the current one.
    pub(super) fn text_from(&self, from: usize) -> &'t str {
        self.text_of(from, self.at)
    }

    pub(super) fn text_of(&self, from: usize, to: usize) -> &'t str {
        match self.tokens[from..to] {
            [] => "",
            [ref first, .., ref last] => {
                &self.text[self.source.byte_range(first).start..self.source.byte_range(last).end]
            }
            [ref only] => &self.text[self.source.byte_range(only)],
        }
    }

    /// The text up to one of these words, a semicolon or, in a list, a comma or a closing parenthesis.
    /// These are not read.
    pub(super) fn text_up_to(&mut self, ends: &[&str], in_list: bool) -> Parse<&'t str> {
        let from = self.at;
        self.skip(|body, depth| {
            let is_end = || ends.iter().any(|end| body.is(body.at, end));
            let ends_item = || body.ends(&Token::Comma) || body.ends(&Token::RParen);
            depth == 0 && (is_end() || in_list && ends_item())
        });
        match self.text_from(from) {
            "" => Err(self.unexpected()),
            text => Ok(text),
        }
    }

    /// A query for the value of the expression that [`BodyParser::text_up_to`] finds.
    pub(super) fn expression(&mut self, ends: &[&str], in_list: bool) -> Parse<Parsed> {
        expression(self.text_up_to(ends, in_list)?)
    }
}
