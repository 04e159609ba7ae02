//! Window functions that are no aggregates.

use crate::hir::HirScalar;
use crate::types::cast::CastContext;
use crate::types::coerce::{CoerceError, Coercer, Typed};
use crate::types::common_type;
use plan::WindowFunc;
use repr::{SqlError, SqlState, SqlType};

fn of_name(name: &str) -> Option<WindowFunc> {
    Some(match name {
        "row_number" => WindowFunc::RowNumber,
        "rank" => WindowFunc::Rank,
        "dense_rank" => WindowFunc::DenseRank,
        "percent_rank" => WindowFunc::PercentRank,
        "cume_dist" => WindowFunc::CumeDist,
        "ntile" => WindowFunc::Ntile,
        "lag" => WindowFunc::Lag,
        "lead" => WindowFunc::Lead,
        "first_value" => WindowFunc::FirstValue,
        "last_value" => WindowFunc::LastValue,
        "nth_value" => WindowFunc::NthValue,
        _ => return None,
    })
}

pub fn is_window_function(name: &str) -> bool {
    of_name(name).is_some()
}

/// The function that a call means, its arguments, and the type of its result.
pub fn plan_window_function(
    coercer: &Coercer<'_>,
    name: &str,
    args: Vec<Typed>,
    position: usize,
) -> Result<(WindowFunc, Vec<HirScalar>, SqlType), SqlError> {
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let missing = || super::no_function(name, &types, position);
    let func = of_name(name).ok_or_else(missing)?;
    let coerced = |arg: Typed, ty: &SqlType| {
        let coerced = coercer.try_coerce(arg, ty, CastContext::Implicit);
        coerced.map_err(|error| match error {
            CoerceError::NoCast { .. } => missing(),
            CoerceError::Other(error) => error,
        })
    };
    let without_arguments = matches!(
        func,
        WindowFunc::RowNumber
            | WindowFunc::Rank
            | WindowFunc::DenseRank
            | WindowFunc::PercentRank
            | WindowFunc::CumeDist
    );
    let shifts = matches!(func, WindowFunc::Lag | WindowFunc::Lead);
    let expected = match &func {
        _ if without_arguments => 0..=0,
        _ if shifts => 1..=3,
        WindowFunc::NthValue => 2..=2,
        _ => 1..=1,
    };
    if !expected.contains(&args.len()) {
        return Err(missing());
    }
    let mut args = args.into_iter();
    let Some(value) = args.next() else {
        let ty = match &func {
            WindowFunc::PercentRank | WindowFunc::CumeDist => SqlType::Float64,
            _ => SqlType::Int64,
        };
        return Ok((func, vec![], ty));
    };
    if func == WindowFunc::Ntile {
        let buckets = coerced(value, &SqlType::Int32)?;
        return Ok((func, vec![buckets], SqlType::Int32));
    }
    let (place, default) = (args.next(), args.next());
    let ty = match &default {
        // Both are brought to one type.
        Some(default) => {
            common_type(&[value.ty.clone(), default.ty.clone()]).ok_or_else(missing)?
        }
        None if value.is_unknown() => {
            let message = "could not determine polymorphic type because input has type unknown";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        None => value.ty.clone(),
    };
    let mut exprs = vec![coerced(value, &ty)?];
    for (arg, ty) in [(place, &SqlType::Int32), (default, &ty)] {
        if let Some(arg) = arg {
            exprs.push(coerced(arg, ty)?);
        }
    }
    Ok((func, exprs, ty))
}
