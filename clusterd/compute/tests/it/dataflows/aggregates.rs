//! Plans with aggregates that have sparse counters or sorted records, over rows of (int8, nullable
//! int8, numeric, text).

use crate::lir::*;
use plan::agg::{AggregateFunc, ExactFloat, Percentile, Spread, Statistic};
use plan::lir::Node;
use plan::{AggregateExpr, ScalarExpr};
use repr::{Datum, Decimal, Interval, RowArena, SqlType};

const ARITY: usize = 4;

fn case(column: usize, above: i64, then: ScalarExpr, els: ScalarExpr) -> ScalarExpr {
    let limit = lit(Datum::Int64(above), SqlType::Int64);
    ScalarExpr::If {
        cond: Box::new(call("gt", vec![col(column), limit], SqlType::Bool)),
        then: Box::new(then),
        els: Box::new(els),
    }
}

fn decimal(text: &str) -> ScalarExpr {
    let arena = RowArena::new();
    lit(Decimal::parse(text).unwrap().to_datum(&arena), numeric())
}

/// Few values, each with several scales.
fn equal_numerics() -> ScalarExpr {
    let whole = call("cast_int8_to_numeric", vec![col(1)], numeric());
    let scaled = call(
        "decimal_mul",
        vec![whole.clone(), decimal("1.00")],
        numeric(),
    );
    case(0, 2, whole, scaled)
}

fn sums() -> Vec<AggregateExpr> {
    let measure = Spread {
        sample: true,
        root: true,
    };
    let quotient = call("decimal_div", vec![col(2), decimal("1.19")], numeric());
    let finite = case(1, 0, quotient, col(2));
    let any = case(1, 2, decimal("Infinity"), finite.clone());
    let float = |x: &ScalarExpr| call("cast_decimal_to_float8", vec![x.clone()], SqlType::Float64);
    let day = Datum::Interval(Interval {
        months: 1,
        days: -1,
        micros: 7,
    });
    let times = call("cast_int8_to_float8", vec![col(1)], SqlType::Float64);
    let interval = vec![lit(day, SqlType::Interval), times];
    let exact = |func, argument| agg(AggregateFunc::ExactFloat(func), argument);
    vec![
        agg(AggregateFunc::SumDecimal { scale: None }, any.clone()),
        agg(AggregateFunc::SumDecimal { scale: None }, equal_numerics()),
        agg(AggregateFunc::SumDecimal { scale: Some(2) }, col(2)),
        agg(
            AggregateFunc::SpreadDecimal {
                measure,
                scale: None,
            },
            finite.clone(),
        ),
        exact(ExactFloat::Sum64, float(&finite)),
        exact(ExactFloat::Sum64, float(&any)),
        exact(ExactFloat::Spread(measure), float(&finite)),
        exact(
            ExactFloat::Sum32,
            call("cast_int8_to_float4", vec![col(1)], SqlType::Float32),
        ),
        agg(
            AggregateFunc::SumInterval,
            call("interval_mul", interval, SqlType::Interval),
        ),
        agg(AggregateFunc::BitAnd(SqlType::Int64), col(1)),
        agg(AggregateFunc::BitOr(SqlType::Int64), col(1)),
        agg(AggregateFunc::BitXor(SqlType::Int64), col(1)),
    ]
}

fn statistics() -> Vec<AggregateExpr> {
    let of = |statistic, fields: Vec<ScalarExpr>| {
        let ty = SqlType::Record(vec![numeric(); fields.len()]);
        let record = call("make_record", fields, ty.clone());
        // As under FILTER.
        let record = case(0, 0, record, ScalarExpr::null(ty));
        agg(AggregateFunc::OrderStatistic(statistic, numeric()), record)
    };
    let float = call("cast_decimal_to_float8", vec![col(2)], SqlType::Float64);
    let mut all = vec![];
    for backwards in [false, true] {
        all.push(of(Statistic::Mode { backwards }, vec![equal_numerics()]));
        all.push(of(Statistic::Mode { backwards }, vec![col(2)]));
        for fraction in [0.0f64, 0.3, 0.5, 1.0] {
            for (continuous, value) in [(false, equal_numerics()), (true, float.clone())] {
                let percentile = Percentile {
                    fraction: fraction.to_bits(),
                    continuous,
                    backwards,
                };
                all.push(of(Statistic::Percentile(percentile), vec![value]));
            }
        }
    }
    for (order, index) in [("alal", 0), ("alal", 3), ("dfal", 0), ("afdl", 1)] {
        let order = order.to_owned();
        all.push(of(
            Statistic::Nth { order, index },
            vec![col(1), col(3), col(2)],
        ));
    }
    all
}

/// Aggregates that keep their values together: of few arguments, under several filters.
fn filtered() -> Vec<AggregateExpr> {
    let mut all = vec![];
    let arguments = [
        (col(1), SqlType::Int64, Some(AggregateFunc::SumInt8)),
        (col(3), SqlType::Text, None),
        (
            equal_numerics(),
            numeric(),
            Some(AggregateFunc::SumDecimal { scale: None }),
        ),
    ];
    for (argument, ty, sum) in arguments {
        let filters = [(0, 3), (1, 0), (0, 1), (1, 1)];
        let null = || ScalarExpr::null(ty.clone());
        let filtered = filters.map(|(column, above)| case(column, above, argument.clone(), null()));
        for expr in filtered.into_iter().chain([argument]) {
            for func in sum.iter().cloned().chain([AggregateFunc::Count]) {
                all.push(AggregateExpr {
                    distinct: true,
                    ..agg(func, expr.clone())
                });
            }
            all.push(agg(AggregateFunc::Max(ty.clone()), expr.clone()));
            all.push(agg(AggregateFunc::Min(ty.clone()), expr));
        }
    }
    all
}

/// Each with its name and its number of columns.
pub fn plans() -> Vec<(&'static str, (Node, usize))> {
    let grouped = |key: &[usize], aggregates: Vec<AggregateExpr>| {
        let arity = key.len() + aggregates.len();
        (reduce(get(1), ARITY, key, aggregates), arity)
    };
    let distinct = |aggregate| AggregateExpr {
        distinct: true,
        ..aggregate
    };
    let count = agg(AggregateFunc::Count, equal_numerics());
    let distinct = sums().into_iter().chain([count]).map(distinct).collect();
    let beside = [statistics(), sums()].concat();
    vec![
        ("sparse sums", grouped(&[0], sums())),
        ("distinct sparse sums", grouped(&[3], distinct)),
        ("shared values", grouped(&[], filtered())),
        (
            "shared values in whole groups",
            grouped(&[], [filtered(), statistics()].concat()),
        ),
        (
            "maximum alone",
            grouped(
                &[0],
                vec![agg(AggregateFunc::Max(numeric()), equal_numerics())],
            ),
        ),
        ("order statistics", grouped(&[], statistics())),
        ("order statistics beside sums", grouped(&[3], beside)),
    ]
}
