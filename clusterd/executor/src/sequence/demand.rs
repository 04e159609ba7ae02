//! Counts the numbers that the rows of a statement will take, so that one request to ENV's leader
//! gets all of them. The count only saves requests: if it is too low the statement asks again, and
//! if it is too high numbers are skipped.

use super::{Calls, PIECE_ROWS, value_of};
use plan::scalar::sequence_calls::SequenceCall;
use plan::{KnownFunc, ScalarExpr};
use planner::statement::CalledValue;
use repr::{GlobalId, Row};
use std::collections::BTreeMap;

/// How many numbers the rows take of each sequence.
pub(super) async fn count_numbers(calls: &Calls<'_>, rows: &[Row]) -> BTreeMap<GlobalId, u64> {
    let mut counts = BTreeMap::new();
    let mut count = |sequence| *counts.entry(sequence).or_default() += 1;
    let has_nextval = calls.of.exprs().any(calls_nextval);
    for (i, row) in rows.iter().enumerate() {
        if i % PIECE_ROWS == PIECE_ROWS - 1 {
            tokio::task::yield_now().await;
        }
        for value in calls.of.columns.iter().filter_map(|of| of.value_for(row)) {
            match value {
                CalledValue::Next { sequence, .. } => count(*sequence),
                CalledValue::Expr(expr) if has_nextval => rehearse(calls, expr, row, &mut count),
                CalledValue::Expr(_) => {}
            }
        }
    }
    counts
}

fn calls_nextval(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |expr| {
        found |= matches!(expr, ScalarExpr::Call { func, .. } if func.is(KnownFunc::NextvalOid));
    });
    found
}

/// Evaluates an expression without effects, up to its first call of another function that asks the
/// session. Each `nextval` is counted and answered with 1.
fn rehearse(calls: &Calls<'_>, expr: &ScalarExpr, row: &Row, count: &mut impl FnMut(GlobalId)) {
    calls.answers.begin();
    let evaluate = || value_of(expr, row, &calls.ctx);
    while let Err(SequenceCall::Next { sequence }) = calls.answers.evaluate(evaluate) {
        count(GlobalId(u64::from(sequence)));
        calls
            .answers
            .answer(Row::pack_slice(&[repr::Datum::Int64(1)]));
    }
}
