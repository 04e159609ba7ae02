//! Cohort scheduling: under load, the connections of a thread pass each stage of a request together.
//!
//! The code of one request, with that of its system calls, is larger than the processor's caches and
//! branch predictors. So a connection yields between stages, and the others that are ready run the same
//! code while it is hot:
//!
//! ```text
//! read A, read B, read C, run A, run B, run C, write A, write B, write C
//! ```
//!
//! A yield may wake another thread, which would slow a lone client. So a connection that has met few
//! others yields only now and then, to notice when the load rises.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;
use std::thread::current;

/// The other connections that must end a stage during a yield to make it pay.
const OTHERS_MIN: u64 = 3;
/// Yields in a row that may be in vain, and the stages that then pass without one.
const MISSES_MAX: u8 = 3;
const SKIPPED_STAGES: u8 = 200;

thread_local! {
    /// The stages that all connections have ended on this thread.
    static STAGES: Cell<u64> = const { Cell::new(0) };
}

/// The state of one connection.
#[derive(Default)]
pub struct Cohort {
    misses: u8,
    stages_to_skip: u8,
}

impl Cohort {
    /// Cancel safe. A statement that shows as active must be ready for a cancel request meanwhile.
    pub async fn end_stage(&mut self) {
        let before = STAGES.get() + 1;
        STAGES.set(before);
        if self.stages_to_skip > 0 {
            self.stages_to_skip -= 1;
            return;
        }
        let thread = current().id();
        requeue().await;
        // A thread that has stolen the task was idle.
        if current().id() == thread && STAGES.get() - before >= OTHERS_MIN {
            self.misses = 0;
        } else if self.misses < MISSES_MAX {
            self.misses += 1;
        } else {
            self.stages_to_skip = SKIPPED_STAGES;
        }
    }
}

/// Moves the task to the end of its thread's queue. Tokio's `yield_now` would also poll all sockets.
async fn requeue() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    /// How often the last of so many busy connections yields in 1,000 stages.
    fn yields(connections: usize) -> usize {
        let connection = async || {
            let mut cohort = Cohort::default();
            for _ in 0..1000 {
                cohort.end_stage().await;
            }
        };
        let mut tasks = Vec::from_iter((0..connections).map(|_| Box::pin(connection())));
        let mut context = Context::from_waker(Waker::noop());
        (0..)
            .take_while(|_| {
                tasks.retain_mut(|task| task.as_mut().poll(&mut context).is_pending());
                !tasks.is_empty()
            })
            .count()
    }

    #[test]
    fn connections_take_turns_only_under_load() {
        assert!(yields(1) < 10);
        assert_eq!(yields(8), 1000);
    }
}
