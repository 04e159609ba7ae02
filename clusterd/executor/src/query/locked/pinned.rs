//! The reads of a queue read whose conditions look at other rows of the same table.
//!
//! In `.. from job j where not exists (select from job where lane = j.lane and running) limit 1`, a new
//! job is harmless as a candidate, but a running one in the same lane is not. The reads of the query
//! do not tell these two uses of the table apart. So the query runs once more, *pinned* to the keys
//! that it has returned: the reads of that run are all that makes these rows match.

use super::Table;
use crate::prepare::compile_part;
use crate::query::read_rows;
use optimizer::optimize::bind_mir;
use plan::{Finishing, ScalarExpr};
use planner::Plan;
use planner::mir::expr;
use planner::plans::{QueryPlan, SelectPlan};
use repr::{RelationDesc, Row, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::Compiled;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use session::transaction::reads::Reads;
use std::sync::Arc;

/// A query with more rows keeps its own reads.
const ROWS_MAX: usize = 1_000;

/// `None` if the pinned query cannot be run. It may fail on rows that LIMIT has spared the query.
pub(super) async fn reads(
    attempt: &mut Attempt<'_>,
    (plan, params): (&SelectPlan, &Params),
    tables: &[Table<'_>],
    rows: &[Row],
    point: &ReadPoint,
) -> Option<Reads> {
    if rows.is_empty() || rows.len() > ROWS_MAX {
        return rows.is_empty().then(Reads::default);
    }
    let scope = attempt.txn.reads_mut().open_scope();
    let ran = run(attempt, pin(plan, params, tables, rows), point).await;
    let reads = attempt.txn.reads_mut().close_scope(scope);
    ran.ok().map(|()| reads)
}

async fn run(
    attempt: &mut Attempt<'_>,
    plan: SelectPlan,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let plan = Plan::Query(QueryPlan::Select(plan));
    let Compiled::Select(select) = compile_part(attempt, plan, point)? else {
        return Err(SqlError::internal("a query was not compiled").into());
    };
    read_rows(attempt, &select.exec, &Params::default(), point, None)
        .await
        .map(drop)
}

/// The query without its LIMIT and its locks, for the rows whose key columns have the returned values.
fn pin(plan: &SelectPlan, params: &Params, tables: &[Table<'_>], rows: &[Row]) -> SelectPlan {
    let mir = Arc::unwrap_or_clone(bind_mir(&Arc::new(plan.mir.clone()), params));
    let types = mir.types();
    let keys = tables.iter().filter_map(|table| table.key.as_ref());
    let conditions = keys.flat_map(|(key, _)| &key.places).map(|place| {
        let column = plan.finishing.project[*place];
        let ty = &types[column].ty;
        let equals = |row: &Row| {
            let value = ScalarExpr::literal(row.column(*place), ty.clone());
            expr::eq(ScalarExpr::Column(column), value, ty)
        };
        expr::or(rows.iter().map(equals).collect())
    });
    SelectPlan {
        finishing: Finishing::trivial(types.len()),
        mir: expr::filtered(mir, conditions.collect()),
        limit: None,
        offset: None,
        desc: RelationDesc::default(),
        as_of: None,
        effects: vec![],
    }
}
