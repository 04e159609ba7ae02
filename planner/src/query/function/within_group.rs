//! `percentile_cont(0.5) WITHIN GROUP (ORDER BY x)` and its like: the group's values are collected
//! in their order, then one of them is looked up.

use super::{ARGUMENT, array_of, refuse_outer_aggregate};
use crate::func;
use crate::hir::{HirAggregate, HirScalar};
use crate::query::expr::{self, plan_expr};
use crate::query::function::{function_args, hypothetical};
use crate::query::{Ctx, QueryContext};
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use crate::types::equality::check_order;
use plan::AggregateFunc;
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{Expr, FunctionArg, OrderByExpr, Spanned};

/// Whether the aggregate needs WITHIN GROUP.
pub(super) fn is_ordered_set(name: &str) -> bool {
    matches!(name, "percentile_cont" | "percentile_disc" | "mode")
}

/// Aggregates that say where a row would stand among the group's.
fn is_hypothetical(name: &str) -> bool {
    matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist")
}

/// A call as it is written.
pub(super) struct Call<'s> {
    pub name: &'s str,
    pub args: &'s [FunctionArg],
    pub order_by: &'s [OrderByExpr],
    pub distinct: bool,
    pub filter: Option<&'s Expr>,
    pub at: usize,
}

pub(super) fn within_group(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    call: Call<'_>,
) -> Result<Typed, SqlError> {
    let Call {
        name,
        args,
        order_by,
        distinct,
        filter,
        at,
    } = call;
    if distinct {
        let message = "cannot use DISTINCT with WITHIN GROUP";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
    }
    if !ctx.aggregates {
        let message = format!("aggregate functions are not allowed in {}", ctx.clause);
        return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(at));
    }
    // Direct arguments are evaluated once per group, so they may read only its keys.
    let direct = function_args(qcx, ctx, args)?;
    let inner = Ctx {
        aggregates: false,
        aggregated: Default::default(),
        table_functions: false,
        clause: ARGUMENT,
        seen: Default::default(),
        ..*ctx
    };
    let mut values = vec![];
    for term in order_by {
        let order = crate::query::order::column_order(term, 0)?;
        let value = plan_expr(qcx, &inner, &term.expr)?;
        check_order(&value.ty, position(term.expr.span()))?;
        values.push((value, order));
    }
    let filter = filter
        .map(|f| expr::boolean(qcx, &inner, f, "FILTER"))
        .transpose()?;
    if !qcx.stored {
        if direct.iter().any(|arg| arg.expr.has_aggregate()) {
            let message = "aggregate function calls cannot be nested";
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(at));
        }
        let collected: Vec<Typed> = values.iter().map(|(value, _)| value.clone()).collect();
        refuse_outer_aggregate(&collected, filter.as_ref(), at)?;
    }
    ctx.aggregated.set(true);
    if is_hypothetical(name) {
        return hypothetical::hypothetical(qcx, name, direct, values, filter, at);
    }
    let types: Vec<SqlType> = direct
        .iter()
        .map(|a| a.ty.clone())
        .chain(values.iter().map(|(v, _)| v.ty.clone()))
        .collect();
    let missing = || func::no_function(name, &types, at);
    let expected = usize::from(name != "mode");
    let (Some((value, desc)), 1) = (values.pop(), order_by.len()) else {
        return Err(missing());
    };
    if !is_ordered_set(name) || direct.len() != expected {
        return Err(missing());
    }
    let value = match name {
        // Between two values there are others only of some types.
        "percentile_cont" => {
            let ty = match &value.ty {
                SqlType::Interval | SqlType::IntervalOf(_) => SqlType::Interval,
                _ => SqlType::Float64,
            };
            let value = qcx.coercer().try_coerce(value, &ty, CastContext::Implicit);
            Typed::new(value.map_err(|_| missing())?, ty)
        }
        _ => qcx.coercer().concrete(value)?,
    };
    let Some(order) = qcx.collations().order_of(&value)? else {
        return chosen(
            qcx,
            name,
            (value, desc.desc),
            direct.into_iter().next(),
            filter,
            missing,
        )
        .map(|value| value.at(at));
    };
    if direct
        .iter()
        .any(|fraction| fraction.ty.element().is_some())
    {
        return Err(syntax::error::unsupported_feature(
            "an array of percentiles of text in a collation",
        )
        .with_hint("Call percentile_disc once for each fraction.")
        .at(at));
    }
    let ty = value.ty.without_typmod();
    let pair = chosen(
        qcx,
        name,
        (order.pair(value), desc.desc),
        direct.into_iter().next(),
        filter,
        missing,
    )?;
    Ok(crate::types::text_order::TextOrder::value_of(pair.expr, ty).at(at))
}

/// The mode of the values, or their percentile for a fraction.
fn chosen(
    qcx: &QueryContext<'_>,
    name: &str,
    (value, is_descending): (Typed, bool),
    fraction: Option<Typed>,
    filter: Option<HirScalar>,
    missing: impl Fn() -> SqlError,
) -> Result<Typed, SqlError> {
    let ty = value.ty.without_typmod();
    let collected = collected(value, filter)?;
    let desc = HirScalar::bool(is_descending);
    let Some(fraction) = fraction else {
        return Ok(Typed::new(
            cast::call("array_mode", vec![collected, desc], ty.clone())?,
            ty,
        ));
    };
    let is_list = fraction.ty.element().is_some();
    let fraction_ty = if is_list {
        SqlType::Float64.array_of()
    } else {
        SqlType::Float64
    };
    let fraction = qcx
        .coercer()
        .try_coerce(fraction, &fraction_ty, CastContext::Implicit);
    let fraction = fraction.map_err(|_| missing())?;
    let function = match name {
        "percentile_cont" => "array_percentile_cont",
        _ => "array_percentile_disc",
    };
    let result = if is_list { array_of(&ty) } else { ty };
    let value = cast::call(function, vec![collected, fraction, desc], result.clone())?;
    Ok(Typed::new(value, result))
}

/// The values of a group in ascending order, NULLs last.
fn collected(value: Typed, filter: Option<HirScalar>) -> Result<HirScalar, SqlError> {
    // An array of arrays would be another dimension: as records they stay apart.
    let value = crate::query::expr::record(vec![value])?;
    let expr = match filter {
        None => value.expr,
        Some(filter) => HirScalar::If {
            cond: Box::new(filter),
            then: Box::new(value.expr),
            els: Box::new(HirScalar::null(value.ty.clone())),
        },
    };
    let element = value.ty;
    Ok(HirScalar::Aggregate(Box::new(HirAggregate {
        func: AggregateFunc::ArrayAgg {
            element: element.clone(),
        },
        expr,
        distinct: false,
        ty: element.array_of().nullable(true),
    })))
}
