//! ORDER BY, LIMIT, OFFSET.

pub(super) mod input;
pub(super) mod recursion_order;
pub(super) mod union_order;
pub(super) mod view_order;

use super::expr::unnested;
use super::{Ctx, Env, QueryContext};
use crate::hir::{Hir, HirScalar};
use crate::query::expr::plan_expr;
use crate::scope::{Scope, ScopeColumn};
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use crate::types::equality::check_order;
use plan::mir::ColumnOrder;
use plan::window::Frame;
use plan::{WindowExpr, WindowFunc};
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{
    Expr, Ident, LimitClause, Offset, OrderByExpr, OrderByKind, Query, SetExpr, Spanned, Value,
    ValueWithSpan,
};
use syntax::error::unsupported_feature;

/// The terms of a query's ORDER BY.
pub(super) fn order_exprs(query: &Query) -> Result<&[OrderByExpr], SqlError> {
    match &query.order_by {
        None => Ok(&[]),
        Some(order_by) => match &order_by.kind {
            OrderByKind::Expressions(exprs) if order_by.interpolate.is_none() => Ok(exprs),
            OrderByKind::Expressions(_) | OrderByKind::All(_) => {
                Err(unsupported_feature("this form of ORDER BY"))
            }
        },
    }
}

/// `(SELECT ... LIMIT 2) ORDER BY a` as one query: clauses after the parentheses belong to the
/// query in them, unless it has the same ones.
pub(super) fn merged(query: &Query) -> Option<Query> {
    let SetExpr::Query(inner) = query.body.as_ref() else {
        return None;
    };
    let (outside, inside) = (counts(query)?, counts(inner)?);
    let has_limit = |query: &Query, limit: Option<&Expr>| limit.is_some() || query.fetch.is_some();
    let has_both = query.order_by.is_some() && inner.order_by.is_some()
        || has_limit(query, outside.0) && has_limit(inner, inside.0)
        || outside.1.is_some() && inside.1.is_some();
    if has_both || !query.locks.is_empty() || !inner.locks.is_empty() {
        return None;
    }
    let mut merged = Query::clone(inner);
    merged.order_by = query.order_by.clone().or(merged.order_by);
    merged.fetch = query.fetch.clone().or(merged.fetch);
    if query.limit_clause.is_some() {
        merged.limit_clause = Some(LimitClause::LimitOffset {
            limit: outside.0.or(inside.0).cloned(),
            offset: outside.1.or(inside.1).cloned(),
            limit_by: vec![],
        });
    }
    Some(merged)
}

/// Sorts a relation by its own columns. Columns with uneven padding get a hidden key without it.
pub(super) fn sorted_by_outputs(
    qcx: &QueryContext<'_>,
    hir: Hir,
    mut scope: Scope,
    mut order_by: Vec<ColumnOrder>,
) -> Result<super::PlannedQuery, SqlError> {
    let arity = scope.columns.len();
    let collations = Vec::from_iter(
        order_by
            .iter()
            .map(|order| scope.columns[order.column].collation.clone()),
    );
    let hir = with_sort_keys(qcx, hir, &mut scope, &mut order_by, collations)?;
    Ok(super::PlannedQuery::sorted(hir, scope, arity, order_by))
}

/// Adds a column for each term of an order whose values do not sort as they are, and lets the term name that.
pub(super) fn with_sort_keys(
    qcx: &QueryContext<'_>,
    mut hir: Hir,
    scope: &mut Scope,
    order_by: &mut [ColumnOrder],
    collations: Vec<crate::types::collation::Collation>,
) -> Result<Hir, SqlError> {
    for (order, collation) in order_by.iter_mut().zip(collations) {
        let (column, ty) = (
            HirScalar::column(order.column),
            scope.columns[order.column].ty.clone(),
        );
        let key = crate::func::sort_key(
            qcx.collations(),
            scope
                .value_of(order.column, column.clone())
                .collated(collation),
        )?;
        if key.expr != column {
            order.column = scope.columns.len();
            scope
                .columns
                .push(ScopeColumn::nameless(key.ty.nullable(ty.nullable)));
            hir = hir.map(vec![key.expr]);
        }
    }
    Ok(hir)
}

/// LIMIT and OFFSET as they are written; `None` for forms that PostgreSQL does not have.
fn counts(query: &Query) -> Option<(Option<&Expr>, Option<&Offset>)> {
    match &query.limit_clause {
        None => Some((None, None)),
        Some(LimitClause::LimitOffset {
            limit,
            offset,
            limit_by,
        }) if limit_by.is_empty() => Some((limit.as_ref(), offset.as_ref())),
        Some(LimitClause::LimitOffset { .. } | LimitClause::OffsetCommaLimit { .. }) => None,
    }
}

/// The direction of a term for a column.
pub(super) fn column_order(term: &OrderByExpr, column: usize) -> Result<ColumnOrder, SqlError> {
    use syntax::ast::sql::OrderBySort;
    if term.with_fill.is_some() {
        return Err(unsupported_feature("WITH FILL"));
    }
    let desc = match &term.options.sort {
        None | Some(OrderBySort::Asc) => false,
        Some(OrderBySort::Desc) => true,
        Some(OrderBySort::Using(operator)) => match operator.to_string().rsplit('.').next() {
            Some("<") => false,
            Some(">") => true,
            _ => {
                let message = format!("operator {operator} is not a valid ordering operator");
                let hint =
                    "Ordering operators must be \"<\" or \">\" members of btree operator families.";
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(hint));
            }
        },
    };
    let nulls_first = term.options.nulls_first.unwrap_or(desc);
    Ok(ColumnOrder {
        column,
        desc,
        nulls_last: !nulls_first,
    })
}

/// An ordinal: `ORDER BY 2`, `GROUP BY 1`.
fn ordinal(expr: &Expr, arity: usize, clause: &str) -> Result<Option<usize>, SqlError> {
    let Expr::Value(ValueWithSpan { value, span }) = expr else {
        return Ok(None);
    };
    match value {
        Value::Number(digits, _) => match digits.parse::<usize>() {
            Ok(n) if n >= 1 && n <= arity => Ok(Some(n - 1)),
            Ok(n) => {
                let message = format!("{clause} position {n} is not in select list");
                Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(position(*span)))
            }
            Err(_) => Err(non_integer(clause).at(position(*span))),
        },
        Value::Placeholder(_) | Value::Null | Value::Boolean(_) => Ok(None),
        _ => Err(non_integer(clause).at(position(*span))),
    }
}

fn non_integer(clause: &str) -> SqlError {
    SqlError::new(
        SqlState::SYNTAX_ERROR,
        format!("non-integer constant in {clause}"),
    )
}

/// The output column that an ordinal means, also in parentheses. In a stored definition, one in
/// parentheses may be a mere constant.
pub(super) fn output_at(
    qcx: &QueryContext<'_>,
    expr: &Expr,
    arity: usize,
    clause: &str,
) -> Result<Option<usize>, SqlError> {
    match ordinal(unnested(expr), arity, clause) {
        Err(_) if qcx.stored && matches!(expr, Expr::Nested(_)) => Ok(None),
        found => found,
    }
}

/// The output column that a name means in GROUP BY, ORDER BY and DISTINCT ON.
///
/// # Errors
/// 42702 if columns with different expressions have the name.
pub(super) fn named_output(
    qcx: &QueryContext<'_>,
    ident: &Ident,
    items: &[(Option<&Expr>, String)],
    typed: &[Typed],
    clause: &str,
) -> Result<Option<usize>, SqlError> {
    let name = syntax::parse::fold(ident);
    let mut found = (0..items.len()).filter(|i| items[*i].1 == name);
    let Some(first) = found.next() else {
        return Ok(None);
    };
    if qcx.stored || found.all(|i| typed[i].expr == typed[first].expr) {
        return Ok(Some(first));
    }
    let message = format!("{clause} \"{name}\" is ambiguous");
    Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message).at(position(ident.span)))
}

/// ORDER BY of a set operation or VALUES: only output columns can be named.
pub(super) fn order_outputs(
    qcx: &QueryContext<'_>,
    terms: &[OrderByExpr],
    scope: &Scope,
) -> Result<Vec<ColumnOrder>, SqlError> {
    let mut order = vec![];
    for term in terms {
        let column = match output_at(qcx, &term.expr, scope.columns.len(), "ORDER BY")? {
            Some(column) => column,
            None => output_column(&term.expr, scope)?,
        };
        let ty = &scope.columns[column].ty.ty;
        check_order(ty, position(term.expr.span()))?;
        order.push(column_order(term, column)?);
    }
    Ok(order)
}

fn output_column(expr: &Expr, scope: &Scope) -> Result<usize, SqlError> {
    if let Expr::Identifier(ident) = unnested(expr) {
        let at = position(ident.span);
        let name = syntax::parse::fold(ident);
        return match scope.column(&name).map_err(|e| e.at(at))? {
            Some(column) => Ok(column),
            None => {
                let message = format!("column \"{name}\" does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(at))
            }
        };
    }
    Err(SqlError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
    )
    .at(position(expr.span()))
    .with_detail("Only result column names can be used, not expressions or functions.")
    .with_hint(
        "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
    ))
}

/// LIMIT and OFFSET as int8 expressions without columns.
pub(super) fn limit(
    qcx: &QueryContext<'_>,
    query: &Query,
    env: Env<'_>,
) -> Result<(Option<HirScalar>, Option<HirScalar>), SqlError> {
    let (mut limit, mut offset) = (None, None);
    match &query.limit_clause {
        None => {}
        Some(LimitClause::LimitOffset {
            limit: l,
            offset: o,
            limit_by,
        }) if limit_by.is_empty() => {
            limit = l.as_ref();
            offset = o.as_ref().map(|o| &o.value);
        }
        Some(LimitClause::LimitOffset { .. } | LimitClause::OffsetCommaLimit { .. }) => {
            return Err(
                SqlError::new(SqlState::SYNTAX_ERROR, "LIMIT #,# syntax is not supported")
                    .with_hint("Use separate LIMIT and OFFSET clauses."),
            );
        }
    }
    let mut limit = limit
        .map(|e| {
            count(
                qcx,
                e,
                env,
                "LIMIT",
                SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
            )
        })
        .transpose()?;
    let offset = offset
        .map(|e| {
            count(
                qcx,
                e,
                env,
                "OFFSET",
                SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
            )
        })
        .transpose()?;
    if let Some(fetch) = &query.fetch {
        if fetch.percent {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "syntax error at or near \"percent\"",
            ));
        }
        if fetch.with_ties && query.order_by.is_none() {
            let message = "WITH TIES cannot be specified without ORDER BY clause";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let skips = qcx
            .clauses
            .locking(query)
            .iter()
            .any(|lock| lock.skip_locked);
        if fetch.with_ties && !qcx.stored && skips {
            let message = "SKIP LOCKED and WITH TIES options cannot be used together";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        limit = match qcx.clauses.fetch_count(query) {
            _ if limit.is_some() && !qcx.stored => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "multiple LIMIT clauses not allowed",
                ));
            }
            Some(quantity) => Some(count(
                qcx,
                quantity,
                env,
                "FETCH FIRST",
                SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
            )?),
            None => Some(HirScalar::literal(Datum::Int64(1), SqlType::Int64)),
        };
        let is_null = |count: &HirScalar| count.as_literal() == Some(Datum::Null);
        if fetch.with_ties && !qcx.stored && limit.as_ref().is_some_and(is_null) {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(SqlError::new(
                SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                message,
            ));
        }
    }
    // LIMIT NULL is no limit.
    let given = |e: &HirScalar| !matches!(e.as_literal(), Some(Datum::Null));
    Ok((limit.filter(given), offset.filter(given)))
}

fn count(
    qcx: &QueryContext<'_>,
    expr: &Expr,
    env: Env<'_>,
    clause: &'static str,
    sqlstate: SqlState,
) -> Result<HirScalar, SqlError> {
    let scope = Scope::default();
    let ctx = Ctx::new(&scope, env, clause);
    let typed = plan_expr(qcx, &ctx, expr).map_err(|error| match error.sqlstate {
        SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE => SqlError::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            format!("argument of {clause} must not contain variables"),
        )
        .at(error.position.unwrap_or(0)),
        _ => error,
    })?;
    let at = typed.position;
    let expr = qcx
        .coercer()
        .coerce(typed, &SqlType::Int64, CastContext::Assignment)?;
    let expr = qcx.coercer().fold(expr)?;
    match expr.as_literal() {
        Some(Datum::Int64(n)) if n < 0 => {
            let name = if clause == "OFFSET" {
                "OFFSET"
            } else {
                "LIMIT"
            };
            Err(SqlError::new(sqlstate, format!("{name} must not be negative")).at(at))
        }
        _ => Ok(expr),
    }
}

/// FETCH FIRST ... WITH TIES: the rows up to the last peer of the last one wanted, as a filter by
/// their ranks.
pub(super) fn with_ties(
    hir: Hir,
    order_by: &[ColumnOrder],
    limit: HirScalar,
    offset: Option<HirScalar>,
) -> Hir {
    let width = hir.arity();
    let count = |func| WindowExpr {
        func,
        args: vec![],
        frame: Frame::default(),
    };
    let int8 = |n| HirScalar::literal(Datum::Int64(n), SqlType::Int64);
    let compare = |func, x, y| HirScalar::call(func, vec![x, y], SqlType::Bool);
    let checked = |count: HirScalar, sqlstate, clause| {
        let error = SqlError::new(sqlstate, format!("{clause} must not be negative"));
        HirScalar::If {
            cond: Box::new(compare("lt", count.clone(), int8(0))),
            then: Box::new(HirScalar::Literal(
                Err(error),
                SqlType::Int64.nullable(true),
            )),
            els: Box::new(count),
        }
    };
    let coalesce = |count, other| HirScalar::call("coalesce", vec![count, other], SqlType::Int64);
    let limit = checked(
        coalesce(limit, int8(i64::MAX)),
        SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
        "LIMIT",
    );
    let mut rank = HirScalar::column(width);
    let mut predicates = vec![];
    if let Some(offset) = offset {
        let offset = checked(
            coalesce(offset, int8(0)),
            SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
            "OFFSET",
        );
        // Without any row wanted, the peers of the last one skipped are none.
        predicates.push(compare("gt", limit.clone(), int8(0)));
        let number = HirScalar::column(width + 1);
        predicates.push(compare("gt", number, offset.clone()));
        rank = HirScalar::call("int8mi", vec![rank, offset], SqlType::Int64);
    }
    predicates.push(compare("le", rank, limit));
    let window = Hir::Window {
        input: Box::new(hir),
        partition_key: vec![],
        order_key: order_by.to_vec(),
        functions: vec![count(WindowFunc::Rank), count(WindowFunc::RowNumber)],
    };
    window.filter(predicates).project((0..width).collect())
}
