//! `min_by(x, y)` and `max_by(x, y)`: `x` of the row with the least or the greatest `y`.
//!
//! Both aggregate the records `(y, x)` of the rows whose `y` is not NULL, so `x` decides between
//! rows with equal `y`. Over a group that is an order statistic. Over a frame it is `min` or `max`
//! of the records, which windows follow from row to row.

use crate::func;
use crate::hir::{HirAggregate, HirScalar};
use crate::mir::level::not_yet;
use crate::query::QueryContext;
use crate::query::expr::record;
use crate::types::cast;
use crate::types::coerce::Typed;
use crate::types::equality::check_order;
use plan::AggregateFunc;
use plan::agg::Statistic;
use repr::{Datum, Feature, SqlError, SqlType};

/// Which rows are aggregated.
#[derive(Clone, Copy)]
pub(super) enum Over {
    Group,
    Frame,
}

pub(super) fn min_by(
    qcx: &QueryContext<'_>,
    name: &str,
    args: Vec<Typed>,
    filter: Option<HirScalar>,
    over: Over,
    at: usize,
) -> Result<Typed, SqlError> {
    if !qcx.session.catalog.level.has(Feature::MinMaxBy) {
        return Err(not_yet(&format!("function {name}")).at(at));
    }
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let Ok([value, key]) = <[Typed; 2]>::try_from(args) else {
        return Err(func::no_function(name, &types, at));
    };
    let (value, key) = (qcx.coercer().concrete(value)?, qcx.coercer().concrete(key)?);
    check_order(&key.ty, key.position)?;
    let key = match qcx.collations().order_of(&key)? {
        Some(order) => order.key(key),
        None => key,
    };
    let (ty, names) = (value.ty.clone(), value.names.clone());
    let only_if = |condition: HirScalar, pair: Typed| {
        let expr = HirScalar::If {
            cond: Box::new(condition),
            then: Box::new(pair.expr),
            els: Box::new(HirScalar::null(pair.ty.clone())),
        };
        Typed::new(expr, pair.ty)
    };
    let has_key = HirScalar::call("is_not_null", vec![key.expr.clone()], SqlType::Bool);
    let mut pair = only_if(has_key, record(vec![key, value])?);
    if let Some(filter) = filter {
        pair = only_if(filter, pair);
    }
    let aggregate = |func: AggregateFunc, ty: SqlType| {
        HirScalar::Aggregate(Box::new(HirAggregate {
            func,
            expr: pair.expr,
            distinct: false,
            ty: ty.nullable(true),
        }))
    };
    let (order, extreme) = match name {
        "min_by" => ("alal", AggregateFunc::Min(pair.ty.clone())),
        _ => ("dfdf", AggregateFunc::Max(pair.ty.clone())),
    };
    let expr = match over {
        Over::Group => {
            let order = order.to_owned();
            let first = Statistic::Nth { order, index: 0 };
            aggregate(AggregateFunc::OrderStatistic(first, ty.clone()), ty.clone())
        }
        Over::Frame => {
            let second = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
            let args = vec![aggregate(extreme, pair.ty), second];
            cast::call("record_get", args, ty.clone())?
        }
    };
    Ok(Typed::new(expr, ty).named(names).at(at))
}
