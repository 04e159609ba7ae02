//! Turns a cross join with a few constant rows into a table function, which needs no state.
//!
//! ```text
//! Join                         FlatMap unnest('{0,1,2}')
//!   events              ->       events
//!   Constant (0), (1), (2)
//! ```
//!
//! Hopping windows and lists of buckets are written so. As a join, all rows of `events` would be
//! kept under one key, on one worker, for changes of the constant that never come.
//!
//! The rewrite does not apply if an equality reads the constant, because a lookup then reads less
//! than all of its rows; nor to columns of arrays, because there are no arrays of arrays.

use crate::transform::equivalences::offsets;
use crate::transform::join_fusion::join;
use crate::transform::scalars::call;
use plan::table_func::StepCall;
use plan::{Mir, ScalarExpr, TableFunc};
use planner::mir::boxed;
use repr::{ColumnType, Row};

/// Each row of the other inputs is paired with all of them. With more, a range join may be faster.
const ROWS_MAX: usize = 64;

pub fn constant_joins(mir: &mut Mir) {
    mir.visit_mut_post(&mut rewrite);
}

fn rewrite(node: &mut Mir) {
    let Mir::Join {
        inputs,
        equivalences,
        ..
    } = node
    else {
        return;
    };
    let offsets = offsets(inputs);
    let keys = equivalences.iter().flatten();
    let keys: Vec<usize> = keys.flat_map(ScalarExpr::support).collect();
    let columns_of = |i: usize| offsets[i]..offsets[i] + inputs[i].arity();
    let mut unkeyed =
        (0..inputs.len()).filter(|i| !keys.iter().any(|c| columns_of(*i).contains(c)));
    let found = unkeyed.find_map(|i| Some((i, column_arrays(&inputs[i])?)));
    let Some((constant, arrays)) = found.filter(|_| inputs.len() > 1) else {
        return;
    };
    let (own, arity) = (columns_of(constant), inputs.iter().map(Mir::arity).sum());
    let types = inputs.remove(constant).types();
    let place = |c: usize| match c {
        c if c < own.start => c,
        c if c < own.end => arity - own.len() + (c - own.start),
        c => c - own.len(),
    };
    let keys = equivalences.iter_mut().flatten();
    keys.for_each(|key| key.permute(&place));
    let mut others = join(std::mem::take(inputs), std::mem::take(equivalences));
    rewrite(&mut others);
    let paired = Mir::FlatMap {
        input: boxed(others),
        func: unnest(&types),
        args: arrays,
        types,
    };
    *node = Mir::Project {
        input: boxed(paired),
        outputs: (0..arity).map(place).collect(),
    };
}

/// For a constant of a few rows, the values of each column as an array.
fn column_arrays(input: &Mir) -> Option<Vec<ScalarExpr>> {
    let Mir::Constant {
        rows: Ok(rows),
        types,
    } = input
    else {
        return None;
    };
    let mut all: Vec<&Row> = vec![];
    for (row, diff) in rows {
        let times = usize::try_from(*diff).ok()?.min(ROWS_MAX + 1);
        all.extend(std::iter::repeat_n(row, times));
        if all.len() > ROWS_MAX {
            return None;
        }
    }
    let array = |(c, column): (usize, &ColumnType)| {
        let value = |row: &&Row| ScalarExpr::literal(row.as_ref().column(c), column.ty.clone());
        let values = all.iter().map(value).collect();
        call("make_array", values, column.ty.clone().array_of())
    };
    let fits = !types.is_empty() && types.iter().all(|column| column.ty.element().is_none());
    fits.then(|| types.iter().enumerate().map(array).collect())
}

/// The function that returns the rows, given the arrays of their columns.
fn unnest(types: &[ColumnType]) -> TableFunc {
    let of = |column: &ColumnType| TableFunc::Unnest {
        element: column.ty.clone(),
    };
    if let [only] = types {
        return of(only);
    }
    let calls = types.iter().map(of).map(|func| StepCall { func, args: 1 });
    TableFunc::InStep {
        calls: calls.collect(),
        ordinality: false,
    }
}
