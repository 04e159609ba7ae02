//! A range join, as a loop over all pairs.

use super::{Content, concat, eval_row};
use plan::lir::RangeJoin;
use plan::scalar::EvalCtx;
use repr::{Row, SqlError, Timestamp};

pub(super) fn content(inputs: &[Content], join: &RangeJoin, ts: Timestamp) -> Content {
    let mut pairs = Content::default();
    let [left, right] = [0, 1].map(|side| {
        pairs.errors.extend(inputs[side].errors.iter().cloned());
        let mut keyed = vec![];
        for (row, diff) in &inputs[side].rows {
            match eval_row(&join.keys[side], row) {
                Ok(key) if key.iter().any(|d| d.is_null()) => {}
                Ok(key) => keyed.push((key, row, *diff)),
                Err(error) => pairs.errors.push(error),
            }
        }
        keyed
    });
    for (key, left, left_diff) in &left {
        for (_, right, right_diff) in right.iter().filter(|(other, ..)| other == key) {
            let pair = concat(left, right);
            match compare(join, [left, right]) {
                Ok(false) => {}
                Ok(true) => pairs.rows.push((pair, left_diff * right_diff)),
                Err(error) => match join
                    .closure
                    .eval_temporal(&EvalCtx::default(), &pair.unpack())
                {
                    Ok(Some((_, at))) if at.contains(at.lower) => pairs.errors.push(error),
                    Ok(_) => {}
                    Err(error) => pairs.errors.push(error),
                },
            }
        }
    }
    pairs.through(&join.closure, ts)
}

/// Whether the rows pass the comparisons. If they do because operands fail, the first error of the
/// left row, or else of the right one.
fn compare(join: &RangeJoin, rows: [&Row; 2]) -> Result<bool, SqlError> {
    let mut errors = [None, None];
    for comparison in join.first.iter().chain(&join.second) {
        let mut values = vec![];
        for (side, row) in rows.into_iter().enumerate() {
            match eval_row(&comparison.operands[side..=side], row) {
                Ok(value) if !value.column(0).is_null() => values.push(value),
                Ok(_) if comparison.null_passes[side] => {}
                Ok(_) => return Ok(false),
                Err(error) => errors[side] = errors[side].take().or(Some(error)),
            }
        }
        if !comparison.left_is_lesser {
            values.reverse();
        }
        if let [lesser, greater] = values.as_slice() {
            let order = lesser.column(0).cmp(&greater.column(0));
            if order.is_gt() || order.is_eq() && comparison.is_strict {
                return Ok(false);
            }
        }
    }
    errors.into_iter().flatten().next().map_or(Ok(true), Err)
}
