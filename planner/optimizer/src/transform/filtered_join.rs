//! A join with the conditions that are not its keys, for the rewrites that turn them into keys.
//!
//! A dataflow finds the partners of a changed row by the join's equalities, and checks every other
//! condition for each of them. Without an equality, each change reads the whole other side.
//!
//! A new key is evaluated for every row of its input. So an expression that can fail becomes a key
//! only if nothing guards it: in `a.k = b.k AND b.x = ANY (a.t::int[])`, the cast never sees a row
//! of `a` that has no partner by `k`. Without a guard it sees every row, unless `b` is empty; then
//! the new key may raise an error, as that of a plain equality does.

use crate::transform::equivalences::{offsets, single_input};
use crate::transform::inline_views::JOINED_MAX;
use crate::transform::join_fusion::join;
use crate::transform::join_order::JoinGraph;
use crate::transform::scalars::parts;
use plan::{Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::ColumnType;

/// `Project outputs (Filter predicates (Join inputs on equivalences))`.
#[derive(Clone)]
pub struct FilteredJoin {
    pub inputs: Vec<Mir>,
    equivalences: Vec<Vec<ScalarExpr>>,
    pub predicates: Vec<ScalarExpr>,
    outputs: Vec<usize>,
}

/// An expression over the columns of one input, numbered as in that input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Side {
    pub input: usize,
    pub expr: ScalarExpr,
}

/// Replaces each Filter over a Join for which `rewrite` has a plan.
pub fn rewrite_joins(mir: &mut Mir, mut rewrite: impl FnMut(FilteredJoin) -> Option<Mir>) {
    mir.visit_mut_post(&mut |node| {
        if let Some(new) = FilteredJoin::of(node).and_then(&mut rewrite) {
            *node = new;
        }
    });
}

/// Whether `part` is evaluated whenever `whole` is.
fn always_evaluates(whole: &ScalarExpr, part: &ScalarExpr) -> bool {
    whole == part
        || match parts(whole) {
            Some(("and" | "or" | "coalesce" | "with_operands", _)) | None => false,
            Some((_, args)) => args.iter().any(|arg| always_evaluates(arg, part)),
        }
}

impl FilteredJoin {
    fn of(node: &Mir) -> Option<FilteredJoin> {
        let Mir::Filter { input, predicates } = node else {
            return None;
        };
        let Mir::Join {
            inputs,
            equivalences,
            ..
        } = &**input
        else {
            return None;
        };
        let mut conjuncts = vec![];
        for predicate in predicates {
            let mut plain = predicate.clone();
            if !plain.copy_operands() || expr::size(&plain) > expr::INLINE_SIZE_MAX {
                plain = predicate.clone();
            }
            expr::conjuncts(plain, &mut conjuncts);
        }
        (inputs.len() <= JOINED_MAX).then(|| FilteredJoin {
            inputs: inputs.clone(),
            equivalences: equivalences.clone(),
            predicates: conjuncts,
            outputs: (0..input.arity()).collect(),
        })
    }

    /// The expression as one over an input, if it reads only that one and not the time.
    pub fn side(&self, e: &ScalarExpr) -> Option<Side> {
        let offsets = offsets(&self.inputs);
        let input = single_input(&offsets, e).filter(|_| !e.contains_mz_now())?;
        let mut expr = e.clone();
        expr.permute(&|c| c - offsets[input]);
        Some(Side { input, expr })
    }

    /// Both expressions as sides, if they read two inputs that need a key, and can be one.
    pub fn sides(&self, a: &ScalarExpr, b: &ScalarExpr) -> Option<(Side, Side)> {
        if self.needs_guard(a) || self.needs_guard(b) {
            return None;
        }
        let (a, b) = (self.side(a)?, self.side(b)?);
        (a.input != b.input && self.needs_key(a.input, b.input)).then_some((a, b))
    }

    /// Whether the expression can fail, and another condition may keep rows from it.
    fn needs_guard(&self, e: &ScalarExpr) -> bool {
        let sees_all_pairs =
            self.equivalences.is_empty() && self.predicates.iter().all(|p| always_evaluates(p, e));
        expr::can_error(e) && !sees_all_pairs
    }

    /// Inputs that are joined along unique keys have few candidate pairs already. An input of one
    /// row is paired with all rows of the other.
    fn needs_key(&self, a: usize, b: usize) -> bool {
        let is_single = |i: usize| self.inputs[i].keys().iter().any(Vec::is_empty);
        is_single(a)
            || is_single(b)
            || !JoinGraph::new(&self.inputs, &self.equivalences).determines_both(a, b)
    }

    pub fn type_of(&self, side: &Side) -> ColumnType {
        side.expr.typ(&self.inputs[side.input].types())
    }

    /// Replaces an input by a plan that begins with the same columns. Any others are not output.
    pub fn extend(&mut self, input: usize, with: impl FnOnce(Mir) -> Mir) {
        let arity = self.inputs[input].arity();
        let end = offsets(&self.inputs)[input] + arity;
        self.inputs[input] = with(self.inputs[input].take());
        let added = self.inputs[input].arity() - arity;
        let moved = |c: usize| if c < end { c } else { c + added };
        let members = self.equivalences.iter_mut().flatten();
        members
            .chain(&mut self.predicates)
            .for_each(|e| e.permute(&moved));
        self.outputs.iter_mut().for_each(|c| *c = moved(*c));
    }

    /// Adds a key.
    pub fn equate(&mut self, a: Side, b: Side) {
        let offsets = offsets(&self.inputs);
        let class = [a, b].map(|Side { input, mut expr }| {
            expr.permute(&|c| c + offsets[input]);
            expr
        });
        self.equivalences.push(class.into());
    }

    pub fn into_mir(self) -> Mir {
        let joined = join(self.inputs, self.equivalences);
        Mir::Project {
            input: boxed(expr::filtered(joined, self.predicates)),
            outputs: self.outputs,
        }
    }
}
