//! Reads the rows of a plan that calls routines: first its [stages](planner::statement::stages), and
//! then its path, as often as that [asks for new results](plan::routine::answers).

use super::plan_read::PlanRead;
use super::{ANY_ANSWER, Budget, SpillScope, finished_rows};
use crate::routine::{CallKind, call_from_plan};
use crate::steps::rows_in_steps;
use batch_executor::Answer;
use fault_injection::Bug;
use host::BoxFuture;
use plan::routine::answers::CallResults;
use session::Attempt;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use std::sync::Arc;

impl PlanRead<'_> {
    /// Boxed because a stage is a plan, too.
    pub(super) fn rows_with_calls<'a>(
        &'a self,
        attempt: &'a mut Attempt<'_>,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<Answer, Failure>> {
        Box::pin(async move {
            let rows = self.run_stages(attempt, params).await;
            for stage in &self.exec.stages {
                attempt
                    .txn
                    .current_mut()
                    .forget_computed_rows(stage.relation);
            }
            rows
        })
    }

    async fn run_stages(
        &self,
        attempt: &mut Attempt<'_>,
        params: &Params,
    ) -> Result<Answer, Failure> {
        let PlanRead { point, as_of, .. } = *self;
        let (mut bytes, mut memory) = (0, None);
        for stage in &self.exec.stages {
            let (input, finishing) = (&stage.input, &stage.input.finishing);
            let rows =
                finished_rows(attempt, input, finishing, params, point, as_of, &ANY_ANSWER).await?;
            let rows = rows.in_memory()?;
            if Bug::StageRepeats.is_active() {
                rows_in_steps(attempt, &stage.steps, rows.clone(), params, point).await?;
            }
            let rows = rows_in_steps(attempt, &stage.steps, rows, params, point).await?;
            let rows = Vec::from_iter(rows.into_iter().map(|row| (row, 1)));
            bytes += session::transaction::bytes_of(&rows);
            attempt.memory.hold(&mut memory, bytes)?;
            attempt
                .txn
                .current_mut()
                .set_computed_rows(stage.relation, rows);
        }
        // No row may be computed later, when the calls cannot be made any more.
        let budget = Budget {
            spill_scope: SpillScope::Operators,
            recorder: self.budget.recorder.clone(),
            fetch_rows: None,
            ..*self.budget
        };
        let read = PlanRead {
            budget: &budget,
            ..*self
        };
        let results = Arc::new(CallResults::default());
        loop {
            let rows = read.rows_of_path(attempt, params, Some(&results)).await;
            let open = results.take_open();
            if open.is_empty() || !matches!(rows, Ok(_) | Err(Failure::Sql(_))) {
                return rows;
            }
            drop(rows);
            attempt.context.settings.take_asked();
            for call in open {
                let result = match call_from_plan(attempt, &call, CallKind::Repeatable).await {
                    Err(Failure::Sql(error)) if !error.is_conflict() && !error.fatal => Err(error),
                    result => Ok(result?),
                };
                attempt.cancel.check()?;
                results.answer(call, result);
                attempt.memory.hold(&mut memory, bytes + results.bytes())?;
            }
        }
    }
}
