//! A DO statement outside of a transaction block runs again after a conflict, like other single
//! statements: the client has seen nothing of it.

use super::{Frame, run_outermost};
use crate::run::commit::finish_pipeline;
use crate::run::retry::RETRIES_MAX;
use executor::transaction::block::{begin_pipeline, fail_transaction};
use executor::transaction::locks::settle_locks;
use host::Instant;
use repr::SqlState;
use repr::error::Result;
use session::Session;
use syntax::ast::{Block, Statement};

/// Runs the block in a transaction of its own, and commits that.
pub(super) async fn run_alone(
    session: &mut Session,
    block: &Block,
    deadline: Option<Instant>,
) -> Result<()> {
    let notices = session.messages.notice_count();
    // Advisory locks of the session outlast a rollback.
    let locks = session.locks.counts.clone();
    let mut retries = 0;
    loop {
        begin_pipeline(session);
        let mut frame = Frame::default();
        let done = run_outermost(session, block, &mut frame, deadline).await;
        let may_retry =
            retries < RETRIES_MAX && !frame.forbids_retry && session.locks.counts == locks;
        drop(frame);
        if done.is_err() {
            fail_transaction(session);
        }
        match done.and(finish_pipeline(session).await) {
            Err(error)
                if may_retry
                    && error.sqlstate == SqlState::SERIALIZATION_FAILURE
                    && !error.fatal => {}
            done => return done,
        }
        settle_locks(session).await?;
        session.messages.forget_notices(notices);
        session.adapter.metrics.retries.inc();
        retries += 1;
    }
}

/// Whether it is a query or changes rows. Some other statements, such as PREPARE, outlast a
/// rollback.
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
