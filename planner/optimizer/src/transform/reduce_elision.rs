//! Removes a Reduce whose groups have one row each, such as a DISTINCT over distinct rows.
//!
//! If the group key includes a unique key of the input, each aggregate is an expression over that
//! one row. With `id` unique:
//!
//! ```text
//! Reduce by id: max(a), count(*)     ->     Project id, a, n
//!   t                                         Map n = 1 (t)
//! ```
//!
//! The rewrite does not apply if equal values of a key's type can differ (1.0 and 1.00): a group
//! shows the canonical value, and the row may hold another. Only count, min, max and the boolean
//! and bitwise aggregates are replaced; any other keeps the Reduce.

use crate::mir_mfp::select;
use crate::transform::facts;
use plan::agg::AggregateFunc;
use plan::{AggregateExpr, Mir, ScalarExpr};
use planner::mir::expr;
use repr::{ColumnType, Datum, SqlType};

pub fn reduce_elision(mir: &mut Mir) {
    mir.visit_mut_post(&mut |node| {
        if let Some(simple) = elide(node) {
            *node = simple;
        }
    });
}

fn elide(node: &Mir) -> Option<Mir> {
    let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = node
    else {
        return None;
    };
    let columns: Vec<usize> = group_key
        .iter()
        .filter_map(|k| {
            if let ScalarExpr::Column(c) = k {
                Some(*c)
            } else {
                None
            }
        })
        .collect();
    let keys = input.keys();
    let one_row_each = !group_key.is_empty()
        && keys
            .iter()
            .any(|key| key.iter().all(|c| columns.contains(c)));
    let types = input.types();
    // A group's key is the canonical one of equal values; a row's own may be another.
    let identical = group_key
        .iter()
        .all(|k| facts::equal_is_identical(&expr::type_of(k, &types).ty));
    if !one_row_each || !identical {
        return None;
    }
    let values: Option<Vec<ScalarExpr>> =
        aggregates.iter().map(|a| of_one_row(a, &types)).collect();
    Some(select(
        (**input).clone(),
        [group_key.clone(), values?].concat(),
    ))
}

/// The aggregate's value over a group of one row, where that is easily said.
fn of_one_row(aggregate: &AggregateExpr, types: &[ColumnType]) -> Option<ScalarExpr> {
    match &aggregate.func {
        AggregateFunc::Count => {
            let one = ScalarExpr::literal(Datum::Int64(1), SqlType::Int64);
            if !expr::type_of(&aggregate.expr, types).nullable && !expr::can_error(&aggregate.expr)
            {
                return Some(one);
            }
            let zero = ScalarExpr::literal(Datum::Int64(0), SqlType::Int64);
            let cond = expr::is_not_null(aggregate.expr.clone());
            Some(ScalarExpr::If {
                cond: Box::new(cond),
                then: Box::new(one),
                els: Box::new(zero),
            })
        }
        AggregateFunc::Min(_)
        | AggregateFunc::Max(_)
        | AggregateFunc::BoolAnd
        | AggregateFunc::BoolOr
        | AggregateFunc::BitAnd(_)
        | AggregateFunc::BitOr(_)
        | AggregateFunc::BitXor(_) => Some(aggregate.expr.clone()),
        AggregateFunc::SumInt
        | AggregateFunc::SumInt8
        | AggregateFunc::SumNumeric { .. }
        | AggregateFunc::SumDecimal { .. }
        | AggregateFunc::SumFloat32
        | AggregateFunc::SumFloat64
        | AggregateFunc::SumInterval
        | AggregateFunc::ArrayAgg { .. }
        | AggregateFunc::StringAgg
        | AggregateFunc::Spread { .. }
        | AggregateFunc::SpreadDecimal { .. }
        | AggregateFunc::ExactFloat(_)
        | AggregateFunc::Partial(_)
        | AggregateFunc::Merged(_)
        | AggregateFunc::OrderStatistic(..)
        | AggregateFunc::SpreadFloat(_) => None,
    }
}
