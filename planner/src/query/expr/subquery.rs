//! Subqueries in expressions.

use super::not;
use super::special::row_fields;
use crate::func;
use crate::hir::{ColumnRef, Hir, HirAggregate, HirScalar};
use crate::query::expr::plan_expr;
use crate::query::expr::special::compare_rows;
use crate::query::function::sequence_fn::{note_subquery, sequence_use};
use crate::query::{
    Ctx, Env, PlannedQuery, QueryContext, as_relation, concrete_outputs, plan_query,
};
use crate::scope::{Scope, ScopeColumn};
use crate::statement::stages::{calls_routines, make_repeatable};
use crate::types::cast;
use crate::types::coerce::Typed;
use plan::AggregateFunc;
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{Expr, Query, Spanned};
use syntax::error::unsupported_feature;

/// Plans a subquery of an expression: the expression's row is its level 1.
fn nested_query(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    query: &Query,
) -> Result<(Hir, Scope), SqlError> {
    let planned = super::inherited::apart(qcx, || plan_query(qcx, query, Env::inside(ctx), false))?;
    let planned = concrete_outputs(qcx, planned)?;
    as_relation(planned)
}

pub(super) fn exists(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    query: &Query,
    negated: bool,
) -> Result<Typed, SqlError> {
    let (hir, _) = nested_query(qcx, ctx, query)?;
    let exists = HirScalar::Exists(Box::new(hir));
    Ok(Typed::bool(if negated { not(exists) } else { exists }))
}

pub(crate) fn scalar_subquery(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    query: &Query,
) -> Result<Typed, SqlError> {
    let at = position(query.span());
    let (hir, scope) = nested_query(qcx, ctx, query)?;
    let [column] = scope.columns.as_slice() else {
        let message = "subquery must return only one column";
        // At the parenthesis.
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at.saturating_sub(1)));
    };
    let (ty, names) = (column.ty.ty.clone(), scope.names_of(0));
    // Without a column of the row around it, a routine is called once for all rows.
    let calls_once = sequence_use(qcx).routines > 0 && !hir.is_correlated() && calls_routines(&hir);
    let value = match if calls_once {
        Err(hir)
    } else {
        single_expression(hir)
    } {
        Ok(expr) => {
            note_subquery(qcx, &expr);
            expr
        }
        Err(hir) => HirScalar::Subquery(Box::new(hir), ty.clone()),
    };
    Ok(Typed::new(value, ty)
        .named(names)
        .collated(column.collation.clone())
        .at(at))
}

/// The columns of a subquery of one row at most.
pub fn row_subquery(
    qcx: &QueryContext<'_>,
    query: &Query,
    scope: &Scope,
    clause: &'static str,
) -> Result<Vec<Typed>, SqlError> {
    let ctx = Ctx::new(scope, Env::root(), clause);
    let (mut hir, scope) = nested_query(qcx, &ctx, query)?;
    // Each column evaluates the subquery.
    if scope.columns.len() > 1 && sequence_use(qcx).routines > 0 {
        let place = "a subquery that assigns several columns";
        make_repeatable(qcx.session.catalog, &mut hir, place)?;
    }
    let columns = scope.columns.iter().enumerate();
    let value = |(i, column): (usize, &ScopeColumn)| {
        let ty = column.ty.ty.clone();
        let column = Box::new(hir.clone().project(vec![i]));
        Typed::new(HirScalar::Subquery(column, ty.clone()), ty).at(position(query.span()))
    };
    Ok(columns.map(value).collect())
}

/// `ARRAY(SELECT ...)`: the values in the query's order.
pub(crate) fn array_subquery(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    query: &Query,
) -> Result<Typed, SqlError> {
    let planned = plan_query(qcx, query, Env::inside(ctx), true)?;
    array_of_rows(qcx, concrete_outputs(qcx, planned)?)
}

/// The same for a subquery that is planned.
pub(crate) fn array_of_rows(
    qcx: &QueryContext<'_>,
    mut planned: PlannedQuery,
) -> Result<Typed, SqlError> {
    if planned.arity != 1 {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "subquery must return only one column",
        ));
    }
    let element = planned.scope.columns[0].ty.ty.without_typmod();
    let names = planned.scope.names_of(0);
    let collation = planned.scope.columns[0].collation.clone();
    let order_by = planned.order_by.clone();
    if planned.limit.is_none() && planned.offset.is_none() {
        planned.order_by.clear();
    }
    // The hidden sort columns are needed until the elements are collected.
    planned.arity = planned.scope.columns.len();
    let (hir, scope) = as_relation(planned)?;
    let keys: Vec<Typed> = order_by
        .iter()
        .map(|o| {
            Typed::new(
                HirScalar::column(o.column),
                scope.columns[o.column].ty.ty.clone(),
            )
        })
        .collect();
    let value = Typed::new(HirScalar::column(0), element.clone());
    let (collected, ty, finish) = crate::query::function::ordered_array(value, keys, &order_by)?;
    let aggregate = HirAggregate {
        func: AggregateFunc::ArrayAgg {
            element: ty.clone(),
        },
        expr: collected,
        distinct: false,
        ty: ty.clone().array_of().nullable(true),
    };
    let reduced = Hir::Reduce {
        input: Box::new(hir),
        group_key: vec![],
        aggregates: vec![aggregate],
        global: true,
    };
    let array_ty = crate::query::function::array_of(&element);
    let subquery = HirScalar::Subquery(Box::new(reduced), ty.array_of());
    let value = finish(subquery)?;
    // Over no rows the aggregate is NULL, but the constructor is empty.
    let empty = cast::call("make_array", vec![], array_ty.clone())?;
    let empty = qcx.coercer().fold(empty)?;
    let array = HirScalar::call("coalesce", vec![value, empty], array_ty.clone());
    Ok(Typed::new(array, array_ty).named(names).collated(collation))
}

pub(super) fn in_subquery(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: &Expr,
    query: &Query,
    negated: bool,
) -> Result<Typed, SqlError> {
    let is_in = quantified_subquery(qcx, ctx, left, "=", query, true)?;
    Ok(if negated {
        Typed::bool(not_in(is_in.expr))
    } else {
        is_in
    })
}

/// `(a, b) op (query)`: the row of a query that returns one at most.
pub(super) fn row_of_subquery(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    lefts: Vec<Typed>,
    symbol: &str,
    query: &Query,
    at: usize,
) -> Result<Typed, SqlError> {
    let (hir, scope) = nested_query(qcx, ctx, query)?;
    let width = scope.columns.len();
    check_width(lefts.len(), width, at)?;
    let shifted = |left: Typed| Typed {
        expr: left.expr.shifted(1),
        ..left
    };
    let lefts = lefts.into_iter().map(shifted).collect();
    let columns = scope.columns.iter().enumerate();
    let rights = columns.map(|(i, _)| scope.value_of(i, HirScalar::column(i)));
    let test = compare_rows(qcx, lefts, symbol, rights.collect())?;
    let tested = Box::new(hir.map(vec![test]).project(vec![width]));
    Ok(Typed::bool(HirScalar::Subquery(tested, SqlType::Bool)).at(at))
}

/// `left op ANY (query)` or `left op ALL (query)`, by SQL's logic of three values.
pub(super) fn quantified_subquery(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    left: &Expr,
    symbol: &str,
    query: &Query,
    any: bool,
) -> Result<Typed, SqlError> {
    let at = super::position_after(left);
    let (hir, scope) = nested_query(qcx, ctx, query)?;
    // `ROW(a, b)` may also be compared with one column of rows.
    let is_tuple = matches!(super::unnested(left), Expr::Tuple(_));
    let has_rows = matches!(&scope.columns[..], [only] if only.ty.ty.fields().is_some());
    let fields = row_fields(left).filter(|fields| {
        is_tuple || !has_rows || matches!(fields[..], [only] if row_fields(only).is_some())
    });
    let lefts = fields.unwrap_or_else(|| vec![left]).into_iter();
    let lefts = lefts
        .map(|field| plan_expr(qcx, ctx, field))
        .collect::<Result<Vec<_>, _>>()?;
    check_width(lefts.len(), scope.columns.len(), at)?;
    // The left side, seen from inside the subquery.
    let inner_lefts: Vec<Typed> = lefts
        .iter()
        .map(|l| Typed {
            expr: l.expr.clone().shifted(1),
            ..l.clone()
        })
        .collect();
    let rights: Vec<Typed> = scope
        .columns
        .iter()
        .enumerate()
        .map(|(i, _)| scope.value_of(i, HirScalar::column(i)))
        .collect();
    let test = match (lefts.len(), symbol) {
        (1, _) => {
            let (l, r) = (inner_lefts[0].clone(), rights[0].clone());
            func::binary(&qcx.coercer(), symbol, l, r, at)?.expr
        }
        (_, "=" | "<>" | "<" | "<=" | ">" | ">=") => {
            compare_rows(qcx, inner_lefts.clone(), symbol, rights.clone())?
        }
        _ => return Err(unsupported_feature(format!("{symbol} with rows")).at(at)),
    };
    // Whether the test can be NULL for some row.
    let types = scope.types();
    let outer = |c: ColumnRef| match c.level {
        0 => types[c.index].clone(),
        level => column_type(ctx, level - 1, c.index),
    };
    let nullable = test.typ(&outer).nullable;
    let decisive = if any {
        test.clone()
    } else {
        HirScalar::call("is_false", vec![test.clone()], SqlType::Bool)
    };
    let exists = |predicate: HirScalar| {
        HirScalar::Exists(Box::new(hir.clone().filter(predicate.into_conjuncts())))
    };
    let found = exists(decisive);
    if !nullable {
        return Ok(Typed::bool(if any { found } else { not(found) }).at(at));
    }
    let unknown = unknown_test(&hir, &inner_lefts, &rights, test, &outer);
    let value = HirScalar::If {
        cond: Box::new(found),
        then: Box::new(HirScalar::bool(any)),
        els: Box::new(HirScalar::If {
            cond: Box::new(unknown),
            then: Box::new(HirScalar::null(SqlType::Bool)),
            els: Box::new(HirScalar::bool(!any)),
        }),
    };
    Ok(Typed::bool(value).at(at))
}

/// Whether some row makes the comparison NULL. For one pair of operands that is so if either is
/// NULL: tests that do not pair every outer row with every inner one.
fn unknown_test(
    hir: &Hir,
    lefts: &[Typed],
    rights: &[Typed],
    test: HirScalar,
    outer: &dyn Fn(ColumnRef) -> repr::ColumnType,
) -> HirScalar {
    let exists =
        |predicates: Vec<HirScalar>| HirScalar::Exists(Box::new(hir.clone().filter(predicates)));
    let is_null = |e: HirScalar| HirScalar::call("is_null", vec![e], SqlType::Bool);
    let ([left], [right]) = (lefts, rights) else {
        return exists(vec![is_null(test)]);
    };
    let mut ways = vec![];
    if right.expr.typ(outer).nullable {
        ways.push(exists(vec![is_null(right.expr.clone())]));
    }
    if left.expr.typ(outer).nullable {
        let mut plain = left.expr.clone();
        plain.map_columns(&mut |c| ColumnRef {
            level: c.level.saturating_sub(1),
            index: c.index,
        });
        let both = vec![is_null(plain), exists(vec![])];
        ways.push(HirScalar::call("and", both, SqlType::Bool));
    }
    match ways.len() {
        0 => exists(vec![is_null(test)]),
        1 => ways.remove(0),
        _ => HirScalar::call("or", ways, SqlType::Bool),
    }
}

/// A row is compared with as many columns as it has fields.
fn check_width(fields: usize, columns: usize, at: usize) -> Result<(), SqlError> {
    let amount = match columns.cmp(&fields) {
        std::cmp::Ordering::Equal => return Ok(()),
        std::cmp::Ordering::Greater => "many",
        std::cmp::Ordering::Less => "few",
    };
    let message = format!("subquery has too {amount} columns");
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at))
}

/// `(SELECT expression)` is the expression itself, read in the enclosing query.
#[allow(clippy::result_large_err)]
fn single_expression(hir: Hir) -> Result<HirScalar, Hir> {
    let (map, column) = match &hir {
        Hir::Project { input, outputs } if outputs.len() == 1 => (input.as_ref(), outputs[0]),
        other => (other, 0),
    };
    let Hir::Map { input, scalars } = map else {
        return Err(hir);
    };
    if !input.is_unit() || scalars.len() != 1 || column != 0 {
        return Err(hir);
    }
    // A number is drawn for the subquery, not for each row around it.
    if scalars[0].is_drawn() {
        return Err(hir);
    }
    let mut expr = scalars[0].clone();
    expr.map_columns(&mut |c| ColumnRef {
        level: c.level.saturating_sub(1),
        index: c.index,
    });
    Ok(expr)
}

/// The type of a column of an enclosing scope; level 0 is the context's own.
pub(crate) fn column_type(ctx: &Ctx<'_>, level: usize, index: usize) -> repr::ColumnType {
    let mut here = ctx;
    for _ in 0..level {
        match here.env.outer {
            Some(outer) => here = outer,
            None => return SqlType::Unknown.nullable(true),
        }
    }
    match here.scope.columns.get(index) {
        Some(column) => column.ty.clone(),
        None => SqlType::Unknown.nullable(true),
    }
}

/// NOT of `x IN (query)`, with the branches exchanged so that it stays easy to take apart.
pub(super) fn not_in(is_in: HirScalar) -> HirScalar {
    match is_in {
        HirScalar::If { cond, then, els } => HirScalar::If {
            cond,
            then: Box::new(not_in(*then)),
            els: Box::new(not_in(*els)),
        },
        other => match other.as_literal() {
            Some(Datum::Bool(b)) => HirScalar::bool(!b),
            Some(Datum::Null) => other,
            Some(_) | None => not(other),
        },
    }
}
