//! A DO statement outside of a transaction block runs again after a conflict, like other single
//! statements: the client has seen nothing of it.

use super::run_outermost;
use crate::run::commit::finish_pipeline;
use crate::run::retry::{self, QUEUED_RETRIES_MAX, RETRIES_MAX, Retry, Retryable};
use executor::transaction::block::fail_transaction;
use executor::transaction::durable_locks::settle_locks;
use host::Instant;
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Session;
use session::adapter::fair::QueueWaitOutcome;
use session::locks::durable::SessionLock;
use session::transaction::failure::Failure;
use std::collections::BTreeMap;
use std::time::Duration;
use syntax::ast::PlpgsqlBlock;

/// Of the blocks that read a row and then wait for it, only one commits at a time, so a block may
/// need an attempt for each of the others. Only attempts that take this long have the lower limit.
const LONG_ATTEMPT: Duration = Duration::from_secs(1);

/// Allows another attempt while the session's advisory locks, which outlast a rollback, are as they
/// were at the start.
#[derive(Clone)]
pub(super) struct RetryPermit(BTreeMap<SessionLock, u64>);

impl RetryPermit {
    pub fn holds(&self, session: &Session) -> bool {
        *session.durable_locks().session_locks() == self.0
    }
}

struct SingleDo<'a> {
    block: &'a PlpgsqlBlock,
    deadline: Option<Instant>,
    retries: u32,
    long_attempts: u32,
    /// Whether the last attempt has kept its [`RetryPermit`].
    can_retry: bool,
}

/// Runs the block in a transaction of its own, and commits that.
pub(super) async fn run_alone(
    session: &mut Session,
    block: &PlpgsqlBlock,
    deadline: Option<Instant>,
) -> Result<()> {
    retry::run(
        session,
        SingleDo {
            block,
            deadline,
            retries: 0,
            long_attempts: 0,
            can_retry: false,
        },
    )
    .await
}

impl Retryable for SingleDo<'_> {
    type Output = ();

    async fn attempt(
        &mut self,
        session: &mut Session,
        _: Option<QueueWaitOutcome>,
    ) -> Result<(), Failure> {
        settle_locks(&mut session.attempt()).await?;
        let began = session.adapter().host().clock.now();
        let has_retries = self.retries < QUEUED_RETRIES_MAX && self.long_attempts < RETRIES_MAX;
        let locks = session.durable_locks().session_locks().clone();
        let permit = has_retries.then_some(RetryPermit(locks));
        let (done, can_retry) = run_outermost(session, self.block, permit, self.deadline).await;
        self.can_retry = can_retry;
        let took = session.adapter().host().clock.now().since(began);
        self.long_attempts += u32::from(took >= LONG_ATTEMPT);
        if done.is_err() {
            fail_transaction(&mut session.attempt());
        }
        Ok(done.and(finish_pipeline(session).await)?)
    }

    fn discard(&mut self, _: &mut Session, failure: Failure) -> Result<Retry> {
        let error = failure.into_error();
        self.retries += 1;
        if is_conflict(&error) && self.can_retry {
            Ok(Retry::Stale)
        } else {
            Err(error)
        }
    }
}

pub(super) fn is_conflict(error: &SqlError) -> bool {
    error.sqlstate == SqlState::SERIALIZATION_FAILURE && !error.fatal
}
