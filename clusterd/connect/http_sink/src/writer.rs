//! Divides writes into requests, and repeats or splits each until it is delivered.

use connect::http::HttpConnection;
use connect::sink::{Batch, BatchEnd, RepeatedWrite, SinkWriter, WriteOutcome};
use connect::{Backoff, Claim, Failure, Run, State};
use host::BoxFuture;
use repr::Timestamp;

use crate::Sink;
use crate::messages::{self, ChangeQueue};
use crate::position::{Position, Request};
use crate::receiver::{Cause, Rejection};
use crate::size::{AdaptiveSize, RequestSize};

/// A request is split at this time-out in a row. A receiver that has handled the first attempt late
/// knows the id of the second, and answers it at once.
const TIMEOUTS_BEFORE_SPLIT: usize = 2;
/// An answer is quick if it takes less than the time-out divided by this.
const QUICK_PART: u32 = 4;

pub(crate) struct Writer<'a> {
    sink: &'a Sink,
    run: Run<'a>,
    connection: Option<HttpConnection>,
    size: AdaptiveSize,
    /// The first time of the current write.
    lower: Timestamp,
    /// The request that an earlier run had in flight. All changes before it are delivered.
    interrupted: Option<Request>,
    queue: ChangeQueue,
    /// The changes and the bodies of the current write that have left the queue.
    changes_done: usize,
    bodies_done: usize,
}

impl SinkWriter for Writer<'_> {
    fn write<'a>(
        &'a mut self,
        batch: Batch,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<WriteOutcome, Failure>> {
        Box::pin(async move {
            let write = RepeatedWrite {
                upper: batch.upper,
                is_difference: batch.is_difference,
            };
            let is_last = batch.end != BatchEnd::Piece;
            let state = if is_last {
                State::Streaming
            } else {
                State::Copying
            };
            messages::encode(&self.sink.encoder, batch, &mut self.queue)?;
            while let Some((mut request, mut count)) = self.next_request(is_last) {
                while let Some(fewer) = self.send(write, request, count, claim).await? {
                    (request, count) = (self.next_changes(fewer), fewer);
                }
                self.advance(count);
                self.run.status.send_modify(|status| status.enter(state));
            }
            if !is_last {
                return Ok(WriteOutcome::Copying);
            }
            (self.lower, self.interrupted) = (write.upper, None);
            (self.changes_done, self.bodies_done) = (0, 0);
            self.queue = ChangeQueue::new();
            Ok(WriteOutcome::Committed)
        })
    }
}

impl<'a> Writer<'a> {
    pub fn new(sink: &'a Sink, run: Run<'a>, position: Position) -> Writer<'a> {
        let queue = ChangeQueue::new();
        let frame_bytes = messages::body(&sink.name, &queue, 0).len();
        let bytes = sink.size_max.bytes.saturating_sub(frame_bytes);
        Writer {
            sink,
            run,
            connection: None,
            size: AdaptiveSize::new(RequestSize {
                bytes,
                ..sink.size_max
            }),
            lower: position.lower,
            interrupted: position.in_flight.map(|(_, request)| request),
            queue,
            changes_done: 0,
            bodies_done: 0,
        }
    }

    /// The next request and the number of its changes. `None` if further pieces may add to it.
    fn next_request(&mut self, is_last: bool) -> Option<(Request, usize)> {
        loop {
            let changes = |count| (self.next_changes(count), count);
            let (request, count) = match self.interrupted {
                Some(Request::Changes { first, .. }) if self.changes_done < first => changes(1),
                Some(Request::Changes { count, .. }) => changes(count),
                None if self.sink.may_split => changes(self.size.current().count(&self.queue)),
                Some(Request::Body(_)) | None => (
                    Request::Body(self.bodies_done),
                    RequestSize::DEFAULT.count(&self.queue),
                ),
            };
            if self.queue.is_empty() || count >= self.queue.len() && !is_last {
                return None;
            }
            if self
                .interrupted
                .is_none_or(|interrupted| interrupted == request)
            {
                self.interrupted = None;
                return Some((request, count.min(self.queue.len())));
            }
            self.advance(count);
        }
    }

    fn next_changes(&self, count: usize) -> Request {
        Request::Changes {
            first: self.changes_done,
            count,
        }
    }

    fn advance(&mut self, count: usize) {
        self.queue.drain(..count);
        self.changes_done += count;
        self.bodies_done += 1;
    }

    /// Repeats a request until it is delivered or skipped. If it has to be split instead, returns the
    /// number of changes in its first part.
    async fn send(
        &mut self,
        write: RepeatedWrite,
        request: Request,
        count: usize,
        claim: &mut Claim,
    ) -> Result<Option<usize>, Failure> {
        let (sink, run) = (self.sink, self.run);
        let position = Position {
            lower: self.lower,
            in_flight: Some((write, request)),
        };
        let change = position.single_change();
        if change.is_some() && change == sink.skipped_change {
            return Ok(None);
        }
        run.target
            .commit(vec![], position.to_string(), vec![])
            .await?;
        claim.position = Some(position.to_string());
        let (id, body) = (
            request.id(&sink.id, self.lower),
            messages::body(&sink.name, &self.queue, count),
        );
        let (mut backoff, mut timeouts) = (Backoff::default(), 0);
        loop {
            let began = run.clock.now();
            let posted =
                sink.receiver
                    .post(&mut self.connection, &id, &body, sink.timeout, &**run.clock);
            let Err(Rejection { cause, mut failure }) = posted.await else {
                let is_quick = run.clock.now().since(began) < sink.timeout / QUICK_PART;
                self.size.note_success(body.len(), is_quick);
                return Ok(None);
            };
            timeouts = if cause == Cause::Timeout {
                timeouts + 1
            } else {
                0
            };
            if let Some(change) = &change {
                if cause != Cause::Unreachable {
                    self.offer_skip(&mut failure, change);
                }
            } else if sink.may_split
                && let Some(fewer) = self.split(cause, timeouts, count, body.len())
            {
                return Ok(Some(fewer));
            }
            backoff.wait(run, failure).await?;
            run.target.verify_claim().await?;
        }
    }

    /// The number of changes to go on with, unless a request that has failed is to stay as it is.
    fn split(
        &mut self,
        cause: Cause,
        timeouts: usize,
        count: usize,
        bytes: usize,
    ) -> Option<usize> {
        if matches!(cause, Cause::TooLarge | Cause::Timeout) {
            self.size.shrink(bytes);
        }
        let splits = match cause {
            Cause::TooLarge | Cause::BadContent => true,
            Cause::Timeout => timeouts >= TIMEOUTS_BEFORE_SPLIT,
            // ALTER SINK may have lowered the limit.
            Cause::OtherStatus | Cause::Unreachable => {
                count > self.sink.size_max.count(&self.queue)
            }
        };
        splits.then(|| {
            self.size
                .current()
                .count(&self.queue)
                .min(count.div_ceil(2))
        })
    }

    fn offer_skip(&self, failure: &mut Failure, change: &str) {
        failure.message += &format!(" for the change {}", messages::excerpt(&self.queue[0]));
        let hint = failure.hint.get_or_insert_default();
        *hint += &format!(" To give the change up: ALTER SINK ... SKIP CHANGE '{change}'");
    }
}
