//! A subplan as its inputs, conjuncts and outputs.

use crate::transform::fuse::fuse;
use crate::transform::inline_lets::bind;
use plan::mir::{Id, JoinImplementation};
use plan::{Mir, ScalarExpr};
use planner::mir::expr;
use repr::{ColumnType, SqlType};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const INPUTS_MAX: usize = 16;
/// The nodes of one expression, with the columns that it reads replaced by their definitions.
const EXPRESSION_SIZE_MAX: usize = 1_000;

/// A fused plan with its bindings taken out, so that they do not separate its operators.
#[derive(Debug)]
pub(super) struct Hoisted {
    /// Each binding reads only earlier ones.
    order: Vec<u64>,
    bindings: BTreeMap<u64, Mir>,
    root: Mir,
}

impl Hoisted {
    /// The bindings of `mir` must have different ids.
    pub fn new(mut mir: Mir) -> Hoisted {
        let mut bindings = vec![];
        take_bindings(&mut mir, &mut bindings);
        Hoisted {
            order: bindings.iter().map(|(id, _)| *id).collect(),
            bindings: BTreeMap::from_iter(bindings.into_iter().map(|(id, of)| (id, fuse(of)))),
            root: fuse(mir),
        }
    }

    pub fn root(&self) -> &Mir {
        &self.root
    }

    /// The operator that a node stands for.
    pub fn resolve<'a>(&'a self, mut node: &'a Mir) -> &'a Mir {
        while let Some(value) = local_id(node).and_then(|id| self.bindings.get(&id)) {
            node = value;
        }
        node
    }

    /// The whole plan after `change` has seen its root, and each binding that is still read.
    pub fn rebuilt(&self, change: &mut dyn FnMut(&mut Mir)) -> Mir {
        let mut read = BTreeSet::new();
        let mut changed = |part: &Mir, read: &mut BTreeSet<u64>| {
            let mut part = part.clone();
            change(&mut part);
            part.visit(&mut |node| read.extend(local_id(node)));
            part
        };
        let root = changed(&self.root, &mut read);
        let mut bindings = vec![];
        for id in self.order.iter().rev() {
            if read.contains(id) {
                bindings.push((*id, changed(&self.bindings[id], &mut read)));
            }
        }
        bindings.reverse();
        bind(bindings, root)
    }
}

pub(super) fn local_id(node: &Mir) -> Option<u64> {
    match node {
        Mir::Get {
            id: Id::Local(id), ..
        } => Some(*id),
        _ => None,
    }
}

/// The bindings within a recursion stay there, because they may read its rows.
fn take_bindings(node: &mut Mir, bindings: &mut Vec<(u64, Mir)>) {
    match node {
        Mir::Recursive { .. } => {}
        Mir::Let { id, value, body } => {
            take_bindings(value, bindings);
            bindings.push((*id, value.take()));
            *node = body.take();
            take_bindings(node, bindings);
        }
        _ => (node.children_mut().into_iter()).for_each(|child| take_bindings(child, bindings)),
    }
}

/// Whether the operator can be a part of a [`Block`], rather than an input.
pub(super) fn is_linear_or_join(node: &Mir) -> bool {
    matches!(
        node,
        Mir::Project { .. }
            | Mir::Map { .. }
            | Mir::Filter { .. }
            | Mir::Join {
                implementation: JoinImplementation::Unimplemented,
                ..
            }
    )
}

/// The `outputs` for those rows of the inputs' product that satisfy all conjuncts. Expressions read
/// the columns of all inputs, side by side.
#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    pub inputs: Vec<Input>,
    pub types: Vec<ColumnType>,
    pub conjuncts: Vec<ScalarExpr>,
    pub outputs: Vec<ScalarExpr>,
}

#[derive(Clone, Debug)]
pub(super) struct Input {
    pub plan: Mir,
    pub columns: Range<usize>,
    /// The further conjuncts of a [`Mir::Barrier`] over this input alone.
    pub barrier: Option<Vec<ScalarExpr>>,
}

impl Block {
    /// `None` if the block is too large.
    pub fn of(node: &Mir, plan: &Hoisted) -> Option<Block> {
        let mut block = Block::default();
        block.outputs = block.add(node, plan)?;
        Some(block)
    }

    /// The block with these expressions over its outputs as its outputs.
    pub fn select<'e>(mut self, exprs: impl Iterator<Item = &'e ScalarExpr>) -> Option<Block> {
        let outputs = exprs.map(|e| over(e, &self.outputs));
        self.outputs = outputs.collect::<Option<_>>()?;
        Some(self)
    }

    /// The conjuncts, with those of barriers.
    pub fn all_conjuncts(&self) -> impl Iterator<Item = &ScalarExpr> {
        let of_barriers = self.inputs.iter().flat_map(|input| &input.barrier);
        self.conjuncts.iter().chain(of_barriers.flatten())
    }

    /// Adds the inputs and conjuncts of a node, and returns its columns.
    fn add(&mut self, node: &Mir, plan: &Hoisted) -> Option<Vec<ScalarExpr>> {
        match plan.resolve(node) {
            Mir::Project { input, outputs } => {
                let columns = self.add(input, plan)?;
                Some(outputs.iter().map(|c| columns[*c].clone()).collect())
            }
            Mir::Map { input, scalars } => {
                let mut columns = self.add(input, plan)?;
                for scalar in scalars {
                    columns.push(over(scalar, &columns)?);
                }
                Some(columns)
            }
            Mir::Filter { input, predicates } => {
                let columns = self.add(input, plan)?;
                for predicate in predicates {
                    expr::conjuncts(over(predicate, &columns)?, &mut self.conjuncts);
                }
                Some(columns)
            }
            join @ Mir::Join {
                inputs,
                equivalences,
                implementation: JoinImplementation::Unimplemented,
            } => {
                let Some(equalities) = equalities(join, equivalences) else {
                    return self.add_input(node);
                };
                let mut columns = vec![];
                for input in inputs {
                    columns.extend(self.add(input, plan)?);
                }
                for equality in &equalities {
                    self.conjuncts.push(over(equality, &columns)?);
                }
                Some(columns)
            }
            Mir::Barrier { input } if is_filtered_relation(input, plan) => {
                let outside = self.conjuncts.len();
                let columns = self.add(input, plan)?;
                self.inputs.last_mut()?.barrier = Some(self.conjuncts.split_off(outside));
                Some(columns)
            }
            _ => self.add_input(node),
        }
    }

    fn add_input(&mut self, node: &Mir) -> Option<Vec<ScalarExpr>> {
        let start = self.types.len();
        self.types.extend(node.types());
        self.inputs.push(Input {
            plan: node.clone(),
            columns: start..self.types.len(),
            barrier: None,
        });
        let columns = (start..self.types.len()).map(ScalarExpr::Column);
        (self.inputs.len() <= INPUTS_MAX).then(|| columns.collect())
    }
}

/// The expression with its columns replaced, unless it grows too large.
fn over(e: &ScalarExpr, columns: &[ScalarExpr]) -> Option<ScalarExpr> {
    let mut e = e.clone();
    expr::substitute(&mut e, &|c| columns[c].clone());
    (expr::size(&e) <= EXPRESSION_SIZE_MAX).then_some(e)
}

/// The equivalences of a join as conditions. Records are left to the join, which takes their NULL
/// fields for equal.
fn equalities(join: &Mir, equivalences: &[Vec<ScalarExpr>]) -> Option<Vec<ScalarExpr>> {
    let types = join.types();
    let mut equalities = vec![];
    for class in equivalences {
        let (first, others) = class.split_first()?;
        let ty = first.typ(&types).ty;
        if matches!(ty, SqlType::Record(_) | SqlType::Composite(_)) || others.is_empty() {
            return None;
        }
        let equal = |other: &ScalarExpr| expr::eq(first.clone(), other.clone(), &ty);
        equalities.extend(others.iter().map(equal));
    }
    Some(equalities)
}

fn is_filtered_relation(node: &Mir, plan: &Hoisted) -> bool {
    match plan.resolve(node) {
        Mir::Project { input, .. } | Mir::Map { input, .. } | Mir::Filter { input, .. } => {
            is_filtered_relation(input, plan)
        }
        other => matches!(other, Mir::Get { .. }),
    }
}
