//! The expressions of a routine that have no plan yet, or need the session.

use super::call;
use super::frame::Frame;
use crate::prepare::preparer;
use crate::transaction::snapshot::{query_planning_point, request_read_point};
use catalog::Catalog;
use optimizer::optimize::calls_routine;
use plan::ScalarExpr;
use plan::routine::{Formula, QUERIED, Value};
use plan::scalar::EvalCtx;
use plan::scalar::sequence_calls::{SequenceAnswers, SequenceCall};
use planner::SessionView;
use planner::routine::expression::{self, CallScope};
use repr::error::Result;
use repr::{Row, SqlError, SqlState};
use session::Attempt;
use session::routines::plans::PlannedExpression;
use session::statement::output::Output;
use session::statement::values::{fill_in, has_session_values, statement_time};
use session::transaction::failure::Failure;
use std::borrow::Cow;
use std::sync::Arc;

impl Frame {
    pub(super) async fn evaluate(
        &mut self,
        attempt: &mut Attempt<'_>,
        number: usize,
    ) -> Result<(), Failure> {
        let planned = match self.plans.expression(number, &self.types) {
            Some(planned) => Arc::clone(planned),
            None => Box::pin(self.plan(attempt, number)).await?,
        };
        if planned.plan.is_queried {
            Box::pin(self.query(attempt, number)).await?;
        }
        let mut expr = Cow::Borrowed(&planned.plan.value);
        if planned.has_session_values {
            self.fill_in(attempt, expr.to_mut()).await?;
        }
        let value = if planned.calls_routines {
            self.with_calls(attempt, &expr).await?
        } else {
            plan::guarded(|| self.interpreter.evaluate(&expr, &attempt.context.eval))?
        };
        if let Some((variable, ty)) = &planned.plan.retypes {
            self.types[*variable as usize] = Arc::clone(ty);
        }
        self.interpreter.give(value);
        Ok(())
    }

    async fn catalog(&mut self, attempt: &mut Attempt<'_>) -> Result<Arc<Catalog>> {
        if let Some(catalog) = &self.catalog {
            return Ok(Arc::clone(catalog));
        }
        let catalog = Arc::clone(query_planning_point(attempt).await?.state.catalog());
        self.plans.follow(&catalog, attempt.context.hash);
        Ok(Arc::clone(self.catalog.insert(catalog)))
    }

    async fn plan(
        &mut self,
        attempt: &mut Attempt<'_>,
        number: usize,
    ) -> Result<Arc<PlannedExpression>> {
        let catalog = self.catalog(attempt).await?;
        let scope = CallScope {
            routine: &self.routine,
            types: &self.types,
            tables: &self.tables,
        };
        let plan = |view: &SessionView<'_>| {
            expression::plan(view, scope, &self.routine.expressions[number])
        };
        // A constant such as `'today'` needs the time, and makes the plan valid only now.
        let plan_now = |view: &SessionView<'_>| match plan(view) {
            Err(error) if error.sqlstate == SqlState::INVALID_DATETIME_FORMAT => {
                let mut eval = view.eval.clone();
                eval.format.now = Some(statement_time(attempt));
                Ok((
                    plan(&SessionView {
                        eval: &eval,
                        ..*view
                    })?,
                    false,
                ))
            }
            planned => planned.map(|planned| (planned, true)),
        };
        attempt.context.check_role(&catalog)?;
        let (plan, is_reusable) =
            preparer(attempt).limited(|| attempt.context.with_view(&catalog, plan_now))??;
        let planned = Arc::new(PlannedExpression {
            has_session_values: has_session_values(&plan.value),
            formula: Formula::of(&plan.value),
            calls_routines: calls_routine(&plan.value),
            plan,
        });
        if is_reusable {
            self.plans
                .set_expression(number, &self.types, Arc::clone(&planned));
        }
        Ok(planned)
    }

    /// Runs the query of an expression, and puts its value into [`QUERIED`].
    async fn query(&mut self, attempt: &mut Attempt<'_>, number: usize) -> Result<(), Failure> {
        let routine = Arc::clone(&self.routine);
        let no_query = || SqlError::internal("an expression is no query");
        let query = routine.expressions[number].query().ok_or_else(no_query)?;
        let Output::Rows(mut rows) = self
            .run_written(attempt, self.plans.query_of(number), query)
            .await?
            .1
        else {
            return Err(no_query().into());
        };
        let value = rows.next_row()?.unwrap_or_else(Row::empty);
        if rows.next_row()?.is_some() {
            return Err(SqlError::new(
                SqlState::CARDINALITY_VIOLATION,
                "query returned more than one row",
            )
            .into());
        }
        self.interpreter.set(QUERIED, value);
        Ok(())
    }

    async fn fill_in(&mut self, attempt: &mut Attempt<'_>, expr: &mut ScalarExpr) -> Result<()> {
        if expr.contains_mz_now() {
            expr.fix_time(request_read_point(attempt).await?.ts);
        }
        let catalog = self.catalog(attempt).await?;
        fill_in(attempt, &catalog, expr);
        Ok(())
    }

    /// Evaluates the expression again with the result of each further call.
    async fn with_calls(
        &mut self,
        attempt: &mut Attempt<'_>,
        expr: &ScalarExpr,
    ) -> Result<Value, Failure> {
        let answers = Arc::new(SequenceAnswers::default());
        let ctx = EvalCtx {
            sequences: Some(Arc::clone(&answers)),
            ..attempt.context.eval.clone()
        };
        loop {
            match answers.evaluate(|| plan::guarded(|| self.interpreter.evaluate(expr, &ctx))) {
                Ok(value) => return Ok(value?),
                Err(SequenceCall::Routine(row)) => {
                    self.begin_effect(attempt, None)?;
                    answers.answer(call(attempt, &row).await?);
                }
                Err(_) => return Err(SqlError::internal("an expression needs a statement").into()),
            }
        }
    }
}
