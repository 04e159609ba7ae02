//! The order of a live query, as keys that a client compares without knowing the types.
//!
//! A term of ORDER BY that is not among the query's columns may be a value that the client must not learn,
//! such as a hidden column of a view. Such a query is therefore sorted by the position of each row.

use plan::Mir;
use plan::mir::ColumnOrder;
use plan::window::{Frame, WindowExpr, WindowFunc};
use planner::plans::SubscribePlan;
use repr::{Datum, Row, SqlType};

/// The plan with the position as a further column, if it needs one, and the order over its columns.
pub(super) fn with_whole_order(plan: &SubscribePlan) -> SubscribePlan {
    let mut plan = plan.clone();
    let Some((mir, order_key)) = plan.with_sort_keys.take() else {
        return plan;
    };
    let (arity, position) = (plan.desc.arity(), mir.arity());
    let numbered = Mir::Window {
        input: Box::new(mir),
        partition_key: vec![],
        order_key,
        functions: vec![WindowExpr {
            func: WindowFunc::RowNumber,
            args: vec![],
            frame: Frame::default(),
        }],
    };
    plan.mir = Mir::Project {
        input: Box::new(numbered),
        outputs: (0..arity).chain([position]).collect(),
    };
    plan.desc.names.push(String::new());
    plan.desc.types.push(SqlType::Int64.nullable(false));
    plan.order_by = vec![ColumnOrder {
        column: arity,
        desc: false,
        nulls_last: true,
    }];
    plan
}

/// Hexadecimal digits that sort as the row does.
pub(super) fn key_of(row: &Row, order: &[ColumnOrder]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut key = vec![];
    for term in order {
        let (value, start) = (row.column(term.column), key.len());
        if value == Datum::Null {
            key.push(if term.nulls_last { u8::MAX } else { 0 });
            continue;
        }
        key.push(1);
        sort_key::push(value, &mut key);
        if term.desc {
            key[start + 1..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }
    key.iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from(DIGITS[usize::from(digit)]))
        .collect()
}
