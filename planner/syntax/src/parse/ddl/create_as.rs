//! CREATE TABLE AS and SELECT INTO.

use crate::ast::{CreateTableAs, QueryStatement, Statement, TableSource, sql};
use crate::error::unsupported_feature;
use crate::parse::{Front, Parse};
use repr::SqlError;
use sqlparser::ast::{Expr, ObjectName, Query, SetExpr};
use sqlparser::tokenizer::Token;

impl Front<'_> {
    /// Whether CREATE TABLE is followed by a query: after the name come only names of columns, and later AS.
    pub(super) fn peek_create_table_as(&self) -> bool {
        let token = |n: usize| &self.parser.peek_nth_token_ref(n).token;
        let word = |n: usize| self.word(n).unwrap_or_default();
        let mut n = 1;
        while word(n) != "TABLE" {
            n += 1;
        }
        n += 1;
        if word(n) == "IF" {
            n += 3;
        }
        n += 1;
        while *token(n) == Token::Period {
            n += 2;
        }
        if *token(n) == Token::LParen {
            while matches!(token(n), Token::LParen | Token::Comma) {
                n += 2;
            }
            if *token(n) != Token::RParen {
                return false;
            }
            n += 1;
        }
        let mut depth = 0;
        loop {
            match token(n) {
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                Token::EOF => return false,
                _ if depth == 0 && word(n) == "AS" => return true,
                _ => {}
            }
            n += 1;
        }
    }

    pub(super) fn create_table_as(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        let _ = self.accept(&["GLOBAL"]) || self.accept(&["LOCAL"]);
        let temporary = self.accept(&["TEMPORARY"]) || self.accept(&["TEMP"]);
        self.accept(&["UNLOGGED"]);
        self.expect("TABLE")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        let mut columns = vec![];
        if self.accept_token(&Token::LParen) {
            columns = self.idents()?;
            self.expect_token(&Token::RParen)?;
        }
        let on_commit = self.storage_options()?;
        self.expect("AS")?;
        let source = match self.peek_words(&["EXECUTE"]) {
            false => TableSource::Query(without_as_of(self.query()?)?),
            true => match self.execute()? {
                Statement::Execute { name, args } => TableSource::Prepared { name, args },
                _ => return Err(self.unexpected()),
            },
        };
        let with_data = !self.accept(&["WITH", "NO", "DATA"]);
        self.accept(&["WITH", "DATA"]);
        Ok(Statement::CreateTableAs(Box::new(CreateTableAs {
            name,
            columns,
            if_not_exists,
            temporary,
            on_commit,
            source,
            with_data,
            tag: "CREATE TABLE AS",
        })))
    }

    /// Passes over what means nothing here: where and how rows are stored. Returns the ON COMMIT
    /// clause among that.
    fn storage_options(&mut self) -> Parse<Option<sql::OnCommit>> {
        if self.accept(&["USING"]) {
            self.ident()?;
        }
        if self.accept(&["WITH"]) {
            self.parenthesized_options()?;
        }
        let mut on_commit = None;
        if self.accept(&["ON", "COMMIT"]) {
            on_commit = Some(if self.accept(&["PRESERVE", "ROWS"]) {
                sql::OnCommit::PreserveRows
            } else if self.accept(&["DELETE", "ROWS"]) {
                sql::OnCommit::DeleteRows
            } else {
                self.expect("DROP")?;
                sql::OnCommit::Drop
            });
        }
        if self.accept(&["TABLESPACE"]) {
            self.ident()?;
        }
        Ok(on_commit)
    }

    /// A query, or CREATE TABLE AS if it has INTO.
    pub(crate) fn select_into(&self, mut statement: QueryStatement) -> Parse<Statement> {
        let Some(into) = take_into(&mut statement.query) else {
            return Ok(Statement::Query(statement));
        };
        let [target] = into.targets.as_slice() else {
            return Err(SqlError::syntax(Some(",")));
        };
        let name = match target {
            Expr::Identifier(name) => vec![name.clone()],
            Expr::CompoundIdentifier(names) => names.clone(),
            other => return Err(SqlError::syntax(Some(&other.to_string()))),
        };
        Ok(Statement::CreateTableAs(Box::new(CreateTableAs {
            name: ObjectName::from(name),
            columns: vec![],
            if_not_exists: false,
            temporary: into.temporary,
            on_commit: None,
            source: TableSource::Query(without_as_of(statement)?),
            with_data: true,
            tag: "SELECT INTO",
        })))
    }
}

fn without_as_of(statement: QueryStatement) -> Parse<Box<Query>> {
    match statement.as_of {
        None => Ok(statement.query),
        Some(_) => Err(unsupported_feature("AS OF in CREATE TABLE AS")),
    }
}

/// Takes INTO out of the first SELECT of a query.
fn take_into(query: &mut Query) -> Option<sql::SelectInto> {
    let mut body = query.body.as_mut();
    loop {
        match body {
            SetExpr::Select(select) => return select.into.take(),
            SetExpr::SetOperation { left, .. } => body = left.as_mut(),
            _ => return None,
        }
    }
}
