//! Adds to a join by containment or overlap of ranges the inequalities that it implies.
//!
//! Range joins and the reads of indexes know only inequalities. `least` and `greatest` are the bounds of a range,
//! or the extreme values of their type where it has none:
//!
//! ```text
//! r @> x     ->    least(r) <= x             AND  x <= greatest(r)
//! r && s     ->    least(r) <= greatest(s)   AND  least(s) <= greatest(r)
//! r @> s     ->    least(r) <= least(s)      AND  greatest(s) <= greatest(r)
//! ```
//!
//! The condition itself stays, and drops the pairs that meet only at an open bound or in a gap of a multirange.
//! The empty range is contained in every range, so its `least` is the greatest value, and the other way round.

use crate::transform::filtered_join::{FilteredJoin, rewrite_joins};
use crate::transform::scalars::{call, parts};
use plan::{Mir, ScalarExpr};
use planner::mir::visit_scalars;
use repr::SqlType;

/// Returns whether it has changed the plan.
pub fn range_bounds(mir: &mut Mir) -> bool {
    let (mut compares_ranges, mut is_changed) = (false, false);
    mir.visit(&mut |node| {
        visit_scalars(node, &mut |e| {
            compares_ranges |= Comparison::of(e).is_some()
        })
    });
    if compares_ranges {
        *mir = crate::transform::fuse::fuse(mir.take());
        rewrite_joins(mir, |mut join| {
            let implied = join
                .predicates
                .iter()
                .filter_map(|e| inequalities(&join, e))
                .flatten();
            let new = Vec::from_iter(implied.filter(|e| !join.predicates.contains(e)));
            if new.is_empty() {
                return None;
            }
            is_changed = true;
            join.predicates.extend(new);
            Some(join.into_mir())
        });
    }
    is_changed
}

enum Comparison {
    HasElement,
    Contains,
    Overlaps,
}

impl Comparison {
    /// The comparison and its operands, the containing one first.
    fn of(e: &ScalarExpr) -> Option<(Comparison, &ScalarExpr, &ScalarExpr)> {
        Some(match parts(e)? {
            ("range_contains_elem", [r, x]) | ("elem_contained_by_range", [x, r]) => {
                (Comparison::HasElement, r, x)
            }
            ("range_contains", [r, s]) | ("range_contained_by", [s, r]) => {
                (Comparison::Contains, r, s)
            }
            ("range_overlaps", [r, s]) => (Comparison::Overlaps, r, s),
            _ => return None,
        })
    }
}

fn inequalities(join: &FilteredJoin, predicate: &ScalarExpr) -> Option<[ScalarExpr; 2]> {
    let (comparison, r, s) = Comparison::of(predicate)?;
    let side = join
        .side(r)
        .filter(|own| join.side(s).is_some_and(|other| other.input != own.input))?;
    let subtype = join.type_of(&side).ty.range_kind()?.subtype();
    let least = |e: &ScalarExpr| call("range_least", vec![e.clone()], subtype.clone());
    let greatest = |e: &ScalarExpr| call("range_greatest", vec![e.clone()], subtype.clone());
    let pairs = match comparison {
        Comparison::HasElement => [[least(r), s.clone()], [s.clone(), greatest(r)]],
        Comparison::Overlaps => [[least(r), greatest(s)], [least(s), greatest(r)]],
        Comparison::Contains => [[least(r), least(s)], [greatest(s), greatest(r)]],
    };
    Some(pairs.map(|pair| call("le", pair.into(), SqlType::Bool)))
}
