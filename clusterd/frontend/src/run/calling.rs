//! A client's statement that calls routines. It runs in a transaction block, and again after a conflict:
//! the client has seen nothing of it.
//!
//! Outside of BEGIN, the block is the statement's own. Inside, the statement returns to a savepoint, and
//! the block moves to a later read point if its earlier statements allow that. Either way the session
//! keeps its locks, so that it cannot lose the same rows again.

use super::commit::commit_or_error;
use super::nested::run_routines;
use super::retry::{self, QUEUED_RETRIES_MAX, RETRIES_MAX, Retry, Retryable};
use super::run_limited;
use super::speculation::{self, Next, Verdict};
use super::statement::CONFLICTS_MAX;
use executor::transaction::block::begin_pipeline;
use executor::transaction::durable_locks::settle_locks;
use executor::transaction::load::spill_writes;
use executor::transaction::savepoint::{begin_subtransaction, undo_subtransaction};
use executor::transaction::speculation::needs_validation;
use repr::SqlError;
use repr::error::{Cause, Result};
use session::adapter::fair::QueueWaitOutcome;
use session::statement::output::Output;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::TransactionBlock;
use session::transaction::failure::{Failure, LockRetry};
use session::transaction::savepoint::{BlockMark, INTERNAL_SAVEPOINT};
use session::{Attempt, Session, limits};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::Statement;

/// Of the statements that read a row and then wait for it, only one commits at a time, so a statement
/// may need an attempt for each of the others. Only attempts that take this long have the lower limit.
const LONG_ATTEMPT: Duration = Duration::from_secs(1);

struct Calling<'a> {
    prepared: &'a Arc<Prepared>,
    params: &'a Params,
    start: Start,
    /// The savepoint to which the running attempt can return.
    mark: Option<BlockMark>,
    /// The number of transactions that the session's routines had ended before the statement.
    commits: u64,
    conflicts: u32,
    long_attempts: u32,
}

/// The point to which the statement returns after a conflict.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    OwnTransaction,
    Savepoint,
    /// A savepoint would keep a migration from following other sessions' changes of the catalog, or
    /// a procedure from committing.
    Nowhere,
}

pub(super) async fn run(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    let _running = limits::mark_sending(session);
    let (txn, statement) = (session.txn(), &*prepared.source.statement);
    let may_commit = matches!(statement, Statement::Do(_) | Statement::Call(_))
        && txn.status().is_at_start()
        && !txn.savepoints().are_open();
    let start = if txn.status().is_single() {
        Start::OwnTransaction
    } else if may_commit || txn.depends_on_catalog() || matches!(statement, Statement::Do(_)) {
        Start::Nowhere
    } else {
        Start::Savepoint
    };
    if start == Start::OwnTransaction && session.request().has_speculation() {
        speculation::end(session).await?;
    }
    session.attempt().calls_mut().set_may_commit(may_commit);
    let calling = Calling {
        prepared,
        params: &Params {
            fetch_rows: params.fetch_rows.filter(|_| start != Start::OwnTransaction),
            ..params.clone()
        },
        start,
        mark: None,
        commits: session.attempt().calls().commits(),
        conflicts: 0,
        long_attempts: 0,
    };
    let done = retry::run(session, calling).await;
    let mut attempt = session.attempt();
    attempt.calls_mut().set_may_commit(false);
    attempt.context.settings.leave_triggers();
    attempt.allow_restart(false);
    if start == Start::OwnTransaction
        && attempt.txn.status().is_block()
        && !matches!(done, Ok(Output::CopyIn(_)))
    {
        attempt.end_block(done.is_ok());
    }
    done
}

impl Retryable for Calling<'_> {
    type Output = Output;

    async fn attempt(
        &mut self,
        session: &mut Session,
        _: Option<QueueWaitOutcome>,
    ) -> Result<Output, Failure> {
        self.begin(&mut session.attempt()).await?;
        let began = session.adapter().host().clock.now();
        let done = self.speculate(session).await;
        self.long_attempts +=
            u32::from(session.adapter().host().clock.now().since(began) >= LONG_ATTEMPT);
        let (output, mut attempt) = (done?, session.attempt());
        if let Some(mark) = self.mark.take() {
            attempt.txn.keep_since(mark);
        }
        // The validation of a speculation may have committed already. COPY FROM has yet to get its rows,
        // and is committed with its request.
        if self.start == Start::OwnTransaction
            && !matches!(output, Output::CopyIn(_))
            && attempt.txn.status().block() == TransactionBlock::Implicit
        {
            limits::statement_limits(&attempt)
                .run(pin!(commit_or_error(&mut attempt)))
                .await?;
        }
        Ok(output)
    }

    fn discard(&mut self, session: &mut Session, failure: Failure) -> Result<Retry> {
        let (error, attempt) = (failure.into_error(), &mut session.attempt());
        // After a wrong assumption of earlier statements, their request runs again instead.
        let restarts = error.is_conflict()
            && attempt.may_restart()
            && attempt.calls().commits() == self.commits
            && !needs_validation(attempt);
        self.conflicts += 1;
        match self.mark.take() {
            None if restarts => Ok(begin_again(attempt, &error, self.conflicts - 1)),
            Some(mark) if restarts => return_to(attempt, mark, error),
            None => Err(error),
            Some(mark) => {
                attempt.txn.keep_since(mark);
                Err(error)
            }
        }
    }
}

impl Calling<'_> {
    async fn begin(&mut self, attempt: &mut Attempt<'_>) -> Result<()> {
        attempt.allow_restart(false);
        settle_locks(attempt).await?;
        let conflicts_max = match self.start {
            Start::OwnTransaction => QUEUED_RETRIES_MAX,
            Start::Savepoint => RETRIES_MAX,
            Start::Nowhere => 0,
        };
        if self.start == Start::Savepoint {
            if let Some(point) = attempt.txn.snapshot().read_point().cloned() {
                // Statements spill only the writes since the newest savepoint.
                spill_writes(attempt, &point)?;
            }
            begin_subtransaction(attempt, INTERNAL_SAVEPOINT)?;
            self.mark = Some(attempt.txn.mark());
        }
        attempt.allow_restart(self.conflicts < conflicts_max && self.long_attempts < RETRIES_MAX);
        Ok(())
    }

    /// The first attempt runs before the leader has been asked. A later one has locks to keep.
    async fn speculate(&self, session: &mut Session) -> Result<Output> {
        let speculates = self.conflicts == 0 && speculation::begin(session).await?;
        loop {
            begin_pipeline(&mut session.attempt());
            let done = self.run_once(session).await;
            if !speculates {
                return done;
            }
            let next =
                if self.start == Start::OwnTransaction && !matches!(done, Ok(Output::CopyIn(_))) {
                    Next::Commit
                } else {
                    Next::Continue
                };
            match speculation::conclude(session, done.as_ref().err(), next).await {
                Verdict::Valid => return done,
                Verdict::Again => {}
                Verdict::Void(error) => return Err(error),
            }
        }
    }

    async fn run_once(&self, session: &mut Session) -> Result<Output> {
        let output = match &*self.prepared.source.statement {
            Statement::Do(_) => Output::Empty,
            _ => run_limited(session, self.prepared, self.params).await?,
        };
        finish(&mut session.attempt(), self.prepared, output).await
    }
}

/// Runs the routines that follow the plan of a client's statement.
pub(super) async fn finish(
    attempt: &mut Attempt<'_>,
    prepared: &Prepared,
    output: Output,
) -> Result<Output> {
    let guard = limits::statement_limits(attempt);
    let routines = async {
        run_routines(attempt, prepared, output)
            .await
            .map_err(Failure::into_error)
    };
    guard.run(pin!(routines)).await
}

/// Discards an implicit transaction that has had a conflict, after `earlier` others.
pub(super) fn begin_again(attempt: &mut Attempt<'_>, conflict: &SqlError, earlier: u32) -> Retry {
    attempt.leave_block(false);
    // The locks in the log end with the transaction. Their next holder may need the other locks, too.
    if attempt.durable_locks().asked_in_transaction() {
        attempt.release_locks();
    }
    attempt.held_locks_mut().note_conflict();
    match conflict.cause {
        Some(Cause::Conflict(table)) if earlier >= CONFLICTS_MAX => Retry::Gates([table].into()),
        Some(_) | None => Retry::Stale,
    }
}

fn return_to(attempt: &mut Attempt<'_>, mark: BlockMark, conflict: SqlError) -> Result<Retry> {
    undo_subtransaction(attempt, mark.position(attempt.txn.savepoints()));
    attempt.txn.forget_since(mark);
    attempt.txn.snapshot_mut().rebase_restored()?;
    match conflict.cause {
        _ if attempt.txn.snapshot().read_point().is_none() => Ok(Retry::Stale),
        Some(Cause::Conflict(table)) => Ok(Retry::Locking(LockRetry::Changed(table))),
        Some(_) | None => Err(conflict),
    }
}
