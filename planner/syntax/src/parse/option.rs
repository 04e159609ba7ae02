//! Lists of options: `(FORMAT csv, HEADER)`, `(REPLICATION FACTOR = 2)`.

use super::{Parse, StatementParser};
use crate::ast::{OptionValue, WithOption};
use crate::error::unsupported_feature;
use sqlparser::tokenizer::Token;

/// Option names of several words. Longer ones come before those that they begin with.
const PHRASES: &[&[&str]] = &[
    &["REPLICATION", "FACTOR"],
    &["MEMORY", "LIMIT"],
    &["TICK", "INTERVAL"],
    &["MAX", "CARDINALITY"],
    &["INTROSPECTION", "INTERVAL"],
    &["INTROSPECTION", "DEBUGGING"],
    &["AVAILABILITY", "ZONE"],
    &["SCALE", "FACTOR"],
    &["SSL", "MODE"],
    &["SSL", "CERTIFICATE", "AUTHORITY"],
    &["SSL", "CERTIFICATE"],
    &["SSL", "KEY"],
    &["SIGNING", "KEY"],
    &["REPLACE", "ROWS"],
    &["TEXT", "COLUMNS"],
    &["EXCLUDE", "COLUMNS"],
    &["UP", "TO"],
    &["ON", "TIMEOUT"],
    &["SECURITY", "PROTOCOL"],
    &["SASL", "MECHANISMS"],
    &["SASL", "USERNAME"],
    &["SASL", "PASSWORD"],
    &["PROGRESS", "TOPIC"],
    &["START", "OFFSET"],
    &["START", "TIMESTAMP"],
    &["COMPRESSION", "TYPE"],
    &["TOPIC", "PARTITION", "COUNT"],
    &["TOPIC", "REPLICATION", "FACTOR"],
    &["ACCESS", "KEY", "ID"],
    &["SECRET", "ACCESS", "KEY"],
    &["SESSION", "TOKEN"],
    &["AWS", "CONNECTION"],
    &["MAX", "FILE", "SIZE"],
    &["COMMIT", "INTERVAL"],
    &["MAX", "REQUEST", "SIZE"],
    &["MAX", "REQUEST", "CHANGES"],
    &["REQUEST", "TIMEOUT"],
    &["PORTABLE", "JSON"],
    &["ASSERT", "NOT", "NULL"],
    &["REQUIRE", "CLAIM"],
    &["ROLE", "CLAIM"],
    &["ALLOW", "NOLOGIN"],
    &["FUNCTIONS", "IN"],
    &["MAX", "REQUESTS"],
    &["MAX", "SESSIONS"],
    &["MAX", "SUBSCRIPTIONS"],
    &["MAX", "CPU", "PERCENT"],
];

/// Options of Materialize's CLUSTERs whose values have a grammar of their own, each with a hint.
const UNSUPPORTED: &[(&[&str], &str)] = &[
    (
        &["REPLICAS"],
        "Give the cluster a SIZE and a REPLICATION FACTOR.",
    ),
    (&["AVAILABILITY", "ZONES"], "Leave the option out."),
    (
        &["AUTO", "SCALING", "STRATEGY"],
        "Change the SIZE with ALTER CLUSTER.",
    ),
];

/// `(option, ...)`.
pub(super) fn parenthesized_options(parser: &mut StatementParser<'_>) -> Parse<Vec<WithOption>> {
    parser.expect_token(&Token::LParen)?;
    if parser.accept_token(&Token::RParen) {
        return Ok(vec![]);
    }
    let options = options(parser)?;
    parser.expect_token(&Token::RParen)?;
    Ok(options)
}

pub(super) fn options(parser: &mut StatementParser<'_>) -> Parse<Vec<WithOption>> {
    let mut options = vec![option(parser)?];
    while parser.accept_token(&Token::Comma) {
        options.push(option(parser)?);
    }
    Ok(options)
}

fn option(parser: &mut StatementParser<'_>) -> Parse<WithOption> {
    if let Some((words, hint)) = UNSUPPORTED
        .iter()
        .find(|(words, _)| parser.peek_words(words))
    {
        return Err(
            unsupported_feature(format!("the option {}", words.join(" "))).with_hint(*hint),
        );
    }
    let phrase = PHRASES.iter().find(|words| parser.accept(words));
    let name = match phrase {
        Some(words) => words.join(" ").to_lowercase(),
        None => super::fold(&parser.ident()?).to_lowercase(),
    };
    let equals = parser.accept_token(&Token::Eq);
    if name == "schedule" && parser.peek_words(&["ON"]) {
        return Err(unsupported_feature("SCHEDULE ON REFRESH").with_hint("Leave the option out."));
    }
    let ends = matches!(
        parser.sqlparser.peek_token_ref().token,
        Token::Comma | Token::RParen | Token::EOF
    );
    let value = match ends && !equals {
        true => None,
        false if name == "aws connection" => Some(OptionValue::Name(parser.object_name()?)),
        false => Some(option_value(parser)?),
    };
    Ok(WithOption { name, value })
}

pub(super) fn option_value(parser: &mut StatementParser<'_>) -> Parse<OptionValue> {
    if parser.accept(&["INTERVAL"]) {
        return Ok(OptionValue::Interval(parser.string()?));
    }
    let is_word = |token: &Token| matches!(token, Token::Word(_));
    if parser.peek_words(&["SECRET"]) && is_word(&parser.sqlparser.peek_nth_token_ref(1).token) {
        parser.sqlparser.advance_token();
        return Ok(OptionValue::Secret(parser.object_name()?));
    }
    if parser.accept_token(&Token::LParen) {
        let mut values = vec![option_value(parser)?];
        while parser.accept_token(&Token::Comma) {
            values.push(option_value(parser)?);
        }
        parser.expect_token(&Token::RParen)?;
        return Ok(OptionValue::List(values));
    }
    let negative = parser.accept_token(&Token::Minus);
    let value = match &parser.sqlparser.peek_token_ref().token {
        Token::Number(n, _) if negative => OptionValue::Number(format!("-{n}")),
        Token::Number(n, _) => OptionValue::Number(n.clone()),
        Token::Mul => OptionValue::Word("*".to_owned()),
        Token::Word(w) => OptionValue::Word(super::fold(
            &w.to_ident(sqlparser::tokenizer::Span::empty()),
        )),
        _ => return Ok(OptionValue::String(parser.string()?)),
    };
    parser.sqlparser.advance_token();
    Ok(value)
}

impl OptionValue {
    /// The value as one string, however it was written; `None` for a list.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            OptionValue::Word(s)
            | OptionValue::String(s)
            | OptionValue::Number(s)
            | OptionValue::Interval(s) => Some(s),
            OptionValue::List(_) | OptionValue::Secret(_) | OptionValue::Name(_) => None,
        }
    }
}

impl WithOption {
    /// The value of a boolean option; without a value it is true. `None` if it is not a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        let Some(value) = &self.value else {
            return Some(true);
        };
        match value.as_str()?.to_lowercase().as_str() {
            "true" | "on" | "1" | "yes" | "t" => Some(true),
            "false" | "off" | "0" | "no" | "f" => Some(false),
            _ => None,
        }
    }
}
