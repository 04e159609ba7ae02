//! Loops, and the statements that leave them.

use super::{BodyParser, expression, syntax_error};
use crate::ast::plpgsql::{Loop, LoopKind, StatementKind, Target};
use crate::parse::Parse;
use sqlparser::tokenizer::Token;

impl BodyParser<'_> {
    /// The beginning of a loop up to LOOP; `None` if there is none.
    pub(super) fn loop_kind(&mut self) -> Parse<Option<LoopKind>> {
        let kind = if self.is(self.at, "LOOP") {
            LoopKind::Forever
        } else if self.accept("WHILE") {
            LoopKind::While(self.expression(&["LOOP"], false)?)
        } else if self.accept("FOREACH") {
            self.foreach()?
        } else if self.accept("FOR") {
            self.for_loop()?
        } else {
            return Ok(None);
        };
        self.expect("LOOP")?;
        Ok(Some(kind))
    }

    fn foreach(&mut self) -> Parse<LoopKind> {
        let (targets, mut slice) = (self.targets()?, 0);
        if self.accept("SLICE") {
            let number = self
                .peek()
                .and_then(|token| token.token.to_string().parse().ok());
            slice = number.ok_or_else(|| self.unexpected())?;
            self.at += 1;
        }
        self.expect("IN")?;
        self.expect("ARRAY")?;
        Ok(LoopKind::Array {
            targets,
            slice,
            array: self.expression(&["LOOP"], false)?,
        })
    }

    /// Parses the loop header after FOR.
    fn for_loop(&mut self) -> Parse<LoopKind> {
        const QUERIES: [&str; 9] = [
            "EXECUTE", "SELECT", "VALUES", "WITH", "TABLE", "INSERT", "UPDATE", "DELETE", "EXPLAIN",
        ];
        let targets = self.targets()?;
        self.expect("IN")?;
        let begin = self.at;
        if let Some(range) = self.range(&targets)? {
            return Ok(range);
        }
        self.at = begin;
        let is_query = self
            .word()
            .is_some_and(|word| QUERIES.contains(&word.as_str()));
        if !is_query
            && let Ok(cursor) = self.target()
            && (self.ends(&Token::LParen) || self.is(self.at, "LOOP"))
        {
            return Ok(LoopKind::Cursor {
                variable: only_variable(&targets, "cursor")?,
                cursor,
                arguments: self.cursor_arguments()?,
            });
        }
        self.at = begin;
        let source = self.source(&["LOOP"])?;
        Ok(LoopKind::Rows { targets, source })
    }

    /// `None` if the header has no `..`.
    fn range(&mut self, targets: &[Target]) -> Parse<Option<LoopKind>> {
        let reverse = self.accept("REVERSE");
        let start = self
            .peek()
            .map_or(0, |first| self.source.byte_range(first).start);
        self.skip(|body, depth| depth == 0 && (body.dots().is_some() || body.is(body.at, "LOOP")));
        let Some(dots) = self.dots() else {
            return Ok(None);
        };
        self.text_up_to(&["BY", "LOOP"], false)?;
        let end = self.source.byte_range(&self.tokens[self.at - 1]).end;
        let has_step = self.accept("BY");
        Ok(Some(LoopKind::Range {
            variable: only_variable(targets, "integer")?,
            from: expression(&self.text[start..dots])?,
            to: expression(self.text.get(dots + 2..end).unwrap_or_default())?,
            by: has_step
                .then(|| self.expression(&["LOOP"], false))
                .transpose()?,
            reverse,
        }))
    }

    /// The byte at which `..` begins, if that is in the next token. The lexer reads `1..2` as two
    /// numbers.
    fn dots(&self) -> Option<usize> {
        let token = self.peek()?;
        let bytes = self.source.byte_range(token);
        let is_candidate = matches!(token.token, Token::Number(..) | Token::Period);
        let last = bytes.end.checked_sub(1).filter(|_| is_candidate)?;
        self.text.get(last..)?.starts_with("..").then_some(last)
    }

    pub(super) fn rest_of_loop(
        &mut self,
        label: Option<String>,
        kind: LoopKind,
    ) -> Parse<StatementKind> {
        let statements = self.statements(&["END"])?;
        self.expect("END")?;
        self.expect("LOOP")?;
        self.label_again(label.as_deref())?;
        self.semicolon()?;
        Ok(StatementKind::Loop(Loop {
            label,
            kind,
            statements,
        }))
    }

    /// Parses the rest of EXIT or CONTINUE.
    pub(super) fn leave(&mut self, goes_on: bool) -> Parse<StatementKind> {
        let is_label = !self.is(self.at, "WHEN") && !self.ends(&Token::SemiColon);
        let label = is_label.then(|| self.name()).transpose()?;
        let has_condition = self.accept("WHEN");
        Ok(StatementKind::Leave {
            goes_on,
            label,
            when: has_condition
                .then(|| self.expression(&[], false))
                .transpose()?,
        })
    }
}

/// The name of the variable that a loop declares.
fn only_variable(targets: &[Target], kind: &str) -> Parse<String> {
    match targets {
        [target] if target.len() == 1 => Ok(target[0].clone()),
        _ => Err(syntax_error(format!(
            "{kind} FOR loop must have only one target variable"
        ))),
    }
}
