//! Subqueries that lock something.
//!
//! `DELETE FROM jobs WHERE id = (SELECT id FROM jobs ... FOR UPDATE SKIP LOCKED)` locks its row
//! before it deletes it. So such a subquery becomes a WITH query, which runs once, before the
//! statement. PostgreSQL runs it once, too, because it cannot depend on the rows of the statement.

use crate::ast::sql::{
    self, Cte, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, InTarget, Query, Select,
    SelectItem, SetExpr, Statement, TableFactor, TableWithJoins, UpdateTableFromKind,
};
use crate::ast::{self, With};
use crate::parse::Parse;
use repr::SqlError;
use sqlparser::ast::helpers::attached_token::AttachedToken;

/// Ends the names of such WITH queries. No identifier has it, so they hide no relation of the user.
const MARK: char = '\0';

/// The name of a WITH query for messages, if it was a subquery.
pub fn hoisted_name(cte: &Cte) -> Option<&str> {
    cte.alias.name.value.strip_suffix(MARK)
}

/// Which subqueries are taken out of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoistScope {
    /// Subqueries with a locking clause such as FOR UPDATE.
    Locking,
    /// Also subqueries that call lock functions, except in FROM.
    Calling,
    /// Also such subqueries in FROM.
    All,
}

/// Takes the locking subqueries out of a statement, as WITH queries. `count` is how many the whole
/// statement has so far.
pub(crate) fn take_locking(statement: &mut Statement, count: usize) -> Parse<Vec<Cte>> {
    take(statement, HoistScope::Locking, count)
}

fn take(statement: &mut Statement, which: HoistScope, count: usize) -> Parse<Vec<Cte>> {
    let mut taken = Hoister {
        which,
        first: count,
        queries: vec![],
    };
    match statement {
        Statement::Update(update) => {
            taken.condition(update.selection.as_mut())?;
            for assignment in &mut update.assignments {
                taken.condition(Some(&mut assignment.value))?;
            }
            if let Some(
                UpdateTableFromKind::AfterSet(from) | UpdateTableFromKind::BeforeSet(from),
            ) = &mut update.from
            {
                taken.relations(from)?;
            }
        }
        Statement::Delete(delete) => {
            taken.condition(delete.selection.as_mut())?;
            taken.relations(delete.using.iter_mut().flatten())?;
        }
        Statement::Insert(insert) => {
            if let Some(source) = &mut insert.source {
                taken.query(source)?;
            }
        }
        _ => {}
    }
    Ok(taken.queries)
}

/// A statement as one whose WITH queries do what locks something; `None` if there is nothing of the
/// kind.
pub fn apart(statement: &ast::Statement, which: HoistScope) -> Result<Option<With>, SqlError> {
    let mut statement = statement.clone();
    let mut ctes = vec![];
    let mut clause = match &mut statement {
        ast::Statement::Query(query) => query.query.with.take(),
        ast::Statement::With(with) => {
            let With {
                clause,
                statement: inner,
            } = (**with).clone();
            statement = inner;
            Some(clause)
        }
        _ => None,
    };
    let mut has_any = false;
    for mut cte in clause
        .iter_mut()
        .flat_map(|c| std::mem::take(&mut c.cte_tables))
    {
        let mut taken = Hoister {
            which,
            first: 1000 + ctes.len(),
            queries: vec![],
        };
        has_any |= is_apart(&cte.query);
        match &mut *cte.query.body {
            SetExpr::Insert(statement)
            | SetExpr::Update(statement)
            | SetExpr::Delete(statement) => {
                taken.queries = take(statement, which, taken.first)?;
            }
            _ => taken.inside(&mut cte.query)?,
        }
        has_any |= !taken.queries.is_empty();
        ctes.append(&mut taken.queries);
        ctes.push(cte);
    }
    let first = 1000 + ctes.len();
    let further = match &mut statement {
        ast::Statement::Query(query) => {
            let mut taken = Hoister {
                which,
                first,
                queries: vec![],
            };
            taken.inside(&mut query.query)?;
            taken.queries
        }
        ast::Statement::Insert(insert) => {
            let mut taken = Hoister {
                which,
                first,
                queries: vec![],
            };
            if let Some(source) = &mut insert.source {
                taken.query(source)?;
            }
            taken.queries
        }
        ast::Statement::Update(update) => {
            let mut whole = Statement::Update((**update).clone());
            let further = take(&mut whole, which, first)?;
            if let Statement::Update(changed) = whole {
                **update = changed;
            }
            further
        }
        ast::Statement::Delete(delete) => {
            let mut whole = Statement::Delete((**delete).clone());
            let further = take(&mut whole, which, first)?;
            if let Statement::Delete(changed) = whole {
                **delete = changed;
            }
            further
        }
        _ => vec![],
    };
    has_any |= !further.is_empty();
    ctes.extend(further);
    let clause = sql::With {
        with_token: clause
            .as_ref()
            .map_or_else(AttachedToken::empty, |clause| clause.with_token.clone()),
        recursive: clause.is_some_and(|clause| clause.recursive),
        cte_tables: ctes,
    };
    Ok(has_any.then_some(With { clause, statement }))
}

/// Whether a query locks rows or calls functions of locks. A text that only mentions them is taken
/// for one that does: then it merely runs before the others.
pub fn is_apart(query: &Query) -> bool {
    !query.locks.is_empty() || calls(query)
}

fn calls(query: &Query) -> bool {
    let text = query.to_string().to_lowercase();
    let functions = ["pg_advisory_", "pg_try_advisory_", "pg_notify"];
    functions.iter().any(|function| text.contains(function))
}

/// A query with this body alone.
pub fn query_of(body: &SetExpr) -> Result<Query, SqlError> {
    let mut query = match body {
        SetExpr::Query(query) => return Ok((**query).clone()),
        _ => crate::parse::parse_generated_query("select 1")?,
    };
    *query.body = body.clone();
    Ok(*query)
}

struct Hoister {
    which: HoistScope,
    first: usize,
    queries: Vec<Cte>,
}

impl Hoister {
    fn condition(&mut self, expr: Option<&mut Expr>) -> Parse<()> {
        match expr {
            Some(
                Expr::Subquery(query)
                | Expr::Exists {
                    subquery: query, ..
                },
            ) => self.query(query),
            Some(Expr::In {
                expr,
                target: InTarget::Subquery(subquery),
                ..
            }) => {
                self.condition(Some(expr))?;
                self.query(subquery)
            }
            Some(Expr::BinaryOp { left, right, .. } | Expr::AnyOp { left, right, .. }) => {
                self.condition(Some(left))?;
                self.condition(Some(right))
            }
            Some(
                Expr::Nested(inner)
                | Expr::UnaryOp { expr: inner, .. }
                | Expr::Cast { expr: inner, .. }
                | Expr::IsNull(inner)
                | Expr::IsNotNull(inner)
                | Expr::IsTrue(inner),
            ) => self.condition(Some(inner)),
            Some(Expr::Function(function)) => self.arguments(&mut function.args),
            Some(_) | None => Ok(()),
        }
    }

    fn arguments(&mut self, args: &mut FunctionArguments) -> Parse<()> {
        match args {
            // `ARRAY(SELECT ...)`
            FunctionArguments::Subquery(query) => self.query(query),
            FunctionArguments::List(list) => {
                for arg in &mut list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg {
                        self.condition(Some(arg))?;
                    }
                }
                Ok(())
            }
            FunctionArguments::None => Ok(()),
        }
    }

    fn relations<'r>(
        &mut self,
        from: impl IntoIterator<Item = &'r mut TableWithJoins>,
    ) -> Parse<()> {
        for tree in from {
            let joined = tree.joins.iter_mut().map(|join| &mut join.relation);
            for relation in std::iter::once(&mut tree.relation).chain(joined) {
                if let TableFactor::Derived { subquery, .. } = relation {
                    self.source(subquery)?;
                }
            }
        }
        Ok(())
    }

    /// The subqueries of a query.
    fn inside(&mut self, query: &mut Query) -> Parse<()> {
        let ctes = query.with.iter_mut().flat_map(|with| &mut with.cte_tables);
        for cte in ctes {
            self.source(&mut cte.query)?;
        }
        self.body(&mut query.body)
    }

    /// A query in FROM, WITH or a set operation.
    fn source(&mut self, query: &mut Box<Query>) -> Parse<()> {
        match self.which {
            HoistScope::Calling if query.locks.is_empty() => self.inside(query),
            HoistScope::Locking | HoistScope::Calling | HoistScope::All => self.query(query),
        }
    }

    fn body(&mut self, body: &mut SetExpr) -> Parse<()> {
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(inner) => self.source(inner),
            SetExpr::SetOperation { left, right, .. } => {
                self.body(left)?;
                self.body(right)
            }
            _ => Ok(()),
        }
    }

    fn select(&mut self, select: &mut Select) -> Parse<()> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                self.condition(Some(expr))?;
            }
        }
        self.condition(select.selection.as_mut())?;
        self.relations(&mut select.from)
    }

    fn query(&mut self, query: &mut Box<Query>) -> Parse<()> {
        // Hoist nested subqueries first: a WITH query must follow the queries that it reads.
        self.inside(query)?;
        let is_wanted = match self.which {
            HoistScope::Locking => !query.locks.is_empty(),
            HoistScope::Calling | HoistScope::All => is_apart(query),
        };
        if !is_wanted {
            return Ok(());
        }
        let name = format!("locked rows {}{MARK}", self.first + self.queries.len() + 1);
        let read = format!("with \"{name}\" as (select 1) select * from \"{name}\"");
        let mut read = crate::parse::parse_generated_query(&read)?;
        let with = read.with.take();
        let mut ctes = with.map_or_else(Vec::new, |with| with.cte_tables);
        std::mem::swap(query, &mut read);
        if let Some(mut cte) = ctes.pop() {
            cte.query = read;
            self.queries.push(cte);
        }
        Ok(())
    }
}
