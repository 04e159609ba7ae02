//! ORDER BY and LIMIT over an arrangement whose rows do not fit into one answer.
//!
//! A CLUSTER returns rows without an order. If that is too much although the statement wants few of
//! them, the session reads twice more: first only the columns that the order compares, and then
//! only the rows up to the last one that is wanted. Other values are computed only for those.

use crate::query::Rows;
use host::block_in_place;
use node::lead::PeekRequest;
use plan::mir::ColumnOrder;
use plan::{Finishing, Func, Mfp, ScalarExpr};
use repr::error::Result;
use repr::{ClusterId, ColumnType, Datum, Row, SqlError, SqlType};
use session::adapter::Adapter;
use std::sync::Arc;

/// Number of columns that are compared. Rows that differ only in later ones are read as well.
const COMPARED_MAX: usize = 8;

/// Reads the first rows of an arrangement in the order of `finishing`, at least those that it
/// wants. `types`: the columns of the arranged relation.
///
/// # Errors
/// `too_large` if there are not more rows than wanted.
pub(super) async fn first_rows(
    adapter: &Adapter,
    cluster: ClusterId,
    request: PeekRequest,
    types: Vec<ColumnType>,
    finishing: &Finishing,
    too_large: SqlError,
) -> Result<Rows> {
    // These reads may take longer than history is kept for a single statement.
    let _held = adapter.leases.subscribe(request.ts);
    let clusters = &adapter.clusters;
    let keys = PeekRequest {
        mfp: Arc::new(order_columns(&request.mfp, finishing)),
        ..request.clone()
    };
    let keys = clusters.peek(cluster, keys).await?;
    let last = block_in_place(|| last_wanted(finishing, keys))?;
    let Some(last) = last else {
        return Err(too_large);
    };
    let first = PeekRequest {
        mfp: Arc::new(up_to(&request.mfp, types, finishing, &last)),
        ..request
    };
    clusters.peek(cluster, first).await
}

/// The block with only the columns of the order.
fn order_columns(mfp: &Mfp, finishing: &Finishing) -> Mfp {
    let columns = finishing.order_by.iter();
    Mfp {
        projection: columns.map(|term| mfp.projection[term.column]).collect(),
        ..mfp.clone()
    }
}

/// The order's columns of the last row that is wanted. `None` if there are not so many rows.
fn last_wanted(finishing: &Finishing, keys: Rows) -> Result<Option<Row>> {
    let wanted = finishing.wanted();
    let order_by = finishing.order_by.iter().enumerate();
    let order_by: Vec<ColumnOrder> = order_by
        .map(|(column, term)| ColumnOrder { column, ..*term })
        .collect();
    let of_keys = Finishing {
        project: (0..order_by.len()).collect(),
        order_by,
        limit: Some(1),
        offset: wanted.and_then(|n| n.checked_sub(1)).unwrap_or_default(),
    };
    Ok(of_keys.finish(keys)?.next())
}

/// The block without the rows that come after `last`.
fn up_to(mfp: &Mfp, mut types: Vec<ColumnType>, finishing: &Finishing, last: &Row) -> Mfp {
    for expression in &mfp.expressions {
        types.push(expression.typ(&types));
    }
    let order = finishing.order_by.iter();
    let order = order.map(|term| (term, mfp.projection[term.column]));
    let compared: Vec<_> = order.zip(last.iter()).take(COMPARED_MAX).collect();
    let known = compared.iter().map(|((_, column), _)| column + 1);
    let known = known.fold(mfp.input_arity, usize::max);
    let mut is_wanted = ScalarExpr::bool(true);
    for ((term, column), value) in compared.into_iter().rev() {
        let (is_before, is_equal) = compared_to(term, column, value, &types[column].ty);
        let decides = call("and", vec![is_equal, is_wanted]);
        is_wanted = call("or", vec![is_before, decides]);
    }
    let mut mfp = mfp.clone();
    mfp.predicates.push((known, is_wanted));
    mfp.predicates.sort_by_key(|(known, _)| *known);
    mfp
}

/// Whether a column comes before this value, and whether it is equal.
fn compared_to(
    term: &ColumnOrder,
    column: usize,
    value: Datum<'_>,
    ty: &SqlType,
) -> (ScalarExpr, ScalarExpr) {
    let column = || ScalarExpr::Column(column);
    let is_null = call("is_null", vec![column()]);
    if value.is_null() {
        let is_before = if term.nulls_last {
            call("not", vec![is_null.clone()])
        } else {
            ScalarExpr::bool(false)
        };
        return (is_before, is_null);
    }
    let compare = |name| {
        let value = ScalarExpr::literal(value, ty.clone());
        call(name, vec![column(), value])
    };
    let is_before = compare(if term.desc { "gt" } else { "lt" });
    let is_before = if term.nulls_last {
        is_before
    } else {
        call("or", vec![is_null, is_before])
    };
    (is_before, compare("eq"))
}

fn call(name: &str, args: Vec<ScalarExpr>) -> ScalarExpr {
    ScalarExpr::call(Func::get(name), args, SqlType::Bool)
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::scalar::EvalCtx;

    fn row(values: &[Option<i32>]) -> Row {
        let values = values.iter().map(|n| n.map_or(Datum::Null, Datum::Int32));
        Row::pack(values)
    }

    /// Whatever the order, the rows up to the last one wanted are those that finishing needs.
    #[test]
    fn rows_up_to_the_last_one_wanted_are_kept() {
        let values = [None, Some(1), Some(2)];
        let all: Vec<Row> = values
            .iter()
            .flat_map(|a| values.map(|b| row(&[Some(7), *a, b])))
            .collect();
        let all: Rows = all.into_iter().zip([1, 3].into_iter().cycle()).collect();
        let int = || ColumnType::new(SqlType::Int32, true);
        for flags in 0..16 {
            let term = |column, shift: u32| ColumnOrder {
                column,
                desc: flags >> shift & 1 == 1,
                nulls_last: flags >> (shift + 1) & 1 == 1,
            };
            for wanted in 1..=17 {
                let finishing = Finishing {
                    order_by: vec![term(1, 0), term(0, 2)],
                    limit: Some(wanted - wanted / 2),
                    offset: wanted / 2,
                    project: vec![0, 1],
                };
                let mfp = Mfp {
                    projection: vec![2, 1],
                    ..Mfp::identity(3)
                };
                let read = |mfp: &Mfp| -> Rows {
                    let rows = all.iter().filter_map(|(row, diff)| {
                        let row = mfp.eval(&EvalCtx::default(), &row.unpack());
                        Some((row.expect("no error")?, *diff))
                    });
                    rows.collect()
                };
                let keys = read(&order_columns(&mfp, &finishing));
                let last = last_wanted(&finishing, keys).expect("keys").expect("a row");
                let first = read(&up_to(&mfp, vec![int(), int(), int()], &finishing, &last));
                let expected: Vec<Row> = finishing.finish(read(&mfp)).expect("rows").collect();
                let found: Vec<Row> = finishing.finish(first.clone()).expect("rows").collect();
                assert_eq!(found, expected, "{finishing:?}");
                let count: i64 = first.iter().map(|(_, diff)| *diff).sum();
                assert!(count < wanted as i64 + 3, "{count} rows for {finishing:?}");
            }
        }
    }
}
