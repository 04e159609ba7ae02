//! `transaction_timeout` and `clusterd.write_transaction_timeout`.
//!
//! A task of its own ends the session, as `pg_terminate_backend` would. So it does not matter whether the
//! session computes, waits or idles then, and no exception handler can catch the error.

use crate::registry::{CancelHandle, Interrupt};
use crate::settings::Settings;
use crate::task::OwnedTask;
use host::{Host, Instant};
use std::sync::Arc;

/// It outlasts the retries of a transaction, which keep their locks.
#[derive(Default)]
pub(crate) struct TransactionTimer {
    /// As in PostgreSQL, a timeout that is set within a transaction counts from then on.
    began: Option<Instant>,
    statement_began: Option<Instant>,
    /// The start of the first statement that has written or locked.
    wrote: Option<Instant>,
    alarm: Option<(Instant, OwnedTask<()>)>,
}

impl TransactionTimer {
    pub fn begin_statement(
        &mut self,
        host: &Host,
        cancel: &Arc<CancelHandle>,
        settings: &Settings,
    ) {
        self.statement_began = settings
            .write_transaction_timeout()
            .map(|_| host.clock.now());
        self.follow(host, cancel, settings, false);
    }

    /// Sets the alarm for the current settings.
    pub fn follow(
        &mut self,
        host: &Host,
        cancel: &Arc<CancelHandle>,
        settings: &Settings,
        has_written: bool,
    ) {
        let (limit, write_limit) = (
            settings.transaction_timeout(),
            settings.write_transaction_timeout(),
        );
        self.began = limit.map(|_| self.began.unwrap_or_else(|| host.clock.now()));
        if has_written && write_limit.is_some() && self.wrote.is_none() {
            self.wrote = Some(self.statement_began.unwrap_or_else(|| host.clock.now()));
        }
        let limits = [self.began.zip(limit), self.wrote.zip(write_limit)];
        let deadline = limits
            .into_iter()
            .flatten()
            .map(|(since, limit)| since + limit)
            .min();
        if deadline != self.alarm.as_ref().map(|(at, _)| *at) {
            self.alarm = deadline.map(|at| {
                let (late, cancel) = (host.clock.sleep_until(at), Arc::clone(cancel));
                let alarm = async move {
                    late.await;
                    cancel.stop_for(Interrupt::TransactionTimeout);
                };
                (
                    at,
                    OwnedTask::spawn(host, "transaction-timeout", Box::pin(alarm)),
                )
            });
        }
    }

    pub fn end(&mut self) {
        *self = TransactionTimer::default();
    }
}
