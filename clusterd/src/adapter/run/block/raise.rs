//! RAISE.

use super::Frame;
use crate::adapter::pgwire::writer::Notice;
use crate::adapter::session::Session;
use crate::error::{Result, SqlError};
use planner::ast::{Raise, RaiseOption, Severity};
use planner::parse::sqlstate_of;

impl Session {
    pub(super) async fn raise(&mut self, raise: &Raise, frame: &Frame) -> Result<()> {
        let mut sqlstate = raise.condition.as_ref().map(|(_, code)| code.clone());
        let mut message = match &raise.format {
            Some(format) => Some(self.raised_message(format, raise, frame).await?),
            None => None,
        };
        let (mut detail, mut hint) = (None, None);
        for (option, value) in &raise.options {
            let Some(text) = self.text_value(value, frame).await? else {
                let message = "RAISE statement option cannot be null";
                return Err(SqlError::new("22004", message));
            };
            let slot = match option {
                RaiseOption::Errcode => &mut sqlstate,
                RaiseOption::Message => &mut message,
                RaiseOption::Detail => &mut detail,
                RaiseOption::Hint => &mut hint,
            };
            let text = match option {
                RaiseOption::Errcode => code_of(&text)?,
                RaiseOption::Message | RaiseOption::Detail | RaiseOption::Hint => text,
            };
            if slot.replace(text).is_some() {
                return Err(SqlError::new("42601", "RAISE option already specified"));
            }
        }
        let named = raise.condition.as_ref().map(|(name, _)| name.clone());
        let message = message.or(named).or_else(|| sqlstate.clone());
        let message = message.unwrap_or_else(|| "unspecified error".to_owned());
        let severity = match raise.severity {
            Severity::Exception => {
                let sqlstate = sqlstate.unwrap_or_else(|| "P0001".to_owned());
                return Err(SqlError {
                    sqlstate,
                    detail,
                    hint,
                    ..SqlError::new("P0001", message)
                });
            }
            Severity::Warning => "WARNING",
            Severity::Notice => "NOTICE",
            Severity::Info => "INFO",
            // Only for the server's log, which is about the server.
            Severity::Debug | Severity::Log => return Ok(()),
        };
        let memory = self.kept.charge(size_of::<Notice>() + message.len())?;
        self.messages.hold_until_sent(memory);
        self.messages.notice(Notice {
            severity,
            sqlstate: if severity == "WARNING" {
                "01000"
            } else {
                "00000"
            },
            message,
        });
        Ok(())
    }

    async fn raised_message(
        &mut self,
        format: &str,
        raise: &Raise,
        frame: &Frame,
    ) -> Result<String> {
        let (mut message, mut memory) = (String::new(), None);
        let mut values = raise.values.iter();
        let mut format = format.chars().peekable();
        while let Some(c) = format.next() {
            match c {
                '%' if format.next_if_eq(&'%').is_some() => message.push('%'),
                '%' => {
                    let value = match values.next() {
                        Some(value) => self.text_value(value, frame).await?,
                        None => None,
                    };
                    let value = value.as_deref().unwrap_or("<NULL>");
                    // A string doubles as it grows.
                    self.memory
                        .hold(&mut memory, 2 * (message.len() + value.len()))?;
                    message.push_str(value);
                }
                c => message.push(c),
            }
        }
        Ok(message)
    }
}

/// The SQLSTATE that ERRCODE gives, by itself or by its name.
fn code_of(text: &str) -> Result<String> {
    let is_code = text.len() == 5
        && text
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
    if is_code {
        return Ok(text.to_owned());
    }
    sqlstate_of(text).map(str::to_owned).ok_or_else(|| {
        let message = format!("unrecognized exception condition \"{text}\"");
        SqlError::new("42704", message)
    })
}
