//! The RETURNING clause of a statement.

use catalog::Catalog;
use optimizer::optimize::looks_into_catalog;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use planner::plans::Returning;
use repr::{Row, RowArena, SqlError, Timestamp};
use session::context::Context;
use session::statement::params::Params;
use std::sync::Arc;

/// A RETURNING clause with the values of one statement.
pub(super) struct ReturningRows {
    exprs: Vec<ScalarExpr>,
    ctx: EvalCtx,
}

impl ReturningRows {
    pub fn new(
        context: &Context,
        returning: &Returning,
        params: &Params,
        ts: Timestamp,
        catalog: &Arc<Catalog>,
    ) -> ReturningRows {
        let ctx = if returning.exprs.iter().any(looks_into_catalog) {
            context.eval_context(catalog)
        } else {
            context.eval.clone()
        };
        let mut exprs = returning.exprs.clone();
        for expr in &mut exprs {
            expr.bind(params);
            expr.fix_time(ts);
        }
        ReturningRows { exprs, ctx }
    }

    /// `row`: the columns of the table, followed by those of the other relations.
    pub fn evaluate(&self, row: &Row) -> Result<Row, SqlError> {
        let arena = RowArena::new();
        let columns = row.unpack();
        let values = || {
            let exprs = self.exprs.iter();
            exprs
                .map(|e| e.eval(&self.ctx, &columns, &arena))
                .collect::<Result<Vec<_>, _>>()
        };
        Ok(Row::pack_slice(&plan::guarded(values)?))
    }
}
