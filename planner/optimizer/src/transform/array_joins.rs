//! Turns a join on `= ANY (array)` into a join with the array's distinct elements.
//!
//! ```text
//! Filter b.id = ANY (a.ids)              Join on element = b.id
//!   Join (a, b)                   ->       FlatMap element of the distinct a.ids (a)
//!                                          b
//! ```
//!
//! The condition is true if an element equals the value; NULL equals nothing on either side. An
//! element that occurs twice must not double the pair. So the array is sorted, and read in step
//! with a copy that is shifted by one; an element is kept if it differs from the one before it.
//! That needs no state.
//!
//! The rewrite does not apply to arrays of `character(n)`, whose order is not that of their
//! comparison.

use crate::transform::filtered_join::{FilteredJoin, Side, rewrite_joins};
use crate::transform::scalars::{call, text};
use plan::table_func::StepCall;
use plan::{KnownFunc, Mir, ScalarExpr, TableFunc};
use planner::mir::{boxed, expr};
use repr::SqlType;
use std::collections::BTreeSet;

pub fn array_joins(mir: &mut Mir) {
    rewrite_joins(mir, |mut join| {
        // A second array of the same input would multiply its rows again.
        let mut unnested = BTreeSet::new();
        for i in (0..join.predicates.len()).rev() {
            if let Some((value, array, ty)) = membership(&join, &join.predicates[i])
                && unnested.insert(array.input)
            {
                join.predicates.remove(i);
                let element = Side {
                    input: array.input,
                    expr: ScalarExpr::Column(join.inputs[array.input].arity()),
                };
                join.extend(array.input, |input| with_elements(input, array.expr, &ty));
                join.equate(value, element);
            }
        }
        (!unnested.is_empty()).then(|| join.into_mir())
    });
}

/// The value, the array and the type of its elements.
fn membership(join: &FilteredJoin, predicate: &ScalarExpr) -> Option<(Side, Side, SqlType)> {
    let [value, array] = expr::as_call(predicate, KnownFunc::AnyEq)? else {
        return None;
    };
    let (value, array) = join.sides(value, array)?;
    let ty = join.type_of(&array).ty.element()?.without_typmod();
    let fits = ty.same_base(&join.type_of(&value).ty) && !matches!(ty, SqlType::Char(_));
    fits.then_some((value, array, ty))
}

/// Each row once for each distinct element of its array that is not NULL, with that element.
fn with_elements(input: Mir, array: ScalarExpr, ty: &SqlType) -> Mir {
    let arity = input.arity();
    let [sorted, element, previous] = [0, 1, 2].map(|i| ScalarExpr::Column(arity + i));
    let list = || ty.clone().array_of();
    // `array_ordered` sorts records, and gives one dimension however many the array has.
    let records = SqlType::Record(vec![ty.clone()]).array_of();
    let records = call("cast_elements", vec![array, text("make_record")], records);
    let with_sorted = Mir::Map {
        input: boxed(input),
        scalars: vec![call("array_ordered", vec![records, text("al")], list())],
    };
    let null = ScalarExpr::null(ty.clone());
    let shifted = call("array_prepend", vec![null, sorted.clone()], list());
    let unnest = StepCall {
        func: TableFunc::Unnest {
            element: ty.clone(),
        },
        args: 1,
    };
    let neighbors = Mir::FlatMap {
        input: boxed(with_sorted),
        func: TableFunc::InStep {
            calls: vec![unnest; 2],
            ordinality: false,
        },
        args: vec![sorted, shifted],
        types: vec![ty.clone().nullable(true); 2],
    };
    let is_first = vec![
        expr::is_not_null(element.clone()),
        call("is_distinct_from", vec![element, previous], SqlType::Bool),
    ];
    Mir::Project {
        input: boxed(expr::filtered(neighbors, is_first)),
        outputs: (0..arity).chain([arity + 1]).collect(),
    }
}
