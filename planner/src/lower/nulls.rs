//! Calls that are NULL whatever the row is.
//!
//! A strict function with a NULL constant among its arguments is NULL, and PostgreSQL does not
//! evaluate the others: `null <> a / 0` raises no error. Constants are evaluated first, so that
//! `null <> 1 / 0` does. This is part of what a query means, so it is settled before the optimizer,
//! which keeps errors as they are.

use super::join::plain;
use crate::hir::HirScalar;
use plan::scalar::EvalCtx;
use repr::{Datum, RowArena};

/// Replaces the calls in an expression, those in its subqueries excepted, that a NULL constant
/// makes NULL.
pub(super) fn fold_nulls(scalar: &mut HirScalar) {
    for child in scalar.children_mut() {
        fold_nulls(child);
    }
    if let HirScalar::Call { func, args, ty } = scalar
        && func.propagates_nulls()
        && args.iter().any(is_null)
        && !args.iter().any(always_fails)
    {
        *scalar = HirScalar::null(ty.clone());
    }
}

fn is_null(scalar: &HirScalar) -> bool {
    scalar.as_literal() == Some(Datum::Null)
}

/// Whether a part of the expression is a constant that cannot be evaluated.
fn always_fails(scalar: &HirScalar) -> bool {
    if !is_constant(scalar) {
        let mut found = false;
        scalar.visit_children(&mut |s| found = found || always_fails(s), &mut |_| {});
        return found;
    }
    let arena = RowArena::new();
    plain(scalar).is_some_and(|constant| {
        plan::guarded(|| constant.eval(&EvalCtx::default(), &[], &arena)).is_err()
    })
}

fn is_constant(scalar: &HirScalar) -> bool {
    !scalar.any(&mut |s| {
        !matches!(
            s,
            HirScalar::Literal(..) | HirScalar::Call { .. } | HirScalar::If { .. }
        )
    })
}
