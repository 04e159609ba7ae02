//! Carries partial results from the source up to the Reduce.
//!
//! Map, Filter, Project, Negate, Union and Join are linear in each input: what they make of a group
//! of rows is the sum of what they make of each. So the source can be replaced by its groups, as
//! long as these operators read only its keys. Any other operator ends the search.
//!
//! An outer join is a Union of its matched and its padded rows:
//!
//! * If the source is preserved, it occurs three times: joined, by itself, and in the matched rows
//!   that are subtracted. All three read the same groups, so they cancel as the rows did.
//! * If the source is padded, that branch gets the partial results of one row of NULLs.

use super::partial::Partial;
use crate::transform::equivalences::offsets;
use crate::transform::facts;
use crate::transform::join_fusion::join;
use crate::transform::scalars::shifted;
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::Datum;

/// A plan with the columns of the partial results, followed by those that it had.
pub struct PlanWithPartials {
    pub mir: Mir,
    pub lineage: Lineage,
}

/// For each column that the plan had, how it is computed from the source, if it is. Such a column
/// now holds NULL.
#[derive(Clone, PartialEq, Eq)]
pub struct Lineage(Vec<Option<ScalarExpr>>);

/// Which columns an expression reads.
pub enum Origin {
    /// The source's columns alone; this is the expression over them.
    Source(ScalarExpr),
    /// None of the source.
    Others,
    Both,
}

impl Lineage {
    pub fn origin(&self, e: &ScalarExpr) -> Origin {
        let support = e.support();
        let own = support.iter().filter(|c| self.0[**c].is_some()).count();
        if own == 0 {
            return Origin::Others;
        }
        if own < support.len() {
            return Origin::Both;
        }
        let mut e = e.clone();
        expr::substitute(&mut e, &|c| self.0[c].clone().expect("of the source"));
        Origin::Source(e)
    }
}

/// Whether linear operators lead from the plan down to the source; with a `column`, along that one.
pub fn reaches(mir: &Mir, source: Id, column: Option<usize>) -> bool {
    is_read(mir, source) || !carriers(mir, source, column).is_empty()
}

fn is_read(mir: &Mir, source: Id) -> bool {
    let is_get = |mir: &Mir| matches!(mir, Mir::Get { id, .. } if *id == source);
    is_get(mir) || matches!(mir, Mir::Filter { input, .. } if is_get(input))
}

/// The positions of the inputs that reach the source, each with what `column` is there.
fn carriers(mir: &Mir, source: Id, column: Option<usize>) -> Vec<(usize, Option<usize>)> {
    let mut inputs = match (mir, column) {
        (Mir::Project { outputs, .. }, Some(c)) => vec![(0, Some(outputs[c]))],
        (Mir::Map { input, scalars }, Some(mut c)) => {
            let arity = input.arity();
            while c >= arity {
                match scalars[c - arity].support().first() {
                    Some(read) => c = *read,
                    None => return vec![],
                }
            }
            vec![(0, Some(c))]
        }
        (Mir::Join { inputs, .. }, Some(c)) => {
            let starts = offsets(inputs);
            let holds = |i: &usize| (starts[*i]..starts[*i] + inputs[*i].arity()).contains(&c);
            let found = (0..inputs.len()).filter(holds);
            found.map(|i| (i, Some(c - starts[i]))).collect()
        }
        (Mir::Join { inputs, .. }, None) | (Mir::Union { inputs }, _) => {
            (0..inputs.len()).map(|i| (i, column)).collect()
        }
        (Mir::Project { .. } | Mir::Map { .. }, None)
        | (Mir::Filter { .. } | Mir::Negate { .. }, _) => vec![(0, column)],
        _ => vec![],
    };
    let children = mir.children();
    inputs.retain(|(i, column)| reaches(children[*i], source, *column));
    inputs
}

/// The plan over the partial results, to which it adds the keys that it reads.
pub fn carry(mir: &Mir, column: Option<usize>, partial: &mut Partial) -> Option<PlanWithPartials> {
    if is_read(mir, partial.source) {
        let types = mir.types();
        let columns = (0..types.len()).map(|c| Some(ScalarExpr::Column(c)));
        return Some(PlanWithPartials {
            lineage: Lineage(columns.collect()),
            mir: Mir::Map {
                input: boxed(partial.read(mir)?),
                scalars: types.into_iter().map(|t| ScalarExpr::null(t.ty)).collect(),
            },
        });
    }
    let carriers = carriers(mir, partial.source, column);
    if let Mir::Union { inputs } = mir {
        return union(inputs, &carriers, partial);
    }
    let [(position, column)] = carriers[..] else {
        return None;
    };
    let below = carry(mir.children()[position], column, partial)?;
    let width = partial.arity();
    match mir {
        Mir::Join {
            inputs,
            equivalences,
            ..
        } => joined(inputs, equivalences, position, below, partial),
        Mir::Map { scalars, .. } => mapped(mir, scalars, below, width),
        Mir::Project { outputs, .. } => {
            let own = outputs.iter().map(|c| c + width);
            Some(PlanWithPartials {
                lineage: Lineage(
                    outputs
                        .iter()
                        .map(|c| below.lineage.0[*c].clone())
                        .collect(),
                ),
                mir: project(below.mir, (0..width).chain(own)),
            })
        }
        // A condition on the source and another input would make its operands keys.
        Mir::Filter { predicates, .. } => {
            let of_others = |p: &ScalarExpr| {
                matches!(below.lineage.origin(p), Origin::Others).then(|| shifted(p, width))
            };
            let predicates = predicates.iter().map(of_others).collect::<Option<_>>()?;
            Some(PlanWithPartials {
                mir: expr::filtered(below.mir, predicates),
                lineage: below.lineage,
            })
        }
        Mir::Negate { .. } => Some(PlanWithPartials {
            mir: Mir::Negate {
                input: boxed(below.mir),
            },
            lineage: below.lineage,
        }),
        _ => None,
    }
}

fn project(input: Mir, outputs: impl Iterator<Item = usize>) -> Mir {
    Mir::Project {
        input: boxed(input),
        outputs: outputs.collect(),
    }
}

fn mapped(
    map: &Mir,
    scalars: &[ScalarExpr],
    below: PlanWithPartials,
    width: usize,
) -> Option<PlanWithPartials> {
    let PlanWithPartials { mir, mut lineage } = below;
    let types = map.types();
    let mut kept = vec![];
    for scalar in scalars {
        match lineage.origin(scalar) {
            Origin::Others => {
                kept.push(shifted(scalar, width));
                lineage.0.push(None);
            }
            Origin::Source(e) if expr::size(&e) <= expr::INLINE_SIZE_MAX => {
                kept.push(ScalarExpr::null(types[lineage.0.len()].ty.clone()));
                lineage.0.push(Some(e));
            }
            Origin::Source(_) | Origin::Both => return None,
        }
    }
    let mir = Mir::Map {
        input: boxed(mir),
        scalars: kept,
    };
    Some(PlanWithPartials { mir, lineage })
}

/// The join with `below` in place of the input at `position`.
fn joined(
    inputs: &[Mir],
    equivalences: &[Vec<ScalarExpr>],
    position: usize,
    below: PlanWithPartials,
    partial: &mut Partial,
) -> Option<PlanWithPartials> {
    let (start, width) = (offsets(inputs)[position], partial.arity());
    let arity: usize = inputs.iter().map(Mir::arity).sum();
    let mut lineage = Lineage([vec![None; start], below.lineage.0].concat());
    lineage.0.resize(arity, None);
    let moved = |c: usize| if c < start { c } else { c + width };
    let mut classes = equivalences.to_vec();
    for member in classes.iter_mut().flatten() {
        match lineage.origin(member) {
            Origin::Others => member.permute(&moved),
            Origin::Source(e) => {
                let key = partial.key(e)?;
                *member = shifted(&key, start);
                partial.join_keys.insert(key);
            }
            Origin::Both => return None,
        }
    }
    let mut inputs = inputs.to_vec();
    inputs.remove(position);
    for input in &inputs {
        input.visit(&mut |node| partial.has_partner |= matches!(node, Mir::Get { .. }));
    }
    inputs.insert(position, below.mir);
    let outputs = (start..start + width).chain((0..arity).map(moved));
    Some(PlanWithPartials {
        mir: project(join(inputs, classes), outputs),
        lineage,
    })
}

fn union(
    inputs: &[Mir],
    carriers: &[(usize, Option<usize>)],
    partial: &mut Partial,
) -> Option<PlanWithPartials> {
    // Groups do not cancel against single rows.
    if carriers.len() < inputs.len() && inputs.iter().any(facts::is_negated) {
        return None;
    }
    let mut branches = vec![None; inputs.len()];
    let mut lineage = None;
    for (i, column) in carriers {
        let branch = carry(&inputs[*i], *column, partial)?;
        if *lineage.get_or_insert_with(|| branch.lineage.clone()) != branch.lineage {
            return None;
        }
        branches[*i] = Some(branch.mir);
    }
    let lineage = lineage?;
    let branches = branches.into_iter().zip(inputs);
    let inputs = branches
        .map(|(carried, input)| carried.or_else(|| padded(input, &lineage, partial)))
        .collect::<Option<_>>()?;
    let mir = Mir::Union { inputs };
    Some(PlanWithPartials { mir, lineage })
}

/// A branch that has NULL in all columns of the source, with the partial results of such a row.
fn padded(branch: &Mir, lineage: &Lineage, partial: &Partial) -> Option<Mir> {
    let constants = facts::constants(branch);
    let is_padding = |(c, origin): (usize, &Option<ScalarExpr>)| {
        origin.as_ref().is_none_or(|e| {
            matches!(e, ScalarExpr::Column(_))
                && constants.get(&c).and_then(ScalarExpr::as_literal) == Some(Datum::Null)
        })
    };
    if !lineage.0.iter().enumerate().all(is_padding) {
        return None;
    }
    let arity = branch.arity();
    let mapped = Mir::Map {
        input: boxed(branch.clone()),
        scalars: partial.of_nulls()?,
    };
    let outputs = (arity..arity + partial.arity()).chain(0..arity);
    Some(project(mapped, outputs))
}
