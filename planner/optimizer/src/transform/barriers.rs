//! Removes the barriers that a map-filter-project block makes unnecessary.
//!
//! A [`Mir::Barrier`] keeps expressions that can fail away from the rows that a policy or a view
//! hides. It also stands between a query and the lookup of a key. But a block drops a row for which
//! one predicate is not true, even if another expression fails. So if the barrier's input only
//! filters a relation, both can be one block:
//!
//! ```text
//! Filter 1 / a > 0
//!   Barrier                                ->     Filter owner = $2, id = $1, 1 / a > 0 (t)
//!     Filter owner = $2, id = $1 (t)
//! ```
//!
//! This must be among the last rewrites: earlier ones could move the predicates apart.
//!
//! # Where it must not be applied
//!
//! * To a barrier over a join. Executors evaluate an expression as soon as its columns are known,
//!   which may be before the join that hides the row.
//! * If a join key can fail. It is no part of the block, and may be computed first.
//! * If a predicate can exhaust the memory, or an expression can change a setting. Dropping the row
//!   undoes neither.

use crate::mir_mfp::below_block;
use fault_injection::Bug;
use plan::mir::Id;
use plan::{Func, Mir, ScalarExpr};
use planner::mir::{expr, visit_scalars};
use repr::SqlType;

/// Whether a predicate may be evaluated for hidden rows.
pub(crate) fn may_cross(predicate: &ScalarExpr) -> bool {
    !expr::can_error(predicate) && !uses_session(predicate)
        || Bug::FalliblePredicateCrossesBarrier.is_active()
}

pub fn barriers(mir: &mut Mir) {
    let mut has_barrier = false;
    mir.visit(&mut |node| has_barrier |= matches!(node, Mir::Barrier { .. }));
    if !has_barrier || needs_barriers(mir, false) {
        return;
    }
    mir.visit_mut_post(&mut |node| {
        if let Mir::Barrier { input } = node
            && matches!(
                below_block(input),
                Mir::Get {
                    id: Id::Global(_),
                    ..
                }
            )
        {
            *node = input.take();
        }
    });
}

/// `is_filtered`: a predicate above may read the columns that the node computes.
fn needs_barriers(node: &Mir, is_filtered: bool) -> bool {
    let is_join = matches!(node, Mir::Join { .. });
    let is_filtered =
        is_filtered || is_join || matches!(node, Mir::Filter { .. } | Mir::Let { .. });
    let mut found = false;
    visit_scalars(node, &mut |scalar| {
        found |= uses_session(scalar)
            || is_join && expr::can_error(scalar)
            || is_filtered && may_exhaust_memory(scalar);
    });
    found
        || node
            .children()
            .into_iter()
            .any(|child| needs_barriers(child, is_filtered))
}

fn uses_session(scalar: &ScalarExpr) -> bool {
    has_call(scalar, |func, _| {
        func.def().reads_catalog || func.def().asks_session
    })
}

fn may_exhaust_memory(scalar: &ScalarExpr) -> bool {
    has_call(scalar, |func, ty| func.def().can_error && !is_small(ty))
}

fn has_call(scalar: &ScalarExpr, is_wanted: fn(Func, &SqlType) -> bool) -> bool {
    let mut found = false;
    scalar.visit(&mut |part| {
        found |= matches!(part, ScalarExpr::Call { func, ty, .. } if is_wanted(*func, ty));
    });
    found
}

fn is_small(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Bool
            | SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Float32
            | SqlType::Float64
            | SqlType::Uuid
            | SqlType::Date
            | SqlType::Timestamp(_)
            | SqlType::TimestampTz(_)
            | SqlType::Interval
    )
}
