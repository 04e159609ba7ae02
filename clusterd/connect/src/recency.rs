//! Requests to confirm that the tables of a source have all that was committed upstream.
//!
//! Requests are numbered. In each round the source notes the last number, asks its server for the
//! current position, waits until it has applied that, and confirms the number. So the requests that
//! arrive during one round share the next one, and each is older than the question that answers it.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use host::Clock;

use crate::{Status, StatusSender};

const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecencyRequests {
    requested: u64,
    confirmed: u64,
}

impl RecencyRequests {
    pub(crate) fn has_open_request(&self) -> bool {
        self.requested > self.confirmed
    }
}

/// Returns when the source has committed all that its server had at the time of this call.
pub async fn request(status: &StatusSender) {
    let mut number = 0;
    status.send_modify(|status| {
        status.recency.requested += 1;
        number = status.recency.requested;
    });
    until(status, |status| status.recency.confirmed >= number).await;
}

/// The requests that one question to the server answers.
pub struct RecencyRound<'a> {
    status: &'a StatusSender,
    last: u64,
}

impl<'a> RecencyRound<'a> {
    /// Waits for a request.
    pub async fn next(status: &'a StatusSender) -> Self {
        until(status, |status| status.recency.has_open_request()).await;
        RecencyRound {
            status,
            last: status.borrow().recency.requested,
        }
    }

    /// Confirms the requests if the source has caught up. Otherwise they stay for the next round.
    pub async fn finish(self, caught_up: Result<(), impl Display>, clock: &dyn Clock) {
        match caught_up {
            Ok(()) => self
                .status
                .send_modify(|status| status.recency.confirmed = self.last),
            Err(error) => {
                tracing::debug!(%error, "cannot ask the upstream server for its position");
                clock.sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Runs the rounds for as long as `work` takes.
pub async fn beside<T>(
    work: impl Future<Output = T>,
    rounds: impl Future<Output = Infallible>,
) -> T {
    tokio::select! {
        biased;
        done = work => done,
        never = rounds => match never {},
    }
}

pub(crate) async fn until(status: &StatusSender, holds: impl FnMut(&Status) -> bool) {
    drop(
        status
            .subscribe()
            .wait_for(holds)
            .await
            .expect("the sender is borrowed"),
    );
}
