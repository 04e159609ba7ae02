//! ASOF JOIN: each left row is joined to the nearest of the right rows that pass the condition.
//!
//! The join is planned as the equivalent lateral join:
//!
//! ```text
//! a ASOF LEFT JOIN b ON a.k = b.k AND a.ts >= b.ts
//!
//! a LEFT JOIN LATERAL (SELECT * FROM b WHERE a.k = b.k AND a.ts >= b.ts
//!                      ORDER BY b.ts DESC LIMIT 1) b ON true
//! ```

use super::Item;
use crate::hir::{ColumnRef, Hir, HirScalar, JoinKind};
use crate::lower::inside_right;
use crate::mir::level::not_yet;
use crate::query::QueryContext;
use plan::mir::ColumnOrder;
use plan::{Func, KnownFunc};
use repr::{Datum, Feature, SqlError, SqlType};
pub(super) use syntax::ast::is_asof;
use syntax::ast::sql::{Expr, Join, JoinConstraint, JoinOperator};

pub(super) fn match_condition(join: &Join) -> Option<&Expr> {
    match &join.join_operator {
        JoinOperator::AsOf {
            match_condition, ..
        } => Some(match_condition),
        _ => None,
    }
}

/// `on` and `match_condition` are conjuncts over the columns of both sides.
pub(super) fn plan(
    qcx: &QueryContext<'_>,
    (left, mut right): (Hir, Item),
    kind: JoinKind,
    constraint: &JoinConstraint,
    mut on: Vec<HirScalar>,
    match_condition: Option<Vec<HirScalar>>,
) -> Result<Hir, SqlError> {
    // Older nodes could not read the text of a view.
    if !qcx.session.catalog.level.has(Feature::AsofJoins) {
        return Err(not_yet("ASOF JOIN"));
    }
    if matches!(kind, JoinKind::Right | JoinKind::Full) {
        let hint = "Use ASOF JOIN or ASOF LEFT JOIN.";
        return Err(SqlError::unsupported("a RIGHT or FULL ASOF JOIN", hint));
    }
    if let (JoinConstraint::Using(_), None) = (constraint, &match_condition)
        && let Some(HirScalar::Call { func, .. }) = on.last_mut()
        && func.is(KnownFunc::Eq)
    {
        *func = Func::get("ge");
    }
    let left_arity = left.arity();
    let mut on = inside_right(on, left_arity);
    let match_condition = match_condition.map(|conjuncts| inside_right(conjuncts, left_arity));
    let (sort_key, desc) = nearest_first(match_condition.as_ref().unwrap_or(&on))?;
    if sort_key.len() > 1 && !qcx.session.catalog.level.has(Feature::AsofJoinsByRows) {
        return Err(not_yet("ASOF JOIN by a comparison of rows"));
    }
    on.extend(match_condition.into_iter().flatten());

    let arity = right.hir.arity();
    if !right.lateral {
        right.hir.map_outer_columns(&mut |c| ColumnRef {
            level: c.level + 1,
            index: c.index,
        });
    }
    // Inside the subquery, the right side would be computed again for each left row.
    let binding = (!right.hir.is_correlated()).then(|| {
        let id = qcx.next_cte.replace(qcx.next_cte.get() + 1);
        let types = right.scope.columns.iter().map(|c| c.ty.clone()).collect();
        (
            id,
            std::mem::replace(&mut right.hir, Hir::LocalGet { id, types }),
        )
    });
    let order_key = (arity..arity + sort_key.len()).map(|column| ColumnOrder {
        column,
        desc,
        nulls_last: !desc,
    });
    let nearest = Hir::TopK {
        input: Box::new(right.hir.filter(on).map(sort_key)),
        group_key: vec![],
        order_key: order_key.collect(),
        limit: Some(HirScalar::literal(Datum::Int64(1), SqlType::Int64)),
        offset: None,
    };
    let join = Hir::Join {
        left: Box::new(left),
        right: Box::new(nearest.project((0..arity).collect())),
        on: vec![],
        kind,
        lateral: true,
    };
    Ok(match binding {
        Some((id, value)) => Hir::Let {
            id,
            value: Box::new(value),
            body: Box::new(join),
        },
        None => join,
    })
}

/// The order that puts the nearest right row first: the right operand of the only inequality, and
/// whether it descends. The right row is level 0 of the conjuncts, and the left one level 1.
fn nearest_first(conjuncts: &[HirScalar]) -> Result<(Vec<HirScalar>, bool), SqlError> {
    let mut orders = Vec::from_iter(conjuncts.iter().filter_map(order_of));
    // Beside an inequality of single values, a comparison of rows is an ordinary condition.
    if orders.iter().any(|(key, _)| key.len() == 1) {
        orders.retain(|(key, _)| key.len() == 1);
    }
    match (orders.pop(), orders.pop()) {
        (Some(order), None) => Ok(order),
        (None, _) => Err(SqlError::unsupported(
            "an ASOF JOIN without an inequality between its sides",
            "Compare a value of each side with <, <=, > or >=. Cast char(n) to text.",
        )),
        (Some(_), Some(_)) => Err(SqlError::unsupported(
            "an ASOF JOIN with several inequalities between its sides",
            "Put the one that chooses the nearest row into MATCH_CONDITION, or use JOIN LATERAL.",
        )),
    }
}

/// The right operands of an inequality between the sides, and whether they are the lesser ones.
fn order_of(conjunct: &HirScalar) -> Option<(Vec<HirScalar>, bool)> {
    let reads = |scalar: &HirScalar| {
        let mut levels = [false; 2];
        scalar.visit_columns(&mut |c| {
            if let Some(is_read) = levels.get_mut(c.level) {
                *is_read = true;
            }
        });
        levels
    };
    match call_of(conjunct)? {
        ("lt" | "le", [lesser, greater]) | ("gt" | "ge", [greater, lesser]) => {
            match (reads(lesser), reads(greater)) {
                ([true, false], [false, true]) => Some((vec![lesser.clone()], true)),
                ([false, true], [true, false]) => Some((vec![greater.clone()], false)),
                _ => None,
            }
        }
        // Rows are compared as `a < b OR a = b AND rest`.
        ("or", [strict, tie]) => {
            let ("and", [equal, rest]) = call_of(tie)? else {
                return None;
            };
            let ((first, desc), (rest, rest_desc)) = (order_of(strict)?, order_of(rest)?);
            let is_tie = call_of(equal)? == ("eq", call_of(strict)?.1);
            (is_tie && desc == rest_desc).then(|| ([first, rest].concat(), desc))
        }
        _ => None,
    }
}

fn call_of(scalar: &HirScalar) -> Option<(&'static str, &[HirScalar])> {
    let HirScalar::Call { func, args, .. } = scalar else {
        return None;
    };
    Some((func.name(), args))
}
