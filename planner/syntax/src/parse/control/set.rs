//! SET and RESET.

use crate::ast::{SetValue, SetVariable, SnapshotId, Statement, TransactionMode, TransactionScope};
use crate::parse::{Front, Parse};
use repr::format::parse_datum;
use repr::time::USECS_PER_SEC;
use repr::{
    FormatCtx, IntervalFields, IntervalTypmod, RowArena, SqlError, SqlState, SqlType, TimeZone,
};
use sqlparser::tokenizer::{Span, Token};

impl Front<'_> {
    pub(crate) fn set(&mut self) -> Parse<Statement> {
        self.expect("SET")?;
        if self.accept(&["SESSION", "CHARACTERISTICS", "AS", "TRANSACTION"]) {
            return Ok(Statement::SetTransaction {
                modes: self.transaction_modes()?,
                scope: TransactionScope::Session,
            });
        }
        if self.accept(&["TRANSACTION", "SNAPSHOT"]) {
            let id = self.string()?;
            let snapshot = SnapshotId::parse(&id).ok_or_else(|| {
                let message = format!("invalid snapshot identifier: \"{id}\"");
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            })?;
            return Ok(Statement::SetTransaction {
                modes: vec![TransactionMode::Snapshot(snapshot)],
                scope: TransactionScope::Current,
            });
        }
        if self.accept(&["TRANSACTION"]) {
            return Ok(Statement::SetTransaction {
                modes: self.transaction_modes()?,
                scope: TransactionScope::Current,
            });
        }
        if self.accept(&["CONSTRAINTS"]) {
            let names = match self.accept(&["ALL"]) {
                true => None,
                false => Some(self.object_names()?),
            };
            let deferred = self.accept(&["DEFERRED"]);
            if !deferred {
                self.expect("IMMEDIATE")?;
            }
            return Ok(Statement::SetConstraints { names, deferred });
        }
        let local = self.accept(&["LOCAL"]);
        if !local && !self.peek_words(&["SESSION", "AUTHORIZATION"]) {
            self.accept(&["SESSION"]);
        }
        let (name, value) = self.set_assignment()?;
        Ok(Statement::Set(SetVariable { name, local, value }))
    }

    pub(crate) fn set_assignment(&mut self) -> Parse<(String, SetValue)> {
        let special: [(&[&str], &str); 5] = [
            (&["TIME", "ZONE"], "timezone"),
            (&["NAMES"], "client_encoding"),
            (&["ROLE"], "role"),
            (&["SCHEMA"], "search_path"),
            (&["SESSION", "AUTHORIZATION"], "session_authorization"),
        ];
        for (words, name) in special {
            let equals = &self.parser.peek_nth_token_ref(words.len()).token;
            if self.peek_words(words) && *equals != Token::Eq {
                self.accept(words);
                self.accept(&["TO"]);
                let value = match self.accept(&["LOCAL"]) {
                    true => SetValue::Default,
                    false => self.set_value()?,
                };
                return Ok((name.to_owned(), value));
            }
        }
        let name = self.variable_name()?;
        if !self.accept_token(&Token::Eq) {
            self.expect("TO")?;
        }
        Ok((name, self.set_value()?))
    }

    /// A setting's name, `class.name` included, lower case.
    pub(crate) fn variable_name(&mut self) -> Parse<String> {
        let mut name = crate::parse::fold(&self.ident()?).to_lowercase();
        while self.accept_token(&Token::Period) {
            name.push('.');
            name.push_str(&crate::parse::fold(&self.ident()?).to_lowercase());
        }
        Ok(name)
    }

    fn set_value(&mut self) -> Parse<SetValue> {
        if self.accept(&["DEFAULT"]) {
            return Ok(SetValue::Default);
        }
        let mut values = vec![self.set_item()?];
        while self.accept_token(&Token::Comma) {
            values.push(self.set_item()?);
        }
        Ok(SetValue::Values(values))
    }

    /// A word, a number or a string.
    pub(crate) fn setting_value(&mut self) -> Parse<String> {
        self.set_item()
    }

    fn set_item(&mut self) -> Parse<String> {
        let negative = self.accept_token(&Token::Minus);
        if !negative {
            self.accept_token(&Token::Plus);
        }
        if self.accept(&["INTERVAL"]) {
            return self.zone_of_interval();
        }
        let value = match &self.parser.peek_token_ref().token {
            Token::Number(digits, _) if negative => format!("-{digits}"),
            Token::Number(digits, _) => digits.clone(),
            Token::Word(word) => crate::parse::fold(&word.to_ident(Span::empty())),
            _ => return self.string(),
        };
        self.parser.advance_token();
        Ok(value)
    }

    /// `SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE`: an offset to the east, unlike that of a zone's name.
    fn zone_of_interval(&mut self) -> Parse<String> {
        let text = self.string()?;
        let fields = if self.accept(&["HOUR", "TO", "MINUTE"]) {
            IntervalFields::HourToMinute
        } else if self.accept(&["HOUR"]) {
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

    pub(crate) fn reset(&mut self) -> Parse<Statement> {
        self.expect("RESET")?;
        let name = if self.accept(&["ALL"]) {
            None
        } else if self.accept(&["TIME", "ZONE"]) {
            Some("timezone".to_owned())
        } else if self.accept(&["TRANSACTION", "ISOLATION", "LEVEL"]) {
            Some("transaction_isolation".to_owned())
        } else if self.accept(&["SESSION", "AUTHORIZATION"]) {
            Some("session_authorization".to_owned())
        } else {
            Some(self.variable_name()?)
        };
        Ok(Statement::Reset { name })
    }
}
