//! CREATE SINK.

use crate::ast::{CreateSink, Statement};
use crate::error::unsupported_feature;
use crate::parse::{Front, Parse};
use catalog::topic::Envelope;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

impl Front<'_> {
    pub(crate) fn create_sink(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("SINK")?;
        let head = self.new_connector()?;
        let from = self.object_name()?;
        self.expect("INTO")?;
        self.expect("KAFKA")?;
        let connection = self.connection_name()?;
        let options = self.parenthesized_options()?;
        let mut key = vec![];
        if self.accept(&["KEY"]) {
            self.expect_token(&Token::LParen)?;
            key = self.idents()?;
            self.expect_token(&Token::RParen)?;
        }
        let is_key_trusted = !key.is_empty() && self.accept(&["NOT", "ENFORCED"]);
        self.expect("FORMAT")?;
        let registry = if self.accept(&["JSON"]) {
            None
        } else if self.accept(&["AVRO"]) {
            Some(self.registry()?)
        } else {
            return Err(unsupported_feature("this FORMAT for a sink")
                .with_hint("Sinks write JSON and AVRO."));
        };
        let Some(envelope @ (Envelope::Upsert | Envelope::Debezium)) = self.envelope()? else {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "a sink needs ENVELOPE UPSERT or ENVELOPE DEBEZIUM",
            ));
        };
        let with = self.options_after_with()?;
        Ok(Statement::CreateSink(Box::new(CreateSink {
            head,
            from,
            connection,
            options,
            key,
            is_key_trusted,
            registry,
            envelope,
            with,
        })))
    }
}
