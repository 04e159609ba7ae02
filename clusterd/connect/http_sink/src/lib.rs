//! Sends the changes of a relation to an HTTP server, in order and at least once.
//!
//! What this is: a sender of webhooks as the Standard Webhooks specification has them. What this is
//! not: exactly once. The receiver recognizes a repeated request by its id.
//!
//! # The life of one change
//!
//! `connect::sink` gathers the changes of some timestamps, and `messages.rs` divides them into
//! bodies. Before each request the sink commits those times and the body's number as its position.
//! Its successor reads the same times, so it repeats that request with the same id and changes. A
//! runner that was replaced cannot commit, so it sends nothing new. `receiver.rs` signs and posts.
//!
//! # Caveats
//!
//! * One request is in flight, and each costs a commit.
//! * The changes of one timestamp, and so the snapshot, are in memory together.

#![forbid(unsafe_code)]

mod messages;
mod receiver;

use std::sync::Arc;

use connect::http::HttpConnection;
use connect::sink::{Batch, FeedStart, SinkInput, SinkWriter, WriteOutcome, deliver};
use connect::{Backoff, Claim, Connector, Failure, FailureKind, FollowOutcome, Run, State};
use formats::Encoder;
use host::BoxFuture;
use repr::Timestamp;

pub use receiver::{Receiver, ReceiverOptions};

pub struct Sink {
    pub receiver: Receiver,
    /// Identifies the environment and the sink.
    pub id: String,
    pub name: String,
    /// It writes JSON.
    pub encoder: Encoder,
    pub feed: Arc<dyn SinkInput>,
}

impl Connector for Sink {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        Box::pin(async move {
            let (start, delivered) = parse_position(claim.position.as_deref().unwrap_or("0"))
                .ok_or_else(|| {
                    Failure::new(FailureKind::Final, "the position of the sink is not valid")
                        .with_hint("Drop the sink and create it again.")
                })?;
            let mut writer = Writer {
                sink: self,
                run,
                connection: None,
                lower: start.from,
                delivered,
            };
            deliver(run, claim, &*self.feed, start, &mut writer).await
        })
    }
}

/// A position is stored. `5` says that the changes before time 5 are delivered, and `5/9/2` that
/// two bodies of the changes from 5 up to 9 are, too.
fn parse_position(text: &str) -> Option<(FeedStart, usize)> {
    let numbers: Vec<u64> = text
        .split('/')
        .map(|number| number.parse().ok())
        .collect::<Option<_>>()?;
    match numbers[..] {
        [from] => Some((FeedStart::at(Some(from)), 0)),
        [from, upper, delivered] => Some((
            FeedStart {
                from,
                repeat_until: Some(upper),
                is_mirror: false,
            },
            delivered.try_into().ok()?,
        )),
        _ => None,
    }
}

struct Writer<'a> {
    sink: &'a Sink,
    run: Run<'a>,
    connection: Option<HttpConnection>,
    /// The first time of the next batch, and the number of its bodies that are delivered.
    lower: Timestamp,
    delivered: usize,
}

impl SinkWriter for Writer<'_> {
    fn write<'a>(
        &'a mut self,
        batch: Batch,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<WriteOutcome, Failure>> {
        Box::pin(async move {
            let (sink, run, lower, upper) = (self.sink, self.run, self.lower, batch.upper);
            for (number, body) in messages::bodies(sink, batch)?
                .iter()
                .enumerate()
                .skip(self.delivered)
            {
                let position = format!("{lower}/{upper}/{number}");
                run.target.commit(vec![], position.clone(), vec![]).await?;
                claim.position = Some(position);
                let (id, mut backoff) = (
                    format!("msg_{}_{lower}_{number}", sink.id),
                    Backoff::default(),
                );
                while let Err(failure) = sink
                    .receiver
                    .post(&mut self.connection, &id, body, &**run.clock)
                    .await
                {
                    backoff.wait(run, failure).await?;
                    run.target.verify_claim().await?;
                }
                run.status
                    .send_modify(|status| status.enter(State::Streaming));
            }
            (self.lower, self.delivered) = (upper, 0);
            Ok(WriteOutcome::Committed)
        })
    }
}
