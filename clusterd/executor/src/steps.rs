//! Queries that call functions of locks in their conditions, or below LIMIT.
//!
//! The rows of such a query pass its last steps one after another ([`RowSteps`]). So each function
//! is called once for each row that reaches it, and not any more when the answer is complete.

use crate::query;
use crate::sequence::{self, Calls, calls_at, catch_up};
use plan::Finishing;
use planner::statement::{RowRange, RowStep, RowSteps};
use repr::error::Result;
use repr::{Datum, Row, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::statement::calls::asks_beyond_routines;
use session::statement::output::gather;
use session::statement::params::Params;
use session::transaction::failure::Failure;

pub(crate) async fn rows_in_steps(
    attempt: &mut Attempt<'_>,
    steps: &RowSteps,
    rows: Vec<Row>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    let mut steps = steps.clone();
    for expr in steps.exprs_mut() {
        expr.bind(params);
        expr.fix_time(point.ts);
    }
    let mut cuts = vec![];
    for step in &steps.steps {
        if let RowStep::Cut(range) = step {
            cuts.push(offset_limit(attempt.context, range, params, point.ts)?);
        }
    }
    let mut last = offset_limit(attempt.context, &steps.range, params, point.ts)?;
    let is_sorted = !steps.order_by.is_empty();
    catch_up(attempt, steps.exprs().any(asks_beyond_routines)).await?;
    let calls = calls_at(attempt.context, attempt.txn, point);
    let mut answer = vec![];
    for row in rows {
        if cuts.iter().any(OffsetLimit::is_complete) || last.is_complete() {
            break;
        }
        attempt.cancel.check()?;
        let row = row.iter().take_packed(steps.width).to_row();
        let row = row_in_steps(attempt, &steps.steps, row, &mut cuts, &calls);
        if let Some(row) = row.await?
            && (is_sorted || last.takes_next())
        {
            answer.push(row);
        }
    }
    if is_sorted {
        let arity = answer.first().map_or(0, Row::arity);
        let finishing = Finishing {
            order_by: steps.order_by.clone(),
            limit: last.wanted,
            offset: last.skipped,
            ..Finishing::trivial(arity)
        };
        let rows = answer.into_iter().map(|row| (row, 1)).collect();
        answer = gather(
            finishing.finish(rows)?.map(Ok),
            attempt.cancel,
            attempt.memory,
        )?;
    }
    let answer = answer.iter();
    let answer = answer.map(|row| row.iter().take_packed(steps.arity).to_row());
    Ok(answer.collect())
}

/// Runs the steps on a row; `None` if the row is not part of the result.
async fn row_in_steps(
    attempt: &mut Attempt<'_>,
    steps: &[RowStep],
    mut row: Row,
    cuts: &mut [OffsetLimit],
    calls: &Calls<'_>,
) -> Result<Option<Row>, Failure> {
    let mut cuts = cuts.iter_mut();
    for step in steps {
        match step {
            RowStep::Map(exprs) => {
                let mut values = vec![];
                for expr in exprs {
                    values.push(sequence::evaluate_on_row(attempt, expr, &row, calls).await?);
                }
                let values = values.iter().map(|value| value.column(0));
                row = Row::pack(row.iter().chain(values));
            }
            RowStep::Filter(conditions) => {
                for condition in conditions {
                    let value = sequence::evaluate_on_row(attempt, condition, &row, calls).await?;
                    if value.column(0) != Datum::TRUE {
                        return Ok(None);
                    }
                }
            }
            RowStep::Project(outputs) => {
                let columns = row.unpack();
                row = Row::pack(outputs.iter().map(|column| columns[*column]));
            }
            RowStep::Cut(_) => {
                if cuts.next().is_some_and(|cut| !cut.takes_next()) {
                    return Ok(None);
                }
            }
        }
    }
    Ok(Some(row))
}

/// OFFSET and LIMIT, while rows come.
struct OffsetLimit {
    skipped: u64,
    /// `None`: all.
    wanted: Option<u64>,
}

impl OffsetLimit {
    /// Whether the row is kept.
    fn takes_next(&mut self) -> bool {
        if self.skipped > 0 {
            self.skipped -= 1;
            return false;
        }
        if let Some(wanted) = &mut self.wanted {
            *wanted = wanted.saturating_sub(1);
        }
        true
    }

    fn is_complete(&self) -> bool {
        self.wanted == Some(0)
    }
}

fn offset_limit(
    context: &Context,
    range: &RowRange,
    params: &Params,
    ts: Timestamp,
) -> Result<OffsetLimit> {
    let (offset, limit) = (range.offset.as_ref(), range.limit.as_ref());
    Ok(OffsetLimit {
        skipped: query::offset(context, offset, params, ts)?,
        wanted: query::limit(context, limit, params, ts)?,
    })
}
