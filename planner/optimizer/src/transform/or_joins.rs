//! Turns a join on a disjunction of equalities into a union of joins with keys.
//!
//! ```text
//! Filter a.x = b.x OR a.y = b.y          Union
//!   Join (a, b)                   ->       Join on a.x = b.x (a, b)
//!                                          Filter (a.x = b.x) IS NOT TRUE
//!                                            Join on a.y = b.y (a, b)
//! ```
//!
//! A pair of rows passes the disjunction if one of its arms is true. It is then in the branch of
//! the first such arm and in no other, so multiplicities stay. Earlier arms are excluded by IS NOT
//! TRUE, because NOT would also drop the pairs for which they are NULL.
//!
//! Every arm must have a key for the same two inputs, or only conditions on single inputs, as
//! `a.x IS NULL AND b.x IS NULL` has. With any other arm, one branch would still read a whole
//! input for each change. Each branch keeps its own state, so their number is limited.
//!
//! No arm may be able to fail. In its own branch it would be evaluated for rows that the other arms
//! or the join's equalities kept from it.

use crate::transform::filtered_join::{FilteredJoin, rewrite_joins};
use crate::transform::inline_lets::{bind, get_local, unused_local};
use crate::transform::scalars::{call, parts};
use plan::{Mir, ScalarExpr};
use planner::mir::expr;
use repr::SqlType;
use std::collections::BTreeSet;

/// Inputs of all branches together: each branch repeats the whole join.
const INPUTS_MAX: usize = 64;

pub fn or_joins(mir: &mut Mir) {
    let mut next = unused_local(mir);
    rewrite_joins(mir, |join| split(join, &mut next));
}

fn split(mut join: FilteredJoin, next: &mut u64) -> Option<Mir> {
    let branches_max = INPUTS_MAX / join.inputs.len().max(2);
    let mut keyed = BTreeSet::new();
    let mut branches: Vec<Vec<ScalarExpr>> = vec![vec![]];
    for predicate in &join.predicates {
        let alternatives = match arms(&join, predicate) {
            Some((pair, arms))
                if branches.len() * arms.len() <= branches_max && keyed.insert(pair) =>
            {
                exclusive(&arms)
            }
            Some(_) | None => vec![predicate.clone()],
        };
        for branch in std::mem::take(&mut branches) {
            for alternative in &alternatives {
                branches.push([&branch[..], std::slice::from_ref(alternative)].concat());
            }
        }
    }
    if keyed.is_empty() {
        return None;
    }
    let mut bindings = vec![];
    for input in &mut join.inputs {
        let get = get_local(*next, input);
        bindings.push((*next, std::mem::replace(input, get)));
        *next += 1;
    }
    let branch = |predicates| {
        let mut branch = join.clone();
        branch.predicates = predicates;
        branch.into_mir()
    };
    let inputs = branches.into_iter().map(branch).collect();
    Some(bind(bindings, Mir::Union { inputs }))
}

/// The two inputs that a disjunction joins, and its arms. Arms without a key come first.
fn arms(join: &FilteredJoin, predicate: &ScalarExpr) -> Option<([usize; 2], Vec<ScalarExpr>)> {
    let mut arms = vec![];
    expr::disjuncts(predicate.clone(), &mut arms);
    if arms.len() < 2 || predicate.contains_mz_now() {
        return None;
    }
    let (mut filters, mut keyed) = (vec![], vec![]);
    let mut pair = None;
    for arm in arms {
        let mut conjuncts = vec![];
        expr::conjuncts(arm.clone(), &mut conjuncts);
        let can_fail = |c: &ScalarExpr| expr::can_error(c) && equated_inputs(join, c).is_none();
        if conjuncts.iter().any(can_fail) {
            return None;
        }
        match conjuncts.iter().find_map(|c| equated_inputs(join, c)) {
            Some(inputs) if *pair.get_or_insert(inputs) == inputs => keyed.push(arm),
            None if conjuncts.iter().all(|c| join.side(c).is_some()) => filters.push(arm),
            Some(_) | None => return None,
        }
    }
    Some((pair?, [filters, keyed].concat()))
}

/// The inputs for which the condition is a key, or becomes one by a later rewrite.
fn equated_inputs(join: &FilteredJoin, condition: &ScalarExpr) -> Option<[usize; 2]> {
    let ("eq" | "bpchareq" | "any_eq" | "is_not_distinct_from", [a, b]) = parts(condition)? else {
        return None;
    };
    let (a, b) = join.sides(a, b)?;
    Some([a.input.min(b.input), a.input.max(b.input)])
}

/// For each arm, the condition that it is the first true one.
fn exclusive(arms: &[ScalarExpr]) -> Vec<ScalarExpr> {
    let not_true = |arm: &ScalarExpr| call("is_not_true", vec![arm.clone()], SqlType::Bool);
    let first = |(i, arm): (usize, &ScalarExpr)| {
        let earlier = arms[..i].iter().map(not_true);
        expr::and(earlier.chain([arm.clone()]).collect())
    };
    arms.iter().enumerate().map(first).collect()
}
