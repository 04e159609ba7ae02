//! Computes the parts of a block that depend on no row, once its parameters are known.
//!
//! ```text
//! a = coalesce($1, a)                         ->     a = 7
//! CASE WHEN $2 THEN a > $1 + 1 ELSE b END     ->     a > 8
//! ```
//!
//! An index can then serve the condition, as if the query had been written with these values. A call
//! that fails is left to the rows that need it.
//!
//! A user's routine may recurse until a condition stops it, so it is called early only where
//! PostgreSQL does the same to search an index: in a predicate, outside the branches of CASE and COALESCE.

use super::expressions::is_constant;
use super::in_list::in_list;
use super::indexable::indexable;
use plan::KnownFunc;
use plan::mfp::Mfp;
use plan::scalar::{EvalCtx, Func, ScalarExpr};
use repr::{Datum, RowArena};

/// The functions that may be called before a row needs their value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlyCalls {
    BuiltIn,
    AlsoRoutines,
}

pub(super) fn with_constants_folded(mut mfp: Mfp, ctx: &EvalCtx) -> Mfp {
    let mut calls = EarlyCalls::AlsoRoutines;
    for (_, predicate) in &mut mfp.predicates {
        fold(predicate, ctx, calls);
        if predicate.as_literal().is_some_and(|value| !value.is_true()) {
            calls = EarlyCalls::BuiltIn;
        }
    }
    let bounds = mfp.temporal.iter_mut().map(|of| of.expression_mut());
    for e in mfp.expressions.iter_mut().chain(bounds) {
        fold(e, ctx, EarlyCalls::BuiltIn);
    }
    mfp
}

fn fold(e: &mut ScalarExpr, ctx: &EvalCtx, calls: EarlyCalls) {
    match e {
        ScalarExpr::Column(_)
        | ScalarExpr::Literal(..)
        | ScalarExpr::Param(..)
        | ScalarExpr::Unmaterializable(_) => {}
        ScalarExpr::If { cond, then, els } => {
            fold(cond, ctx, calls);
            let taken = match cond.as_literal() {
                Some(value) if value.is_true() => then,
                Some(_) => els,
                None => {
                    fold(then, ctx, EarlyCalls::BuiltIn);
                    return fold(els, ctx, EarlyCalls::BuiltIn);
                }
            };
            *e = std::mem::replace(taken, ScalarExpr::bool(true));
            fold(e, ctx, calls);
        }
        ScalarExpr::Call { func, .. } if func.is(KnownFunc::And) => {
            fold_connective(e, false, ctx, calls);
        }
        ScalarExpr::Call { func, .. } if func.is(KnownFunc::Or) => {
            fold_connective(e, true, ctx, calls);
            if let Some(test) = in_list(e) {
                *e = test;
                fold(e, ctx, EarlyCalls::BuiltIn);
            }
        }
        ScalarExpr::Call { func, .. } if func.name() == "coalesce" => {
            fold_coalesce(e, ctx, calls);
        }
        ScalarExpr::Call { func, args, .. } => {
            // The arguments of such a routine include the expressions of its body.
            let (func, has_body) = (*func, func.is(KnownFunc::Routine));
            let inner = if has_body { EarlyCalls::BuiltIn } else { calls };
            args.iter_mut().for_each(|arg| fold(arg, ctx, inner));
            let is_known = |arg: &ScalarExpr| match has_body {
                true => is_constant(arg),
                false => arg.as_literal().is_some(),
            };
            if may_call(func, calls) && args.iter().all(is_known) {
                evaluate(e, ctx);
            } else if let Some(rewritten) = indexable(e, ctx) {
                *e = rewritten;
            }
        }
    }
}

fn may_call(func: Func, calls: EarlyCalls) -> bool {
    let is_routine = func.is(KnownFunc::Routine) || func.is(KnownFunc::ReadRoutine);
    func.folds() || is_routine && calls == EarlyCalls::AlsoRoutines
}

fn evaluate(e: &mut ScalarExpr, ctx: &EvalCtx) {
    let arena = RowArena::new();
    let value = e.eval(ctx, &[], &arena);
    if let Ok(value) = value.map(|value| ScalarExpr::literal(value, e.typ(&[]).ty)) {
        *e = value;
    }
}

/// AND, which FALSE decides, or OR, which TRUE decides.
fn fold_connective(e: &mut ScalarExpr, decides: bool, ctx: &EvalCtx, calls: EarlyCalls) {
    let ScalarExpr::Call { args, .. } = e else {
        return;
    };
    let is = |arg: &ScalarExpr, value| arg.as_literal() == Some(Datum::Bool(value));
    for arg in &mut *args {
        fold(arg, ctx, calls);
        if is(arg, decides) {
            return *e = ScalarExpr::bool(decides);
        }
    }
    args.retain(|arg| !is(arg, !decides));
    if args.len() < 2 {
        *e = args.pop().unwrap_or(ScalarExpr::bool(!decides));
    }
}

fn fold_coalesce(e: &mut ScalarExpr, ctx: &EvalCtx, calls: EarlyCalls) {
    let ScalarExpr::Call { args, ty, .. } = e else {
        return;
    };
    let mut kept = vec![];
    for mut arg in std::mem::take(args) {
        let is_reached = kept.is_empty();
        let calls = if is_reached {
            calls
        } else {
            EarlyCalls::BuiltIn
        };
        fold(&mut arg, ctx, calls);
        match arg.as_literal().map(Datum::is_null) {
            Some(true) => {}
            Some(false) => {
                kept.push(arg);
                break;
            }
            None => kept.push(arg),
        }
    }
    match kept.len() {
        0 => *e = ScalarExpr::null(ty.clone()),
        1 => *e = kept.remove(0),
        _ => *args = kept,
    }
}
