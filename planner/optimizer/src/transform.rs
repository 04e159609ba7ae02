//! The rewrites of relational plans: a fixed list, one file each.
//!
//! Each rewrite keeps the meaning of the plan as `plan::eval` defines it, except that it may
//! evaluate an expression for rows where the original plan would not have, or not evaluate it where
//! the original would have: SQL leaves open which errors surface. The order in which they run, and
//! how often, is in [`pipeline`].
//!
//! In the examples an operator's inputs are indented below it or follow it in parentheses. Columns
//! have names there; plans refer to them by position.

mod array_joins;
mod asof_joins;
pub mod band_joins;
pub mod barriers;
pub mod column_demand;
pub(crate) mod comparisons;
mod constant_joins;
pub mod cse;
pub(crate) mod default_row;
pub(crate) mod dependent_joins;
pub(crate) mod eager_aggregation;
pub mod equivalences;
pub mod facts;
mod filtered_join;
pub mod fixpoints;
pub mod fold_constants;
pub mod fuse;
mod grouping_sets;
pub mod inline_lets;
pub mod inline_views;
mod join_cut;
pub mod join_fusion;
pub mod join_implementation;
pub mod join_order;
mod late_columns;
mod late_dimensions;
mod left_join_chains;
mod needless_guards;
mod null_safe_joins;
mod or_joins;
mod panes;
mod partition_summaries;
pub mod pipeline;
pub mod predicate_pushdown;
mod range_bounds;
pub(crate) mod range_joins;
mod rank_demand;
pub mod reduce_elision;
mod saturating;
pub(crate) mod scalars;
pub mod share_aggregates;
mod subquery_keys;
pub mod sum_scale;
pub mod temporal;
mod time_pullup;
pub mod topk_elision;
pub mod union_cancel;
mod window;

use plan::Mir;
use repr::{GlobalId, Level};

/// What the rewrites of a maintained plan know beside the plan.
#[derive(Clone, Copy)]
pub struct Maintenance<'a> {
    /// The feature level that all nodes understand.
    pub level: Level,
    pub zone: Zone,
    /// The approximate number of rows of a relation, or 0 if it is unknown.
    pub rows: &'a dyn Fn(GlobalId) -> u64,
}

impl Maintenance<'_> {
    /// The rows of the largest relation that the plan reads directly.
    fn rows_below(&self, mir: &Mir) -> u64 {
        mir.depends_on()
            .into_iter()
            .map(self.rows)
            .max()
            .unwrap_or(0)
    }
}

/// The time zone of those functions of a plan that are not bound to settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zone {
    /// The time zone of materialized views and indexes.
    Utc,
    /// The time zone of a session, which is not known while the plan is made.
    Session,
}

/// Replaces each node for which `rewrite` has a plan, inputs first. Recursions are left alone.
fn rewrite_outside_recursions(mir: &mut Mir, rewrite: &mut dyn FnMut(&Mir) -> Option<Mir>) {
    if matches!(mir, Mir::Recursive { .. }) {
        return;
    }
    for child in mir.children_mut() {
        rewrite_outside_recursions(child, rewrite);
    }
    if let Some(new) = rewrite(mir) {
        *mir = new;
    }
}

#[cfg(test)]
pub(crate) mod random;
#[cfg(test)]
pub(crate) mod tests;
