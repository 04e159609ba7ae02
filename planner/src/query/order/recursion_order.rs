//! The order of a recursive query with UNION ALL: the rows of one step after those of the step
//! before.
//!
//! The rows get a hidden column with the number of their step. All rows that a step reads have the
//! same number, so its result is joined with that number plus one, and the step itself stays as it
//! is. Sorting needs all rows, so a query that a LIMIT may end early gets no order.

use super::input::any_observes_order;
use crate::hir::{Hir, HirScalar, JoinKind};
use crate::query::with::recursive::mentions;
use crate::scope::{Scope, ScopeColumn, ascending};
use plan::mir::RecursionKind;
use repr::{Datum, SqlType};
use syntax::ast::sql::Query;

/// Who looks at the order of the queries of a WITH RECURSIVE.
#[derive(Clone, Copy)]
pub(crate) enum OrderDemand {
    None,
    /// It may want only the first rows.
    Partial,
    /// It reads all rows.
    Complete,
}

impl OrderDemand {
    /// `in_order`: the order of the query's own rows is observed.
    pub(crate) fn of(query: &Query, in_order: bool) -> OrderDemand {
        let collects = any_observes_order(query);
        if collects && !mentions(query, "limit") && !mentions(query, "fetch") {
            OrderDemand::Complete
        } else if collects || in_order {
            OrderDemand::Partial
        } else {
            OrderDemand::None
        }
    }
}

/// Numbers the steps of a recursive query if that is needed and possible.
pub(crate) fn in_order((mut hir, mut scope): (Hir, Scope), demand: OrderDemand) -> (Hir, Scope) {
    let is_wanted = match demand {
        OrderDemand::None => false,
        // It is computed for all enclosing rows at once, and never ends early.
        OrderDemand::Partial => hir.is_correlated(),
        OrderDemand::Complete => true,
    };
    let Hir::Recursive {
        id,
        base,
        step,
        kind: RecursionKind::UnionAll,
        types,
        params,
    } = &mut hir
    else {
        return (hir, scope);
    };
    if !is_wanted {
        return (hir, scope);
    }
    let (arity, number) = (types.len(), SqlType::Int64.nullable(true));
    types.push(number.clone());
    step.visit_mut(0, &mut |node, _| {
        if let Hir::Working {
            id: read, types, ..
        } = node
            && read == id
            && types.len() == arity
        {
            types.push(number.clone());
            *node = take(node).project((0..arity).collect());
        }
    });
    let last = Hir::Working {
        id: *id,
        types: types.clone(),
        params: params.clone(),
    };
    let with_last = Hir::Join {
        left: Box::new(take(step)),
        right: Box::new(last.project(vec![arity]).distinct()),
        on: vec![],
        kind: JoinKind::Inner,
        lateral: false,
    };
    let one = || HirScalar::literal(Datum::Int64(1), SqlType::Int64);
    let next = HirScalar::call(
        "int8pl",
        vec![HirScalar::column(arity), one()],
        SqlType::Int64,
    );
    **step = (with_last.map(vec![next])).project((0..arity).chain([arity + 1]).collect());
    **base = take(base).map(vec![one()]);
    scope.order = vec![ascending(arity)];
    scope.columns.push(ScopeColumn::nameless(number));
    (hir, scope)
}

fn take(hir: &mut Hir) -> Hir {
    std::mem::replace(hir, Hir::unit())
}
