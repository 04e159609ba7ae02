//! Computes subqueries only for the rows that need them, and not at all if nobody reads them.
//!
//! A subquery is joined to the rows that it is evaluated for, and computed for their distinct keys:
//!
//! ```text
//! Filter kind = 'a'                              Let rows = Filter kind = 'a' (t)
//!   Let rows = t                        ->         Join dependent (rows, subquery (Distinct rows))
//!     Join dependent (rows, subquery (Distinct rows))
//! ```
//!
//! The other rewrites see two unrelated readers of `rows`, and a join that may drop or repeat rows.
//! They would leave the subquery in place for all rows of `t`, with the errors that it raises for
//! them. This one runs first, while lowering's [`JoinImplementation::Dependent`] still tells
//! better: [`predicate_pushdown`] moves conditions into the binding, and [`column_demand`] removes
//! a subquery whose value is not read. Then the joins become ordinary ones.
//!
//! This is right because the subquery's result for one key does not depend on the other keys, and
//! because a scalar subquery has exactly one row per key. A semijoin drops rows, so it is never
//! removed.

use crate::transform::column_demand::column_demand;
use crate::transform::fuse::fuse;
use crate::transform::predicate_pushdown::predicate_pushdown;
use plan::Mir;
use plan::mir::JoinImplementation;

pub fn dependent_joins(mir: Mir) -> Mir {
    let before = count(&mir);
    if before == 0 {
        return mir;
    }
    let mut mir = predicate_pushdown(mir);
    // Narrowing so early hides keys from later rewrites, so it has to be worth it.
    let narrowed = column_demand(fuse(mir.clone()));
    if count(&narrowed) < before {
        mir = narrowed;
    }
    mir.visit_mut_post(&mut |node| {
        if let Mir::Join { implementation, .. } = node {
            *implementation = JoinImplementation::Unimplemented;
        }
    });
    mir
}

fn count(mir: &Mir) -> usize {
    let mut found = 0;
    mir.visit(&mut |node| {
        if let Mir::Join { implementation, .. } = node {
            found += usize::from(matches!(
                implementation,
                JoinImplementation::Dependent { .. }
            ));
        }
    });
    found
}
