//! A DO statement outside of a transaction block runs again after a conflict, like other single
//! statements: the client has seen nothing of it.

use super::{Frame, run_outermost};
use crate::run::commit::finish_pipeline;
use crate::run::retry::{self, RETRIES_MAX, Retry, Retryable};
use executor::transaction::block::{begin_pipeline, fail_transaction};
use executor::transaction::durable_locks::settle_locks;
use host::Instant;
use repr::SqlState;
use repr::error::Result;
use session::Session;
use session::adapter::fair::QueueWaitOutcome;
use session::transaction::failure::Failure;
use syntax::ast::{PlpgsqlBlock, Statement};

struct SingleDo<'a> {
    block: &'a PlpgsqlBlock,
    deadline: Option<Instant>,
    retries: u32,
    /// Whether a rollback has undone all that the last attempt did.
    is_undone: bool,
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
            is_undone: false,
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
        // Advisory locks of the session outlast a rollback.
        let locks = session.durable_locks().session_locks().clone();
        begin_pipeline(&mut session.attempt());
        let mut frame = Frame::default();
        let done = run_outermost(session, self.block, &mut frame, self.deadline).await;
        self.is_undone = !frame.forbids_retry && *session.durable_locks().session_locks() == locks;
        drop(frame);
        if done.is_err() {
            fail_transaction(&mut session.attempt());
        }
        Ok(done.and(finish_pipeline(session).await)?)
    }

    fn discard(&mut self, _: &mut Session, failure: Failure) -> Result<Retry> {
        let error = failure.into_error();
        let is_conflict = error.sqlstate == SqlState::SERIALIZATION_FAILURE && !error.fatal;
        self.retries += 1;
        if is_conflict && self.is_undone && self.retries <= RETRIES_MAX {
            Ok(Retry::Stale)
        } else {
            Err(error)
        }
    }
}

/// Whether the statement is a query or changes rows. Some other statements, such as PREPARE,
/// outlast a rollback.
pub(super) fn is_repeatable(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Query(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::With(_)
            | Statement::Merge(_)
    )
}
