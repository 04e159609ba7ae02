//! The clauses of CREATE SOURCE ... FROM WEBHOOK.

use crate::ast::{CheckValue, CheckVariable, WebhookClauses};
use crate::error::unsupported_feature;
use crate::name::Name;
use crate::parse::connector::messages::{given_name, header_column};
use crate::parse::{Parse, StatementParser, fold};
use catalog::webhook::{BodyFormat, HeaderFilter};
use sqlparser::tokenizer::{Span, Token};

pub(super) fn webhook_clauses(parser: &mut StatementParser<'_>) -> Parse<WebhookClauses> {
    parser.expect("BODY")?;
    parser.expect("FORMAT")?;
    let formats: [(&[&str], BodyFormat); 4] = [
        (&["JSON", "ARRAY"], BodyFormat::JsonArray),
        (&["JSON"], BodyFormat::Json),
        (&["TEXT"], BodyFormat::Text),
        (&["BYTES"], BodyFormat::Bytes),
    ];
    let Some((_, body)) = formats.into_iter().find(|(words, _)| parser.accept(words)) else {
        return Err(parser.unexpected());
    };
    let mut clauses = WebhookClauses {
        body,
        headers: None,
        header_columns: vec![],
        deduplicate_by: None,
        timestamp: None,
        check: None,
    };
    loop {
        if parser.accept(&["INCLUDE", "HEADER"]) {
            let (header, column, is_bytes) = header_column(parser)?;
            clauses
                .header_columns
                .push((header.to_lowercase(), column, is_bytes));
        } else if clauses.headers.is_none() && parser.accept(&["INCLUDE", "HEADERS"]) {
            clauses.headers = Some(header_filter(parser)?);
        } else if clauses.deduplicate_by.is_none()
            && parser.accept(&["DEDUPLICATE", "BY", "HEADER"])
        {
            clauses.deduplicate_by = Some(parser.string()?.to_lowercase());
        } else if clauses.timestamp.is_none() && parser.accept(&["INCLUDE", "TIMESTAMP"]) {
            clauses.timestamp = Some(given_name(parser)?.unwrap_or_else(|| "timestamp".to_owned()));
        } else if clauses.check.is_none() && parser.accept(&["CHECK"]) {
            clauses.check = Some(webhook_check(parser)?);
        } else {
            return Ok(clauses);
        }
    }
}

/// `[('name', NOT 'name', ...)]`
fn header_filter(parser: &mut StatementParser<'_>) -> Parse<HeaderFilter> {
    let mut filter = HeaderFilter::default();
    if !parser.accept_token(&Token::LParen) {
        return Ok(filter);
    }
    loop {
        let list = if parser.accept(&["NOT"]) {
            &mut filter.except
        } else {
            &mut filter.only
        };
        list.push(parser.string()?.to_lowercase());
        if !parser.accept_token(&Token::Comma) {
            parser.expect_token(&Token::RParen)?;
            return Ok(filter);
        }
    }
}

fn webhook_check(parser: &mut StatementParser<'_>) -> Parse<(Vec<CheckVariable>, String)> {
    parser.expect_token(&Token::LParen)?;
    let mut variables = vec![];
    if parser.accept(&["WITH"]) {
        parser.expect_token(&Token::LParen)?;
        variables.push(check_variable(parser)?);
        while parser.accept_token(&Token::Comma) {
            variables.push(check_variable(parser)?);
        }
        parser.expect_token(&Token::RParen)?;
    }
    let start = parser
        .source
        .byte_range(parser.sqlparser.peek_token_ref())
        .start;
    parser.expr()?;
    let end = parser.consumed_end();
    parser.expect_token(&Token::RParen)?;
    let sql = with_headers_as_text(&parser.source.text()[start..end], &variables)?;
    Ok((variables, sql))
}

fn check_variable(parser: &mut StatementParser<'_>) -> Parse<CheckVariable> {
    let (value, name) = if parser.accept(&["BODY"]) {
        (CheckValue::Body, "body".to_owned())
    } else if parser.accept(&["HEADERS"]) {
        (CheckValue::Headers, "headers".to_owned())
    } else {
        parser.expect("SECRET")?;
        let secret = parser.object_name()?;
        let name = Name::new(&secret)?.name;
        (CheckValue::Secret(secret), name)
    };
    let name = given_name(parser)?.unwrap_or(name);
    let is_bytes = parser.accept(&["BYTES"]);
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

/// Turns `headers->` into `headers->>`. The headers are jsonb here, but a map of text in
/// Materialize, whose conditions should work as they are.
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
    let (source, tokens) = crate::parse::lex::tokenize(sql)?;
    let mut sql = sql.to_owned();
    for pair in tokens.windows(2).rev() {
        if is_headers(&pair[0].token) && pair[1].token == Token::Arrow {
            sql.insert(source.byte_range(&pair[1]).end, '>');
        }
    }
    Ok(sql)
}
