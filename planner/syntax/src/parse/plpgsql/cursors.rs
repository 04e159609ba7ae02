//! OPEN, FETCH and MOVE.

use super::{BodyParser, scan};
use crate::ast::plpgsql::{CursorArgument, CursorQuery, StatementKind};
use crate::parse::Parse;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

impl BodyParser<'_> {
    /// SCROLL or NO SCROLL, if either comes next.
    pub(super) fn scroll(&mut self) -> Parse<Option<bool>> {
        if self.accept("NO") {
            self.expect("SCROLL")?;
            return Ok(Some(false));
        }
        Ok(self.accept("SCROLL").then_some(true))
    }

    /// The items of a list in parentheses; none if no parenthesis comes next.
    pub(super) fn parenthesized<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Parse<T>,
    ) -> Parse<Vec<T>> {
        let mut items = vec![];
        if !self.take(&Token::LParen) {
            return Ok(items);
        }
        loop {
            items.push(item(self)?);
            if self.take(&Token::RParen) {
                return Ok(items);
            }
            if !self.take(&Token::Comma) {
                return Err(self.unexpected());
            }
        }
    }

    pub(super) fn cursor_arguments(&mut self) -> Parse<Vec<CursorArgument>> {
        self.parenthesized(|body| {
            let second = body.tokens.get(body.at + 1);
            let is_named = second.is_some_and(|second| second.token == Token::Assignment);
            let name = body.peek().and_then(scan::name_of).filter(|_| is_named);
            body.at += 2 * usize::from(name.is_some());
            Ok((name, body.expression(&[], true)?))
        })
    }

    pub(super) fn open(&mut self) -> Parse<StatementKind> {
        let (cursor, scroll) = (self.target()?, self.scroll()?);
        let query = if scroll.is_some() || self.is(self.at, "FOR") {
            self.expect("FOR")?;
            let source = self.source(&[])?;
            CursorQuery::Given { scroll, source }
        } else {
            CursorQuery::Bound(self.cursor_arguments()?)
        };
        Ok(StatementKind::Open { cursor, query })
    }

    pub(super) fn fetch(&mut self, is_move: bool) -> Parse<StatementKind> {
        let begin = self.at;
        let is_only_name = self.target().is_ok()
            && !self.is(begin, "FROM")
            && (self.is(self.at, "INTO") || self.ends(&Token::SemiColon));
        self.at = begin;
        let (mut direction, mut count) = (String::new(), None);
        if !is_only_name {
            let words = [
                "NEXT", "PRIOR", "FIRST", "LAST", "ABSOLUTE", "RELATIVE", "FORWARD", "BACKWARD",
            ];
            direction.extend(words.into_iter().find(|word| self.accept(word)));
            if self.accept("ALL") {
                direction.push_str(" ALL");
            } else if !self.is(self.at, "FROM") && !self.is(self.at, "IN") {
                count = Some(self.expression(&["FROM", "IN"], false)?);
            }
            if !self.accept("IN") {
                self.expect("FROM")?;
            }
        }
        let cursor = self.target()?;
        let mut targets = vec![];
        if !is_move {
            let is_one_row = ["ABSOLUTE", "RELATIVE"].contains(&direction.as_str());
            if direction.ends_with("ALL") || count.is_some() && !is_one_row {
                let message = "FETCH statement cannot return multiple rows";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            self.expect("INTO")?;
            targets = self.targets()?;
        }
        Ok(StatementKind::Fetch {
            cursor,
            direction,
            count,
            targets,
        })
    }
}
