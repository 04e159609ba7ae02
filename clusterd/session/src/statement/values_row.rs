//! The row of `INSERT ... VALUES (...)`, the most frequent write.
//!
//! The statement's plan computes one row from parameters. Running it as a query would copy the plan
//! for each execution, to put the parameters in. Here they become the columns of an input row
//! instead, so that all executions share the plan: `values ($1::bigint, $2)` is the block
//! `(#0::bigint, #1)`.

use crate::statement::cost::is_small;
use optimizer::optimize::{SelectExec, SelectPath};
use plan::scalar::{EvalCtx, Unmaterializable};
use plan::{Mfp, Mir, ScalarExpr};
use repr::error::Result;
use repr::{Datum, Row, SqlError, SqlType, Timestamp};

#[derive(Debug)]
pub struct ValuesRow {
    /// The MFP's input is the parameters, and then the time of the statement.
    block: Mfp,
}

impl ValuesRow {
    /// `None` unless the plan computes exactly one row, cheaply and without the catalog.
    pub fn of(exec: &SelectExec) -> Option<ValuesRow> {
        let SelectPath::Batch { mir, .. } = &exec.path else {
            return None;
        };
        if !is_small(mir) || exec.looks_into_catalog() {
            return None;
        }
        let (mut block, Mir::Constant { rows: Ok(rows), .. }) = Mfp::extract_from(mir) else {
            return None;
        };
        let is_one_row = block.input_arity == 0 && matches!(rows[..], [(_, 1)]);
        if !is_one_row || !block.predicates.is_empty() || !block.temporal.is_empty() {
            return None;
        }
        let time = exec.param_count;
        block.permute_input(&|column| column, time + 1);
        block.visit_expressions_mut(&mut |expr| {
            expr.visit_mut_post(&mut |expr| {
                if let ScalarExpr::Param(n, _) = expr {
                    *expr = ScalarExpr::Column(*n);
                } else if *expr == ScalarExpr::Unmaterializable(Unmaterializable::MzNow) {
                    *expr = ScalarExpr::Column(time);
                }
            });
        });
        Some(ValuesRow { block })
    }

    /// # Errors
    /// If a value cannot be computed, or parameters are missing.
    pub fn evaluate(&self, params: &[(Row, SqlType)], ts: Timestamp, ctx: &EvalCtx) -> Result<Row> {
        let count = self.block.input_arity - 1;
        let params = params.get(..count);
        let params = params.ok_or_else(|| SqlError::internal("parameters are missing"))?;
        let values = params.iter().map(|(value, _)| value.iter().next());
        let values = values.map(|value| value.unwrap_or(Datum::Null));
        let input: Vec<Datum<'_>> = values.chain([Datum::MzTimestamp(ts)]).collect();
        match self.block.eval_temporal(ctx, &input)? {
            Some((row, _)) => Ok(row),
            None => Err(SqlError::internal("a row of VALUES was filtered out")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::Finishing;
    use plan::scalar::Func;
    use repr::SqlState;
    use std::sync::Arc;

    fn values(rows: usize, scalars: Vec<ScalarExpr>) -> Option<ValuesRow> {
        let finishing = Arc::new(Finishing::trivial(scalars.len()));
        let input = Box::new(Mir::Constant {
            rows: Ok(vec![(Row::empty(), 1); rows]),
            types: vec![],
        });
        let mir = Arc::new(Mir::Map { input, scalars });
        ValuesRow::of(&SelectExec {
            stages: vec![],
            reads_routines: false,
            history: Default::default(),
            footprint: Default::default(),
            path: SelectPath::Batch {
                mir,
                inputs: Arc::default(),
            },
            finishing,
            shards: [].into(),
            depends_on: [].into(),
            param_count: 2,
        })
    }

    #[test]
    fn values_read_parameters_the_time_and_each_other() {
        let param = |n| ScalarExpr::Param(n, SqlType::Int32);
        let sum = ScalarExpr::Call {
            func: Func::get("int4pl"),
            args: vec![ScalarExpr::Column(0), param(0)],
            ty: SqlType::Int32,
        };
        let now = ScalarExpr::Unmaterializable(Unmaterializable::MzNow);
        let row = values(1, vec![param(1), sum, now]).unwrap();
        let evaluate = |given: [i32; 2]| {
            let params = given.map(|n| (Row::pack([Datum::Int32(n)]), SqlType::Int32));
            row.evaluate(&params, 7, &EvalCtx::default())
        };
        let expected = [Datum::Int32(20), Datum::Int32(21), Datum::MzTimestamp(7)];
        assert_eq!(evaluate([1, 20]), Ok(Row::pack(expected)));
        let overflow = evaluate([1, i32::MAX]).unwrap_err();
        assert_eq!(overflow.sqlstate, SqlState::NUMERIC_VALUE_OUT_OF_RANGE);
        assert!(values(2, vec![param(0)]).is_none());
    }
}
