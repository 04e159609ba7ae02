//! A request: the statements that a client has sent without waiting for an answer.
//!
//! A read point has to be requested after a statement has arrived, so one confirmation serves all
//! statements of a request. They may also run before the leader has been asked: see [`speculation`].

pub mod speculation;

use crate::adapter::Adapter;
use host::Instant;
use speculation::Speculation;
use std::time::Duration;

/// Later statements of a long request get a new read point. Otherwise one that follows `pg_sleep`
/// could miss the commits of that time. A confirmation lasts for at least a round trip, or a request on a slow
/// network would do little but wait for the next one.
const CONFIRMED_FOR: Duration = Duration::from_millis(10);
/// After a failed validation, this many of the session's requests wait for their read points. The
/// number doubles while validations fail soon after such a pause.
const CAUTIOUS_REQUESTS_MIN: u32 = 2;
const CAUTIOUS_REQUESTS_MAX: u32 = 256;

/// The state of the request that a session is running.
#[derive(Default)]
pub struct Request {
    /// Outside of a request, no confirmation is shared.
    is_open: bool,
    confirmed_until: Option<Instant>,
    speculation: Option<Box<Speculation>>,
    /// The number of requests since a validation of this session has failed.
    since_loss: u32,
    cautious_requests: u32,
}

impl Request {
    /// Called when statements have arrived that no earlier confirmation covers.
    pub fn begin(&mut self) {
        (self.is_open, self.confirmed_until) = (true, None);
        self.since_loss = self.since_loss.saturating_add(1);
    }

    pub fn end(&mut self) {
        (self.is_open, self.confirmed_until) = (false, None);
    }

    /// Whether this node has applied all that was acknowledged before the request arrived.
    pub fn is_confirmed(&self, now: impl FnOnce() -> Instant) -> bool {
        (self.confirmed_until).is_some_and(|until| now() < until)
    }

    pub fn note_confirmed(&mut self, adapter: &Adapter) {
        let lasts = CONFIRMED_FOR.max(adapter.env().group().round_trip());
        self.confirmed_until = self.is_open.then(|| adapter.host().clock.now() + lasts);
    }

    /// Makes the next attempt ask the leader, for the commit that the last one has lost to.
    pub fn forget_confirmation(&mut self) {
        self.confirmed_until = None;
    }

    pub fn note_lost(&mut self) {
        if self.since_loss > 2 * self.cautious_requests {
            self.cautious_requests = CAUTIOUS_REQUESTS_MIN;
        } else if self.since_loss > 0 {
            self.cautious_requests = (2 * self.cautious_requests).min(CAUTIOUS_REQUESTS_MAX);
        }
        self.since_loss = 0;
    }

    /// Whether a validation has failed so recently that the next one would probably fail, too.
    pub fn is_cautious(&self) -> bool {
        self.cautious_requests > 0 && self.since_loss <= self.cautious_requests
    }

    /// The speculation, for as long as its statements can be taken back.
    pub fn speculation(&self) -> Option<&Speculation> {
        self.speculation.as_deref().filter(|open| !open.is_over())
    }

    pub fn speculation_mut(&mut self) -> Option<&mut Speculation> {
        (self.speculation.as_deref_mut()).filter(|open| !open.is_over())
    }

    /// Whether a speculation has begun and still has its savepoint.
    pub fn has_speculation(&self) -> bool {
        self.speculation.is_some()
    }

    pub fn set_speculation(&mut self, speculation: Box<Speculation>) {
        self.speculation = Some(speculation);
    }

    pub fn take_speculation(&mut self) -> Option<Box<Speculation>> {
        self.speculation.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_while_validations_fail_and_shrink_after_successes() {
        let mut request = Request::default();
        let lose = |request: &mut Request| {
            request.note_lost();
            request.note_lost();
            let is_cautious = |_: &u32| {
                request.begin();
                request.is_cautious()
            };
            (0..).take_while(is_cautious).count()
        };
        request.begin();
        assert!(!request.is_cautious());
        let pauses = Vec::from_iter((0..9).map(|_| lose(&mut request)));
        assert_eq!(pauses, [2, 4, 8, 16, 32, 64, 128, 256, 256]);
        (0..256).for_each(|_| request.begin());
        assert_eq!(lose(&mut request), 2);
    }
}
