//! The limits of a running statement: cancellation, its timeout, shutdown, and its memory.

use crate::Attempt;
use crate::Session;
use crate::registry::{CancelHandle, RunningGuard};
use crate::statement::output::RowSet;
use crate::transaction::Transaction;
use repr::error::Result;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// Ends a statement early: when it is cancelled, at its timeout, or at shutdown.
pub struct StatementLimits {
    cancel: Arc<CancelHandle>,
    timeout: Option<Duration>,
}

impl StatementLimits {
    /// Runs the statement. It is ended early only if its commit has not been sent. Long function
    /// calls are interrupted, too.
    pub async fn run<T>(self, mut statement: impl Future<Output = Result<T>> + Unpin) -> Result<T> {
        let _running = self.cancel.running(self.timeout);
        let mut statement = poll_fn(|context| {
            let interrupt: Arc<CancelHandle> = Arc::clone(&self.cancel);
            let polled = plan::interruptible(interrupt, || Pin::new(&mut statement).poll(context));
            if polled.is_pending() {
                self.cancel.has_waited();
            }
            polled
        });
        let depth = self.cancel.call_depth();
        loop {
            let reason = tokio::select! {
                biased;
                done = &mut statement => return done,
                reason = self.cancel.ended_early() => reason,
            };
            if self.cancel.is_committing() && self.cancel.call_depth() == depth {
                return statement.await;
            }
            if self.cancel.call_depth() == depth {
                return Err(reason);
            }
            // The routine that is running ends by itself, unless a handler catches the error.
            let mut is_woken = false;
            let until_woken = poll_fn(|context| match Pin::new(&mut statement).poll(context) {
                Poll::Ready(done) => Poll::Ready(Some(done)),
                Poll::Pending if is_woken || self.cancel.call_depth() == depth => Poll::Ready(None),
                Poll::Pending => {
                    is_woken = true;
                    Poll::Pending
                }
            });
            if let Some(done) = until_woken.await {
                return done;
            }
        }
    }

    /// As [`StatementLimits::run`], for work that does not wait.
    pub fn compute<T>(self, work: impl FnOnce() -> T) -> T {
        let _running = self.cancel.running(self.timeout);
        plan::interruptible(self.cancel, work)
    }
}

/// The limits for the session's next statement.
pub fn statement_limits(attempt: &Attempt<'_>) -> StatementLimits {
    StatementLimits {
        cancel: Arc::clone(attempt.cancel),
        timeout: statement_timeout(attempt),
    }
}

/// A failed transaction has no timeout. It accepts only rollbacks, and those must not be ended by
/// the setting that they undo.
pub fn statement_timeout(attempt: &Attempt<'_>) -> Option<Duration> {
    let timeout = attempt.context.settings.statement_timeout();
    timeout.filter(|_| !attempt.txn.status().has_failed())
}

/// Starts the statement timeout, for a new statement or for the next part of its rows, and sets
/// what it may hold.
pub fn start_clock(session: &mut Session) {
    let settings = &session.context.settings;
    let limit = settings.statement_timeout();
    session.parts.ends_at = limit.map(|limit| session.adapter.host().clock.now() + limit);
    let memory = settings.memory_bytes_max();
    session.memory.set_bytes_max(memory.unwrap_or(usize::MAX));
}

/// Marks the statement as running for the rest of its timeout, as while its rows are sent.
pub fn mark_sending(session: &Session) -> RunningGuard {
    session.cancel.running_until(session.parts.ends_at)
}

/// Whether the statement can still fail while its rows are sent. A write that has already been
/// committed cannot.
pub fn may_still_fail(txn: &Transaction, rows: &RowSet) -> bool {
    txn.status().is_block() || !rows.is_of_write()
}
