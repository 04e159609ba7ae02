//! The retry driver: the only loop that runs work again after an attempt without effect.
//!
//! Statements, calls of routines and the commit of a block say which failures they retry ([`Retryable`]). The
//! driver takes back the notices of the failed attempt, waits for what the next one needs, and
//! moves a block to a later read point.

use super::replay::{follow_altered_tables, notice_changed_rights};
use executor::query::advance::advance;
use executor::transaction::conflict;
use executor::transaction::durable_locks::wait_in_log;
use executor::transaction::locks::{self, close_gates, step_aside};
use executor::transaction::priority::take_priority;
use executor::transaction::speculation;
use fault_injection::Bug;
use repr::ShardId;
use repr::error::Result;
use session::Attempt;
use session::Session;
use session::adapter::fair::{ContentionKey, QueueWaitOutcome};
use session::transaction::failure::{Failure, LockRetry};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often work that was rejected without any effect is retried at a new read point before the
/// client gets the error.
pub(super) const RETRIES_MAX: u32 = 10;
/// The same for work that has waited for its turn. It can conflict only with work outside of its
/// queue.
pub(super) const QUEUED_RETRIES_MAX: u32 = 100;

/// Work of which the client sees nothing until an attempt has succeeded.
pub(super) trait Retryable<S = Session> {
    type Output;

    /// `round` is the place in a round that [`Retry::Turn`] has led to.
    fn attempt(
        &mut self,
        session: &mut S,
        round: Option<QueueWaitOutcome>,
    ) -> impl Future<Output = Result<Self::Output, Failure>> + Send;

    /// Cleans up after a failed attempt and says what has to happen before the next one, or returns
    /// the client's error.
    fn discard(&mut self, session: &mut S, failure: Failure) -> Result<Retry>;
}

/// A session, or the parts of it that the statements of routines have.
pub(super) trait Attempts {
    fn attempt(&mut self) -> Attempt<'_>;
}

impl Attempts for Session {
    fn attempt(&mut self) -> Attempt<'_> {
        Session::attempt(self)
    }
}

impl Attempts for Attempt<'_> {
    fn attempt(&mut self) -> Attempt<'_> {
        self.again()
    }
}

/// The step between two attempts.
pub(super) enum Retry {
    /// The next attempt only needs a newer read point.
    Stale,
    /// The next attempt needs the commit that the last one has lost to, but takes no read point.
    CatchUp,
    Locking(LockRetry),
    /// Wait behind the statements that change the same data, and share a commit with them if
    /// `joins_round`.
    Turn {
        of: ContentionKey,
        joins_round: bool,
    },
    /// Keep others from committing to these tables.
    Gates(BTreeSet<ShardId>),
    /// The same for about as long as the `lost` attempt has taken.
    Priority {
        tables: BTreeSet<ShardId>,
        lost: Duration,
    },
}

pub(super) async fn run<S: Attempts, W: Retryable<S>>(
    session: &mut S,
    mut work: W,
) -> Result<W::Output> {
    let (notices, mut round) = (session.attempt().messages.notice_count(), None);
    loop {
        let retry = match work.attempt(session, round.take()).await {
            Ok(output) => return Ok(output),
            Err(failure) => work.discard(session, failure)?,
        };
        if !Bug::DiscardedNoticesSent.is_active() {
            session.attempt().messages.forget_notices(notices);
        }
        round = Box::pin(prepare(&mut session.attempt(), retry)).await?;
    }
}

pub(super) async fn prepare(
    attempt: &mut Attempt<'_>,
    retry: Retry,
) -> Result<Option<QueueWaitOutcome>> {
    // The commit at the end of a pipeline does not run under a guard.
    if attempt.cancel.is_running() {
        attempt.cancel.check()?;
    }
    attempt.request_mut().forget_confirmation();
    if attempt.txn.status().is_single() {
        // The statement may share its next commit with others, which cannot validate for it.
        speculation::end(attempt).await?;
    }
    // A wait for a lock is no conflict.
    if !matches!(retry, Retry::Locking(_)) {
        attempt.adapter.metrics().retries.inc();
    }
    match retry {
        Retry::Stale => {}
        Retry::CatchUp => drop(attempt.adapter.read_points().join().await?),
        Retry::Locking(why) => wait_and_advance(attempt, why).await?,
        Retry::Turn { of, joins_round } => return take_turn(attempt, of, joins_round).await,
        Retry::Gates(tables) => close_gates(attempt, tables).await?,
        Retry::Priority { tables, lost } => take_priority(attempt, tables, lost).await?,
    }
    Ok(None)
}

async fn wait_and_advance(attempt: &mut Attempt<'_>, why: LockRetry) -> Result<()> {
    let mut changed = None;
    match why {
        LockRetry::Blocked(wanted) => locks::wait(attempt, wanted).await?,
        LockRetry::WaitsInLog => {
            step_aside(attempt);
            wait_in_log(attempt).await?;
        }
        LockRetry::Missed => {
            attempt.running_mut().count_miss();
            // This node may not know yet who has locked the rows.
            attempt.adapter.read_points().join().await?;
        }
        LockRetry::Changed(shard) => changed = Some(shard),
        LockRetry::Outdated => {}
    }
    notice_changed_rights(attempt);
    if attempt.txn.depends_on_catalog() {
        // The savepoint of a speculation would keep the block at its catalog.
        speculation::end(attempt).await?;
    }
    follow_altered_tables(attempt)
        .await
        .map_err(Failure::into_error)?;
    match (advance(attempt).await, changed) {
        (Err(error), Some(shard)) => Err(conflict::at_statement(attempt, shard, error)),
        // The next attempt finds out whether its rows have changed.
        (_, _) => Ok(()),
    }
}

/// Returns a place in a round, or keeps the turn for all further attempts.
async fn take_turn(
    attempt: &mut Attempt<'_>,
    of: ContentionKey,
    joins_round: bool,
) -> Result<Option<QueueWaitOutcome>> {
    if attempt.held_locks().turn() == Some(of) {
        return Ok(None);
    }
    // Release the current turn first: two statements that wait for each other's turns would
    // deadlock.
    step_aside(attempt);
    let place = tokio::select! {
        biased;
        place = attempt.adapter.queue(of, joins_round) => place,
        error = attempt.cancel.ended_early() => return Err(error),
    };
    Ok(match place {
        QueueWaitOutcome::First(turn) if !joins_round => {
            attempt.held_locks_mut().set_turn(Some(turn));
            None
        }
        place => Some(place),
    })
}
