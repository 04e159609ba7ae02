//! WITH before a query or a statement that changes rows.

use crate::ast::{Statement, With, sql};
use crate::parse::rewrite::conflict::{self, Inferred};
use crate::parse::rewrite::hoist;
use crate::parse::rewrite::subscript::{self, Where};
use crate::parse::{Front, Parse};
use sqlparser::ast::SetExpr;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;

impl Front<'_> {
    pub(crate) fn with(&mut self) -> Parse<Statement> {
        let conflicts = self.take_conflict_targets()?;
        let mut clause = self.with_clause(&conflicts)?;
        let statement = match self.word(0).as_deref() {
            Some("INSERT" | "UPDATE" | "DELETE" | "MERGE") => self.statement()?,
            Some("WITH") => return Err(self.unexpected()),
            Some(_) | None => Statement::Query(self.query()?),
        };
        // Subqueries of the statement that lock rows.
        let mut statement = match statement {
            Statement::With(with) => {
                clause.cte_tables.extend(with.clause.cte_tables);
                with.statement
            }
            statement => statement,
        };
        if let Statement::Insert(insert) | Statement::InsertOverriding { insert, .. } =
            &mut statement
        {
            conflict::put_back(insert, &conflicts);
        }
        let only_reads = |cte: &sql::Cte| !changes_rows(&cte.query);
        match statement {
            Statement::Query(mut statement) if clause.cte_tables.iter().all(only_reads) => {
                statement.query.with = Some(clause);
                self.select_into(statement)
            }
            statement => Ok(Statement::With(Box::new(With { clause, statement }))),
        }
    }

    fn with_clause(&mut self, conflicts: &[Inferred]) -> Parse<sql::With> {
        let subscripts = self.take_subscripts(Where::Inside)?;
        let clause = self.sql(|p| {
            p.expect_keyword_is(Keyword::WITH)?;
            let with_token = p.get_current_token().clone().into();
            Ok(sql::With {
                with_token,
                recursive: p.parse_keyword(Keyword::RECURSIVE),
                cte_tables: p.parse_comma_separated(Parser::parse_cte)?,
            })
        });
        let mut clause = clause?;
        let mut ctes = vec![];
        for mut cte in clause.cte_tables {
            if let SetExpr::Insert(statement)
            | SetExpr::Update(statement)
            | SetExpr::Delete(statement) = &mut *cte.query.body
            {
                subscript::put_back(statement, &subscripts);
                // Their names differ from those of the statement itself.
                ctes.extend(hoist::take_locking(statement, 100 + ctes.len())?);
            }
            if let SetExpr::Insert(sql::Statement::Insert(insert)) = &mut *cte.query.body {
                conflict::put_back(insert, conflicts);
            }
            ctes.push(cte);
        }
        clause.cte_tables = ctes;
        Ok(clause)
    }
}

/// Whether the session has to run the query apart from the others.
fn changes_rows(query: &sql::Query) -> bool {
    let changes = matches!(
        *query.body,
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
    );
    changes || !query.locks.is_empty()
}

/// A statement after queries that lock rows for it.
pub(crate) fn preceded_by(queries: Vec<sql::Cte>, statement: Statement) -> Statement {
    if queries.is_empty() {
        return statement;
    }
    let clause = sql::With {
        with_token: AttachedToken::empty(),
        recursive: false,
        cte_tables: queries,
    };
    Statement::With(Box::new(With { clause, statement }))
}
