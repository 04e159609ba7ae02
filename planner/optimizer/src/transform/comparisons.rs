//! The inequalities among the conditions of a join.
//!
//! ```text
//! a.x > b.x                         b.x is less than a.x
//! b.until IS NULL OR a.x < b.until  a.x is less than b.until, which is open: NULL is no bound
//! ```

mod normal_form;

pub use normal_form::normalized;

use crate::mir_mfp::MirMfp;
use crate::transform::scalars::{parts, unwidened};
use plan::{KnownFunc, ScalarExpr};
use planner::mir::expr;
use repr::ColumnType;

/// The block with its predicates as conjuncts over its input columns, unless they grow too large.
pub fn with_conjuncts(mut block: MirMfp) -> MirMfp {
    for predicate in std::mem::take(&mut block.predicates) {
        let inlined = block.inlined(&predicate).unwrap_or(predicate);
        let mut plain = inlined.clone();
        if !plain.copy_operands() || expr::size(&plain) > expr::INLINE_SIZE_MAX {
            plain = inlined;
        }
        expr::conjuncts(plain, &mut block.predicates);
    }
    block.normalize();
    block
}

/// A predicate that holds if the first operand is less than the second. Both read columns.
#[derive(Clone)]
pub struct Inequality {
    /// The inequality's index among the predicates.
    pub predicate: usize,
    pub operands: [ScalarExpr; 2],
    pub is_strict: bool,
    /// Whether the inequality also holds if the operand is NULL. Otherwise that row of the join is
    /// dropped.
    pub is_open: [bool; 2],
}

/// The inequalities over the input columns, which have these types.
pub fn inequalities(predicates: &[ScalarExpr], types: &[ColumnType]) -> Vec<Inequality> {
    let all: Vec<Inequality> = (predicates.iter().enumerate())
        .filter_map(|(at, predicate)| Inequality::of(at, predicate))
        .filter(|i| i.operands.iter().all(|e| is_of_row(e, types.len())))
        .collect();
    // `y IS NULL OR x < y` holds if both are NULL, unless something else rules that out.
    let rejects_null = |e: &ScalarExpr| {
        !e.typ(types).nullable || all.iter().any(|i| i.is_closed() && i.operands.contains(e))
    };
    let is_exact = |i: &&Inequality| (0..2).all(|n| i.is_open[n] || rejects_null(&i.operands[n]));
    all.iter().filter(is_exact).cloned().collect()
}

/// Whether the expression reads some of the first `arity` columns, and neither others nor the time.
pub fn is_of_row(e: &ScalarExpr, arity: usize) -> bool {
    e.support().last().is_some_and(|c| *c < arity) && !e.contains_mz_now()
}

impl Inequality {
    fn of(at: usize, predicate: &ScalarExpr) -> Option<Inequality> {
        let mut arms = vec![];
        expr::disjuncts(predicate.clone(), &mut arms);
        let (tests, others): (Vec<_>, Vec<_>) = arms
            .iter()
            .partition(|arm| expr::as_call(arm, KnownFunc::IsNull).is_some());
        let [comparison] = others.as_slice() else {
            return None;
        };
        let ((name @ ("lt" | "le"), [lesser, greater]) | (name @ ("gt" | "ge"), [greater, lesser])) =
            parts(comparison)?
        else {
            return None;
        };
        let mut is_open = [false; 2];
        for test in tests {
            let tested = unwidened(&expr::as_call(test, KnownFunc::IsNull)?[0]);
            let operand = [lesser, greater]
                .iter()
                .position(|e| unwidened(e) == tested)?;
            is_open[operand] = true;
        }
        Some(Inequality {
            predicate: at,
            operands: [lesser.clone(), greater.clone()],
            is_strict: matches!(name, "lt" | "gt"),
            is_open,
        })
    }

    pub fn is_closed(&self) -> bool {
        self.is_open == [false; 2]
    }

    /// Which operand is the left one, if one reads only the first `left_arity` columns and the
    /// other none of them.
    pub fn left_operand(&self, left_arity: usize) -> Option<usize> {
        let is_right = |e: &ScalarExpr| e.support().iter().all(|c| *c >= left_arity);
        (0..2)
            .find(|n| is_of_row(&self.operands[*n], left_arity) && is_right(&self.operands[1 - n]))
    }
}

/// Up to two inequalities between the sides of a join by which to search. Best are two that enclose
/// one value, and of those the ones with an open end, which are the narrow ones of an as-of join.
pub fn best_two(
    predicates: &[ScalarExpr],
    types: &[ColumnType],
    left_arity: usize,
) -> Vec<Inequality> {
    let mut all = inequalities(predicates, types);
    all.retain(|i| i.left_operand(left_arity).is_some());
    all.truncate(CANDIDATES_MAX);
    let pairs = (0..all.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
    let best = pairs.rev().max_by_key(|(a, b)| {
        let (a, b) = (&all[*a], &all[*b]);
        let encloses = (0..2).any(|n| a.operands[n] == b.operands[1 - n]);
        let is_opposite = a.left_operand(left_arity) != b.left_operand(left_arity);
        (encloses, is_opposite, !a.is_closed() || !b.is_closed())
    });
    match best {
        Some((a, b)) => vec![all[a].clone(), all[b].clone()],
        None => all,
    }
}

/// Inequalities of one join that are tried. The search takes quadratic time.
pub const CANDIDATES_MAX: usize = 16;
