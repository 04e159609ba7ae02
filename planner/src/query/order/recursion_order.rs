//! The order of a recursive query with UNION ALL: the rows of one step after those of the step
//! before.
//!
//! The rows get a hidden column with the number of their step. All rows that a step reads have the
//! same number, so its result is joined with that number plus one, and the step itself stays as it
//! is. Sorting needs all rows, so a query that a LIMIT may end early gets no order.
//!
//! The first step runs also if the base has no rows. If it may make rows then, the base gets a
//! placeholder, a row of NULLs, so that there is a number to join with. It counts as number 1, and
//! is hidden from the step and from the result.
//!
//! A correlated query with such a step is numbered even if its order does not matter. Its steps run
//! for all enclosing rows at once, and the join leaves out those whose recursion has ended. With
//! UNION all steps have the number 1, so that equal rows stay equal.

use super::input::any_observes_order;
use crate::func::is_aggregate;
use crate::hir::{Hir, HirScalar, JoinKind};
use crate::query::with::recursive::mentions;
use crate::scope::{Scope, ScopeColumn, ascending};
use plan::mir::RecursionKind;
use repr::{Datum, Row, SqlType};
use syntax::ast::sql::{Expr, Query, SelectItem};

/// How a reader depends on the row order of a WITH RECURSIVE query.
#[derive(Clone, Copy)]
pub(crate) enum OrderDemand {
    None,
    /// The reader may want only the first rows.
    Partial,
    /// The reader takes all rows.
    Complete,
}

impl OrderDemand {
    /// `in_order`: the order of the query's own rows is observed.
    pub(crate) fn of(catalog: &catalog::Catalog, query: &Query, in_order: bool) -> OrderDemand {
        let collects = any_observes_order(catalog, query);
        if collects && !mentions(query, "limit") && !mentions(query, "fetch") {
            OrderDemand::Complete
        } else if collects || in_order && !is_aggregation(query) {
            OrderDemand::Partial
        } else {
            OrderDemand::None
        }
    }
}

/// Whether the select list has a plain call of an aggregate. The rows of such a query do not follow
/// the order of its input.
fn is_aggregation(query: &Query) -> bool {
    let mut items = query
        .body
        .as_select()
        .into_iter()
        .flat_map(|of| &of.projection);
    items.any(|item| {
        matches!(item, SelectItem::UnnamedExpr(Expr::Function(call))
            | SelectItem::ExprWithAlias { expr: Expr::Function(call), .. }
            if call.over.is_none() && is_aggregate(&call.name.to_string().to_lowercase()))
    })
}

/// Numbers the steps of a recursive query if that is needed and possible.
pub(crate) fn in_order((mut hir, mut scope): (Hir, Scope), demand: OrderDemand) -> (Hir, Scope) {
    let is_correlated = hir.is_correlated();
    let Hir::Recursive {
        id,
        base,
        step,
        kind: kind @ (RecursionKind::UnionAll | RecursionKind::Union),
        types,
        params,
    } = &mut hir
    else {
        return (hir, scope);
    };
    let has_placeholder = !is_empty_without(step, *id);
    let is_distinct = *kind == RecursionKind::Union;
    let demand = if is_distinct {
        OrderDemand::None
    } else {
        demand
    };
    let is_wanted = match demand {
        OrderDemand::None => is_correlated && has_placeholder,
        // A correlated recursion is computed for all enclosing rows at once, and never ends early.
        OrderDemand::Partial => is_correlated,
        OrderDemand::Complete => true,
    };
    if !is_wanted {
        return (hir, scope);
    }
    let (arity, number) = (types.len(), SqlType::Int64.nullable(true));
    let test = |func| HirScalar::call(func, vec![HirScalar::column(arity)], SqlType::Bool);
    let without_placeholder = |rows: Hir| {
        if has_placeholder {
            rows.filter(vec![test("is_not_null")])
        } else {
            rows
        }
    };
    let one = || HirScalar::literal(Datum::Int64(1), SqlType::Int64);
    types.push(number.clone());
    step.visit_all_mut(0, &mut |node, _| {
        if let Hir::Working {
            id: read, types, ..
        } = node
            && read == id
        {
            types.push(number.clone());
            *node = without_placeholder(take(node)).project((0..arity).collect());
        }
    });
    let last = Hir::Working {
        id: *id,
        types: types.clone(),
        params: params.clone(),
    };
    let numbers = if has_placeholder {
        let or_one = HirScalar::If {
            cond: Box::new(test("is_null")),
            then: Box::new(one()),
            els: Box::new(HirScalar::column(arity)),
        };
        last.map(vec![or_one]).project(vec![arity + 1])
    } else {
        last.project(vec![arity])
    };
    let with_last = Hir::Join {
        left: Box::new(take(step)),
        right: Box::new(numbers.distinct()),
        on: vec![],
        kind: JoinKind::Inner,
        lateral: false,
    };
    let next = if is_distinct {
        one()
    } else {
        HirScalar::call(
            "int8pl",
            vec![HirScalar::column(arity), one()],
            SqlType::Int64,
        )
    };
    **step = (with_last.map(vec![next])).project((0..arity).chain([arity + 1]).collect());
    **base = take(base).map(vec![one()]);
    if has_placeholder {
        let placeholder = Hir::Constant {
            rows: vec![Row::pack_slice(&vec![Datum::Null; arity + 1])],
            types: types.clone(),
        };
        let inputs = vec![take(base), placeholder];
        **base = Hir::Union { inputs };
    }
    scope.order = vec![ascending(arity)];
    scope.columns.push(ScopeColumn::nameless(number));
    (without_placeholder(hir), scope)
}

/// Whether a step is known to have no rows if the working table `id` has none.
fn is_empty_without(step: &Hir, id: u64) -> bool {
    let is_empty = |hir: &Hir| is_empty_without(hir, id);
    match step {
        Hir::Working { id: read, .. } => *read == id,
        Hir::Constant { .. } | Hir::Get { .. } | Hir::LocalGet { .. } | Hir::Recursive { .. } => {
            false
        }
        Hir::Let { body: input, .. }
        | Hir::Project { input, .. }
        | Hir::Map { input, .. }
        | Hir::FlatMap { input, .. }
        | Hir::Filter { input, .. }
        | Hir::Distinct { input }
        | Hir::TopK { input, .. }
        | Hir::Negate { input }
        | Hir::Threshold { input }
        | Hir::Barrier { input }
        | Hir::Window { input, .. } => is_empty(input),
        Hir::Reduce {
            input, group_key, ..
        } => !group_key.is_empty() && is_empty(input),
        Hir::Join {
            left, right, kind, ..
        } => match kind {
            JoinKind::Inner => is_empty(left) || is_empty(right),
            JoinKind::Left => is_empty(left),
            JoinKind::Right => is_empty(right),
            JoinKind::Full => is_empty(left) && is_empty(right),
        },
        Hir::Union { inputs } => inputs.iter().all(is_empty),
    }
}

fn take(hir: &mut Hir) -> Hir {
    std::mem::replace(hir, Hir::unit())
}
