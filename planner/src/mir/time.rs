//! The meaning of `now()`: the start of the transaction in a statement, and the logical time in a
//! maintained view.

use crate::mir::{visit_scalars, visit_scalars_mut};
use plan::scalar::Unmaterializable;
use plan::{Func, Mir, ScalarExpr};
use repr::SqlType;

/// `mz_now()` as a timestamptz: the value of `now()` in a maintained view.
pub fn logical_now() -> ScalarExpr {
    ScalarExpr::call(
        Func::get("cast_mz_timestamp_to_timestamptz"),
        vec![ScalarExpr::Unmaterializable(Unmaterializable::MzNow)],
        SqlType::TimestampTz(None),
    )
}

/// Replaces each `now()` of the plan by what `value` returns. It stays if that is `None`. `value`
/// is not called for a plan without `now()`.
pub fn replace_now(mir: &mut Mir, value: &dyn Fn() -> Option<ScalarExpr>) {
    mir.visit_mut_post(&mut |node| {
        visit_scalars_mut(node, &mut |scalar| {
            scalar.visit_mut_post(&mut |e| {
                if matches!(e, ScalarExpr::Unmaterializable(Unmaterializable::Now))
                    && let Some(value) = value()
                {
                    *e = value;
                }
            });
        });
    });
}

/// Whether the plan asks for the time of the read.
pub fn reads_time(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        visit_scalars(node, &mut |e| found |= e.contains_mz_now());
    });
    found
}
