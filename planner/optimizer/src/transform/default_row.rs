//! The plan of an aggregation without GROUP BY, which has one row even if its input has none.

use plan::{Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::Row;

/// The Reduce and the row of an aggregation without GROUP BY, as [`or_default_row`] makes them.
/// `resolve` looks bindings up.
pub(crate) fn with_default_row<'a>(
    node: &'a Mir,
    resolve: &dyn Fn(&'a Mir) -> &'a Mir,
) -> Option<(&'a Mir, &'a [ScalarExpr])> {
    let Mir::Union { inputs } = resolve(node) else {
        return None;
    };
    let [rows, Mir::Map { scalars, .. }] = &inputs[..] else {
        return None;
    };
    let reduce = resolve(rows);
    let is_total = matches!(reduce, Mir::Reduce { group_key, .. } if group_key.is_empty())
        && scalars.iter().all(expr::is_row_independent)
        && or_default_row(rows.clone(), scalars.clone()) == *resolve(node);
    is_total.then_some((reduce, scalars))
}

/// The one row of `rows`, or else `default`.
pub(crate) fn or_default_row(rows: Mir, default: Vec<ScalarExpr>) -> Mir {
    let one = Mir::Constant {
        rows: Ok(vec![(Row::default(), 1)]),
        types: vec![],
    };
    let input = boxed(Mir::Project {
        input: boxed(rows.clone()),
        outputs: vec![],
    });
    let inputs = vec![one, Mir::Negate { input }];
    let if_empty = Mir::Map {
        input: boxed(Mir::Union { inputs }),
        scalars: default,
    };
    Mir::Union {
        inputs: vec![rows, if_empty],
    }
}
