//! RETAIN HISTORY, TTL, TTL_COLUMN and TIMESTAMP INTERVAL.
//!
//! The options mean the same in every CREATE, so they are cut out before the rest is parsed.

use crate::ast::{ObjectKind, Retain, Statement, WithOption};
use crate::parse::ddl::create;
use crate::parse::ddl::timestamp_interval::timestamp_interval;
use crate::parse::option::options;
use crate::parse::{Parse, StatementParser, is_word};
use repr::{SqlError, SqlState};
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::ops::Range;

/// Any CREATE, with or without the options.
pub(crate) fn create_retaining(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let start = parser.sqlparser.index();
    let (mut interval, mut gathers_for, mut ttl) = (None, None, Vec::<WithOption>::new());
    while let Some((option, cut)) = find_option(&parser.tokens, start) {
        let mut front = StatementParser::new(parser.source, parser.tokens[option].to_vec());
        let is_repeated = if front.peek_words(&["RETAIN"]) {
            interval.replace(retain_history(&mut front)?).is_some()
        } else if front.peek_words(&["TIMESTAMP"]) {
            gathers_for
                .replace(timestamp_interval(&mut front)?)
                .is_some()
        } else {
            ttl.extend(options(&mut front)?);
            ttl.split_last()
                .is_some_and(|(last, earlier)| earlier.iter().any(|other| other.name == last.name))
        };
        front.expect_end()?;
        if is_repeated {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "conflicting or redundant options",
            ));
        }
        parser.removed_option = parser
            .tokens
            .drain(cut)
            .next()
            .map(|first| first.span.start.column);
    }
    if interval.is_none() && gathers_for.is_none() && ttl.is_empty() {
        return create::create(parser);
    }
    parser.restart_at(start);
    Ok(match create::create(parser)? {
        unsupported @ Statement::Unsupported { .. } => unsupported,
        create => Statement::Retain(Box::new(Retain::Create {
            create,
            interval,
            timestamp_interval: gathers_for,
            ttl,
        })),
    })
}

/// Whether `SET (RETAIN HISTORY` or `RESET (RETAIN HISTORY` comes next.
pub(super) fn peek_retain(parser: &StatementParser<'_>) -> bool {
    matches!(parser.word(0).as_deref(), Some("SET" | "RESET"))
        && parser.sqlparser.peek_nth_token_ref(1).token == Token::LParen
        && parser.word(2).as_deref() == Some("RETAIN")
        && parser.word(3).as_deref() == Some("HISTORY")
}

pub(super) fn alter_retain(
    parser: &mut StatementParser<'_>,
    kind: ObjectKind,
    name: ObjectName,
    if_exists: bool,
) -> Parse<Statement> {
    let resets = parser.peek_words(&["RESET"]);
    parser.sqlparser.advance_token();
    parser.expect_token(&Token::LParen)?;
    let interval = if resets && parser.accept(&["RETAIN", "HISTORY"]) {
        None
    } else {
        Some(retain_history(parser)?)
    };
    parser.expect_token(&Token::RParen)?;
    Ok(Statement::Retain(Box::new(Retain::Alter {
        kind,
        name,
        if_exists,
        interval,
    })))
}

/// `RETAIN HISTORY [=] FOR 'interval'`
fn retain_history(parser: &mut StatementParser<'_>) -> Parse<String> {
    parser.expect("RETAIN")?;
    parser.expect("HISTORY")?;
    parser.accept_token(&Token::Eq);
    let interval = parser.expect("FOR").and_then(|()| {
        parser.accept(&["INTERVAL"]);
        parser.string()
    });
    interval.map_err(|error| error.with_hint("Write RETAIN HISTORY FOR '1 hour'."))
}

/// The tokens of such an option in a `WITH (...)` of the statement itself, and those to cut out with
/// it: a comma, or the whole clause if it has no other option.
fn find_option(tokens: &[TokenWithSpan], start: usize) -> Option<(Range<usize>, Range<usize>)> {
    let all: Vec<_> = tokens.iter().enumerate().skip(start).collect();
    let is = |at: usize, word| all.get(at).is_some_and(|(_, token)| is_word(token, word));
    // `with` is the WITH of the clause that is open; `before` precedes its current option.
    let (mut depth, mut with, mut before) = (0_usize, None, 0);
    for (at, (end, token)) in all.iter().enumerate() {
        let ends_option = depth == 1 && matches!(token.token, Token::Comma | Token::RParen);
        if let Some(with) = with.filter(|_| ends_option)
            && (is(before + 1, "retain") && is(before + 2, "history")
                || is(before + 1, "timestamp") && is(before + 2, "interval")
                || is(before + 1, "ttl")
                || is(before + 1, "ttl_column"))
        {
            let (first, separator) = all[before];
            let cut = match (&separator.token, &token.token) {
                (Token::Comma, _) => first..*end,
                (_, Token::Comma) => first + 1..end + 1,
                (_, _) => with..end + 1,
            };
            return Some((first + 1..*end, cut));
        }
        match token.token {
            Token::LParen if depth == 0 => {
                with = (at > 0 && is(at - 1, "with")).then(|| all[at - 1].0);
                (depth, before) = (1, at);
            }
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            Token::Comma if depth == 1 => before = at,
            _ => {}
        }
    }
    None
}
