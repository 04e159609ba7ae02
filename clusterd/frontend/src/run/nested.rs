//! The statements of routines. They run like those that a client sends in a transaction block.

use super::calling::begin_again;
use super::commit::commit_or_error;
use super::control::run_in_transaction;
use super::copy::transfer::transfer;
use super::execute::Start;
use super::replay::remember_failure;
use super::retry::{self, QUEUED_RETRIES_MAX, Retry, Retryable};
use super::statement::needs_later_numbers;
use super::{attempt_at_read_point, authorize_control, current_control, end_statement};
use executor::prepare::named::execute_arguments;
use executor::routine::{call_procedure, run_do};
use executor::sequence::forget_overtaken_numbers;
use executor::transaction::block::{begin_pipeline, modes, set_transaction};
use executor::transaction::durable_locks::settle_locks;
use executor::transaction::{locks, speculation};
use executor::trigger::after::{Due, fire_deferred, fire_queued};
use host::BoxFuture;
use planner::Plan;
use planner::plans::{ControlPlan, DdlPlan};
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::adapter::fair::QueueWaitOutcome;
use session::limits::statement_limits;
use session::routines::StatementRunner;
use session::statement::access::needs_read_point;
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::statement::repeatability::is_query_or_write;
use session::transaction::controls_transaction;
use session::transaction::failure::Failure;
use session::{Attempt, secrecy};
use std::pin::pin;
use std::sync::Arc;
use syntax::ast::{Statement, TransactionScope};

pub(super) struct Runner;

impl StatementRunner for Runner {
    fn run<'a>(
        &self,
        attempt: &'a mut Attempt<'_>,
        prepared: &'a Arc<Prepared>,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<Output, Failure>> {
        Box::pin(async move {
            check_is_allowed(prepared)?;
            let attempt = &mut attempt.nested();
            let output = match &*prepared.source.statement {
                Statement::Do(_) => Output::Empty,
                Statement::Copy(_) => {
                    let begun = run_limited(attempt, prepared, params).await?;
                    statement_limits(attempt)
                        .run(Box::pin(transfer(attempt, begun)))
                        .await?
                }
                _ => run_limited(attempt, prepared, params).await?,
            };
            run_routines(attempt, prepared, output).await
        })
    }

    fn end_transaction<'a>(
        &self,
        attempt: &'a mut Attempt<'_>,
        commits: bool,
        chain: bool,
    ) -> BoxFuture<'a, Result<()>> {
        let end = async move |attempt: &mut Attempt<'_>| {
            speculation::end(attempt).await?;
            let next = chain.then(|| modes(attempt.context, attempt.txn));
            if commits {
                commit_or_error(attempt).await?;
            }
            attempt.calls_mut().note_commit();
            attempt.end_block(commits);
            settle_locks(attempt).await?;
            begin_pipeline(attempt);
            set_transaction(
                attempt,
                next.as_ref().map_or(&[], |modes| modes),
                TransactionScope::Current,
            )
            .map(drop)
        };
        Box::pin(async move { statement_limits(attempt).run(pin!(end(attempt))).await })
    }

    fn restart<'a>(
        &self,
        attempt: &'a mut Attempt<'_>,
        conflict: SqlError,
        earlier: u32,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if earlier >= QUEUED_RETRIES_MAX {
                return Err(conflict);
            }
            let retry = begin_again(attempt, &conflict, earlier);
            let prepared = statement_limits(attempt)
                .run(pin!(retry::prepare(attempt, retry)))
                .await;
            let settled = settle_locks(attempt).await;
            begin_pipeline(attempt);
            prepared.and(settled)
        })
    }
}

/// Runs the routines that follow a statement's plan: its AFTER triggers, the body of DO, or the procedure
/// of CALL.
pub(super) async fn run_routines(
    attempt: &mut Attempt<'_>,
    prepared: &Prepared,
    output: Output,
) -> Result<Output, Failure> {
    // The triggers of COPY FROM fire when it has its rows.
    if attempt.txn.current().has_events() && !matches!(output, Output::CopyIn(_)) {
        Box::pin(fire_queued(attempt)).await?;
    }
    match (&*prepared.source.statement, output) {
        (
            Statement::SetConstraints {
                deferred: false, ..
            },
            output,
        ) => Box::pin(fire_deferred(attempt, Due::Immediate))
            .await
            .map(|()| output),
        (Statement::Do(body), _) => {
            Box::pin(run_do(attempt, body))
                .await
                .map_err(|failure| match failure {
                    Failure::Sql(error) => {
                        secrecy::without_secrets(error, &prepared.source.text).into()
                    }
                    other => other,
                })
        }
        (Statement::Call(_), Output::Rows(mut rows)) => {
            let row = rows
                .next_row()?
                .ok_or_else(|| SqlError::internal("CALL has no arguments"))?;
            Box::pin(call_procedure(attempt, &row, prepared.desc.as_ref())).await
        }
        (_, output) => Ok(output),
    }
}

async fn run_limited(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<Output, Failure> {
    attempt.adapter.metrics().statements.inc();
    let guard = statement_limits(attempt);
    let statement = async {
        if attempt.request().has_speculation() && !is_query_or_write(&prepared.source.statement) {
            speculation::end(attempt).await?;
        }
        if attempt.calls().is_pinned() {
            return Ok(attempt_once(attempt, prepared, params).await);
        }
        settle_locks(attempt).await?;
        attempt.begin_statement();
        let statement = Waiting {
            prepared,
            params,
            needs_later_numbers: None,
        };
        let output = retry::run(attempt, statement).await?;
        locks::release_unused(attempt);
        Ok(Ok(output))
    };
    let result = match guard.run(pin!(statement)).await {
        Ok(Err(failure @ Failure::Locking(_))) => return Err(failure),
        result => result.and_then(|done| done.map_err(Failure::into_error)),
    };
    attempt.end_timed_statement();
    Ok(end_statement(attempt, result).await?)
}

/// A statement that runs again after it has waited for a lock.
struct Waiting<'a> {
    prepared: &'a Arc<Prepared>,
    params: &'a Params,
    /// `None` before the first attempt.
    needs_later_numbers: Option<bool>,
}

impl<'s> Retryable<Attempt<'s>> for Waiting<'_> {
    type Output = Output;

    async fn attempt(
        &mut self,
        attempt: &mut Attempt<'s>,
        _: Option<QueueWaitOutcome>,
    ) -> Result<Output, Failure> {
        if let Some(needs_later_numbers) = self.needs_later_numbers {
            attempt.begin_retry();
            if needs_later_numbers {
                forget_overtaken_numbers(attempt).await;
            }
        }
        attempt_once(attempt, self.prepared, self.params).await
    }

    fn discard(&mut self, _: &mut Attempt<'s>, failure: Failure) -> Result<Retry> {
        let Failure::Locking(why) = failure else {
            return Err(failure.into_error());
        };
        let retry = Retry::Locking(why);
        self.needs_later_numbers = Some(needs_later_numbers(self.prepared, &retry));
        Ok(retry)
    }
}

/// Boxed because EXECUTE runs another statement.
fn attempt_once<'a>(
    attempt: &'a mut Attempt<'_>,
    prepared: &'a Arc<Prepared>,
    params: &'a Params,
) -> BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(async move {
        attempt
            .txn
            .status_mut()
            .count_statement(&prepared.source.statement);
        if needs_read_point(&prepared.source.statement) {
            let done =
                attempt_at_read_point(attempt.again(), prepared, params, Start::ReadPoint).await;
            return done.inspect_err(|failure| remember_failure(attempt, prepared, failure));
        }
        let current = if prepared.reads_catalog {
            current_control(attempt, prepared, params).await?.0
        } else {
            authorize_control(attempt, prepared)?;
            Arc::clone(prepared)
        };
        let Some(Plan::Control(ControlPlan::Execute { name, args })) = current.compiled.plan()
        else {
            return run_in_transaction(attempt, &current).await;
        };
        let (named, values) = execute_arguments(attempt, name, args, params).await?;
        attempt_once(attempt, &named, &values).await
    })
}

fn check_is_allowed(prepared: &Prepared) -> Result<()> {
    if controls_transaction(&prepared.source.statement) || prepared.source.statement.streams() {
        return Err(not_in_routine());
    }
    // It commits by itself, so it would stay if the routine failed.
    if let Some(Plan::Ddl(DdlPlan::ReplaceMaterializedView(_))) = prepared.compiled.plan() {
        let message =
            "CREATE OR REPLACE MATERIALIZED VIEW cannot run inside a routine or a DO block";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    Ok(())
}

pub(super) fn not_in_routine() -> SqlError {
    SqlError::unsupported(
        "this statement in a routine or in DO",
        "Transactions, COPY and SUBSCRIBE are statements of their own.",
    )
}
