//! The client of one or more subscriptions: its limits, and when its task has work.

use crate::query::recorded::QueryRunner;
use futures::future::OptionFuture;
use repr::Timestamp;
use repr::error::Result;
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::subscriptions::{DataflowPermit, IdleTurns};
use session::registry::CancelHandle;
use session::subject::Subject;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

pub struct Subscriber {
    pub(super) runner: QueryRunner,
    /// Notified by a hit of any of its subscriptions.
    pub(super) wake: Arc<Notify>,
    role: String,
    dataflows_max: Option<usize>,
    idle_turns: IdleTurns,
}

impl Subscriber {
    /// `timeout` applies to each run of a query.
    pub fn new(attempt: &Attempt<'_>, timeout: Option<Duration>) -> Arc<Subscriber> {
        let adapter = Arc::clone(attempt.adapter);
        // The session's own handle belongs to its next statements.
        let cancel = Arc::new(CancelHandle::new(Arc::clone(&adapter.host().clock)));
        cancel.attach(Arc::clone(attempt.memory), None);
        Arc::new(Subscriber {
            wake: Arc::default(),
            role: attempt.context.role().to_owned(),
            dataflows_max: attempt
                .context
                .settings
                .known("clusterd.dataflows_max")
                .parse()
                .ok(),
            idle_turns: adapter.subscriptions().idle_turns(),
            runner: QueryRunner {
                adapter,
                cancel,
                memory: Arc::clone(attempt.memory),
                timeout,
                long_run: attempt
                    .subject()
                    .map(|of| Arc::clone(of.long_run()))
                    .unwrap_or_default(),
                subject: attempt.subject().cloned(),
            },
        })
    }

    pub(super) fn adapter(&self) -> &Arc<Adapter> {
        &self.runner.adapter
    }

    pub(super) fn subject(&self) -> Option<&Arc<Subject>> {
        self.runner.subject.as_ref()
    }

    /// Interrupts the runs that are in progress, and all later ones.
    pub fn hang_up(&self) {
        self.runner.cancel.hang_up();
    }

    pub(super) fn dataflow_permit(&self) -> Result<DataflowPermit> {
        self.adapter()
            .subscriptions()
            .dataflow_permit(&self.role, self.dataflows_max)
    }

    /// Plans within the limits of memory and stack. `work` must change nothing: see
    /// [`plan::budget`].
    pub(super) fn plan<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        host::block_in_place(|| plan::budget::within(Arc::clone(&self.runner.cancel) as _, work))?.0
    }

    /// Waits for a hit, or for the connection's turn to hear of progress. Returns the time that its
    /// subscriptions have to reach then, which is at least `upper`. Cancel-safe.
    pub async fn next_time(
        &self,
        upper: Timestamp,
        first_hit: impl Fn() -> Option<Timestamp>,
    ) -> Timestamp {
        let mut turn = pin!(self.idle_turns.next(self.adapter()));
        loop {
            let (adapter, hit) = (self.adapter(), first_hit());
            let now = adapter.env().storage().view().last_ts();
            if let Some(hit) = hit.filter(|hit| *hit <= now) {
                return hit.max(upper);
            }
            // The time causes hits, and a view without tables announces its changes long before they are due.
            let wait_us = hit.map(|hit| hit.saturating_sub(adapter.env().wall_us()));
            if wait_us == Some(0) {
                return now.max(upper);
            }
            let due = OptionFuture::from(
                wait_us.map(|us| adapter.host().clock.sleep(Duration::from_micros(us))),
            );
            tokio::select! {
                biased;
                () = self.wake.notified() => {}
                () = &mut turn => return upper,
                Some(()) = due => {}
            }
        }
    }
}
