//! Groups that are made row by row are those that are made of all rows.

use plan::agg::{AggregateExpr, AggregateFunc};
use plan::eval::{Collections, Env, Limits, eval};
use plan::mir::Id;
use plan::scalar::eval::EvalCtx;
use plan::{Mir, ScalarExpr};
use repr::{ColumnType, Datum, Diff, GlobalId, Row, SqlError, SqlType};
use std::sync::Arc;

struct Table(Arc<Vec<(Row, Diff)>>);

impl Collections for Table {
    fn rows(&self, _: GlobalId) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        Ok(Arc::clone(&self.0))
    }
}

/// Columns: a small number, a large one, a text, a truth value; each may be NULL.
fn table() -> Table {
    let row = |n: i64| {
        let text = format!("{:05}", n * 7919 % 1000);
        let or_null = |datum, every| if n % every == 0 { Datum::Null } else { datum };
        let row = Row::pack_slice(&[
            or_null(Datum::Int32((n % 11) as i32 - 5), 13),
            or_null(Datum::Int64(i64::MAX / 2 - n), 5),
            or_null(Datum::String(&text), 3),
            or_null(Datum::Bool(n % 17 != 0), 2),
        ]);
        (row, n % 4 + 1)
    };
    let mut rows: Vec<(Row, Diff)> = (1..2_000).map(row).collect();
    rows.sort();
    rows.dedup_by(|a, b| a.0 == b.0);
    Table(Arc::new(rows))
}

#[test]
fn partial_results_give_the_same_groups() {
    let types = [SqlType::Int32, SqlType::Int64, SqlType::Text, SqlType::Bool];
    let get = Mir::Get {
        id: Id::Global(GlobalId(1)),
        types: types
            .iter()
            .map(|ty| ColumnType::new(ty.clone(), true))
            .collect(),
        keys: vec![],
    };
    let aggregate = |func, column, distinct| AggregateExpr {
        func,
        expr: ScalarExpr::Column(column),
        distinct,
    };
    let aggregates = vec![
        aggregate(AggregateFunc::Count, 2, false),
        aggregate(AggregateFunc::Count, 2, true),
        aggregate(AggregateFunc::SumInt, 0, false),
        aggregate(AggregateFunc::SumInt, 0, true),
        aggregate(AggregateFunc::SumInt8, 1, false),
        aggregate(AggregateFunc::Min(SqlType::Text), 2, false),
        aggregate(AggregateFunc::Max(SqlType::Int64), 1, false),
        aggregate(AggregateFunc::BoolAnd, 3, false),
        aggregate(AggregateFunc::BoolOr, 3, false),
    ];
    let element = SqlType::Int32;
    let all_values = aggregate(AggregateFunc::ArrayAgg { element }, 0, true);
    let table = table();
    let groups = |input: Mir, group_key: Vec<ScalarExpr>, aggregates: &[AggregateExpr]| {
        let reduce = Mir::Reduce {
            input: Box::new(input),
            group_key,
            aggregates: aggregates.to_vec(),
        };
        let env = Env {
            collections: &table,
            ctx: &EvalCtx::default(),
            limits: Limits::NONE,
            time: None,
        };
        eval(&reduce, &env).expect("groups")
    };
    for key in [
        vec![],
        vec![ScalarExpr::Column(0)],
        vec![ScalarExpr::Column(3)],
    ] {
        // Rows that come from anywhere else are gathered first.
        let gathered = Mir::Union {
            inputs: vec![get.clone()],
        };
        for aggregates in [&aggregates[..], std::slice::from_ref(&all_values)] {
            let expected = groups(gathered.clone(), key.clone(), aggregates);
            assert!(!expected.is_empty());
            assert_eq!(groups(get.clone(), key.clone(), aggregates), expected);
        }
    }
}
