//! Eager aggregation: aggregates a relation before it is joined, and combines the partial results
//! afterwards.
//!
//! ```text
//! Reduce by s.name: sum(o.amount)          Reduce by s.name: sum(total)
//!   Join on o.store = s.id          ->       Join on store = s.id
//!     o                                        Reduce by store: total = sum(amount) (o)
//!     s                                        s
//! ```
//!
//! Renaming a store then changes one joined row, not one for each of its orders.
//!
//! # Why it is right
//!
//! The relation, the *source*, is grouped by everything that joins and the group key read of it.
//! The rows of one such group meet the same partners and end in the same groups, so one row with
//! their partial results can stand for them. `carry` takes that row through the operators up to
//! the Reduce, those of outer joins included. `combine` says how each aggregate is split.
//!
//! Keys and arguments are now evaluated for rows that the join drops, which must raise no error. So
//! the error of an expression is one more key of the groups, and is raised where its value is read.
//!
//! If no relation pays as the source, an input of the join may: a UNION ALL, a TopK, a window or a
//! table function. It is bound to a name, and so becomes a relation.
//!
//! # Where it must not be applied
//!
//! * To DISTINCT aggregates, lists and order statistics, which cannot be combined from parts.
//! * If equal values of a key can differ (1.0 and 1.00), because grouping keeps only one of them.
//! * Where groups are likely to be small, so that their state is wasted. [`Partial::pays`] goes by
//!   keys. `late_dimensions` goes by the sizes of tables.

mod carry;
mod combine;
mod partial;
mod polynomial;

use crate::mir_mfp::below_block;
use crate::transform::cse::hoist;
use crate::transform::inline_lets::{bind, get_local, unused_local};
use carry::{carry, reaches};
use combine::combine;
pub use combine::{Split, combined, first_step, reduce_as};
use partial::Partial;
use plan::mir::Id;
use plan::{AggregateExpr, Mir, ScalarExpr};
use std::collections::BTreeSet;

/// Columns of arguments that are followed in search of a source.
const ARGUMENTS_MAX: usize = 16;

pub fn eager_aggregation(mir: &mut Mir) {
    rewrite_all(mir, Partial::pays);
}

/// As [`eager_aggregation`], however small the groups are: a view may have them already.
pub fn aggregate_all_early(mir: &mut Mir) {
    rewrite_all(mir, |_| true);
}

fn rewrite_all(mir: &mut Mir, pays: fn(&Partial) -> bool) {
    let mut next = unused_local(mir);
    mir.visit_mut_post(&mut |node| {
        if let Some(new) = rewrite(node, &mut next, pays) {
            *node = new;
        }
    });
}

/// The Reduce over partial results. `next` is the first id that no binding has.
fn rewrite(node: &Mir, next: &mut u64, pays: fn(&Partial) -> bool) -> Option<Mir> {
    let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = node
    else {
        return None;
    };
    if aggregates.iter().any(|a| Split::of(a).is_none()) {
        return None;
    }
    let mut bindings = vec![];
    let mut input = hoist((**input).clone(), &mut bindings);
    let best = |input: &Mir, local: u64, pays: &dyn Fn(&Partial) -> bool| {
        let attempt = |(source, column): (Id, Option<usize>)| {
            let mut partial = Partial::new(source, local);
            let reduce = over_partial(input, column, group_key, aggregates, &mut partial)?;
            pays(&partial).then_some((partial, reduce))
        };
        let attempts = sources(input, aggregates).into_iter().filter_map(attempt);
        attempts.min_by_key(|(partial, _)| partial.key_count())
    };
    let mut local = *next;
    let (partial, reduce) = best(&input, local, &pays).or_else(|| {
        let known = bindings.len();
        bind_join_inputs(&mut input, &mut bindings, &mut local);
        let has_large_groups = |partial: &Partial| {
            let bound = bindings[known..]
                .iter()
                .filter(|(id, _)| Id::Local(*id) == partial.source);
            let mut branches = bound.flat_map(|(_, value)| keys_of_branches(value));
            branches.any(|keys| partial.groups_many_of(&keys))
        };
        (local > *next).then(|| best(&input, local, &|of| pays(of) && has_large_groups(of)))?
    })?;
    bindings.push((local, partial.reduce()?));
    *next = local + 1;
    Some(bind(bindings, reduce))
}

/// Binds the inputs of joins through which partial results cannot be carried. A Reduce is left out,
/// because it may be the result of this rewrite.
fn bind_join_inputs(mir: &mut Mir, bindings: &mut Vec<(u64, Mir)>, next: &mut u64) {
    match mir {
        Mir::Map { input, .. } | Mir::Filter { input, .. } | Mir::Project { input, .. } => {
            bind_join_inputs(input, bindings, next);
        }
        Mir::Join { inputs, .. } => {
            for input in inputs.iter_mut().filter(|input| may_be_source(input)) {
                let value = input.take();
                *input = get_local(*next, &value);
                bindings.push((*next, value));
                *next += 1;
            }
        }
        _ => {}
    }
}

/// For each branch of a union, the sets of columns in which few of its rows agree. A table function is
/// taken to return few rows for each.
fn keys_of_branches(mir: &Mir) -> Vec<Vec<Vec<usize>>> {
    match mir {
        Mir::Union { inputs } => inputs.iter().flat_map(keys_of_branches).collect(),
        Mir::Map { input, .. } | Mir::Filter { input, .. } | Mir::FlatMap { input, .. } => {
            keys_of_branches(input)
        }
        Mir::Project { input, outputs } => {
            let place = |column| outputs.iter().position(|output| *output == column);
            let projected = |key: Vec<usize>| key.into_iter().map(place).collect();
            let branches = keys_of_branches(input).into_iter();
            branches
                .map(|keys| keys.into_iter().filter_map(projected).collect())
                .collect()
        }
        _ => vec![mir.keys()],
    }
}

fn may_be_source(input: &Mir) -> bool {
    match below_block(input) {
        Mir::TopK { .. } | Mir::Window { .. } | Mir::Threshold { .. } => true,
        Mir::Union { .. } | Mir::FlatMap { .. } => {
            // A Reduce needs rows whose multiplicities are positive.
            let mut subtracts = false;
            input.visit(&mut |node| subtracts |= matches!(node, Mir::Negate { .. }));
            !subtracts
        }
        _ => false,
    }
}

/// Aggregates the binding `source` before it is joined in `input`. Returns its partial results, and
/// the Reduce that reads them as the binding `local`.
pub fn aggregate_early(
    source: u64,
    local: u64,
    input: &Mir,
    group_key: &[ScalarExpr],
    aggregates: &[AggregateExpr],
) -> Option<[Mir; 2]> {
    let mut partial = Partial::new(Id::Local(source), local);
    let total = over_partial(input, None, group_key, aggregates, &mut partial)?;
    partial
        .may_have_large_groups()
        .then_some([partial.reduce()?, total])
}

/// The relations that arguments come from, each with a column of `input` that leads to it. If the
/// arguments read no column, as `count(*)` does, any relation may be the source.
fn sources(input: &Mir, aggregates: &[AggregateExpr]) -> Vec<(Id, Option<usize>)> {
    let mut relations = BTreeSet::new();
    input.visit(&mut |node| {
        if let Mir::Get { id, .. } = node {
            relations.insert(*id);
        }
    });
    let read: BTreeSet<usize> = aggregates.iter().flat_map(|a| a.expr.support()).collect();
    let mut columns: Vec<_> = read.into_iter().take(ARGUMENTS_MAX).map(Some).collect();
    if columns.is_empty() {
        columns.push(None);
    }
    let with_columns = |id: Id| columns.iter().map(move |column| (id, *column));
    let pairs = relations.into_iter().flat_map(with_columns);
    pairs
        .filter(|(id, column)| reaches(input, *id, *column))
        .collect()
}

fn over_partial(
    input: &Mir,
    column: Option<usize>,
    group_key: &[ScalarExpr],
    aggregates: &[AggregateExpr],
    partial: &mut Partial,
) -> Option<Mir> {
    let types = input.types();
    let mut pass = || {
        let carried = carry(input, column, partial)?;
        combine(carried, &types, group_key, aggregates, partial)
    };
    // The first pass finds the columns of the partial results; the second knows them all.
    pass()?;
    pass()
}
