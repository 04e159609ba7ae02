//! The aggregates over pairs of numbers: `corr(y, x)`, `regr_slope(y, x)` and the like.

use super::collected;
use crate::func;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use repr::{Datum, SqlError, SqlType};

pub(super) fn regression(
    qcx: &QueryContext<'_>,
    name: &str,
    args: Vec<Typed>,
    distinct: bool,
    filter: Option<HirScalar>,
    at: usize,
) -> Result<Typed, SqlError> {
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let missing = || func::no_function(name, &types, at);
    if args.len() != 2 {
        return Err(missing());
    }
    let mut pair = vec![];
    for arg in args {
        let number = qcx
            .coercer()
            .try_coerce(arg, &SqlType::Float64, CastContext::Implicit);
        pair.push(Typed::new(number.map_err(|_| missing())?, SqlType::Float64));
    }
    let pairs = collected(pair, distinct, filter)?;
    let name_of = HirScalar::literal(Datum::String(name), SqlType::Text);
    let ty = match name {
        "regr_count" => SqlType::Int64,
        _ => SqlType::Float64,
    };
    func::exact("regression", vec![pairs, name_of], ty).map(|t| t.at(at))
}
