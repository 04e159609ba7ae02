//! Evaluates a peek over its snapshot, on the node that has the replica.
//!
//! Most peeks take microseconds, less than a switch to another thread. Nobody knows in advance which
//! do, because a filter decides how many rows a limit needs. So every peek begins on the caller's
//! task. One that has not ended within [`INLINE_MAX`] starts over on a thread that may block, where
//! it ends early if the caller has gone.

use super::Shared;
use compute::{ReplicaHandle, Snapshot};
use host::{Clock, Instant};
use plan::effort::{Interrupt, interruptible};
use protocol::{Peek, PeekResponse, Refusal};
use repr::{SqlError, SqlState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a peek may delay the other tasks of its thread.
const INLINE_MAX: Duration = Duration::from_micros(250);

/// Tells an evaluation when to end.
#[derive(Default)]
struct StopSignal {
    is_set: AtomicBool,
    /// When the signal sets itself.
    deadline: Option<(Arc<dyn Clock>, Instant)>,
}

/// Sets the signal when it is dropped.
struct StopOnDrop(Arc<StopSignal>);

/// Answers a peek from its snapshot. Dropping the future cancels the evaluation.
pub(super) async fn evaluate(
    shared: &Shared,
    handle: &ReplicaHandle,
    snapshot: Snapshot,
    peek: Peek,
) -> PeekResponse {
    let clock = &shared.host.clock;
    let inline = Arc::new(StopSignal {
        is_set: AtomicBool::new(false),
        deadline: Some((Arc::clone(clock), clock.now() + INLINE_MAX)),
    });
    if let Some(response) = answer(&snapshot, &peek, &inline) {
        return response;
    }
    let signal = Arc::new(StopSignal::default());
    let _stop = StopOnDrop(Arc::clone(&signal));
    let (sender, receiver) = oneshot::channel();
    let pending = handle.count_peek();
    let work = move || {
        let response = answer(&snapshot, &peek, &signal);
        drop(pending);
        drop(sender.send(response));
    };
    drop(shared.host.spawn.spawn_blocking("peek", Box::new(work)));
    let response = receiver.await.ok().flatten();
    response.unwrap_or(PeekResponse::Refused(Refusal::Stopping))
}

/// `None`: the signal has ended the evaluation.
fn answer(snapshot: &Snapshot, peek: &Peek, signal: &Arc<StopSignal>) -> Option<PeekResponse> {
    // The guard also covers the compilation of an MFP that a peer has sent.
    let work = || plan::guarded(|| Ok(snapshot.answer(peek, &|| signal.check().is_ok())));
    let response = interruptible(Arc::clone(signal) as Arc<dyn Interrupt>, work);
    let is_whole = !signal.is_set.load(Ordering::Relaxed);
    is_whole.then(|| response.unwrap_or_else(PeekResponse::Error))
}

impl Interrupt for StopSignal {
    fn check(&self) -> Result<(), SqlError> {
        if let Some((clock, deadline)) = &self.deadline
            && clock.now() >= *deadline
        {
            self.is_set.store(true, Ordering::Relaxed);
        }
        if self.is_set.load(Ordering::Relaxed) {
            return Err(SqlError::new(
                SqlState::QUERY_CANCELED,
                "the read was stopped",
            ));
        }
        Ok(())
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.is_set.store(true, Ordering::Relaxed);
    }
}
