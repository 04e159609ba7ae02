//! Subqueries that a condition keeps from being evaluated.
//!
//! In `CASE WHEN jsonb_typeof(j) = 'array' THEN (SELECT count(*) FROM jsonb_array_elements(j)) END`
//! the subquery must not see a row that holds an object. But a subquery becomes a join, which is
//! computed before the CASE. So the conditions on the way to a subquery, its *guard*, become one
//! more column of its keys. The subquery is computed for the keys where that column is true; the
//! others get NULL, which the CASE never reads.
//!
//! CASE, COALESCE, AND and OR guard their later operands. A subquery that cannot fail is computed
//! without its guard: that plan is smaller, and changes of the guard cost nothing.
//!
//! ```text
//! keys without a guard:  Distinct (j)
//! keys with a guard:     Filter g (Distinct (j, g))      g = (jsonb_typeof(j) = 'array') IS TRUE
//! ```

use crate::hir::{Hir, HirScalar};
use crate::mir::expr;
use crate::statement::stages::{calls_routines, expr_asks};
use plan::{Func, ScalarExpr};
use repr::{SqlError, SqlType};

/// The conditions under which an operand is evaluated, over the columns of the input. None of them
/// is ever NULL.
pub(super) struct SubqueryGuard {
    conditions: Vec<ScalarExpr>,
    /// The positions of those that only a correlated subquery needs.
    of_alternatives: Vec<usize>,
}

impl SubqueryGuard {
    /// For an expression in a subquery whose own guard is this column, if it has one.
    pub(super) fn inside(guard: Option<usize>) -> SubqueryGuard {
        SubqueryGuard {
            conditions: Vec::from_iter(guard.map(ScalarExpr::Column)),
            of_alternatives: vec![],
        }
    }

    pub(super) fn len(&self) -> usize {
        self.conditions.len()
    }

    /// From now on, only where `test(operand)` holds.
    pub(super) fn push(&mut self, test: &str, operand: &ScalarExpr) {
        let args = vec![operand.clone()];
        let condition = ScalarExpr::call(Func::get(test), args, SqlType::Bool);
        self.conditions.push(condition);
    }

    /// Declares that the last condition is that of an arm of OR which tests a protected row. Some hidden
    /// row nearly always passes it, so a subquery that reads no row is computed without it. Its value is
    /// then known before the rows are read, and lets an index find them.
    pub(super) fn mark_alternative(&mut self) {
        self.of_alternatives.push(self.conditions.len() - 1);
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.conditions.truncate(len);
        self.of_alternatives.retain(|at| *at < len);
    }

    /// Whether a row has to evaluate the subquery; `None` if all may.
    pub(super) fn of(&self, subquery: &Hir) -> Result<Option<ScalarExpr>, SqlError> {
        let has_calls = calls_routines(subquery);
        let is_needed = |at: &usize| {
            has_calls || !self.of_alternatives.contains(at) || subquery.is_correlated()
        };
        let needed = (0..self.len())
            .filter(is_needed)
            .map(|at| self.conditions[at].clone());
        // The guard is a copy of its conditions, which would repeat their calls.
        let (calling, conditions): (Vec<_>, Vec<_>) = needed.partition(expr_asks);
        if has_calls && !calling.is_empty() {
            return Err(SqlError::unsupported(
                "a volatile function in a subquery whose condition calls another one",
                "Call the function without a subquery.",
            ));
        }
        // Without a row that needs it, a subquery must not call routines either.
        let is_needed = has_calls || !conditions.is_empty() && can_fail(subquery);
        Ok(is_needed.then(|| expr::and(conditions)))
    }
}

/// The test that an operand of the function has to pass for the later ones to be evaluated; `None`
/// if they always are.
pub(crate) fn short_circuit_test(func: Func) -> Option<&'static str> {
    if expr::is_and(func) {
        Some("is_not_false")
    } else if expr::is_or(func) {
        Some("is_not_true")
    } else {
        expr::is_coalesce(func).then_some("is_null")
    }
}

/// Whether the branches are those of `x IN (query)`. Its tests repeat a query that the first of
/// them has evaluated, so they need no guard.
pub(super) fn is_quantified(cond: &HirScalar, then: &HirScalar, els: &HirScalar) -> bool {
    let HirScalar::If {
        then: unknown,
        els: otherwise,
        ..
    } = els
    else {
        return false;
    };
    matches!(cond, HirScalar::Exists(_))
        && then.as_literal().is_some()
        && unknown.as_literal().is_some_and(|value| value.is_null())
        && otherwise.as_literal().is_some()
}

/// Whether computing the relation may raise an error, or never end. The named relations that it
/// reads are computed separately, and do not count.
pub(super) fn can_fail(relation: &Hir) -> bool {
    let by_itself = match relation {
        Hir::Barrier { input } => return !input.outer_columns().is_empty() && can_fail(input),
        Hir::FlatMap { .. } | Hir::Recursive { .. } | Hir::Working { .. } | Hir::Window { .. } => {
            true
        }
        Hir::TopK { limit, offset, .. } => {
            let mut counts = limit.iter().chain(offset.as_deref());
            counts.any(|count| count.as_literal().is_none())
        }
        Hir::Constant { .. }
        | Hir::Get { .. }
        | Hir::LocalGet { .. }
        | Hir::Let { .. }
        | Hir::Project { .. }
        | Hir::Map { .. }
        | Hir::Filter { .. }
        | Hir::Join { .. }
        | Hir::Reduce { .. }
        | Hir::Distinct { .. }
        | Hir::Negate { .. }
        | Hir::Threshold { .. }
        | Hir::Union { .. } => false,
    };
    by_itself
        || relation.scalars().into_iter().any(scalar_can_fail)
        || relation.children().iter().any(|(child, _)| can_fail(child))
}

pub(super) fn scalar_can_fail(scalar: &HirScalar) -> bool {
    scalar.any(&mut part_can_fail)
}

/// As [`scalar_can_fail`], but a subquery that reads no row counts only as its value: it fails for all rows or none.
pub(super) fn can_fail_for_some_rows(scalar: &HirScalar) -> bool {
    scalar.any(&mut |part| match part {
        HirScalar::Exists(of) | HirScalar::Subquery(of, _) if !of.is_correlated() => false,
        _ => part_can_fail(part),
    })
}

fn part_can_fail(part: &HirScalar) -> bool {
    match part {
        HirScalar::Literal(value, _) => value.is_err(),
        HirScalar::Call { func, .. } => func.def().can_error,
        HirScalar::Exists(relation) => can_fail(relation),
        HirScalar::Subquery(relation, _) => !relation.at_most_one_row() || can_fail(relation),
        HirScalar::Column(_)
        | HirScalar::Param(..)
        | HirScalar::Unmaterializable(_)
        | HirScalar::If { .. }
        | HirScalar::Aggregate(_)
        | HirScalar::TableFunc { .. }
        | HirScalar::Grouping(_)
        | HirScalar::Window(_) => false,
    }
}

/// A predicate of a guarded subquery, which reads the guard's column if it can fail. Otherwise the
/// optimizer would apply it to a table before the table has met the keys. Equalities between
/// columns stay as they are: joins need them.
pub(super) fn behind_guard(mut predicate: ScalarExpr, guard: usize) -> ScalarExpr {
    if predicate.contains_mz_now() {
        return predicate;
    }
    guard_parameters(&mut predicate, guard);
    let is_join = expr::as_eq(&predicate).is_some_and(|(a, b)| reads_row(a) && reads_row(b));
    let mut fails_for_rows = false;
    predicate.visit(&mut |part| {
        fails_for_rows |=
            matches!(part, ScalarExpr::Call { func, .. } if func.def().can_error && reads_row(part));
    });
    if is_join || !fails_for_rows {
        return predicate;
    }
    when(guard, predicate, ScalarExpr::bool(false))
}

/// Guards the calls that may fail and read no row, such as `$1::int`. An equality with one still
/// finds rows by a key.
fn guard_parameters(expr: &mut ScalarExpr, guard: usize) {
    if reads_row(expr) {
        let children = expr.children_mut().into_iter();
        return children.for_each(|child| guard_parameters(child, guard));
    }
    if expr.as_literal().is_none() && expr::can_error(expr) {
        let null = ScalarExpr::null(expr.typ(&[]).ty);
        let value = std::mem::replace(expr, null.clone());
        *expr = when(guard, value, null);
    }
}

fn reads_row(expr: &ScalarExpr) -> bool {
    !expr.support().is_empty()
}

fn when(guard: usize, then: ScalarExpr, els: ScalarExpr) -> ScalarExpr {
    ScalarExpr::If {
        cond: Box::new(ScalarExpr::Column(guard)),
        then: Box::new(then),
        els: Box::new(els),
    }
}
