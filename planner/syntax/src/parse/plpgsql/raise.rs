//! RAISE, GET DIAGNOSTICS, and the conditions of exception handlers.

use super::{BodyParser, syntax_error};
use crate::ast::plpgsql::{DiagnosticItem, Raise, StatementKind};
use crate::parse::{Parse, Parsed};
use plan::routine::{Condition, Diagnostic, RaiseOption, Severity};
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

impl BodyParser<'_> {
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

    pub(super) fn raise(&mut self) -> Parse<StatementKind> {
        const LEVELS: [(&str, Severity); 6] = [
            ("DEBUG", Severity::Debug),
            ("LOG", Severity::Log),
            ("INFO", Severity::Info),
            ("NOTICE", Severity::Notice),
            ("WARNING", Severity::Warning),
            ("EXCEPTION", Severity::Exception),
        ];
        if self.ends(&Token::SemiColon) {
            return Ok(StatementKind::RaiseAgain);
        }
        let level = LEVELS.iter().find(|(word, _)| self.accept(word));
        let severity = level.map_or(Severity::Exception, |(_, severity)| *severity);
        let (mut format, mut condition) = (vec![], None);
        match self.peek().map(|t| &t.token) {
            Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) => {
                format = pieces(text);
            }
            Some(Token::DollarQuotedString(text)) => format = pieces(&text.value),
            _ if self.is(self.at, "USING") => {}
            _ => condition = Some(self.named_condition()?),
        }
        let mut values = vec![];
        if !format.is_empty() {
            self.at += 1;
            while self.take(&Token::Comma) {
                values.push(self.expression(&["USING"], true)?);
            }
            if values.len() + 1 != format.len() {
                let many = if values.len() < format.len() {
                    "few"
                } else {
                    "many"
                };
                return Err(syntax_error(format!(
                    "too {many} parameters specified for RAISE"
                )));
            }
        }
        let options = if self.accept("USING") {
            self.raise_options()?
        } else {
            vec![]
        };
        Ok(StatementKind::Raise(Raise {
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

    fn raise_options(&mut self) -> Parse<Vec<(RaiseOption, Parsed)>> {
        let mut options = vec![];
        loop {
            let option = match self.name()?.as_str() {
                "errcode" => RaiseOption::Errcode,
                "message" => RaiseOption::Message,
                "detail" => RaiseOption::Detail,
                "hint" => RaiseOption::Hint,
                "column" => RaiseOption::Column,
                "constraint" => RaiseOption::Constraint,
                "datatype" => RaiseOption::Datatype,
                "table" => RaiseOption::Table,
                "schema" => RaiseOption::Schema,
                other => {
                    let what = "unrecognized RAISE statement option";
                    return Err(syntax_error(format!("{what} at or near \"{other}\"")));
                }
            };
            self.assignment_sign()?;
            options.push((option, self.expression(&[], true)?));
            if !self.take(&Token::Comma) {
                return Ok(options);
            }
        }
    }

    fn assignment_sign(&mut self) -> Parse<()> {
        if self.take(&Token::Eq) || self.take(&Token::Assignment) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    /// Parses the rest of GET DIAGNOSTICS, after GET.
    pub(super) fn diagnostics(&mut self) -> Parse<StatementKind> {
        let is_stacked = !self.accept("CURRENT") && self.accept("STACKED");
        self.expect("DIAGNOSTICS")?;
        let mut items = vec![];
        while items.is_empty() || self.take(&Token::Comma) {
            let target = self.target()?;
            self.assignment_sign()?;
            let name = self.name()?;
            let item = diagnostic_item(&name).ok_or_else(|| {
                syntax_error(format!(
                    "unrecognized GET DIAGNOSTICS item at or near \"{name}\""
                ))
            })?;
            if matches!(item, DiagnosticItem::Stacked(_)) != is_stacked {
                let area = if is_stacked { "STACKED" } else { "CURRENT" };
                return Err(syntax_error(format!(
                    "diagnostics item {} is not allowed in GET {area} DIAGNOSTICS",
                    name.to_uppercase()
                )));
            }
            items.push((target, item));
        }
        Ok(StatementKind::Diagnostics(items))
    }
}

fn diagnostic_item(name: &str) -> Option<DiagnosticItem> {
    Some(DiagnosticItem::Stacked(match name {
        "row_count" => return Some(DiagnosticItem::RowCount),
        "pg_context" => return Some(DiagnosticItem::CallStack),
        "returned_sqlstate" => Diagnostic::Sqlstate,
        "message_text" => Diagnostic::Message,
        "pg_exception_detail" => Diagnostic::Detail,
        "pg_exception_hint" => Diagnostic::Hint,
        "pg_exception_context" => Diagnostic::Context,
        "column_name" => Diagnostic::Column,
        "constraint_name" => Diagnostic::Constraint,
        "pg_datatype_name" => Diagnostic::Datatype,
        "table_name" => Diagnostic::Table,
        "schema_name" => Diagnostic::Schema,
        _ => return None,
    }))
}

/// Splits a format at each `%` that stands for a value.
fn pieces(format: &str) -> Vec<String> {
    let (mut pieces, mut piece) = (vec![], String::new());
    let mut characters = format.chars().peekable();
    while let Some(character) = characters.next() {
        if character == '%' && characters.next_if_eq(&'%').is_none() {
            pieces.push(std::mem::take(&mut piece));
        } else {
            piece.push(character);
        }
    }
    pieces.push(piece);
    pieces
}
