//! The order of UNION ALL: the rows of one branch after those of another, each in its own order.
//!
//! Every branch gets hidden columns for its number and its sort keys. Branches share a column where
//! type and direction agree, and have NULL in the others.

use super::input::is_cut;
use crate::hir::{Hir, HirScalar};
use crate::query::order::input::as_source;
use crate::query::set_operation::set_operation;
use crate::query::{Env, PlannedQuery, QueryContext, plan_query, select, set_expr};
use crate::scope::{Scope, ScopeColumn, ascending};
use plan::mir::ColumnOrder;
use repr::{Datum, SqlError, SqlType};
use syntax::ast::sql::{SetExpr, SetOperator, SetQuantifier};

/// The branches of a chain of UNION ALL; `None` for anything else.
pub(crate) fn branches(body: &SetExpr) -> Option<Vec<&SetExpr>> {
    let (mut found, mut first) = (vec![], body);
    while let SetExpr::SetOperation {
        left,
        op,
        set_quantifier,
        right,
    } = first
    {
        if (op, set_quantifier) != (&SetOperator::Union, &SetQuantifier::All) {
            return None;
        }
        found.push(&**right);
        first = left;
    }
    found.push(first);
    found.reverse();
    (found.len() > 1).then_some(found)
}

/// Plans the union. It has an order if a branch has one, or with `in_order`. A single row, such as
/// a heading or a total, counts as sorted, and so do the first rows of anything.
pub(crate) fn plan(
    planner: &QueryContext<'_>,
    branches: &[&SetExpr],
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    let mut sides = vec![];
    for branch in branches {
        sides.push(planner.nested(|| match branch {
            SetExpr::Select(select) => {
                as_source(select::select(planner, select, &[], env, in_order)?)
            }
            SetExpr::Query(query) => as_source(plan_query(planner, query, env, in_order)?),
            other => set_expr(planner, other, env),
        })?);
    }
    let mut keys = vec![];
    let is_sorted = |(hir, scope): &(Hir, Scope)| !scope.order.is_empty() || hir.at_most_one_row();
    let has_limit = |branch: &&SetExpr| matches!(branch, SetExpr::Query(query) if is_cut(query));
    if in_order || sides.iter().any(is_sorted) || branches.iter().any(has_limit) {
        keys.push((SqlType::Int64, ascending(0)));
        let places: Vec<_> = sides.iter().map(|(_, s)| share(&mut keys, s)).collect();
        let numbered = (0..).zip(sides).zip(places);
        let widened = numbered.map(|((number, side), places)| widen(side, number, &places, &keys));
        sides = widened.collect();
    }
    let mut result = sides.remove(0);
    for (side, branch) in sides.into_iter().zip(&branches[1..]) {
        let places = (branches[0], *branch);
        result = set_operation(planner, (SetOperator::Union, true), result, side, places)?;
    }
    let (hir, scope) = result;
    let arity = scope.columns.len() - keys.len();
    let order = (arity..).zip(keys);
    let order_by = order.map(|(column, (_, key))| ColumnOrder { column, ..key });
    Ok(PlannedQuery::sorted(hir, scope, arity, order_by.collect()))
}

/// A hidden column. The number of the column in its order is 0.
type Key = (SqlType, ColumnOrder);

/// Finds or adds a hidden column for each sort key of a branch, in ascending places.
fn share(keys: &mut Vec<Key>, branch: &Scope) -> Vec<usize> {
    let mut places: Vec<usize> = vec![];
    for order in &branch.order {
        let ty = branch.columns[order.column].ty.ty.clone();
        let key = (
            ty,
            ColumnOrder {
                column: 0,
                ..*order
            },
        );
        let first = places.last().map_or(1, |place| place + 1);
        let known = (first..keys.len()).find(|place| keys[*place] == key);
        places.push(known.unwrap_or_else(|| {
            keys.push(key);
            keys.len() - 1
        }));
    }
    places
}

/// A branch with its own columns, and then the hidden ones of the union.
fn widen((hir, scope): (Hir, Scope), number: i64, places: &[usize], keys: &[Key]) -> (Hir, Scope) {
    let mut values: Vec<HirScalar> = (keys.iter())
        .map(|(ty, _)| HirScalar::null(ty.clone()))
        .collect();
    values[0] = HirScalar::literal(Datum::Int64(number), SqlType::Int64);
    for (place, order) in places.iter().zip(&scope.order) {
        values[*place] = HirScalar::column(order.column);
    }
    let width = scope.columns.len();
    let is_own = |column: &usize| !scope.columns[*column].is_nameless();
    let own: Vec<usize> = (0..width).filter(is_own).collect();
    let outputs = own.iter().copied().chain(width..width + keys.len());
    let hir = hir.map(values).project(outputs.collect());
    let mut scope = scope.project(&own);
    let hidden = keys.iter().map(|(ty, _)| ty.clone().nullable(true));
    scope.columns.extend(hidden.map(ScopeColumn::nameless));
    (hir, scope)
}
