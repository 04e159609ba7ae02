//! The clauses that say how the messages of a topic become rows.

use crate::ast::{FormatClause, MessageClauses};
use crate::parse::{Front, Parse, fold};
use catalog::topic::{Envelope, Format, Included};
use repr::{Datum, FormatCtx, RowArena, SqlError, SqlState, SqlType};
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::Token;

/// As many as a table can have.
const CSV_COLUMNS_MAX: usize = 1600;

impl Front<'_> {
    /// `None` if there are no such clauses.
    pub(super) fn message_clauses(&mut self) -> Parse<Option<Box<MessageClauses>>> {
        let mut key = None;
        if self.accept(&["KEY", "FORMAT"]) {
            key = Some(self.format()?);
            self.expect("VALUE")?;
        } else if !self.accept(&["VALUE"]) && !self.peek_words(&["FORMAT"]) {
            return match self.word(0).as_deref() {
                Some(word @ ("INCLUDE" | "ENVELOPE" | "ERRORS")) => Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("{word} needs a FORMAT before it"),
                )
                .with_hint("Only the tables of Kafka sources have these clauses.")),
                Some(_) | None => Ok(None),
            };
        }
        self.expect("FORMAT")?;
        let value = self.format()?;
        let mut included = vec![];
        if self.accept(&["INCLUDE"]) {
            included.push(self.included()?);
            while self.accept_token(&Token::Comma) {
                included.push(self.included()?);
            }
        }
        let envelope = self.envelope()?.unwrap_or(Envelope::None);
        let errors_into = match self.accept(&["ERRORS", "INTO"]) {
            true => Some(self.object_name()?),
            false => None,
        };
        // A registry has the schema of keys, too.
        let needs_key =
            envelope != Envelope::None || included.iter().any(|(part, _)| *part == Included::Key);
        if key.is_none() && needs_key {
            key = match &value {
                FormatClause::AvroRegistry(_) => Some(value.clone()),
                FormatClause::ProtobufRegistry(registry, _) => {
                    Some(FormatClause::ProtobufRegistry(registry.clone(), None))
                }
                FormatClause::Complete(_) | FormatClause::AvroSchema(_) => None,
            };
        }
        Ok(Some(Box::new(MessageClauses {
            key,
            value,
            included,
            envelope,
            errors_into,
        })))
    }

    pub(super) fn envelope(&mut self) -> Parse<Option<Envelope>> {
        if !self.accept(&["ENVELOPE"]) {
            return Ok(None);
        }
        let all = [
            ("NONE", Envelope::None),
            ("UPSERT", Envelope::Upsert),
            ("DEBEZIUM", Envelope::Debezium),
        ];
        match all.into_iter().find(|(word, _)| self.accept(&[word])) {
            Some((_, envelope)) => Ok(Some(envelope)),
            None => Err(self.unexpected()),
        }
    }

    fn format(&mut self) -> Parse<FormatClause<ObjectName>> {
        let plain = [
            ("BYTES", Format::Bytes),
            ("TEXT", Format::Text),
            ("JSON", Format::Json),
        ];
        if let Some((_, format)) = plain.into_iter().find(|(word, _)| self.accept(&[word])) {
            return Ok(FormatClause::Complete(format));
        }
        if self.accept(&["CSV"]) {
            return self.csv().map(FormatClause::Complete);
        }
        if self.accept(&["AVRO"]) {
            return Ok(match self.accept(&["USING", "SCHEMA"]) {
                true => FormatClause::AvroSchema(self.string()?),
                false => FormatClause::AvroRegistry(self.registry()?),
            });
        }
        self.expect("PROTOBUF")?;
        let message = match self.accept(&["MESSAGE"]) {
            true => Some(self.string()?.trim_start_matches('.').to_owned()),
            false => None,
        };
        match message {
            Some(message) if self.accept(&["USING", "SCHEMA"]) => {
                Ok(FormatClause::Complete(Format::Protobuf {
                    descriptors: bytes_of(&self.string()?)?,
                    message,
                    is_framed: false,
                }))
            }
            message => Ok(FormatClause::ProtobufRegistry(self.registry()?, message)),
        }
    }

    /// `USING CONFLUENT SCHEMA REGISTRY CONNECTION name`
    pub(super) fn registry(&mut self) -> Parse<ObjectName> {
        for word in ["USING", "CONFLUENT", "SCHEMA", "REGISTRY"] {
            self.expect(word)?;
        }
        self.connection_name()
    }

    fn csv(&mut self) -> Parse<Format> {
        self.expect("WITH")?;
        let columns = if self.accept(&["COLUMNS"]) {
            self.expect_token(&Token::LParen)?;
            let names = self.idents()?;
            self.expect_token(&Token::RParen)?;
            names.iter().map(fold).collect()
        } else {
            let count = self.option_value()?;
            let count = count.as_str().and_then(|count| count.parse().ok());
            let Some(count @ 1..=CSV_COLUMNS_MAX) = count else {
                let message = format!("CSV needs from 1 to {CSV_COLUMNS_MAX} columns");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                    .with_hint("Write CSV WITH 3 COLUMNS, or CSV WITH COLUMNS (a, b, c)."));
            };
            self.expect("COLUMNS")?;
            (1..=count).map(|n| format!("column{n}")).collect()
        };
        let delimiter = match self.accept(&["DELIMITED", "BY"]) {
            true => self.string()?,
            false => ",".to_owned(),
        };
        match *delimiter.as_bytes() {
            [delimiter] if !b"\"\r\n".contains(&delimiter) => {
                Ok(Format::Csv { columns, delimiter })
            }
            _ => Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "the delimiter must be one ASCII character, and no quote or line break",
            )),
        }
    }

    fn included(&mut self) -> Parse<(Included, Option<String>)> {
        if self.accept(&["HEADER"]) {
            let (name, column, is_bytes) = self.header_column()?;
            return Ok((Included::Header { name, is_bytes }, Some(column)));
        }
        let all = [
            ("KEY", Included::Key),
            ("PARTITION", Included::Partition),
            ("OFFSET", Included::Offset),
            ("TIMESTAMP", Included::Timestamp),
            ("HEADERS", Included::Headers),
        ];
        match all.into_iter().find(|(word, _)| self.accept(&[word])) {
            Some((_, part)) => Ok((part, self.given_name()?)),
            None => Err(self.unexpected()),
        }
    }

    /// `'header' AS column [BYTES]`
    pub(super) fn header_column(&mut self) -> Parse<(String, String, bool)> {
        let header = self.string()?;
        self.expect("AS")?;
        Ok((header, fold(&self.ident()?), self.accept(&["BYTES"])))
    }

    /// `[AS name]`
    pub(super) fn given_name(&mut self) -> Parse<Option<String>> {
        match self.accept(&["AS"]) {
            true => Ok(Some(fold(&self.ident()?))),
            false => Ok(None),
        }
    }
}

/// A literal of type bytea.
fn bytes_of(text: &str) -> Parse<Vec<u8>> {
    let arena = RowArena::new();
    match repr::format::parse_datum(&SqlType::Bytea, text, &FormatCtx::default(), &arena) {
        Ok(Datum::Bytes(bytes)) => Ok(bytes.to_vec()),
        Ok(_) | Err(_) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "the schema is not a value of type bytea",
        )
        .with_hint(
            "Give the output of protoc --include_imports --descriptor_set_out as '\\x0a...'.",
        )),
    }
}
