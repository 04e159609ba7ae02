//! What comes after CREATE SOURCE ... FROM WEBHOOK.

use crate::ast::{CheckValue, CheckVariable, WebhookClauses};
use crate::error::unsupported_feature;
use crate::name::Name;
use crate::parse::{Front, Parse, fold};
use catalog::webhook::{BodyFormat, HeaderFilter};
use sqlparser::tokenizer::{Span, Token};

impl Front<'_> {
    pub(super) fn webhook_clauses(&mut self) -> Parse<WebhookClauses> {
        self.expect("BODY")?;
        self.expect("FORMAT")?;
        let formats: [(&[&str], BodyFormat); 4] = [
            (&["JSON", "ARRAY"], BodyFormat::JsonArray),
            (&["JSON"], BodyFormat::Json),
            (&["TEXT"], BodyFormat::Text),
            (&["BYTES"], BodyFormat::Bytes),
        ];
        let Some((_, body)) = formats.into_iter().find(|(words, _)| self.accept(words)) else {
            return Err(self.unexpected());
        };
        let mut clauses = WebhookClauses {
            body,
            headers: None,
            header_columns: vec![],
            deduplicate_by: None,
            check: None,
        };
        loop {
            if self.accept(&["INCLUDE", "HEADER"]) {
                let (header, column, is_bytes) = self.header_column()?;
                clauses
                    .header_columns
                    .push((header.to_lowercase(), column, is_bytes));
            } else if clauses.headers.is_none() && self.accept(&["INCLUDE", "HEADERS"]) {
                clauses.headers = Some(self.header_filter()?);
            } else if clauses.deduplicate_by.is_none()
                && self.accept(&["DEDUPLICATE", "BY", "HEADER"])
            {
                clauses.deduplicate_by = Some(self.string()?.to_lowercase());
            } else if clauses.check.is_none() && self.accept(&["CHECK"]) {
                clauses.check = Some(self.webhook_check()?);
            } else {
                return Ok(clauses);
            }
        }
    }

    /// `[('name', NOT 'name', ...)]`
    fn header_filter(&mut self) -> Parse<HeaderFilter> {
        let mut filter = HeaderFilter::default();
        if !self.accept_token(&Token::LParen) {
            return Ok(filter);
        }
        loop {
            let list = match self.accept(&["NOT"]) {
                true => &mut filter.except,
                false => &mut filter.only,
            };
            list.push(self.string()?.to_lowercase());
            if !self.accept_token(&Token::Comma) {
                self.expect_token(&Token::RParen)?;
                return Ok(filter);
            }
        }
    }

    fn webhook_check(&mut self) -> Parse<(Vec<CheckVariable>, String)> {
        self.expect_token(&Token::LParen)?;
        let mut variables = vec![];
        if self.accept(&["WITH"]) {
            self.expect_token(&Token::LParen)?;
            variables.push(self.check_variable()?);
            while self.accept_token(&Token::Comma) {
                variables.push(self.check_variable()?);
            }
            self.expect_token(&Token::RParen)?;
        }
        let start = self.source.byte_range(self.parser.peek_token_ref()).start;
        self.expr()?;
        let end = self.source.byte_range(self.last_token()).end;
        self.expect_token(&Token::RParen)?;
        let sql = with_headers_as_text(&self.source.text()[start..end], &variables)?;
        Ok((variables, sql))
    }

    fn check_variable(&mut self) -> Parse<CheckVariable> {
        let (value, name) = if self.accept(&["BODY"]) {
            (CheckValue::Body, "body".to_owned())
        } else if self.accept(&["HEADERS"]) {
            (CheckValue::Headers, "headers".to_owned())
        } else {
            self.expect("SECRET")?;
            let secret = self.object_name()?;
            let name = Name::new(&secret)?.name;
            (CheckValue::Secret(secret), name)
        };
        let name = self.given_name()?.unwrap_or(name);
        let is_bytes = self.accept(&["BYTES"]);
        if is_bytes && value == CheckValue::Headers {
            return Err(unsupported_feature("HEADERS BYTES")
                .with_hint("Write convert_to(headers->'name', 'UTF8')."));
        }
        Ok(CheckVariable {
            name,
            value,
            is_bytes,
        })
    }
}

/// Turns `headers->` into `headers->>`. The headers are jsonb here, but a map of text in Materialize,
/// whose conditions should work as they are.
fn with_headers_as_text(sql: &str, variables: &[CheckVariable]) -> Parse<String> {
    let is_headers = |token: &Token| {
        let Token::Word(word) = token else {
            return false;
        };
        let name = fold(&word.to_ident(Span::empty()));
        variables
            .iter()
            .any(|variable| variable.value == CheckValue::Headers && variable.name == name)
    };
    let (source, mut tokens) = crate::parse::lex::tokenize(sql)?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let mut sql = sql.to_owned();
    for pair in tokens.windows(2).rev() {
        if is_headers(&pair[0].token) && pair[1].token == Token::Arrow {
            sql.insert(source.byte_range(&pair[1]).end, '>');
        }
    }
    Ok(sql)
}
