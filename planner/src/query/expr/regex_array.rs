//! `text ~ ANY (patterns)` is `true = ANY (ARRAY(SELECT text ~ p FROM unnest(patterns) p))`.

use super::subquery::array_of_rows;
use crate::func;
use crate::hir::{Hir, HirScalar};
use crate::query::function::table_function::table_call;
use crate::query::{PlannedQuery, QueryContext};
use crate::scope::{Scope, ScopeColumn};
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use repr::{SqlError, SqlType};

/// The array of the operator's result for each pattern; NULL if the patterns are.
pub(super) fn results(
    qcx: &QueryContext<'_>,
    text: Typed,
    operator: &str,
    patterns: Typed,
    at: usize,
) -> Result<Typed, SqlError> {
    let texts = SqlType::Text.array_of();
    let patterns = qcx
        .coercer()
        .coerce(patterns, &texts, CastContext::Implicit)?;
    let unnest = table_call(
        qcx,
        "unnest",
        vec![Typed::new(patterns.clone().shifted(1), texts)],
        at,
    )?;
    let rows = Hir::FlatMap {
        input: Box::new(Hir::unit()),
        func: unnest.func,
        args: unnest.args,
        types: vec![SqlType::Text.nullable(true)],
    };
    let text = Typed::new(text.expr.shifted(1), text.ty);
    let pattern = Typed::new(HirScalar::column(0), SqlType::Text);
    let result = func::binary(&qcx.coercer(), operator, text, pattern, at)?;
    let scope = Scope {
        columns: vec![ScopeColumn::nameless(result.ty.nullable(true))],
        ..Scope::default()
    };
    let rows = rows.map(vec![result.expr]).project(vec![1]);
    let array = array_of_rows(qcx, PlannedQuery::sorted(rows, scope, 1, vec![]))?;
    let expr = HirScalar::If {
        cond: Box::new(HirScalar::call("is_null", vec![patterns], SqlType::Bool)),
        then: Box::new(HirScalar::null(array.ty.clone())),
        els: Box::new(array.expr),
    };
    Ok(Typed::new(expr, array.ty))
}
