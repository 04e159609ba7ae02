//! The clauses that say how the messages of a topic become rows.

use crate::ast::{FormatClause, MessageClauses};
use crate::parse::connector::ingest::connection_name;
use crate::parse::ddl::create;
use crate::parse::option::option_value;
use crate::parse::{Parse, StatementParser, fold};
use catalog::topic::{Envelope, Format, Included};
use repr::{Datum, FormatCtx, RowArena, SqlError, SqlState, SqlType};
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::Token;

/// As many as a table can have.
const CSV_COLUMNS_MAX: usize = 1600;

/// `None` if there are no such clauses.
pub(super) fn message_clauses(
    parser: &mut StatementParser<'_>,
) -> Parse<Option<Box<MessageClauses>>> {
    let mut key = None;
    if parser.accept(&["KEY", "FORMAT"]) {
        key = Some(format(parser)?);
        parser.expect("VALUE")?;
    } else if !parser.accept(&["VALUE"]) && !parser.peek_words(&["FORMAT"]) {
        return match parser.word(0).as_deref() {
            Some(word @ ("INCLUDE" | "ENVELOPE" | "ERRORS")) => Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("{word} needs a FORMAT before it"),
            )
            .with_hint("Only the tables of Kafka sources have these clauses.")),
            Some(_) | None => Ok(None),
        };
    }
    parser.expect("FORMAT")?;
    let value = format(parser)?;
    let mut included = vec![];
    if parser.accept(&["INCLUDE"]) {
        included.push(included_columns(parser)?);
        while parser.accept_token(&Token::Comma) {
            included.push(included_columns(parser)?);
        }
    }
    let envelope = envelope(parser)?.unwrap_or(Envelope::None);
    let errors_into = if parser.accept(&["ERRORS", "INTO"]) {
        Some(parser.object_name()?)
    } else {
        None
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

pub(super) fn envelope(parser: &mut StatementParser<'_>) -> Parse<Option<Envelope>> {
    if !parser.accept(&["ENVELOPE"]) {
        return Ok(None);
    }
    let all = [
        ("NONE", Envelope::None),
        ("UPSERT", Envelope::Upsert),
        ("DEBEZIUM", Envelope::Debezium),
    ];
    match all.into_iter().find(|(word, _)| parser.accept(&[word])) {
        Some((_, envelope)) => Ok(Some(envelope)),
        None => Err(parser.unexpected()),
    }
}

fn format(parser: &mut StatementParser<'_>) -> Parse<FormatClause<ObjectName>> {
    let plain = [
        ("BYTES", Format::Bytes),
        ("TEXT", Format::Text),
        ("JSON", Format::Json),
    ];
    if let Some((_, format)) = plain.into_iter().find(|(word, _)| parser.accept(&[word])) {
        return Ok(FormatClause::Complete(format));
    }
    if parser.accept(&["CSV"]) {
        return csv(parser).map(FormatClause::Complete);
    }
    if parser.accept(&["AVRO"]) {
        return Ok(if parser.accept(&["USING", "SCHEMA"]) {
            FormatClause::AvroSchema(parser.string()?)
        } else {
            FormatClause::AvroRegistry(registry(parser)?)
        });
    }
    parser.expect("PROTOBUF")?;
    let message = if parser.accept(&["MESSAGE"]) {
        Some(parser.string()?.trim_start_matches('.').to_owned())
    } else {
        None
    };
    match message {
        Some(message) if parser.accept(&["USING", "SCHEMA"]) => {
            Ok(FormatClause::Complete(Format::Protobuf {
                descriptors: bytes_of(&parser.string()?)?,
                message,
                is_framed: false,
            }))
        }
        message => Ok(FormatClause::ProtobufRegistry(registry(parser)?, message)),
    }
}

/// `USING CONFLUENT SCHEMA REGISTRY CONNECTION name`
pub(super) fn registry(parser: &mut StatementParser<'_>) -> Parse<ObjectName> {
    for word in ["USING", "CONFLUENT", "SCHEMA", "REGISTRY"] {
        parser.expect(word)?;
    }
    connection_name(parser)
}

fn csv(parser: &mut StatementParser<'_>) -> Parse<Format> {
    parser.expect("WITH")?;
    let columns = if parser.accept(&["COLUMNS"]) {
        parser.expect_token(&Token::LParen)?;
        let names = create::idents(parser)?;
        parser.expect_token(&Token::RParen)?;
        names.iter().map(fold).collect()
    } else {
        let count = option_value(parser)?;
        let count = count.as_str().and_then(|count| count.parse().ok());
        let Some(count @ 1..=CSV_COLUMNS_MAX) = count else {
            let message = format!("CSV needs from 1 to {CSV_COLUMNS_MAX} columns");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("Write CSV WITH 3 COLUMNS, or CSV WITH COLUMNS (a, b, c)."));
        };
        parser.expect("COLUMNS")?;
        (1..=count).map(|n| format!("column{n}")).collect()
    };
    let delimiter = if parser.accept(&["DELIMITED", "BY"]) {
        parser.string()?
    } else {
        ",".to_owned()
    };
    match *delimiter.as_bytes() {
        [delimiter] if !b"\"\r\n".contains(&delimiter) => Ok(Format::Csv { columns, delimiter }),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "the delimiter must be one ASCII character, and no quote or line break",
        )),
    }
}

fn included_columns(parser: &mut StatementParser<'_>) -> Parse<(Included, Option<String>)> {
    if parser.accept(&["HEADER"]) {
        let (name, column, is_bytes) = header_column(parser)?;
        return Ok((Included::Header { name, is_bytes }, Some(column)));
    }
    let all = [
        ("KEY", Included::Key),
        ("PARTITION", Included::Partition),
        ("OFFSET", Included::Offset),
        ("TIMESTAMP", Included::Timestamp),
        ("HEADERS", Included::Headers),
    ];
    match all.into_iter().find(|(word, _)| parser.accept(&[word])) {
        Some((_, part)) => Ok((part, given_name(parser)?)),
        None => Err(parser.unexpected()),
    }
}

/// `'header' AS column [BYTES]`
pub(super) fn header_column(parser: &mut StatementParser<'_>) -> Parse<(String, String, bool)> {
    let header = parser.string()?;
    parser.expect("AS")?;
    Ok((header, fold(&parser.ident()?), parser.accept(&["BYTES"])))
}

/// `[AS name]`
pub(super) fn given_name(parser: &mut StatementParser<'_>) -> Parse<Option<String>> {
    if parser.accept(&["AS"]) {
        Ok(Some(fold(&parser.ident()?)))
    } else {
        Ok(None)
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
