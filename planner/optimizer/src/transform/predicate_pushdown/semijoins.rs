//! Copies a filter on one side of a semijoin to the other side.
//!
//! ```text
//! Join on a.x = k, a.y = l                    Join on a.x = k, a.y = l
//!   Filter x < y (a)                  ->        Filter x < y (a)
//!   Distinct k, l (b)                           Distinct k, l (Filter k < l (b))
//! ```
//!
//! A row of `b` that fails the copy could match only rows of `a` that fail the original.
//!
//! An outer join with more than equalities finds its matched rows this way, and there `b` is made
//! from `a`. Without the copy, one reader of `a` would lack the filter, and it could not move into
//! `a`, where it may be the key of a join.

use crate::transform::facts::equal_is_identical;
use crate::transform::scalars::parts;
use plan::{Mir, ScalarExpr};
use planner::mir::expr;
use repr::ColumnType;
use std::collections::BTreeMap;

/// `predicate` reads one input. It and the classes are over all columns of the join.
pub fn copy_below_distinct(
    predicate: &ScalarExpr,
    classes: &[Vec<ScalarExpr>],
    types: &[ColumnType],
    offsets: &[usize],
    inputs: &mut [Mir],
) {
    // The copy also sees rows without a partner.
    if expr::can_error(predicate) {
        return;
    }
    for (input, start) in inputs.iter_mut().zip(offsets) {
        let Mir::Reduce {
            input,
            group_key,
            aggregates,
        } = input
        else {
            continue;
        };
        if !aggregates.is_empty() {
            continue;
        }
        // The column of the Distinct's input that has the same value as a column of the join.
        let counterpart = |column: usize| {
            classes.iter().find_map(|class| {
                let fields = class.iter().map(only_field).collect::<Option<Vec<_>>>();
                let members = fields.unwrap_or_else(|| class.iter().collect());
                let members = || members.iter().copied();
                let is_exact = |e: &ScalarExpr| exact_column(e) == Some(column);
                let own = members().find(|e| is_exact(e))?;
                if own.as_column().is_some() && !equal_is_identical(&types[column].ty) {
                    return None;
                }
                let key = members().filter(|e| !is_exact(e)).find_map(|e| {
                    let key = group_key.get(e.as_column()?.checked_sub(*start)?)?;
                    (key.as_column().is_some() == own.as_column().is_some()).then_some(key)
                })?;
                exact_column(key).filter(|c| input.types()[*c].ty == types[column].ty)
            })
        };
        let columns = predicate.support().into_iter();
        let columns = columns.map(|column| Some((column, counterpart(column)?)));
        if let Some(columns) = columns.collect::<Option<BTreeMap<_, _>>>() {
            let mut copy = predicate.clone();
            copy.permute(&|c| columns[&c]);
            **input = expr::filtered(input.take(), vec![copy]);
        }
    }
}

/// A key that matches NULL with NULL is a record of one field.
fn only_field(key: &ScalarExpr) -> Option<&ScalarExpr> {
    match parts(key) {
        Some(("make_record", [field])) => Some(field),
        _ => None,
    }
}

/// The column, if the expression is one or its bytes.
fn exact_column(e: &ScalarExpr) -> Option<usize> {
    match parts(e) {
        Some(("identity", [column])) => column.as_column(),
        _ => e.as_column(),
    }
}
