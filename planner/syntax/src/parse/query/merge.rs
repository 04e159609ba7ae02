//! MERGE.

use crate::ast::{Merge, MergeAction, MergeClause, Statement};
use crate::parse::rewrite::subscript::{self, Where};
use crate::parse::{Front, Parse};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

impl Front<'_> {
    pub(crate) fn merge(&mut self) -> Parse<Statement> {
        let subscripts = self.take_subscripts(Where::Outside)?;
        self.expect("MERGE")?;
        self.expect("INTO")?;
        self.accept(&["ONLY"]);
        let target = self.object_name()?;
        self.accept_token(&Token::Mul);
        let alias = match self.accept(&["AS"]) || !self.peek_words(&["USING"]) {
            true => Some(self.ident()?),
            false => None,
        };
        self.expect("USING")?;
        let source = self.sql(Parser::parse_table_and_joins)?;
        self.expect("ON")?;
        let on = self.expr()?;
        let mut clauses = vec![self.merge_clause()?];
        while self.peek_words(&["WHEN"]) {
            clauses.push(self.merge_clause()?);
        }
        for clause in &mut clauses {
            if let MergeAction::Update(assignments) = &mut clause.action {
                subscript::put_into(assignments, &subscripts);
            }
        }
        Ok(Statement::Merge(Box::new(Merge {
            target,
            alias,
            source,
            on,
            clauses,
        })))
    }

    fn merge_clause(&mut self) -> Parse<MergeClause> {
        self.expect("WHEN")?;
        let matched = !self.accept(&["NOT"]);
        self.expect("MATCHED")?;
        let condition = match self.accept(&["AND"]) {
            true => Some(self.expr()?),
            false => None,
        };
        self.expect("THEN")?;
        let action = match self.word(0).as_deref() {
            Some("DO") => {
                self.expect("DO")?;
                self.expect("NOTHING")?;
                MergeAction::DoNothing
            }
            Some("DELETE") if matched => {
                self.expect("DELETE")?;
                MergeAction::Delete
            }
            Some("UPDATE") if matched => {
                self.expect("UPDATE")?;
                self.expect("SET")?;
                let assignments =
                    |p: &mut Parser<'static>| p.parse_comma_separated(Parser::parse_assignment);
                MergeAction::Update(self.sql(assignments)?)
            }
            Some("INSERT") if !matched => self.merged_row()?,
            Some(_) | None => return Err(self.unexpected()),
        };
        Ok(MergeClause {
            matched,
            condition,
            action,
        })
    }

    fn merged_row(&mut self) -> Parse<MergeAction> {
        self.expect("INSERT")?;
        let mut columns = vec![];
        if self.accept_token(&Token::LParen) {
            columns = self.idents()?;
            self.expect_token(&Token::RParen)?;
        }
        let values = match self.accept(&["DEFAULT", "VALUES"]) {
            true => None,
            false => {
                self.expect("VALUES")?;
                let row = |p: &mut Parser<'static>| {
                    p.parse_parenthesized(|p| p.parse_comma_separated(Parser::parse_expr))
                };
                Some(self.sql(row)?)
            }
        };
        Ok(MergeAction::Insert { columns, values })
    }
}
