//! `rank(...) WITHIN GROUP` and its like: the group's rows are collected, then the place of the
//! given row among them is found.

use super::{collected, order_code};
use crate::func;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use plan::mir::ColumnOrder;
use repr::{Datum, SqlError, SqlType};

fn text(value: &str) -> HirScalar {
    HirScalar::literal(Datum::String(value), SqlType::Text)
}

/// Where a row of these values would stand among the group's.
pub(super) fn hypothetical(
    qcx: &QueryContext<'_>,
    name: &str,
    row: Vec<Typed>,
    keys: Vec<(Typed, ColumnOrder)>,
    filter: Option<HirScalar>,
    at: usize,
) -> Result<Typed, SqlError> {
    if row.len() != keys.len() {
        let types: Vec<SqlType> = row.iter().map(|value| value.ty.clone()).collect();
        let error = func::no_function(name, &types, at);
        let hint = format!(
            "To use the hypothetical-set aggregate {name}, the number of hypothetical direct arguments (here {}) must match the number of ordering columns (here {}).",
            row.len(),
            keys.len()
        );
        return Err(error.with_hint(hint));
    }
    let (mut given, mut fields, mut order) = (vec![], vec![], String::new());
    for (value, (key, direction)) in row.into_iter().zip(keys) {
        let operands = [value, key];
        let (pair, ty) = qcx.coercer().unify(operands.to_vec(), "WITHIN GROUP")?;
        let text_order = qcx.collations().order(&operands, &ty)?;
        let mut pair =
            pair.into_iter()
                .map(|expr| match (Typed::new(expr, ty.clone()), &text_order) {
                    (value, Some(order)) => order.key(value),
                    (value, None) => value,
                });
        given.extend(pair.next());
        fields.extend(pair.next());
        order.push_str(order_code(&direction));
    }
    let rows = collected(fields, false, filter)?;
    let given = crate::query::expr::record(given)?;
    let ty = match name {
        "rank" | "dense_rank" => SqlType::Int64,
        _ => SqlType::Float64,
    };
    let args = vec![rows, given.expr, text(&order), text(name)];
    let place = func::exact("hypothetical", args, SqlType::Float64)?;
    let place = qcx.coercer().coerce(place, &ty, CastContext::Explicit)?;
    Ok(Typed::new(place, ty).at(at))
}
