//! Removes the guards around values that can no longer fail.
//!
//! In a subquery behind OR or CASE, an expression such as a cast of a setting is computed only where the
//! subquery's guard holds. Once it has become a parameter or a literal, the guard only keeps an index from
//! finding it:
//!
//! ```text
//! Filter member = CASE WHEN g THEN $1 END        ->        Filter member = $1
//!   Join (Filter g (keys), members)                          Join (Filter g (keys), members)
//! ```

use crate::transform::facts::is_value;
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use std::collections::{BTreeMap, BTreeSet};

/// Bindings must have unique ids.
pub fn needless_guards(mir: &mut Mir) {
    rewrite(mir, &mut BTreeMap::new());
}

/// Returns the columns that are true in every row. `bound` has those of the bindings.
fn rewrite(mir: &mut Mir, bound: &mut BTreeMap<u64, BTreeSet<usize>>) -> BTreeSet<usize> {
    match mir {
        Mir::Get {
            id: Id::Local(id), ..
        } => bound.get(id).cloned().unwrap_or_default(),
        Mir::Let { id, value, body } => {
            let known = rewrite(value, bound);
            bound.insert(*id, known);
            rewrite(body, bound)
        }
        Mir::Filter { input, predicates } => {
            let mut known = rewrite(input, bound);
            for predicate in predicates.iter_mut().filter(|_| !known.is_empty()) {
                predicate.visit_mut_post(&mut |part| {
                    if let ScalarExpr::If { cond, then, .. } = part
                        && cond.as_column().is_some_and(|guard| known.contains(&guard))
                        && is_value(then)
                    {
                        *part = ScalarExpr::clone(then);
                    }
                });
            }
            known.extend(predicates.iter().filter_map(ScalarExpr::as_column));
            known
        }
        Mir::Map { input, .. } | Mir::FlatMap { input, .. } => rewrite(input, bound),
        Mir::Project { input, outputs } => {
            let known = rewrite(input, bound);
            (0..outputs.len())
                .filter(|at| known.contains(&outputs[*at]))
                .collect()
        }
        Mir::Reduce {
            input, group_key, ..
        } => {
            let known = rewrite(input, bound);
            let is_known = |at: &usize| {
                group_key[*at]
                    .as_column()
                    .is_some_and(|c| known.contains(&c))
            };
            (0..group_key.len()).filter(is_known).collect()
        }
        Mir::Join { inputs, .. } => {
            let mut known = BTreeSet::new();
            for at in 0..inputs.len() {
                let own = rewrite(&mut inputs[at], bound);
                if !own.is_empty() {
                    let offset: usize = inputs[..at].iter().map(Mir::arity).sum();
                    known.extend(own.into_iter().map(|column| column + offset));
                }
            }
            known
        }
        _ => {
            for child in mir.children_mut() {
                rewrite(child, bound);
            }
            BTreeSet::new()
        }
    }
}
