//! WITH before a query or a statement that changes rows.

use crate::ast::{Statement, With, sql};
use crate::parse::ddl::create_as::select_into;
use crate::parse::{Parse, StatementParser, query};
use crate::{hoist, parse};
use sqlparser::ast::SetExpr;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;

pub(crate) fn with(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let mut clause = with_clause(parser)?;
    let statement = match parser.word(0).as_deref() {
        Some("INSERT" | "UPDATE" | "DELETE" | "MERGE") => parse::statement(parser)?,
        Some("WITH") => return Err(parser.unexpected()),
        Some(_) | None => Statement::Query(query::query(parser)?),
    };
    // Subqueries of the statement that lock rows.
    let statement = match statement {
        Statement::With(with) => {
            clause.cte_tables.extend(with.clause.cte_tables);
            with.statement
        }
        statement => statement,
    };
    let only_reads = |cte: &sql::Cte| !changes_rows(&cte.query);
    match statement {
        Statement::Query(mut statement) if clause.cte_tables.iter().all(only_reads) => {
            statement.query.with = Some(clause);
            select_into(statement)
        }
        statement => Ok(Statement::With(Box::new(With { clause, statement }))),
    }
}

fn with_clause(parser: &mut StatementParser<'_>) -> Parse<sql::With> {
    let clause = parser.sql(|p| {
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
            // The offset keeps these names apart from those hoisted out of the main statement.
            ctes.extend(hoist::take_locking(statement, 100 + ctes.len())?);
        }
        ctes.push(cte);
    }
    clause.cte_tables = ctes;
    Ok(clause)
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
