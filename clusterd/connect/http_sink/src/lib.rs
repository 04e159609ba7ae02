//! Sends the changes of a relation to an HTTP server, in order and at least once.
//!
//! What this is: a sender of webhooks as the Standard Webhooks specification has them. What this is
//! not: exactly once. The receiver recognizes a repeated request by its id.
//!
//! # The life of one change
//!
//! `connect::sink` gathers the changes of some timestamps into a write, and `messages.rs` encodes
//! them. `writer.rs` takes as many for a request as `size.rs` allows. Before each request it commits
//! the times of the write and the numbers of the changes (`position.rs`). Its successor reads the same
//! times, so it repeats that request with the same id and changes. A runner that was replaced cannot
//! commit, so it sends nothing new. `receiver.rs` signs and posts.
//!
//! # Caveats
//!
//! * One request is in flight, and each costs a commit.
//! * The changes of one timestamp are in memory together, unless they are a snapshot or a difference.
//! * The parts of a request that was split have new ids, although the receiver may have handled it.

#![forbid(unsafe_code)]

mod messages;
mod position;
mod receiver;
mod size;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use connect::sink::{SinkInput, deliver};
use connect::{Claim, Connector, Failure, FailureKind, FollowOutcome, Run};
use formats::Encoder;
use host::BoxFuture;
use position::Position;
use repr::Timestamp;
use writer::Writer;

pub use position::single_change;
pub use receiver::{DEFAULT_TIMEOUT, Receiver, ReceiverOptions};
pub use size::RequestSize;

pub struct Sink {
    pub receiver: Receiver,
    /// Identifies the environment and the sink.
    pub id: String,
    pub name: String,
    /// It writes JSON.
    pub encoder: Encoder,
    pub feed: Arc<dyn SinkInput>,
    /// The feed has no earlier times. A restore may move this past the position.
    pub begin: Timestamp,
    pub size_max: RequestSize,
    pub timeout: Duration,
    /// Whether all nodes can read positions that count changes. Otherwise requests keep their size.
    pub may_split: bool,
    /// A change that is not to be sent again: see [`single_change`].
    pub skipped_change: Option<String>,
}

impl Connector for Sink {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        Box::pin(async move {
            let position = Position::parse(claim.position.as_deref().unwrap_or("0"))
                .ok_or_else(|| {
                    Failure::new(FailureKind::Final, "the position of the sink is not valid")
                        .with_hint("Drop the sink and create it again.")
                })?
                .not_before(self.begin);
            let mut writer = Writer::new(self, run, position);
            deliver(run, claim, &*self.feed, position.feed_start(), &mut writer).await
        })
    }
}
