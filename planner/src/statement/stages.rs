//! Calls of routines that may write, anywhere in a query.
//!
//! Such a call has to be made once for each row, but a plan may be evaluated twice, in any order, or
//! only in part. So the plan is cut below each operator that has one. The session computes the rows of
//! that *stage*, makes the calls for one row after another, and offers the results to the rest of the
//! plan as a relation.
//!
//! ```text
//! Reduce sum(f(a))            stage 0: Filter b > 0 (t), then Map f(a)
//!   Filter b > 0              plan:    Reduce sum(#2) (stage 0)
//!     t
//! ```
//!
//! This happens before optimization, which therefore never moves, merges or drops a call. Two rewrites
//! come first, so that the calls are those of PostgreSQL: see [`place_calls`].

use super::dml::session_relations::of_stage;
use super::row_steps::{RowRange, RowStep, RowSteps};
use super::volatile_calls::asks;
use crate::hir::{ColumnRef, Hir, HirScalar, JoinKind};
use crate::mir::{visit_scalars, visit_scalars_mut};
use crate::routine::Signature;
use crate::routine::effects::has_effects;
use catalog::Catalog;
use plan::mir::Id;
use plan::{Func, KnownFunc, Mir, ScalarExpr};
use repr::{GlobalId, SqlError};
use syntax::error::unsupported_feature;

/// The rows of `input` pass `steps`, and are then those of `relation`.
#[derive(Clone, Debug, PartialEq)]
pub struct Stage<Q = Mir> {
    pub input: Q,
    pub steps: RowSteps,
    pub relation: GlobalId,
}

/// Whether `call_routine` occurs anywhere in a relation.
pub(crate) fn calls_routines(hir: &Hir) -> bool {
    hir.scalars().into_iter().any(has_call)
        || hir
            .children()
            .iter()
            .any(|(child, _)| calls_routines(child))
}

pub(crate) fn has_call(scalar: &HirScalar) -> bool {
    let mut own = matches!(scalar, HirScalar::Call { func, .. } if func.is(KnownFunc::CallRoutine));
    let mut inside = false;
    scalar.visit_children(&mut |s| own = own || has_call(s), &mut |r| {
        inside = inside || calls_routines(r)
    });
    own || inside
}

/// Prepares a query with calls for its lowering.
///
/// - Conditions move below a join that has calls, so that rows which fail them cause none.
/// - A correlated relation is evaluated once for all rows with equal values. So the calls of a
///   lateral function move to the left side of its join. In other correlated relations, only routines
///   without effects can be called.
pub(crate) fn place_calls(catalog: &Catalog, hir: &mut Hir) -> Result<(), SqlError> {
    hir.visit_all_mut(0, &mut |node, _| push_conditions(node));
    hir.visit_all_mut(0, &mut |node, _| hoist_lateral_calls(node));
    check_correlated(catalog, hir)
}

fn push_conditions(node: &mut Hir) {
    let Hir::Filter { input, predicates } = node else {
        return;
    };
    let Hir::Join {
        left,
        right,
        kind: JoinKind::Inner | JoinKind::Left,
        ..
    } = &mut **input
    else {
        return;
    };
    if !calls_routines(left) && !calls_routines(right) {
        return;
    }
    let arity = left.arity();
    let below = predicates.extract_if(.., |predicate| {
        let mut is_of_left = !has_call(predicate) && !asks(predicate);
        predicate.visit_columns(&mut |c| is_of_left &= c.level > 0 || c.index < arity);
        is_of_left
    });
    **left = std::mem::replace(&mut **left, Hir::unit()).filter(below.collect());
    push_conditions(left);
}

fn hoist_lateral_calls(node: &mut Hir) {
    let Hir::Join {
        left,
        right,
        on,
        lateral: true,
        ..
    } = node
    else {
        return;
    };
    let (arity, width) = (left.arity(), right.arity());
    let mut hoisted = vec![];
    for scalar in first_scalars(right) {
        let mut reads_left = false;
        scalar.visit_columns(&mut |c| reads_left |= c.level == 1);
        if let Some(value) = scalar.raised(1).filter(|_| reads_left && asks(scalar)) {
            let index = arity + hoisted.len();
            hoisted.push(value);
            *scalar = HirScalar::Column(ColumnRef { level: 1, index });
        }
    }
    let count = hoisted.len();
    if count == 0 {
        return;
    }
    **left = std::mem::replace(&mut **left, Hir::unit()).map(hoisted);
    for predicate in on {
        predicate.map_columns(&mut |c| match c {
            ColumnRef { level: 0, index } if index >= arity => ColumnRef {
                index: index + count,
                ..c
            },
            other => other,
        });
    }
    let outputs = (0..arity).chain(arity + count..arity + count + width);
    *node = std::mem::replace(node, Hir::unit()).project(outputs.collect());
}

/// The scalars that a relation evaluates exactly once, because they stand over a single row.
fn first_scalars(hir: &mut Hir) -> &mut [HirScalar] {
    match hir {
        Hir::Map {
            input,
            scalars: own,
        }
        | Hir::FlatMap {
            input, args: own, ..
        } => {
            if input.is_unit() {
                own
            } else {
                first_scalars(input)
            }
        }
        Hir::Project { input, .. }
        | Hir::Filter { input, .. }
        | Hir::TopK { input, .. }
        | Hir::Reduce { input, .. } => first_scalars(input),
        _ => &mut [],
    }
}

fn check_correlated(catalog: &Catalog, hir: &mut Hir) -> Result<(), SqlError> {
    let mut checked = Ok(());
    let mut only_read = |relation: &mut Hir| {
        let place = "a correlated subquery or a recursive term";
        if checked.is_ok() {
            checked = make_repeatable(catalog, relation, place);
        }
    };
    hir.visit_all_mut(0, &mut |node, _| {
        match node {
            Hir::Join {
                right,
                lateral: true,
                ..
            } if right.is_correlated() => only_read(right),
            Hir::Recursive { step, .. } => only_read(step),
            _ => {}
        }
        let mut scalars = node.parts_mut().1;
        while let Some(scalar) = scalars.pop() {
            match scalar {
                HirScalar::Exists(relation) | HirScalar::Subquery(relation, _) => {
                    if relation.is_correlated() {
                        only_read(relation);
                    }
                }
                other => scalars.extend(other.children_mut()),
            }
        }
    });
    checked
}

/// For UNION with LIMIT, of which PostgreSQL runs only the branches that it needs.
pub(crate) fn check_later_branches(catalog: &Catalog, hir: &mut Hir) -> Result<(), SqlError> {
    match hir {
        Hir::Union { inputs } => {
            check_later_branches(catalog, &mut inputs[0])?;
            let mut later = inputs[1..].iter_mut();
            later.try_for_each(|branch| {
                make_repeatable(catalog, branch, "a later branch of UNION with LIMIT")
            })
        }
        Hir::Project { input, .. } | Hir::Map { input, .. } => check_later_branches(catalog, input),
        _ => Ok(()),
    }
}

/// Prepares a relation that is not evaluated exactly once: its routines must have no effects.
/// `place` names the relation in the error.
pub(crate) fn make_repeatable(
    catalog: &Catalog,
    relation: &mut Hir,
    place: &str,
) -> Result<(), SqlError> {
    let mut checked = Ok(());
    relation.visit_all_mut(0, &mut |node, _| {
        for scalar in node.parts_mut().1 {
            if checked.is_ok() {
                checked = as_reads(catalog, scalar, place);
            }
        }
    });
    checked
}

/// Replaces `call_routine` by `read_routine`, except in subqueries.
fn as_reads(catalog: &Catalog, scalar: &mut HirScalar, place: &str) -> Result<(), SqlError> {
    if let HirScalar::Call { func, args, .. } = scalar
        && func.is(KnownFunc::CallRoutine)
        && let Some(signature) = args[0].as_literal()
    {
        let function = catalog
            .functions
            .get(Signature::decode(signature)?.function);
        if let Some(function) = function.filter(|of| has_effects(catalog, of)) {
            return Err(unsupported_feature(format!(
                "the volatile function {} in {place}",
                function.name
            ))
            .with_hint("Call it in a select list, or as a FROM item of its own."));
        }
        *func = Func::get(KnownFunc::ReadRoutine.name());
    }
    scalar
        .children_mut()
        .into_iter()
        .try_for_each(|child| as_reads(catalog, child, place))
}

/// Takes the stages out of a plan. Each may read those before it.
pub fn split(mir: &mut Mir) -> Result<Vec<Stage>, SqlError> {
    let mut splitter = Splitter::default();
    if has_session_calls(mir) {
        splitter.split(mir)?;
    }
    Ok(splitter.stages)
}

pub(crate) fn has_session_calls(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| found = found || node_asks(node));
    found
}

fn reads_binding(mir: &Mir, binding: u64) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        found |= matches!(node, Mir::Get { id: Id::Local(id), .. } if *id == binding)
    });
    found
}

fn node_asks(node: &Mir) -> bool {
    let mut found = false;
    visit_scalars(node, &mut |scalar| found |= expr_asks(scalar));
    found
}

pub(crate) fn expr_asks(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |e| found |= matches!(e, ScalarExpr::Call { func, .. } if func.asks_session));
    found
}

#[derive(Default)]
struct Splitter {
    stages: Vec<Stage>,
    /// The bindings around the current node, which its stage may read.
    bindings: Vec<(u64, Mir)>,
}

impl Splitter {
    fn split(&mut self, node: &mut Mir) -> Result<(), SqlError> {
        match node {
            // A WITH query that nothing reads is not run.
            Mir::Let { id, body, .. } if !reads_binding(body, *id) => {
                *node = body.take();
                return self.split(node);
            }
            Mir::Let { id, value, body } => {
                self.split(value)?;
                self.bindings.push((*id, Mir::clone(value)));
                self.split(body)?;
                self.bindings.pop();
                return Ok(());
            }
            Mir::Recursive { step, .. } if has_session_calls(step) => return Err(misplaced()),
            _ => {}
        }
        node.children_mut()
            .into_iter()
            .try_for_each(|child| self.split(child))?;
        if node_asks(node) {
            *node = self.staged(node.take())?;
        }
        Ok(())
    }

    fn staged(&mut self, mut node: Mir) -> Result<Mir, SqlError> {
        let each =
            |exprs: Vec<ScalarExpr>| exprs.into_iter().map(|of| RowStep::Map(vec![of])).collect();
        let types = node.types();
        match node {
            Mir::Map { input, scalars } => self.stage(*input, each(scalars), types),
            Mir::Filter { input, predicates } => {
                let (calling, predicates) = predicates.into_iter().partition(expr_asks);
                self.stage(
                    Mir::Filter { input, predicates },
                    vec![RowStep::Filter(calling)],
                    types,
                )
            }
            Mir::FlatMap { ref mut input, .. } | Mir::Reduce { ref mut input, .. } => {
                let rows = input.take();
                let (mut columns, mut calls) = (rows.types(), vec![]);
                let arity = columns.len();
                visit_scalars_mut(&mut node, &mut |scalar| {
                    if expr_asks(scalar) {
                        let column = ScalarExpr::Column(columns.len());
                        columns.push(scalar.typ(&columns));
                        calls.push(std::mem::replace(scalar, column));
                    }
                });
                let (width, added) = (columns.len(), calls.len());
                *node.children_mut().remove(0) = self.stage(rows, each(calls), columns)?;
                if matches!(node, Mir::Reduce { .. }) {
                    return Ok(node);
                }
                Ok(Mir::Project {
                    input: Box::new(node),
                    outputs: (0..arity).chain(width..types.len() + added).collect(),
                })
            }
            _ => Err(misplaced()),
        }
    }

    /// Adds a stage whose rows have these types, and returns the relation that reads them.
    fn stage(
        &mut self,
        input: Mir,
        steps: Vec<RowStep>,
        types: Vec<repr::ColumnType>,
    ) -> Result<Mir, SqlError> {
        let steps = RowSteps {
            width: input.arity(),
            steps,
            arity: types.len(),
            order_by: vec![],
            range: RowRange::default(),
        };
        let input = self
            .bindings
            .iter()
            .rfold(input, |body, (id, value)| Mir::Let {
                id: *id,
                value: Box::new(value.clone()),
                body: Box::new(body),
            });
        let relation = of_stage(self.stages.len())?;
        self.stages.push(Stage {
            input,
            steps,
            relation,
        });
        Ok(Mir::Get {
            id: Id::Global(relation),
            types,
            keys: vec![],
        })
    }
}

fn misplaced() -> SqlError {
    unsupported_feature(
        "a volatile function in the condition of an outer join, in LIMIT or in a recursive term",
    )
    .with_hint("Call it in a subquery in FROM, and use its column.")
}
