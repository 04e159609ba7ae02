//! SET and RESET.

use crate::ast::{SetValue, SetVariable, SnapshotId, Statement, TransactionMode, TransactionScope};
use crate::parse::control::transaction::transaction_modes;
use crate::parse::{Parse, StatementParser};
use repr::format::parse_datum;
use repr::time::USECS_PER_SEC;
use repr::{
    FormatCtx, IntervalFields, IntervalTypmod, RowArena, SqlError, SqlState, SqlType, TimeZone,
};
use sqlparser::tokenizer::{Span, Token};

pub(crate) fn set(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("SET")?;
    if parser.accept(&["SESSION", "CHARACTERISTICS", "AS", "TRANSACTION"]) {
        return Ok(Statement::SetTransaction {
            modes: transaction_modes(parser)?,
            scope: TransactionScope::Session,
        });
    }
    if parser.accept(&["TRANSACTION", "SNAPSHOT"]) {
        let id = parser.string()?;
        let snapshot = SnapshotId::parse(&id).ok_or_else(|| {
            let message = format!("invalid snapshot identifier: \"{id}\"");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?;
        return Ok(Statement::SetTransaction {
            modes: vec![TransactionMode::Snapshot(snapshot)],
            scope: TransactionScope::Current,
        });
    }
    if parser.accept(&["TRANSACTION"]) {
        return Ok(Statement::SetTransaction {
            modes: transaction_modes(parser)?,
            scope: TransactionScope::Current,
        });
    }
    if parser.accept(&["CONSTRAINTS"]) {
        let names = if parser.accept(&["ALL"]) {
            None
        } else {
            Some(parser.object_names()?)
        };
        let deferred = parser.accept(&["DEFERRED"]);
        if !deferred {
            parser.expect("IMMEDIATE")?;
        }
        return Ok(Statement::SetConstraints { names, deferred });
    }
    let local = parser.accept(&["LOCAL"]);
    if !local && !parser.peek_words(&["SESSION", "AUTHORIZATION"]) {
        parser.accept(&["SESSION"]);
    }
    let (name, value) = set_assignment(parser)?;
    Ok(Statement::Set(SetVariable { name, local, value }))
}

pub(crate) fn set_assignment(parser: &mut StatementParser<'_>) -> Parse<(String, SetValue)> {
    let special: [(&[&str], &str); 5] = [
        (&["TIME", "ZONE"], "timezone"),
        (&["NAMES"], "client_encoding"),
        (&["ROLE"], "role"),
        (&["SCHEMA"], "search_path"),
        (&["SESSION", "AUTHORIZATION"], "session_authorization"),
    ];
    for (words, name) in special {
        let equals = &parser.sqlparser.peek_nth_token_ref(words.len()).token;
        if parser.peek_words(words) && *equals != Token::Eq {
            parser.accept(words);
            parser.accept(&["TO"]);
            let value = if parser.accept(&["LOCAL"]) {
                SetValue::Default
            } else {
                set_value(parser)?
            };
            return Ok((name.to_owned(), value));
        }
    }
    let name = variable_name(parser)?;
    if !parser.accept_token(&Token::Eq) {
        parser.expect("TO")?;
    }
    Ok((name, set_value(parser)?))
}

/// A setting's name, `class.name` included, lower case.
pub(crate) fn variable_name(parser: &mut StatementParser<'_>) -> Parse<String> {
    let mut name = crate::parse::fold(&parser.ident()?).to_lowercase();
    while parser.accept_token(&Token::Period) {
        name.push('.');
        name.push_str(&crate::parse::fold(&parser.ident()?).to_lowercase());
    }
    Ok(name)
}

fn set_value(parser: &mut StatementParser<'_>) -> Parse<SetValue> {
    if parser.accept(&["DEFAULT"]) {
        return Ok(SetValue::Default);
    }
    let mut values = vec![set_item(parser)?];
    while parser.accept_token(&Token::Comma) {
        values.push(set_item(parser)?);
    }
    Ok(SetValue::Values(values))
}

/// A word, a number or a string.
pub(crate) fn setting_value(parser: &mut StatementParser<'_>) -> Parse<String> {
    set_item(parser)
}

fn set_item(parser: &mut StatementParser<'_>) -> Parse<String> {
    let negative = parser.accept_token(&Token::Minus);
    if !negative {
        parser.accept_token(&Token::Plus);
    }
    if parser.accept(&["INTERVAL"]) {
        return zone_of_interval(parser);
    }
    let value = match &parser.sqlparser.peek_token_ref().token {
        Token::Number(digits, _) if negative => format!("-{digits}"),
        Token::Number(digits, _) => digits.clone(),
        Token::Word(word) => crate::parse::fold(&word.to_ident(Span::empty())),
        _ => return parser.string(),
    };
    parser.sqlparser.advance_token();
    Ok(value)
}

/// `SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE`: an offset to the east, unlike that of a zone's
/// name.
fn zone_of_interval(parser: &mut StatementParser<'_>) -> Parse<String> {
    let text = parser.string()?;
    let fields = if parser.accept(&["HOUR", "TO", "MINUTE"]) {
        IntervalFields::HourToMinute
    } else if parser.accept(&["HOUR"]) {
        IntervalFields::Hour
    } else {
        IntervalFields::All
    };
    let typmod = IntervalTypmod {
        fields,
        digits: None,
    };
    let arena = RowArena::new();
    let ty = SqlType::IntervalOf(typmod);
    let offset = parse_datum(&ty, &text, &FormatCtx::default(), &arena)?.unwrap_interval();
    let zone = i32::try_from(offset.micros / USECS_PER_SEC)
        .ok()
        .filter(|_| offset.months == 0 && offset.days == 0)
        .and_then(TimeZone::from_offset_secs);
    zone.map(|zone| zone.to_string()).ok_or_else(|| {
        let message = format!("invalid interval value for time zone: \"{text}\"");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

pub(crate) fn reset(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("RESET")?;
    let name = if parser.accept(&["ALL"]) {
        None
    } else if parser.accept(&["TIME", "ZONE"]) {
        Some("timezone".to_owned())
    } else if parser.accept(&["TRANSACTION", "ISOLATION", "LEVEL"]) {
        Some("transaction_isolation".to_owned())
    } else if parser.accept(&["SESSION", "AUTHORIZATION"]) {
        Some("session_authorization".to_owned())
    } else {
        Some(variable_name(parser)?)
    };
    Ok(Statement::Reset { name })
}
