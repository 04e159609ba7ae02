//! Checks the rows of a write against the table's policies, and the check options of its views.
//!
//! A condition may have subqueries, so the rows are collected and checked by one query. It sees the
//! tables as they were before the statement, and its reads are conditions of the commit like any
//! others.

use crate::blocking::block_in_place_if;
use crate::query::read_rows;
use fault_injection::Bug;
use optimizer::optimize::bind_block;
use plan::mfp::MfpScratch;
use planner::plans::CheckedRows;
use planner::statement::CHECKED_ROWS;
use repr::{Diff, Row, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::CompiledCheck;
use session::statement::cost::SMALL_ROWS;
use session::statement::params::Params;
use session::transaction::failure::Failure;

/// The rows that each check of a statement has not seen yet.
pub(super) struct PendingChecks<'a>(Vec<(&'a CompiledCheck, Vec<(Row, Diff)>)>);

impl<'a> PendingChecks<'a> {
    pub fn new(checks: &'a [CompiledCheck]) -> Self {
        PendingChecks(checks.iter().map(|check| (check, vec![])).collect())
    }

    pub fn is_needed(&self) -> bool {
        !self.0.is_empty()
    }

    pub fn add(&mut self, kind: CheckedRows, row: &Row) {
        for (check, rows) in &mut self.0 {
            if check.rows == kind {
                rows.push((row.clone(), 1));
            }
        }
    }

    /// # Errors
    /// 42501 if one of the rows violates a policy, 44000 for a check option.
    pub async fn run(
        &mut self,
        attempt: &mut Attempt<'_>,
        params: &Params,
        point: &ReadPoint,
    ) -> Result<(), Failure> {
        for (check, rows) in &mut self.0 {
            if rows.is_empty() {
                continue;
            }
            if let Some(violation) =
                first_violation(attempt, check, std::mem::take(rows), params, point).await?
            {
                return Err(check.errors[violation.column(0).unwrap_int32() as usize]
                    .clone()
                    .into());
            }
        }
        Ok(())
    }
}

async fn first_violation(
    attempt: &mut Attempt<'_>,
    check: &CompiledCheck,
    rows: Vec<(Row, Diff)>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<Row>, Failure> {
    if let Some(block) = &check.block {
        let (block, mut scratch) = (
            attempt.prepared_block(&bind_block(block, params, point.ts)),
            MfpScratch::new(),
        );
        let find = || -> Result<_, SqlError> {
            rows.iter()
                .find_map(|(row, _)| block.evaluate(row.as_ref(), &mut scratch).transpose())
                .transpose()
        };
        return Ok(block_in_place_if(rows.len() > SMALL_ROWS, find)?);
    }
    let unchecked = Bug::PolicyReadsUnchecked
        .is_active()
        .then(|| attempt.txn.reads_mut().open_scope());
    attempt
        .txn
        .current_mut()
        .set_computed_rows(CHECKED_ROWS, rows);
    let violations = read_rows(attempt, &check.violations, params, point, None).await;
    attempt.txn.current_mut().forget_computed_rows(CHECKED_ROWS);
    if let Some(scope) = unchecked {
        drop(attempt.txn.reads_mut().close_scope(scope));
    }
    Ok(violations?.into_iter().map(|(row, _)| row).min())
}
