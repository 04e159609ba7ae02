//! Lets a fast source gather its changes for a moment, so that its commits are few and large.
//!
//! The database [asks for that](Target::gathering) only while it gains from it. A request for recency
//! ends the wait at once.

use host::{Clock, Instant};

use crate::{StatusSender, Target, recency};

/// The next commit should wait until this time, or until it has this size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gathering {
    pub until: Instant,
    pub bytes: usize,
}

/// The size at which a batch is full, if that is `usual` without gathering.
pub fn batch_bytes(target: &dyn Target, usual: usize) -> usize {
    target
        .gathering()
        .map_or(usual, |gathering| gathering.bytes.max(usual))
}

/// The time until which changes of this size should wait for more; `None` if they are to be committed.
pub fn waits_until(
    target: &dyn Target,
    status: &StatusSender,
    clock: &dyn Clock,
    bytes: usize,
) -> Option<Instant> {
    let gathering = target.gathering()?;
    let waits = (1..gathering.bytes).contains(&bytes)
        && clock.now() < gathering.until
        && !status.borrow().recency.has_open_request();
    waits.then_some(gathering.until)
}

/// Resolves when the wait of [`waits_until`] is over. Never resolves if there is none.
pub async fn ended(until: Option<Instant>, status: &StatusSender, clock: &dyn Clock) {
    let Some(until) = until else {
        return std::future::pending().await;
    };
    tokio::select! {
        biased;
        () = clock.sleep_until(until) => {}
        () = recency::until(status, |status| status.recency.has_open_request()) => {}
    }
}
