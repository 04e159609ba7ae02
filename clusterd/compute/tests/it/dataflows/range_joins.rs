//! Range joins of tables 1 and 2, whose rows are (int8, nullable int8, numeric, text).

use crate::lir::*;
use plan::lir::{Comparison, JoinPlan, Node, RangeJoin};
use plan::{Mfp, ScalarExpr};
use repr::{Datum, SqlType};

const ARITY: usize = 4;

fn compare(left: ScalarExpr, sign: &str, right: ScalarExpr) -> Option<Comparison> {
    Some(Comparison {
        operands: [left, right],
        left_is_lesser: sign.starts_with('<'),
        is_strict: !sign.ends_with('='),
        null_passes: [false; 2],
    })
}

fn join(key: &[usize], [first, second]: [Option<Comparison>; 2], closure: Mfp) -> (Node, usize) {
    let arity = closure.projection.len();
    let plan = JoinPlan::Range(Box::new(RangeJoin {
        arities: [ARITY; 2],
        keys: [cols(key), cols(key)],
        first,
        second,
        closure,
    }));
    let inputs = vec![get(1), get(2)];
    (Node::Join { inputs, plan }, arity)
}

/// Each with its number of columns. `temporal` is a temporal filter over a row of table 1.
pub fn plans(temporal: Mfp) -> Vec<(&'static str, (Node, usize))> {
    let int = |n| lit(Datum::Int64(n), SqlType::Int64);
    let plus = |n| call("int8pl", vec![col(1), int(n)], SqlType::Int64);
    let divided = || call("int8div", vec![int(10), col(1)], SqlType::Int64);
    let open = compare(col(2), "<", col(2)).map(|closed| Comparison {
        operands: [col(1), col(1)],
        null_passes: [true, false],
        ..closed
    });
    let same_text = call("eq", vec![col(3), col(7)], SqlType::Bool);
    let timed = Mfp {
        temporal: temporal.temporal,
        ..project(8, &[0, 7])
    };
    vec![
        (
            "range join without a key",
            join(
                &[],
                [compare(col(0), ">=", col(1)), compare(col(0), "<", plus(2))],
                project(8, &[3, 4]),
            ),
        ),
        (
            "range join with an open bound",
            join(
                &[0],
                [open, compare(col(2), ">", col(2))],
                project(8, &[0, 2]),
            ),
        ),
        (
            "range join whose operands fail",
            join(
                &[0],
                [
                    compare(divided(), "<=", divided()),
                    compare(col(2), "<", col(2)),
                ],
                mfp(8, vec![], vec![same_text], &[0, 5]),
            ),
        ),
        (
            "range join that filters by time",
            join(&[1], [compare(col(3), "<", col(3)), None], timed),
        ),
    ]
}
