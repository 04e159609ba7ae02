//! ENVELOPE UPSERT and WITHIN TIMESTAMP ORDER BY of SUBSCRIBE.

use crate::ast::{OrderedColumn, SubscribeEnvelope};
use crate::parse::{Parse, StatementParser, list};
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

/// The clause at this place, or else the one that was `found` before.
pub(super) fn envelope(
    parser: &mut StatementParser<'_>,
    mut found: Option<SubscribeEnvelope>,
) -> Parse<Option<SubscribeEnvelope>> {
    loop {
        let next = if parser.accept(&["ENVELOPE"]) {
            upsert(parser)?
        } else if parser.accept(&["WITHIN", "TIMESTAMP", "ORDER", "BY"]) {
            SubscribeEnvelope::Ordered(list(parser, ordered_column)?)
        } else {
            return Ok(found);
        };
        if found.replace(next).is_some() {
            let message = "SUBSCRIBE can have only one of ENVELOPE and WITHIN TIMESTAMP ORDER BY";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
}

fn upsert(parser: &mut StatementParser<'_>) -> Parse<SubscribeEnvelope> {
    if parser.peek_words(&["DEBEZIUM"]) {
        return Err(SqlError::unsupported(
            "ENVELOPE DEBEZIUM in SUBSCRIBE",
            "Use ENVELOPE UPSERT, or WITHIN TIMESTAMP ORDER BY the key and mz_diff.",
        ));
    }
    parser.expect("UPSERT")?;
    parser.expect_token(&Token::LParen)?;
    parser.expect("KEY")?;
    parser.expect_token(&Token::LParen)?;
    let key = list(parser, |parser| parser.ident())?;
    parser.expect_token(&Token::RParen)?;
    parser.expect_token(&Token::RParen)?;
    Ok(SubscribeEnvelope::Upsert(key))
}

fn ordered_column(parser: &mut StatementParser<'_>) -> Parse<OrderedColumn> {
    let name = parser.ident()?;
    let desc = !parser.accept(&["ASC"]) && parser.accept(&["DESC"]);
    let nulls_last =
        parser.accept(&["NULLS", "LAST"]) || !parser.accept(&["NULLS", "FIRST"]) && !desc;
    Ok(OrderedColumn {
        name,
        desc,
        nulls_last,
    })
}
