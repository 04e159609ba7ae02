//! RAISE and the conditions of exception handlers.

use super::Body;
use crate::ast::{BlockStatement, Condition, Raise, RaiseOption, Severity};
use crate::error::unsupported_feature;
use crate::parse::Parse;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

impl Body<'_> {
    pub(super) fn condition(&mut self) -> Parse<Condition> {
        let is_code = self.accept("SQLSTATE");
        let token = self.peek().ok_or_else(|| self.unexpected())?;
        let found = match &token.token {
            Token::SingleQuotedString(code) if is_code => match SqlState::parse(code) {
                Some(code) => Condition::Sqlstate(code),
                None => {
                    let message = format!("invalid SQLSTATE code at or near \"'{code}'\"");
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                }
            },
            Token::Word(word) if !is_code => {
                let name = word.value.to_lowercase();
                match SqlState::of_condition(&name) {
                    Some(code) => Condition::Sqlstate(code),
                    None if name == "others" => Condition::Others,
                    None => {
                        let message = format!("unrecognized exception condition \"{name}\"");
                        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
                    }
                }
            }
            _ => return Err(self.unexpected()),
        };
        self.at += 1;
        Ok(found)
    }

    pub(super) fn raise(&mut self) -> Parse<BlockStatement> {
        const LEVELS: [(&str, Severity); 6] = [
            ("DEBUG", Severity::Debug),
            ("LOG", Severity::Log),
            ("INFO", Severity::Info),
            ("NOTICE", Severity::Notice),
            ("WARNING", Severity::Warning),
            ("EXCEPTION", Severity::Exception),
        ];
        if self.take(&Token::SemiColon) {
            return Ok(BlockStatement::RaiseAgain);
        }
        let level = LEVELS.iter().find(|(word, _)| self.accept(word));
        let severity = level.map_or(Severity::Exception, |(_, severity)| *severity);
        let (mut format, mut condition) = (None, None);
        match self.peek().map(|t| t.token.clone()) {
            Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) => {
                self.at += 1;
                format = Some(text);
            }
            Some(Token::Word(_)) if !self.is(self.at, "USING") => {
                condition = Some(self.named_condition()?);
            }
            _ => {}
        }
        let mut values = vec![];
        while format.is_some() && self.take(&Token::Comma) {
            values.push(self.expression(&["USING"], true)?);
        }
        let options = if self.accept("USING") {
            self.raise_options()?
        } else {
            vec![]
        };
        self.semicolon()?;
        let wanted = format
            .as_deref()
            .map_or(0, |format| format.replace("%%", "").matches('%').count());
        if wanted != values.len() {
            let many = if wanted > values.len() { "few" } else { "many" };
            let message = format!("too {many} parameters specified for RAISE");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        Ok(BlockStatement::Raise(Raise {
            severity,
            format,
            values,
            condition,
            options,
        }))
    }

    /// `division_by_zero` or `SQLSTATE '22012'`, with its SQLSTATE.
    fn named_condition(&mut self) -> Parse<(String, SqlState)> {
        let begin = self.at;
        match self.condition()? {
            Condition::Sqlstate(code) => {
                let name = if self.is(begin, "SQLSTATE") {
                    code.to_string()
                } else {
                    self.text_from(begin).to_lowercase()
                };
                Ok((name, code))
            }
            Condition::Others => {
                let message = "unrecognized exception condition \"others\"";
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
        }
    }

    fn raise_options(&mut self) -> Parse<Vec<(RaiseOption, crate::parse::Parsed)>> {
        const OPTIONS: [(&str, RaiseOption); 4] = [
            ("ERRCODE", RaiseOption::Errcode),
            ("MESSAGE", RaiseOption::Message),
            ("DETAIL", RaiseOption::Detail),
            ("HINT", RaiseOption::Hint),
        ];
        let mut options = vec![];
        loop {
            let option = OPTIONS.iter().find(|(word, _)| self.accept(word));
            let Some((_, option)) = option else {
                let name = self.name()?;
                let what = format!("the option {} of RAISE", name.to_uppercase());
                return Err(unsupported_feature(what));
            };
            if !self.take(&Token::Eq) && !self.take(&Token::Assignment) {
                return Err(self.unexpected());
            }
            options.push((*option, self.expression(&[], true)?));
            if !self.take(&Token::Comma) {
                return Ok(options);
            }
        }
    }
}
