//! `mz_now() - interval '1 day'`: arithmetic on an `mz_timestamp`.
//!
//! These operators are not in the table of operators: integers are implicitly cast to
//! `mz_timestamp`, so `1 + interval '1 day'` would resolve to them.

use crate::hir::HirScalar;
use crate::mir::level::not_yet;
use crate::query::QueryContext;
use crate::types::coerce::Typed;
use plan::Func;
use repr::{Feature, FormatCtx, SqlError, SqlType};

/// An `mz_timestamp` plus or minus an interval; `None` for other operators and operands. The result
/// is a timestamptz, because it may be before 1970. Days and months are those of UTC.
pub(super) fn shifted(
    qcx: &QueryContext<'_>,
    symbol: &str,
    left: &Typed,
    right: &Typed,
) -> Result<Option<Typed>, SqlError> {
    let fits = |time: &Typed, span: &Typed| {
        time.ty == SqlType::MzTimestamp && span.ty.same_base(&SqlType::Interval)
    };
    let (func, time, span) = match symbol {
        "-" if fits(left, right) => ("timestamptz_mi_interval", left, right),
        "+" if fits(left, right) => ("timestamptz_pl_interval", left, right),
        "+" if fits(right, left) => ("timestamptz_pl_interval", right, left),
        _ => return Ok(None),
    };
    if !qcx.session.catalog.level.has(Feature::NowInViews) {
        return Err(not_yet(&format!("mz_timestamp {symbol} interval")));
    }
    let ty = SqlType::TimestampTz(None);
    let cast = "cast_mz_timestamp_to_timestamptz";
    let time = HirScalar::call(cast, vec![time.expr.clone()], ty.clone());
    let expr = HirScalar::Call {
        func: Func::get(func).bound_to(&FormatCtx::default()),
        args: vec![time, span.expr.clone()],
        ty: ty.clone(),
    };
    Ok(Some(Typed::new(expr, ty)))
}
