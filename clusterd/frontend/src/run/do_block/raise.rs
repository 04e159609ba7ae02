//! RAISE.

use super::{ErrorOrigin, Frame};
use crate::run::do_block::text_value;
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use session::Session;
use syntax::ast::{Raise, RaiseOption, Severity};

pub(super) async fn raise(session: &mut Session, raise: &Raise, frame: &mut Frame) -> Result<()> {
    let mut sqlstate = raise.condition.as_ref().map(|(_, code)| *code);
    let mut message = match &raise.format {
        Some(format) => Some(raised_message(session, format, raise, frame).await?),
        None => None,
    };
    let (mut detail, mut hint) = (None, None);
    for (option, value) in &raise.options {
        let Some(text) = text_value(session, value, frame).await? else {
            let message = "RAISE statement option cannot be null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        };
        let is_repeated = match option {
            RaiseOption::Errcode => sqlstate.replace(code_of(&text)?).is_some(),
            RaiseOption::Message => message.replace(text).is_some(),
            RaiseOption::Detail => detail.replace(text).is_some(),
            RaiseOption::Hint => hint.replace(text).is_some(),
        };
        if is_repeated {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "RAISE option already specified",
            ));
        }
    }
    let named = raise.condition.as_ref().map(|(name, _)| name.clone());
    let message = message
        .or(named)
        .or_else(|| sqlstate.map(|code| code.to_string()));
    let message = message.unwrap_or_else(|| "unspecified error".to_owned());
    let severity = match raise.severity {
        Severity::Exception => {
            (frame.origin, frame.retry) = (ErrorOrigin::Raise, None);
            let sqlstate = sqlstate.unwrap_or(SqlState::RAISE_EXCEPTION);
            return Err(SqlError::new(sqlstate, message)
                .with_optional_detail(detail)
                .with_optional_hint(hint));
        }
        Severity::Warning => "WARNING",
        Severity::Notice => "NOTICE",
        Severity::Info => "INFO",
        // Only for the server's log, which is about the server.
        Severity::Debug | Severity::Log => return Ok(()),
    };
    let memory = session.kept().charge(size_of::<Notice>() + message.len())?;
    session.messages_mut().hold_until_sent(memory);
    session.messages_mut().notice(Notice {
        severity,
        sqlstate: if severity == "WARNING" {
            SqlState::WARNING
        } else {
            SqlState::SUCCESSFUL_COMPLETION
        },
        message,
        detail: None,
        hint: None,
    });
    Ok(())
}

/// The error of RAISE without parameters.
pub(super) fn raise_again(frame: &mut Frame) -> SqlError {
    let Some((error, origin)) = frame.caught.last() else {
        return SqlError::new(
            SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
            "RAISE without parameters cannot be used outside an exception handler",
        );
    };
    frame.origin = *origin;
    error.clone()
}

async fn raised_message(
    session: &mut Session,
    format: &str,
    raise: &Raise,
    frame: &mut Frame,
) -> Result<String> {
    let (mut message, mut memory) = (String::new(), None);
    let mut values = raise.values.iter();
    let mut format = format.chars().peekable();
    while let Some(c) = format.next() {
        match c {
            '%' if format.next_if_eq(&'%').is_some() => message.push('%'),
            '%' => {
                let value = match values.next() {
                    Some(value) => text_value(session, value, frame).await?,
                    None => None,
                };
                let value = value.as_deref().unwrap_or("<NULL>");
                // A string doubles as it grows.
                session
                    .memory()
                    .hold(&mut memory, 2 * (message.len() + value.len()))?;
                message.push_str(value);
            }
            c => message.push(c),
        }
    }
    Ok(message)
}

/// The SQLSTATE that ERRCODE gives, by itself or by its name.
fn code_of(text: &str) -> Result<SqlState> {
    SqlState::parse(text)
        .or_else(|| SqlState::of_condition(text))
        .ok_or_else(|| {
            let message = format!("unrecognized exception condition \"{text}\"");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
}
