//! Sends entries to one follower without waiting for the answers to earlier ones.
//!
//! Each append is a call of its own. Calls may overtake each other, so one that is sent while others
//! are in flight is an [`RpcKind::AppendNext`]: the follower holds it until its log has the entry
//! before. Answers go to openraft in the order of the requests. A request without entries only
//! carries the committed position, and gets no answer; if it is lost, the next heartbeat repeats it.
//!
//! No append fails merely because it takes long: the link or the follower's disk may be slow, and
//! sending it again would only add to their work. It fails when its connection ends, or when it is
//! evidently lost: the transport has nothing left to deliver, and the follower has answered a
//! heartbeat that was sent well after that. A follower answers heartbeats only when all that it has
//! received is on disk, so the append's answer would have come first.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{BoxStream, FuturesOrdered};
use host::{BoxFuture, Instant};
use openraft::error::RPCError;
use openraft::network::RPCTypes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::append::SentAppend;
use super::{Appended, Client, unreachable_because};
use crate::peers::PeerError;
use crate::rpc::{self, RpcKind};
use crate::types::{Types, log_id};

/// Limits on the appends in flight to one follower.
const REQUESTS_MAX: usize = 32;
const BYTES_MAX: usize = 8 << 20;
/// Frees the resources of a follower whose disk hangs for good.
const ANSWER_WITHIN: Duration = Duration::from_secs(3600);
/// The log is kept for a follower that is catching up until it has this size. Then the follower
/// gets a snapshot instead.
const LOG_BYTES_MAX: u64 = 1 << 30;
/// The transport cannot see a slow link behind a relay. So the margin before a request counts as lost
/// allows for this rate there, and doubles with each loss, at most [`DOUBLINGS_MAX`] times.
const RELAYED_BYTES_PER_MS: u64 = 256;
const DOUBLINGS_MAX: u32 = 12;

type Request = AppendEntriesRequest<Types>;
type Answer = Result<AppendEntriesResponse<Types>, PeerError>;

/// Sends the requests, and returns their answers up to the first failure.
pub(super) fn send<'a>(
    client: &'a mut Client,
    requests: BoxStream<'static, Request>,
) -> BoxStream<'a, Appended> {
    let pipeline = AppendPipeline {
        check: client
            .shared
            .host
            .clock
            .sleep(client.shared.timeouts.heartbeat()),
        client,
        requests,
        is_open: true,
        has_begun: false,
        in_flight: VecDeque::new(),
        answers: FuturesOrdered::new(),
        progress: OldestRequest::New,
    };
    let answers = futures::stream::unfold(Some(pipeline), |pipeline| async move {
        let mut pipeline = pipeline?;
        let answer = pipeline.next_answer().await?;
        let goes_on = matches!(answer, Ok(Ok(_)));
        Some((answer, goes_on.then_some(pipeline)))
    });
    answers.boxed()
}

struct AppendPipeline<'a> {
    client: &'a mut Client,
    requests: BoxStream<'static, Request>,
    /// Whether `requests` may have more.
    is_open: bool,
    /// Whether a request was taken. openraft needs an answer to the first one.
    has_begun: bool,
    /// The requests of `answers`, with their sizes in bytes.
    in_flight: VecDeque<(SentAppend, usize)>,
    answers: FuturesOrdered<BoxFuture<'static, Answer>>,
    /// The timer of [`AppendPipeline::check_progress`].
    check: BoxFuture<'static, ()>,
    progress: OldestRequest,
}

/// The state of the oldest request in flight, as of the last check.
#[derive(Clone, Copy)]
enum OldestRequest {
    /// It has become the oldest since the last check.
    New,
    InTransit,
    /// The transport had delivered everything by this time.
    DeliveredBy(Instant),
}

impl AppendPipeline<'_> {
    async fn next_answer(&mut self) -> Option<Appended> {
        loop {
            let (may_send, waits) = (self.is_open && self.has_room(), !self.in_flight.is_empty());
            let step = tokio::select! {
                biased;
                Some(answer) = self.answers.next() => return Some(self.accept(answer)),
                request = self.requests.next(), if may_send => self.send(request),
                () = &mut self.check, if waits => self.check_progress().map(|()| None),
                else => return None,
            };
            match step {
                Ok(None) => {}
                Ok(Some(known)) => return Some(Ok(Ok(known.last.map(log_id)))),
                Err(error) => return Some(Err(error)),
            }
        }
    }

    fn has_room(&self) -> bool {
        let bytes: usize = self.in_flight.iter().map(|(_, bytes)| bytes).sum();
        self.in_flight.is_empty()
            || self.in_flight.len() < REQUESTS_MAX
                && bytes < BYTES_MAX
                && self.client.is_pipelined()
    }

    /// Sends a request. Returns it instead if the follower has acknowledged its entries before.
    fn send(&mut self, request: Option<Request>) -> Result<Option<SentAppend>, RPCError<Types>> {
        let Some(mut request) = request else {
            self.is_open = false;
            return Ok(None);
        };
        let client = &*self.client;
        let sent = client.admit(&request)?;
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        if request.entries.is_empty() && has_begun && client.is_pipelined() {
            // The entries in flight may arrive later than this message.
            request.prev_log_id = sent.acknowledged.map(log_id);
            let (kind, body) = (RpcKind::AppendEntries, rpc::encode_append(request));
            client.peers.send(client.target, client.group, kind, body);
            return Ok(None);
        }
        let kind = if !self.in_flight.is_empty() {
            RpcKind::AppendNext
        } else if client.is_known(&sent) {
            return Ok(Some(sent));
        } else {
            RpcKind::AppendEntries
        };
        let body = rpc::encode_append(request);
        self.in_flight.push_back((sent, body.len()));
        let answer = client.call(kind, body, ANSWER_WITHIN, rpc::decode_appended);
        self.answers.push_back(Box::pin(answer));
        Ok(None)
    }

    fn accept(&mut self, answer: Answer) -> Appended {
        let (sent, _) = self
            .in_flight
            .pop_front()
            .expect("an answer has its request");
        let answer = answer.map_err(|error| self.failure(error))?;
        self.progress = OldestRequest::New;
        if self.in_flight.is_empty() {
            self.client.losses = 0;
        }
        let (previous, last) = (sent.previous, sent.last.or(sent.previous));
        match self.client.accept(sent, answer)? {
            // The next request would wait for the missing entries.
            AppendEntriesResponse::PartialSuccess(_) => {
                Err(unreachable_because("it has taken only some of the entries"))
            }
            answer => Ok(answer.into_stream_result(previous.map(log_id), last.map(log_id))),
        }
    }

    /// Errors: the oldest request is lost, or the follower needs log that has to be purged.
    fn check_progress(&mut self) -> Result<(), RPCError<Types>> {
        let Client {
            shared,
            peers,
            target,
            losses,
            ..
        } = &*self.client;
        let (clock, interval) = (&shared.host.clock, shared.timeouts.heartbeat());
        self.check = clock.sleep(interval);
        if self.retains_too_much_log() {
            tracing::warn!(
                group = shared.config.group.0,
                node = target,
                "a node is too far behind to catch up from the log, and gets a snapshot; check its link and its disk"
            );
            return Err(self.failure(PeerError::Timeout));
        }
        match self.progress {
            OldestRequest::New => self.progress = OldestRequest::InTransit,
            OldestRequest::InTransit if peers.is_sending(*target) => {}
            OldestRequest::InTransit => self.progress = OldestRequest::DeliveredBy(clock.now()),
            OldestRequest::DeliveredBy(delivered) => {
                let bytes = self.in_flight.front().map_or(0, |(_, bytes)| *bytes as u64);
                let relayed = Duration::from_millis(bytes / RELAYED_BYTES_PER_MS);
                let margin =
                    (2 * (interval + peers.round_trip(*target)) + relayed) * (1 << *losses);
                if shared.check_quorum.last_heartbeat(*target) > Some(delivered + margin) {
                    self.client.losses = (losses + 1).min(DOUBLINGS_MAX);
                    return Err(self.failure(PeerError::Timeout));
                }
            }
        }
        Ok(())
    }

    /// openraft purges no entries that a pipeline has yet to deliver.
    fn retains_too_much_log(&self) -> bool {
        let Client { shared, wal, .. } = &*self.client;
        let previous = self.in_flight.front().and_then(|(sent, _)| sent.previous);
        previous.map_or(0, |pos| pos.index) < shared.purge_to.load(Ordering::Relaxed)
            && (wal.disk_low()
                || wal.segments() as u64 * wal.config().segment_bytes > LOG_BYTES_MAX)
    }

    fn failure(&self, error: PeerError) -> RPCError<Types> {
        self.client
            .rpc_error(RPCTypes::AppendEntries, ANSWER_WITHIN, error)
    }
}
