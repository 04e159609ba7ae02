//! WITH MUTUALLY RECURSIVE: queries that read themselves and each other in any way.
//!
//! All queries start without rows. In each round they are computed in their order: each reads the
//! new rows of those before it, and the last round's rows of itself and those after it. The rounds
//! end when one changes nothing.
//!
//! The plan has one fixpoint for all of them. Its rows have the columns of every query, and the
//! number of the query that they belong to; the other queries' columns are NULL:
//!
//! ```text
//! a (x) AS (... b ...), b (y, z) AS (... a ...)
//!
//! Let all = Recursive r
//!             Let a = rows 0 of r, b = rows 1 of r
//!               Let a = ... b ..., b = ... a ...
//!                 Union (x, NULL, NULL, 0) of a, (NULL, y, z, 1) of b
//!   Let a = rows 0 of all, b = rows 1 of all
//!     the main query
//! ```
//!
//! A single query needs no number.

use super::recursive::{Planned, fresh_cte, with_bindings};
use super::{check_names, search_cycle};
use crate::hir::{Hir, HirScalar};
use crate::mir::level::not_yet;
use crate::query::from::cte_scope;
use crate::query::{
    Cte, CteRows, Env, PlannedQuery, QueryContext, as_relation, plan_query, query_body, retype,
};
use crate::scope::{Scope, ScopeColumn};
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use crate::types::declared::declared_type;
use plan::mir::{RecursionKind, RecursionLimit};
use repr::{ColumnType, Datum, Feature, SqlError, SqlState, SqlType};
use std::ops::Range;
use syntax::ast::clauses::MutuallyRecursive;
use syntax::ast::position;
use syntax::ast::sql::{self, Query};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// The most queries of one clause: each row has the columns of all.
const QUERIES_MAX: usize = 100;

/// One query of the clause.
struct Member<'q> {
    cte: &'q sql::Cte,
    /// The query's binding. In the step it is bound twice: to its old rows, then to its new ones.
    id: u64,
    scope: Scope,
    /// The query's columns among those of the fixpoint.
    columns: Range<usize>,
}

pub(crate) fn plan(
    qcx: &QueryContext<'_>,
    clause: MutuallyRecursive,
    queries: &[sql::Cte],
    query: &Query,
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    if !qcx.session.catalog.level.has(Feature::MaintainedRecursion) {
        return Err(not_yet("WITH MUTUALLY RECURSIVE"));
    }
    if queries.len() > QUERIES_MAX {
        return Err(SqlError::too_complex());
    }
    check_names(queries)?;
    let (mut members, mut types) = (Vec::<Member<'_>>::new(), vec![]);
    for cte in queries {
        search_cycle::refuse_clauses(qcx, cte)?;
        let (id, scope, start) = (fresh_cte(qcx), declared(qcx, cte)?, types.len());
        types.extend(scope.types());
        let columns = start..types.len();
        members.push(Member {
            cte,
            id,
            scope,
            columns,
        });
    }
    if members.len() > 1 {
        types.push(SqlType::Int32.nullable(true));
    }
    let limit = clause.limit.unwrap_or(RecursionLimit::DEFAULT);
    let value = with_names(&members, env, &|env| {
        fixpoint(qcx, &members, &types, limit, env)
    })?;
    for member in &mut members {
        member.id = fresh_cte(qcx);
    }
    let planned = with_names(&members, env, &|env| query_body(qcx, query, env, in_order))?;
    let id = fresh_cte(qcx);
    let planned = with_bindings(planned, parts(&members, &Hir::LocalGet { id, types }));
    Ok(with_bindings(planned, [(id, value)]))
}

/// The columns that a query declares.
fn declared(qcx: &QueryContext<'_>, cte: &sql::Cte) -> Result<Scope, SqlError> {
    let untyped = || {
        let name = fold(&cte.alias.name);
        let message = format!("WITH query \"{name}\" must declare its columns with their types");
        SqlError::new(SqlState::SYNTAX_ERROR, message)
            .with_hint("Write name (column type, ...) AS (query).")
            .at(position(cte.alias.name.span))
    };
    let mut alias = cte.alias.clone();
    let mut scope = Scope::default();
    for column in std::mem::take(&mut alias.columns) {
        let ty = declared_type(qcx, column.data_type.as_ref().ok_or_else(untyped)?)?.plain()?;
        let name = fold(&column.name);
        if scope.columns.iter().any(|other| other.name == name) {
            let message = format!("column name \"{name}\" specified more than once");
            let error = SqlError::new(SqlState::DUPLICATE_COLUMN, message);
            return Err(error.at(position(column.name.span)));
        }
        scope.columns.push(ScopeColumn {
            name,
            hidden: false,
            ..ScopeColumn::nameless(ty.nullable(true))
        });
    }
    if scope.columns.is_empty() {
        return Err(untyped());
    }
    cte_scope(scope, &alias)
}

/// Calls `plan` with the names of the queries in scope.
fn with_names<R>(members: &[Member<'_>], env: Env<'_>, plan: &dyn Fn(Env<'_>) -> R) -> R {
    let Some((first, rest)) = members.split_first() else {
        return plan(env);
    };
    let planned = Planned::bound_to(first.id, first.scope.clone());
    let cte = Cte {
        name: fold(&first.cte.alias.name),
        rows: CteRows::Planned(Box::new(planned)),
        next: env.ctes,
    };
    let ctes = Some(&cte);
    with_names(rest, Env { ctes, ..env }, plan)
}

fn fixpoint(
    qcx: &QueryContext<'_>,
    members: &[Member<'_>],
    types: &[ColumnType],
    limit: RecursionLimit,
    env: Env<'_>,
) -> Result<Hir, SqlError> {
    let id = fresh_cte(qcx);
    let last = Hir::Working {
        id,
        types: types.to_vec(),
        params: vec![],
    };
    let mut bindings = parts(members, &last);
    for member in members {
        bindings.push((member.id, rows_of(qcx, member, env)?));
    }
    let padded = |(n, member)| padded(member, n, types);
    let inputs = members.iter().enumerate().map(padded).collect();
    let around = |body, (id, value)| Hir::Let {
        id,
        value: Box::new(value),
        body: Box::new(body),
    };
    let step = (bindings.into_iter().rev()).fold(Hir::Union { inputs }, around);
    let base = Hir::Constant {
        rows: vec![],
        types: types.to_vec(),
    };
    Ok(Hir::Recursive {
        id,
        base: Box::new(base),
        step: Box::new(step),
        kind: RecursionKind::Fixpoint(limit),
        types: types.to_vec(),
        params: vec![],
    })
}

/// The query of a member, with its values converted to the declared types as by an assignment.
fn rows_of(qcx: &QueryContext<'_>, member: &Member<'_>, env: Env<'_>) -> Result<Hir, SqlError> {
    let name = &member.cte.alias.name;
    let at = position(name.span);
    let (mut hir, scope) = as_relation(plan_query(qcx, &member.cte.query, env, false)?)?;
    if hir.is_correlated() {
        let what = "WITH MUTUALLY RECURSIVE that reads a column of an enclosing query";
        let hint = "Compute it for all values of that column, and join the result.";
        return Err(unsupported_feature(what).with_hint(hint).at(at));
    }
    let arity = member.columns.len();
    if scope.columns.len() != arity {
        let message = format!(
            "WITH query \"{}\" has {} columns available but {arity} columns specified",
            fold(name),
            scope.columns.len()
        );
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(at));
    }
    let mut casts = vec![];
    for (i, (found, wanted)) in scope.columns.iter().zip(&member.scope.columns).enumerate() {
        let (mut found, wanted) = (found.ty.ty.clone(), &wanted.ty.ty);
        if found == SqlType::Unknown {
            hir = retype(qcx, hir, &[i], wanted)?;
            found = wanted.clone();
        }
        let typed = Typed::new(HirScalar::column(i), found);
        let cast = qcx.coercer().coerce(typed, wanted, CastContext::Assignment);
        casts.push(cast.map_err(|error| error.at(at))?);
    }
    Ok(hir.map(casts).project((arity..2 * arity).collect()))
}

fn number(n: usize) -> HirScalar {
    HirScalar::literal(Datum::Int32(n as i32), SqlType::Int32)
}

/// The rows of member `n` as rows of the fixpoint, which have these types.
fn padded(member: &Member<'_>, n: usize, types: &[ColumnType]) -> Hir {
    let rows = Hir::LocalGet {
        id: member.id,
        types: member.scope.types(),
    };
    let arity = member.columns.len();
    let value = |(c, ty): (usize, &ColumnType)| match c {
        c if member.columns.contains(&c) => HirScalar::column(c - member.columns.start),
        c if c + 1 == types.len() => number(n),
        _ => HirScalar::null(ty.ty.clone()),
    };
    rows.map(types.iter().enumerate().map(value).collect())
        .project((arity..arity + types.len()).collect())
}

/// Binds each member to its rows among those of the fixpoint.
fn parts(members: &[Member<'_>], all: &Hir) -> Vec<(u64, Hir)> {
    if let [only] = members {
        return vec![(only.id, all.clone())];
    }
    let part = |(n, member): (usize, &Member<'_>)| {
        let operands = vec![HirScalar::column(all.arity() - 1), number(n)];
        let rows = (all.clone()).filter(vec![HirScalar::call("eq", operands, SqlType::Bool)]);
        (member.id, rows.project(member.columns.clone().collect()))
    };
    members.iter().enumerate().map(part).collect()
}
