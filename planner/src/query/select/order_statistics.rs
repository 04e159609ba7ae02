//! Recognises an order statistic in a function of `array_agg`, so that a maintained view need not
//! build the whole array after every change.
//!
//! ```text
//! array_percentile_disc(array_agg(row(x)), 0.5, false)     ->  percentile 0.5 of row(x)
//! array_get(array_ordered(array_agg(row(ts, x)), 'dl'), 1)  ->  the first row(ts, x) by 'dl'
//! ```
//!
//! The fraction or the subscript must be a valid constant. All other calls keep the array.

use crate::hir::{HirAggregate, HirScalar};
use plan::agg::{Percentile, Statistic};
use plan::{AggregateFunc, KnownFunc};
use repr::{Datum, SqlType};

/// The aggregate that the expression amounts to.
pub(super) fn order_statistic(expr: &HirScalar) -> Option<HirAggregate> {
    let HirScalar::Call { func, args, ty } = expr else {
        return None;
    };
    let is_true = |flag: &HirScalar| flag.as_literal().map(|flag| flag.is_true());
    let (array, statistic) = match (func.name(), args.as_slice()) {
        (
            name @ ("array_percentile_cont" | "array_percentile_disc"),
            [array, fraction, backwards],
        ) => {
            let Datum::Float64(fraction @ 0.0..=1.0) = fraction.as_literal()? else {
                return None;
            };
            let percentile = Percentile {
                fraction: fraction.to_bits(),
                continuous: name == "array_percentile_cont",
                backwards: is_true(backwards)?,
            };
            (array, Statistic::Percentile(percentile))
        }
        ("array_mode", [array, backwards]) => {
            let backwards = is_true(backwards)?;
            (array, Statistic::Mode { backwards })
        }
        ("array_get", [ordered, subscript]) => element(ordered, subscript)?,
        _ => return None,
    };
    let HirScalar::Aggregate(collected) = array else {
        return None;
    };
    let AggregateFunc::ArrayAgg {
        element: SqlType::Record(fields),
    } = &collected.func
    else {
        return None;
    };
    // Arrays that are collected become another dimension, which one subscript does not reach.
    let is_stacked = func.is(KnownFunc::ArrayGet) && fields.last()?.element().is_some();
    (!collected.distinct && !is_stacked).then(|| HirAggregate {
        func: AggregateFunc::OrderStatistic(statistic, ty.clone()),
        expr: collected.expr.clone(),
        distinct: false,
        ty: ty.clone().nullable(true),
    })
}

/// The unordered array and the statistic of `ordered[subscript]`.
fn element<'e>(
    ordered: &'e HirScalar,
    subscript: &HirScalar,
) -> Option<(&'e HirScalar, Statistic)> {
    let HirScalar::Call { func, args, .. } = ordered else {
        return None;
    };
    let ("array_ordered", [array, order]) = (func.name(), args.as_slice()) else {
        return None;
    };
    let (Datum::String(order), Datum::Int32(subscript @ 1..)) =
        (order.as_literal()?, subscript.as_literal()?)
    else {
        return None;
    };
    let nth = Statistic::Nth {
        order: order.to_owned(),
        index: subscript.unsigned_abs() - 1,
    };
    Some((array, nth))
}
