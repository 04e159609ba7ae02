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
pub mod column_demand;
pub(crate) mod comparisons;
mod constant_joins;
pub mod cse;
pub(crate) mod dependent_joins;
mod eager_aggregation;
pub mod equivalences;
pub mod facts;
mod filtered_join;
pub mod fixpoints;
pub mod fold_constants;
pub mod fuse;
pub mod inline_lets;
pub mod inline_views;
mod join_cut;
pub mod join_fusion;
pub mod join_implementation;
pub mod join_order;
mod left_join_chains;
mod null_safe_joins;
mod or_joins;
mod panes;
pub mod pipeline;
pub mod predicate_pushdown;
pub(crate) mod range_joins;
pub mod reduce_elision;
mod scalars;
pub mod share_aggregates;
pub mod sum_scale;
pub mod temporal;
pub mod topk_elision;
pub mod union_cancel;
mod window;

/// The time zone of those functions of a plan that are not bound to settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zone {
    /// The time zone of materialized views and indexes.
    Utc,
    /// The time zone of a session, which is not known while the plan is made.
    Session,
}

#[cfg(test)]
pub(crate) mod random;
#[cfg(test)]
pub(crate) mod tests;
