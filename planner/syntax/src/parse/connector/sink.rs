//! CREATE SINK and ALTER SINK.

use crate::ast::{CreateSink, SinkChange, Statement};
use crate::error::unsupported_feature;
use crate::parse::connector::external::options_after_with;
use crate::parse::connector::ingest::{connection_name, new_connector};
use crate::parse::connector::messages;
use crate::parse::ddl::create;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser};
use catalog::external::System;
use catalog::topic::Envelope;
use repr::{SqlError, SqlState};
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::Token;

pub(crate) fn create_sink(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("SINK")?;
    let head = new_connector(parser)?;
    let from = parser.object_name()?;
    parser.expect("INTO")?;
    let systems = [
        ("KAFKA", System::Kafka),
        ("POSTGRES", System::Postgres),
        ("HTTP", System::Http),
    ];
    let Some((_, into)) = systems.into_iter().find(|(word, _)| parser.accept(&[word])) else {
        if parser.peek_words(&["MYSQL"]) {
            return Err(unsupported_feature("a sink into MySQL")
                .with_hint("Sinks write INTO POSTGRES, HTTP and KAFKA."));
        }
        return Err(parser.unexpected());
    };
    let connection = connection_name(parser)?;
    let options = if into == System::Http {
        vec![]
    } else {
        parenthesized_options(parser)?
    };
    let mut key = vec![];
    if parser.accept(&["KEY"]) {
        parser.expect_token(&Token::LParen)?;
        key = create::idents(parser)?;
        parser.expect_token(&Token::RParen)?;
    }
    let is_key_trusted = !key.is_empty() && parser.accept(&["NOT", "ENFORCED"]);
    let registry = format_clause(parser, into)?;
    let Some(envelope @ (Envelope::Upsert | Envelope::Debezium)) = messages::envelope(parser)?
    else {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "a sink needs ENVELOPE UPSERT or ENVELOPE DEBEZIUM",
        ));
    };
    let with = options_after_with(parser)?;
    Ok(Statement::CreateSink(Box::new(CreateSink {
        head,
        from,
        into,
        connection,
        options,
        key,
        is_key_trusted,
        registry,
        envelope,
        with,
    })))
}

/// `None` if the next words are no change that only sinks have.
pub(crate) fn sink_change(parser: &mut StatementParser<'_>) -> Parse<Option<SinkChange>> {
    Ok(Some(if parser.accept(&["SET", "FROM"]) {
        SinkChange::SetFrom(parser.object_name()?)
    } else if parser.accept(&["SET"]) {
        SinkChange::Set(parenthesized_options(parser)?)
    } else if parser.accept(&["RESET"]) {
        SinkChange::Reset(parenthesized_options(parser)?)
    } else if parser.accept(&["PAUSE"]) {
        SinkChange::Pause
    } else if parser.accept(&["RESUME"]) {
        SinkChange::Resume
    } else if parser.accept(&["SKIP"]) {
        parser.expect("CHANGE")?;
        SinkChange::Skip(parser.string()?)
    } else {
        return Ok(None);
    }))
}

/// Returns the schema registry of FORMAT AVRO.
fn format_clause(parser: &mut StatementParser<'_>, into: System) -> Parse<Option<ObjectName>> {
    if into == System::Postgres && !parser.peek_words(&["FORMAT"]) {
        return Ok(None);
    }
    parser.expect("FORMAT")?;
    if into != System::Postgres && parser.accept(&["JSON"]) {
        Ok(None)
    } else if into == System::Kafka && parser.accept(&["AVRO"]) {
        messages::registry(parser).map(Some)
    } else {
        Err(unsupported_feature("this FORMAT for a sink").with_hint("Sinks write JSON and AVRO to Kafka, and JSON to HTTP. Those to PostgreSQL have no FORMAT."))
    }
}
