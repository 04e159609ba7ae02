//! The option TIMESTAMP INTERVAL of sources.

use crate::ast::{SetTimestampInterval, Statement};
use crate::error::unsupported_feature;
use crate::parse::{Parse, StatementParser};
use repr::SqlError;
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::Token;

/// Whether `SET (TIMESTAMP` or `RESET (TIMESTAMP` comes next.
pub(super) fn peek_timestamp_interval(parser: &StatementParser<'_>) -> bool {
    matches!(parser.word(0).as_deref(), Some("SET" | "RESET"))
        && parser.sqlparser.peek_nth_token_ref(1).token == Token::LParen
        && parser.word(2).as_deref() == Some("TIMESTAMP")
}

pub(super) fn alter_timestamp_interval(
    parser: &mut StatementParser<'_>,
    source: ObjectName,
    if_exists: bool,
) -> Parse<Statement> {
    let resets = parser.peek_words(&["RESET"]);
    parser.sqlparser.advance_token();
    parser.expect_token(&Token::LParen)?;
    let interval = if resets {
        parser.expect("TIMESTAMP")?;
        parser.expect("INTERVAL")?;
        None
    } else {
        Some(timestamp_interval(parser)?)
    };
    if parser.accept_token(&Token::Comma) {
        return Err(interval_among_options());
    }
    parser.expect_token(&Token::RParen)?;
    let set = SetTimestampInterval {
        source,
        if_exists,
        interval,
    };
    Ok(Statement::SetTimestampInterval(Box::new(set)))
}

pub(crate) fn interval_among_options() -> SqlError {
    unsupported_feature("TIMESTAMP INTERVAL among other options of ALTER SOURCE")
        .with_hint("Set it in a statement of its own.")
}

/// `TIMESTAMP INTERVAL [=] 'interval'`
pub(super) fn timestamp_interval(parser: &mut StatementParser<'_>) -> Parse<String> {
    parser.expect("TIMESTAMP")?;
    parser.expect("INTERVAL")?;
    parser.accept_token(&Token::Eq);
    let interval = parser.string();
    interval.map_err(|error| error.with_hint("Write TIMESTAMP INTERVAL = '250ms'."))
}
