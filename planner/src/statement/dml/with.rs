//! WITH before a statement that changes rows, and WITH queries that change or lock rows.

use super::session_relations::{is_session_relation, returned_by};
use crate::params::ParamTypes;
use crate::plans::{Plan, QueryPlan, RecursionPlan, WithPlan, WritePlan, WrittenPlan};
use crate::query::with::recursive::{mentions, terms as recursive_terms};
use crate::query::with::{add_statement_cte, cte_calls_routines};
use crate::query::{GivenRows, StatementCtes, check_names};
use crate::statement::query::locking_select;
use crate::statement::{self, StatementContext, dml};
use plan::Mir;
use plan::mir::Id;
use repr::error::Cause;
use repr::{GlobalId, RelationDesc, SqlError, SqlState};
use std::borrow::Cow;
use std::collections::BTreeSet;
use syntax::ast::clauses::without_search_and_cycle;
use syntax::ast::sql::{self, Cte, Query, SetExpr, Statement as SqlStatement};
use syntax::ast::{QueryStatement, Statement, With, position};
use syntax::error::unsupported_feature;
use syntax::hoist::{HoistScope, apart, hoisted_name, is_apart, query_of};
use syntax::parse::{fold, parse_generated_query};

/// Plans a statement whose subqueries lock something, so that each of them runs once, before it.
pub(crate) fn in_parts(
    scx: &StatementContext<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
    mut refused: SqlError,
) -> Result<Plan, SqlError> {
    let planner = StatementContext {
        apart: true,
        ..*scx
    };
    for which in [HoistScope::Calling, HoistScope::All] {
        let Some(with) = apart(statement, which)? else {
            continue;
        };
        match plan_with(&planner, &with, params) {
            Ok(plan) => return Ok(plan),
            Err(error) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => refused = error,
            // A correlated subquery cannot be planned once it is hoisted.
            Err(_) => {}
        }
    }
    Err(refused)
}

pub(crate) fn plan_with(
    scx: &StatementContext<'_>,
    with: &With,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    if scx.ctes.is_some() {
        return Err(unsupported_feature(
            "WITH inside a data-modifying WITH query",
        ));
    }
    if scx.clauses.mutually_recursive(&with.clause).is_some() {
        let what = "WITH MUTUALLY RECURSIVE around a statement that changes or locks rows";
        return Err(unsupported_feature(what).with_hint("Put the clause into a subquery."));
    }
    if with.clause.recursive && matches!(with.statement, Statement::Merge(_)) {
        let message = "WITH RECURSIVE is not supported for MERGE statement";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    check_names(&with.clause.cte_tables)?;
    let ctes = StatementCtes::default();
    let planner = StatementContext {
        ctes: Some(&ctes),
        ..*scx
    };
    let mut written: Vec<WrittenPlan> = vec![];
    // Each part of a statement evaluates the WITH queries that it reads, which would repeat their calls.
    let may_repeat_calls = !scx.session.catalog.functions.is_empty()
        && (with.clause.cte_tables.iter())
            .any(|cte| changes_rows(&cte.query) || !cte.query.locks.is_empty());
    for (n, cte) in with.clause.cte_tables.iter().enumerate() {
        let returned = returned_by(written.len())?;
        if with.clause.recursive && scx.apart && mentions(&cte.query, &fold(&cte.alias.name)) {
            written.push(recursion(&planner, cte, returned, &ctes, params)?);
            continue;
        }
        let is_later = |error: &SqlError| {
            let mut later = with.clause.cte_tables[n + 1..].iter();
            later.any(|cte| error.cause == Some(Cause::NoRelation(fold(&cte.alias.name))))
        };
        let planned = match data_modifying(&planner, &cte.query, params) {
            Err(error) if with.clause.recursive && is_later(&error) => {
                let what = "a data-modifying WITH query that reads a later one";
                Err(unsupported_feature(what).with_hint("Put the later query first."))
            }
            Ok(None)
                if may_repeat_calls
                    && !(with.clause.recursive && mentions(&cte.query, &fold(&cte.alias.name)))
                    && planner
                        .with_queries(params, |queries| cte_calls_routines(queries, cte))? =>
            {
                part(&planner, Query::clone(&cte.query), params).map(Some)
            }
            planned => planned,
        };
        match planned.map_err(|error| of_taken(cte, error))? {
            None => {
                let alone = if with.clause.recursive {
                    Cow::Owned(recursive(&with.clause, n)?)
                } else {
                    Cow::Borrowed(cte)
                };
                planner.with_queries(params, |queries| add_statement_cte(queries, &alone))?;
            }
            Some(plan) => {
                let kind = match plan {
                    Plan::Query(QueryPlan::Select(_)) => GivenRows::Locked,
                    _ => GivenRows::Returned,
                };
                ctes.add_written(&cte.alias, returned, plan.desc().as_ref(), kind)?;
                written.push(WrittenPlan {
                    name: hoisted_name(cte).map_or_else(|| fold(&cte.alias.name), str::to_owned),
                    returned,
                    plan,
                    recursion: None,
                });
            }
        }
    }
    let main = statement::plan(&planner, &with.statement, params)?;
    for query in &mut written {
        if let Some(recursion) = &mut query.recursion {
            recursion.is_cut = takes_first(&main, query.returned);
        }
    }
    if written.is_empty() {
        return Ok(main);
    }
    if let Statement::Query(query) = &with.statement
        && query.as_of.is_some()
    {
        let message = "AS OF is not allowed in a statement that changes rows";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    // WITH queries that the main query reads run before it, the rest after it, as in PostgreSQL.
    // This order decides which one wins when several change the same row.
    let mut read = given_to(&main);
    for query in written.iter().rev() {
        if read.contains(&query.returned) {
            read.extend(given_to(&query.plan));
        }
    }
    let is_read = |query: &WrittenPlan| read.contains(&query.returned);
    let (before, mut after): (Vec<_>, Vec<_>) = written.into_iter().partition(is_read);
    // A query that nobody reads does not run.
    after.retain(|query| !matches!(query.plan, Plan::Query(QueryPlan::Select(_))));
    Ok(Plan::Write(WritePlan::With(WithPlan {
        before,
        main: Box::new(main),
        after,
    })))
}

/// A query that runs before the others.
fn part(
    scx: &StatementContext<'_>,
    query: Query,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let query = QueryStatement {
        query: Box::new(query),
        as_of: None,
    };
    locking_select(scx, &query, params).map(|select| Plan::Query(QueryPlan::Select(select)))
}

/// A WITH query that names itself, and calls functions of locks.
fn recursion(
    scx: &StatementContext<'_>,
    cte: &Cte,
    returned: GlobalId,
    ctes: &StatementCtes,
    params: &mut ParamTypes,
) -> Result<WrittenPlan, SqlError> {
    let name = fold(&cte.alias.name);
    let (base, step, distinct) = recursive_terms(&name, &cte.query)?;
    if distinct {
        let what = "a recursive query with UNION that calls functions of locks";
        return Err(unsupported_feature(what).with_hint("Use UNION ALL."));
    }
    let plan = part(scx, query_of(base)?, params)?;
    let mut desc = plan.desc().unwrap_or_else(RelationDesc::empty);
    desc.types.iter_mut().for_each(|ty| ty.nullable = true);
    desc.origins.clear();
    ctes.add_written(&cte.alias, returned, Some(&desc), GivenRows::Recursive)?;
    let step = part(scx, query_of(step)?, params)?;
    let types = |plan: &Plan| {
        let desc = plan.desc().unwrap_or_else(RelationDesc::empty);
        let types = desc.types.into_iter();
        types.map(|ty| ty.ty.without_typmod()).collect::<Vec<_>>()
    };
    if types(&plan) != types(&step) {
        let what =
            "a recursive query that calls functions of locks, with terms of different types,";
        return Err(unsupported_feature(what).with_hint("Cast the columns to the same types."));
    }
    Ok(WrittenPlan {
        name,
        returned,
        plan,
        recursion: Some(RecursionPlan {
            step,
            is_cut: false,
        }),
    })
}

fn changes_rows(query: &Query) -> bool {
    matches!(
        *query.body,
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_)
    )
}

/// The plan of a WITH query that changes or locks rows; `None` if it only reads.
fn data_modifying(
    scx: &StatementContext<'_>,
    query: &Query,
    params: &mut ParamTypes,
) -> Result<Option<Plan>, SqlError> {
    let changes_rows = changes_rows(query);
    if let Some(with) = query.with.as_ref().filter(|_| changes_rows) {
        let refused = unsupported_feature("WITH inside a data-modifying WITH query");
        return Err(refused.at(position(with.with_token.0.span)));
    }
    if !query.locks.is_empty() || scx.apart && !changes_rows && is_apart(query) {
        return part(scx, query.clone(), params).map(Some);
    }
    match query.body.as_ref() {
        SetExpr::Insert(SqlStatement::Insert(insert)) => dml::insert(scx, insert, params).map(Some),
        SetExpr::Update(SqlStatement::Update(update)) => dml::update(scx, update, params).map(Some),
        SetExpr::Delete(SqlStatement::Delete(delete)) => dml::delete(scx, delete, params).map(Some),
        SetExpr::Merge(_) => Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "MERGE not supported in WITH query",
        )),
        _ => Ok(None),
    }
}

/// A query of a WITH RECURSIVE clause as one that may stand in a plain WITH clause.
fn recursive(clause: &sql::With, number: usize) -> Result<Cte, SqlError> {
    let cte = &clause.cte_tables[number];
    let names = |other: &Cte| mentions(&cte.query, &other.alias.name.value);
    if let Some(later) = clause.cte_tables[number + 1..]
        .iter()
        .find(|cte| names(cte))
    {
        let what = format!(
            "a WITH query that names \"{}\" before it",
            later.alias.name.value
        );
        return Err(unsupported_feature(what).with_hint("Change the order of the WITH queries."));
    }
    if !names(cte) {
        return Ok(cte.clone());
    }
    let mut alone = without_search_and_cycle(cte);
    alone.query = parse_generated_query(&format!("SELECT * FROM {}", cte.alias.name))?;
    alone.query.with = Some(sql::With {
        cte_tables: vec![cte.clone()],
        ..clause.clone()
    });
    // The query inside has them.
    alone.alias.columns.clear();
    Ok(alone)
}

/// The error of a subquery that was made a WITH query and cannot be one.
fn of_taken(cte: &Cte, error: SqlError) -> SqlError {
    let is_correlated = error.cause == Some(Cause::NoFromItem);
    if is_correlated && hoisted_name(cte).is_some() {
        unsupported_feature("a subquery that locks rows and reads the row around it")
            .with_hint("Write it so that it can run once, before the statement.")
            .at(error.position.unwrap_or(0))
    } else {
        error
    }
}

/// Whether a query only passes on rows of one relation, in any order, until it has as many as it
/// wants.
fn takes_first(plan: &Plan, relation: GlobalId) -> bool {
    let Plan::Query(QueryPlan::Select(select)) = plan else {
        return false;
    };
    let mut mir = &select.mir;
    while let Mir::Project { input, .. } | Mir::Map { input, .. } | Mir::Filter { input, .. } = mir
    {
        mir = input;
    }
    let is_cut = select.limit.is_some() || select.finishing.limit.is_some();
    is_cut
        && select.offset.is_none()
        && select.finishing.offset == 0
        && select.effects.is_empty()
        && select.finishing.order_by.is_empty()
        && matches!(mir, Mir::Get { id: Id::Global(id), .. } if *id == relation)
}

/// The relations among those that a plan reads whose rows come from the session.
fn given_to(plan: &Plan) -> BTreeSet<GlobalId> {
    let mut read = plan.reads();
    read.retain(|id| is_session_relation(*id));
    read
}
