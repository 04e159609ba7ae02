//! Chooses a *range join* where a maintained join compares its inputs by an inequality.
//!
//! A range join has two sides, keeps the rows of each key sorted, and finds the partners of a row
//! by the key and up to two inequalities. A join of more inputs is cut in two, so that the
//! inequality is applied last: equalities usually leave far fewer rows. The right side is as small
//! as possible, so each scalar subquery gets a range join of its own.
//!
//! ```text
//! Filter o.total > s.mean                    Filter o.total > s.mean
//!   Join on o.customer = c.id (o, c, s)  ->    Join, range
//!                                                Join on o.customer = c.id (o, c)
//!                                                s
//! ```
//!
//! A range join is not chosen if both sides are unique in their key, if the key has the buckets of
//! a band join, or if the cut would make a cross product of inputs that a condition connected. Nor
//! inside a recursion, whose times are only partially ordered.
//!
//! This runs after the logical rewrites, which would merge the joins again.

use crate::mir_mfp::MirMfp;
use crate::transform::band_joins::is_bucket;
use crate::transform::comparisons::{
    CANDIDATES_MAX, Inequality, best_two, inequalities, normalized,
};
use crate::transform::join_cut::{InputSet, SplitJoin, UnsplitJoin, components};
use plan::Mir;
use plan::mir::JoinImplementation;
use std::cmp::Reverse;

pub fn range_joins(mir: Mir) -> Mir {
    let (block, mut inner) = MirMfp::extract(mir);
    if let Some(mut cut) = best_cut(&block, &inner) {
        cut.sides = cut.sides.map(range_joins);
        return cut.into_mir(JoinImplementation::Range);
    }
    if !matches!(inner, Mir::Recursive { .. }) {
        for child in inner.children_mut() {
            *child = range_joins(child.take());
        }
    }
    block.into_mir(inner)
}

fn best_cut(block: &MirMfp, node: &Mir) -> Option<SplitJoin> {
    let join = UnsplitJoin::of(node).filter(|_| !block.predicates.is_empty())?;
    let block = normalized(block.clone(), &node.types());
    let inequalities = inequalities(&block.predicates, &node.types());
    let by_keys = join.edges();
    let mut by_conditions = by_keys.clone();
    by_conditions.extend(inequalities.iter().map(|i| join.read_by(&i.operands)));
    let keeps_connections = |right: &InputSet| {
        [&by_keys, &by_conditions].iter().all(|edges| {
            let parts = components(*right, edges) + components(join.all() & !right, edges);
            parts <= components(join.all(), edges) + 1
        })
    };
    let mut candidates = vec![];
    for inequality in &inequalities {
        let [a, b] = inequality.operands.each_ref().map(|e| join.read_by([e]));
        candidates.extend(join.side_of(a, b).into_iter().chain(join.side_of(b, a)));
    }
    candidates.sort_by_key(|right| (right.count_ones(), Reverse(*right)));
    candidates.dedup();
    let candidates = candidates.into_iter().filter(keeps_connections);
    let cuts = candidates.take(CANDIDATES_MAX);
    cuts.filter_map(|right| join.cut(&block, right)).find(pays)
}

/// Whether the inequalities rule out pairs that the key alone would have to read.
fn pays(cut: &SplitJoin) -> bool {
    let searched = best_two(&cut.block.predicates, &cut.types(), cut.sides[0].arity());
    let is_band =
        cut.keys.iter().flatten().any(is_bucket) && searched.iter().all(Inequality::is_closed);
    !(searched.is_empty() || is_band || cut.has_unique_key(0) && cut.has_unique_key(1))
}
