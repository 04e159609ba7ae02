//! CREATE SINK.

use crate::ast::{CreateSink, Statement};
use crate::error::unsupported_feature;
use crate::parse::connector::external::options_after_with;
use crate::parse::connector::ingest::{connection_name, new_connector};
use crate::parse::connector::messages;
use crate::parse::ddl::create;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser};
use catalog::topic::Envelope;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

pub(crate) fn create_sink(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("SINK")?;
    let head = new_connector(parser)?;
    let from = parser.object_name()?;
    parser.expect("INTO")?;
    parser.expect("KAFKA")?;
    let connection = connection_name(parser)?;
    let options = parenthesized_options(parser)?;
    let mut key = vec![];
    if parser.accept(&["KEY"]) {
        parser.expect_token(&Token::LParen)?;
        key = create::idents(parser)?;
        parser.expect_token(&Token::RParen)?;
    }
    let is_key_trusted = !key.is_empty() && parser.accept(&["NOT", "ENFORCED"]);
    parser.expect("FORMAT")?;
    let registry = if parser.accept(&["JSON"]) {
        None
    } else if parser.accept(&["AVRO"]) {
        Some(messages::registry(parser)?)
    } else {
        return Err(
            unsupported_feature("this FORMAT for a sink").with_hint("Sinks write JSON and AVRO.")
        );
    };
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
        connection,
        options,
        key,
        is_key_trusted,
        registry,
        envelope,
        with,
    })))
}
