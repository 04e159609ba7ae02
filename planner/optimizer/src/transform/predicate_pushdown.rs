//! Predicate pushdown: moves filters towards the inputs, and turns equalities between inputs into
//! join keys.
//!
//! A row that is dropped early is not joined, grouped or kept in an arrangement. A filter directly
//! on a relation can also become a key lookup.
//!
//! ```text
//! Filter o.customer = c.id, c.id < 10, o.total > c.credit
//!   Join (o, c)
//! ```
//!
//! becomes
//!
//! ```text
//! Filter o.total > c.credit
//!   Join on o.customer = c.id
//!     Filter o.customer < 10 (o)
//!     Filter c.id < 10 (c)
//! ```
//!
//! `c.id < 10` is copied to `o.customer`, because the join makes the two equal.
//!
//! # Why it is right
//!
//! The pass walks down the plan with a list of conjuncts. A conjunct moves below an operator if the
//! input rows that it drops affect only output rows that it would have dropped. Otherwise it stays
//! above.
//!
//! * Project, Negate, Union, Threshold: all conjuncts move. These operators treat each distinct row
//!   independently.
//! * Map: a conjunct moves with the mapped expressions substituted, unless it would grow too large.
//! * FlatMap: conjuncts over the input's columns move.
//! * Reduce, TopK, Window: conjuncts over the group or partition key move, because they keep or
//!   drop whole groups. A bound on `row_number()` adds a TopK below the Window.
//! * Join: a conjunct over one input moves to that input. An equality of two expressions of the
//!   same base type becomes an equivalence class, unless it reads `mz_now()`. Both forms reject
//!   NULL. Other conjuncts stay, but a disjunction may imply a weaker filter for an input. A
//!   conjunct is also copied to the other side of a semijoin (`semijoins`).
//! * Let: conjuncts that every reader of the binding applies move into its value.
//!
//! Outer joins need no further rule: decorrelation has expanded them into inner joins, semijoins,
//! unions and negations.
//!
//! # Where it must not be applied
//!
//! * Below a TopK or a Window, for other columns than the key: that would change which rows are the
//!   first.
//! * Below a Reduce, or across a join equality, if the conjunct can distinguish equal values, as a
//!   cast to text does with 1.0 and 1.00.
//! * Below a Barrier, if the conjunct can fail.
//! * Into a recursion: a row that fails the filter may produce one that passes.
//! * Into the subquery of a dependent join. Conjuncts move to the outer rows, from which the
//!   subquery's keys are computed.
//!
//! A conjunct that moves below a join sees rows that have no match, so it may raise an error that
//! the original plan did not. The additional filters that are derived for a join's inputs are made
//! only from conjuncts that cannot fail.

mod semijoins;

use crate::transform::equivalences::{offsets, single_input};
use crate::transform::facts;
use crate::transform::window::first_rows;
use plan::mir::{Id, JoinImplementation};
use plan::{Mir, ScalarExpr};
use planner::mir::expr::filtered;
use planner::mir::{boxed, expr};
use std::collections::{BTreeMap, BTreeSet};

/// Pushes every filter as far down as it can go.
pub fn predicate_pushdown(mir: Mir) -> Mir {
    push(mir, vec![], &mut Uses::default())
}

/// The predicates of the readers of local bindings.
#[derive(Default)]
struct Uses {
    /// The predicates that all readers seen so far have in common.
    common: BTreeMap<u64, BTreeSet<ScalarExpr>>,
    /// The conditions of a dependent join on its first input. The other reader of that binding only
    /// serves the join.
    dependent: BTreeMap<u64, Vec<ScalarExpr>>,
}

/// The plan `Filter(mir, predicates)` with filters pushed down.
fn push(mir: Mir, predicates: Vec<ScalarExpr>, uses: &mut Uses) -> Mir {
    match mir {
        Mir::Filter {
            input,
            predicates: own,
        } => {
            let mut all = vec![];
            // The inner filter comes first: it may guard the outer one against errors.
            own.into_iter()
                .chain(predicates)
                .for_each(|p| expr::conjuncts(p, &mut all));
            push(*input, all, uses)
        }
        Mir::Map { input, scalars } => push_map(*input, scalars, predicates, uses),
        Mir::Project { input, outputs } => {
            let moved = predicates.into_iter().map(|mut p| {
                p.permute(&|c| outputs[c]);
                p
            });
            Mir::Project {
                input: boxed(push(*input, moved.collect(), uses)),
                outputs,
            }
        }
        Mir::FlatMap {
            input,
            func,
            args,
            types,
        } => {
            let arity = input.arity();
            let (down, up) = split(predicates, |p| p.support().iter().all(|c| *c < arity));
            let input = boxed(push(*input, down, uses));
            filtered(
                Mir::FlatMap {
                    input,
                    func,
                    args,
                    types,
                },
                up,
            )
        }
        Mir::Join {
            inputs,
            equivalences,
            implementation: implementation @ JoinImplementation::Dependent { .. },
        } => {
            let arity = inputs[0].arity();
            let (mut down, up) = split(predicates, |p| p.support().iter().all(|c| *c < arity));
            if let Mir::Get {
                id: Id::Local(id), ..
            } = inputs[0]
                && !equivalences.is_empty()
            {
                // The subquery's keys come from the same binding, so filtering its value spares the
                // subquery these rows too.
                uses.dependent.insert(id, std::mem::take(&mut down));
            }
            let inputs = inputs.into_iter().zip([down, vec![]]);
            let join = Mir::Join {
                inputs: inputs.map(|(input, own)| push(input, own, uses)).collect(),
                equivalences,
                implementation,
            };
            filtered(join, up)
        }
        Mir::Join {
            inputs,
            equivalences,
            ..
        } => push_join(inputs, equivalences, predicates, uses),
        Mir::Reduce {
            input,
            group_key,
            aggregates,
        } => {
            let types = input.types();
            let (down, up) = split(predicates, |p| {
                let support = p.support();
                let identical = |c: &usize| {
                    facts::equal_is_identical(&expr::type_of(&group_key[*c], &types).ty)
                };
                !support.is_empty()
                    && support.iter().all(|c| *c < group_key.len())
                    && (expr::respects_equality(p) || support.iter().all(identical))
            });
            let down = down.into_iter().map(|mut p| {
                expr::substitute(&mut p, &|c| group_key[c].clone());
                p
            });
            let input = boxed(push(*input, down.collect(), uses));
            filtered(
                Mir::Reduce {
                    input,
                    group_key,
                    aggregates,
                },
                up,
            )
        }
        Mir::TopK {
            input,
            group_key,
            order_key,
            limit,
            offset,
        } => {
            let (down, up) = split(predicates, |p| {
                let support = p.support();
                !support.is_empty() && support.iter().all(|c| group_key.contains(c))
            });
            let input = boxed(push(*input, down, uses));
            filtered(
                Mir::TopK {
                    input,
                    group_key,
                    order_key,
                    limit,
                    offset,
                },
                up,
            )
        }
        Mir::Window {
            input,
            partition_key,
            order_key,
            functions,
        } => {
            let (down, up) = split(predicates, |p| {
                let support = p.support();
                !support.is_empty() && support.iter().all(|c| partition_key.contains(c))
            });
            let window = Mir::Window {
                input: boxed(push(*input, down, uses)),
                partition_key,
                order_key,
                functions,
            };
            let (window, up) = first_rows(window, up);
            filtered(window, up)
        }
        Mir::Negate { input } => Mir::Negate {
            input: boxed(push(*input, predicates, uses)),
        },
        Mir::Threshold { input } => Mir::Threshold {
            input: boxed(push(*input, predicates, uses)),
        },
        Mir::Union { inputs } => Mir::Union {
            inputs: inputs
                .into_iter()
                .map(|input| push(input, predicates.clone(), uses))
                .collect(),
        },
        Mir::Let { id, value, body } => push_let(id, *value, *body, predicates, uses),
        Mir::Get {
            id: Id::Local(id),
            types,
            keys,
        } => {
            // The filter stays here for now. `push_let` removes the part that all readers share.
            let own: BTreeSet<ScalarExpr> = predicates.iter().cloned().collect();
            let common = match uses.common.remove(&id) {
                Some(before) => before.intersection(&own).cloned().collect(),
                None => own,
            };
            uses.common.insert(id, common);
            filtered(
                Mir::Get {
                    id: Id::Local(id),
                    types,
                    keys,
                },
                predicates,
            )
        }
        Mir::Barrier { input } => {
            let (down, up) = split(predicates, crate::transform::barriers::may_cross);
            filtered(
                Mir::Barrier {
                    input: boxed(push(*input, down, uses)),
                },
                up,
            )
        }
        Mir::ArrangeBy { input, keys } => filtered(
            Mir::ArrangeBy {
                input: boxed(push(*input, vec![], uses)),
                keys,
            },
            predicates,
        ),
        Mir::Recursive {
            id,
            base,
            step,
            kind,
            types,
        } => {
            // A row that is left out may lead to one that is not.
            let base = boxed(push(*base, vec![], uses));
            let step = boxed(push(*step, vec![], uses));
            uses.common.remove(&id);
            let recursive = Mir::Recursive {
                id,
                base,
                step,
                kind,
                types,
            };
            filtered(recursive, predicates)
        }
        leaf @ (Mir::Constant { .. }
        | Mir::Get {
            id: Id::Global(_), ..
        }) => filtered(leaf, predicates),
    }
}

fn split(
    predicates: Vec<ScalarExpr>,
    down: impl Fn(&ScalarExpr) -> bool,
) -> (Vec<ScalarExpr>, Vec<ScalarExpr>) {
    predicates.into_iter().partition(|p| down(p))
}

fn push_map(
    input: Mir,
    scalars: Vec<ScalarExpr>,
    predicates: Vec<ScalarExpr>,
    uses: &mut Uses,
) -> Mir {
    let arity = input.arity();
    let mut block = crate::mir_mfp::MirMfp::identity(arity);
    block.map(scalars.clone());
    let (mut down, mut up) = (vec![], vec![]);
    for predicate in predicates {
        match block.inlined(&predicate) {
            Some(inlined) => down.push(inlined),
            None => up.push(predicate),
        }
    }
    let input = boxed(push(input, down, uses));
    filtered(Mir::Map { input, scalars }, up)
}

/// Pushes the predicates common to all uses of a binding into its value.
fn push_let(id: u64, value: Mir, body: Mir, predicates: Vec<ScalarExpr>, uses: &mut Uses) -> Mir {
    // The body comes first: the readers' common predicates are known only after all of them were
    // visited.
    let mut body = push(body, predicates, uses);
    let mut common: Vec<ScalarExpr> = uses.common.remove(&id).into_iter().flatten().collect();
    if !common.is_empty() {
        body.visit_mut_post(&mut |node| {
            if let Mir::Filter { input, predicates } = node
                && matches!(**input, Mir::Get { id: Id::Local(local), .. } if local == id)
            {
                predicates.retain(|p| !common.contains(p));
                if predicates.is_empty() {
                    *node = input.take();
                }
            }
        });
    }
    common.extend(uses.dependent.remove(&id).into_iter().flatten());
    let value = push(value, common, uses);
    Mir::Let {
        id,
        value: boxed(value),
        body: boxed(body),
    }
}

fn push_join(
    mut inputs: Vec<Mir>,
    equivalences: Vec<Vec<ScalarExpr>>,
    predicates: Vec<ScalarExpr>,
    uses: &mut Uses,
) -> Mir {
    if inputs.is_empty() {
        let unit = Mir::Join {
            inputs,
            equivalences,
            implementation: JoinImplementation::Unimplemented,
        };
        return filtered(unit, predicates);
    }
    let offsets = offsets(&inputs);
    let types: Vec<_> = inputs.iter().flat_map(Mir::types).collect();
    let mut classes = equivalences;
    let mut down = vec![vec![]; inputs.len()];
    let mut up = vec![];
    for predicate in predicates {
        if predicate.support().is_empty() {
            // The same for every row: one input decides for all.
            down[0].push(predicate);
        } else if let Some(input) = single_input(&offsets, &predicate) {
            copy_to_equals(&predicate, &classes, &offsets, &mut down);
            semijoins::copy_below_distinct(&predicate, &classes, &types, &offsets, &mut inputs);
            down[input].push(localized(predicate, offsets[input]));
        } else if let Some((a, b)) = expr::as_eq(&predicate)
            && expr::type_of(a, &types)
                .ty
                .same_base(&expr::type_of(b, &types).ty)
            && !predicate.contains_mz_now()
        {
            classes.push(vec![a.clone(), b.clone()]);
        } else {
            push_implied_filters(&predicate, &inputs, &offsets, &mut down);
            up.push(predicate);
        }
    }
    let inputs = inputs
        .into_iter()
        .zip(down)
        .map(|(input, own)| push(input, dedup(own), uses))
        .collect();
    let equivalences = crate::transform::equivalences::merge(classes);
    filtered(
        Mir::Join {
            inputs,
            equivalences,
            implementation: JoinImplementation::Unimplemented,
        },
        up,
    )
}

fn dedup(predicates: Vec<ScalarExpr>) -> Vec<ScalarExpr> {
    let mut seen = BTreeSet::new();
    predicates
        .into_iter()
        .filter(|p| seen.insert(p.clone()))
        .collect()
}

fn localized(mut predicate: ScalarExpr, offset: usize) -> ScalarExpr {
    predicate.permute(&|c| c - offset);
    predicate
}

/// A comparison of one column with a constant holds for every column that the join makes equal to
/// it.
fn copy_to_equals(
    predicate: &ScalarExpr,
    classes: &[Vec<ScalarExpr>],
    offsets: &[usize],
    down: &mut [Vec<ScalarExpr>],
) {
    let support = predicate.support();
    let mut columns = support.iter();
    let (Some(column), None) = (columns.next(), columns.next()) else {
        return;
    };
    if !expr::respects_equality(predicate) || expr::can_error(predicate) {
        return;
    }
    for class in classes
        .iter()
        .filter(|class| class.contains(&ScalarExpr::Column(*column)))
    {
        for other in class {
            let ScalarExpr::Column(c) = other else {
                continue;
            };
            if let Some(input) = single_input(offsets, other)
                && c != column
            {
                let mut copy = predicate.clone();
                copy.permute(&|_| *c);
                down[input].push(localized(copy, offsets[input]));
            }
        }
    }
}

/// From `(a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)` follow `a.x = 1 OR a.x = 3` and the same
/// for `b`: weaker filters that the inputs can apply by themselves.
fn push_implied_filters(
    predicate: &ScalarExpr,
    inputs: &[Mir],
    offsets: &[usize],
    down: &mut [Vec<ScalarExpr>],
) {
    let mut arms = vec![];
    expr::disjuncts(predicate.clone(), &mut arms);
    if arms.len() < 2 {
        return;
    }
    for input in 0..inputs.len() {
        let implied: Option<Vec<ScalarExpr>> = arms
            .iter()
            .map(|arm| {
                let mut parts = vec![];
                expr::conjuncts(arm.clone(), &mut parts);
                parts.retain(|p| single_input(offsets, p) == Some(input) && !expr::can_error(p));
                (!parts.is_empty()).then(|| localized(expr::and(parts), offsets[input]))
            })
            .collect();
        if let Some(implied) = implied {
            let mut unique = implied;
            unique.sort();
            unique.dedup();
            down[input].push(expr::or(unique));
        }
    }
}
