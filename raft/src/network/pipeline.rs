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
//!
//! A learner's large appends go [through its parent](delivery). Such an append also fails when the
//! parent is silent, and then the leader sends the entries itself.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{BoxStream, FuturesOrdered};
use host::{BoxFuture, Instant};
use openraft::error::RPCError;
use openraft::network::RPCTypes;
use openraft::raft::AppendEntriesRequest;

use super::append::SentAppend;
use super::{Appended, Client};
use crate::learners::{delivery, parents};
use crate::peers::PeerError;
use crate::rpc::{self, RpcKind};
use crate::types::{EntryPayload, Types, log_id};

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
type Answer = Result<Bytes, PeerError>;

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
    /// The requests of `answers`.
    in_flight: VecDeque<AppendInFlight>,
    answers: FuturesOrdered<BoxFuture<'static, Answer>>,
    /// The timer of [`AppendPipeline::check_progress`].
    check: BoxFuture<'static, ()>,
    progress: OldestRequest,
}

struct AppendInFlight {
    sent: SentAppend,
    /// The size of its commands.
    bytes: usize,
    parent: Option<u64>,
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
        let bytes: usize = self.in_flight.iter().map(|append| append.bytes).sum();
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
        let (shared, peers, target) = (&*client.shared, &*client.peers, client.target);
        let bytes = command_bytes(&request);
        let parent = (bytes > shared.config.direct_bytes_max)
            .then(|| client.route.parent(shared, peers, target, &request))
            .flatten();
        let answer = match parent {
            Some(parent) => {
                let body = delivery::request(target, kind == RpcKind::AppendNext, request);
                let (member, kind) = (shared.parents.member(parent), RpcKind::Deliver);
                let member = member.unwrap_or_default();
                peers.call(parent, &member, client.group, kind, body, ANSWER_WITHIN)
            }
            None => {
                let body = rpc::encode_append(request);
                peers.call(
                    target,
                    &client.member,
                    client.group,
                    kind,
                    body,
                    ANSWER_WITHIN,
                )
            }
        };
        self.in_flight.push_back(AppendInFlight {
            sent,
            bytes,
            parent,
        });
        self.answers.push_back(answer);
        Ok(None)
    }

    fn accept(&mut self, answer: Answer) -> Appended {
        let unreadable = || PeerError::Refused("the answer cannot be decoded".to_owned());
        let answer = answer.and_then(|bytes| rpc::decode_appended(&bytes).ok_or_else(unreadable));
        let answer = answer.map_err(|error| self.fail_oldest(error))?;
        let oldest = self.in_flight.pop_front();
        let AppendInFlight { sent, parent, .. } = oldest.expect("an answer has its request");
        if parent.is_some() {
            self.client.route.note_success();
        }
        self.progress = OldestRequest::New;
        if self.in_flight.is_empty() {
            self.client.losses = 0;
        }
        sent.result(self.client.accept(sent, answer)?)
    }

    /// Errors: the oldest request is lost or outdated, or the follower needs log that has to be purged.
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
            return Err(self.fail_oldest(PeerError::Timeout));
        }
        let oldest = self.in_flight.front().expect("only a request is checked");
        // openraft waits for the answers also after this node has ceased to lead, when no heartbeat shows a loss.
        if shared.stopped.load(Ordering::Relaxed)
            || shared.read_index.term() > oldest.sent.leader.leader_id.term
        {
            return Err(self.client.rpc_error(
                RPCTypes::AppendEntries,
                ANSWER_WITHIN,
                PeerError::Timeout,
            ));
        }
        if oldest
            .parent
            .is_some_and(|parent| !parents::answers(shared, parent))
        {
            return Err(self.fail_oldest(PeerError::Timeout));
        }
        match self.progress {
            OldestRequest::New => self.progress = OldestRequest::InTransit,
            // A parent on a narrow link is no reason to wait.
            OldestRequest::InTransit if oldest.parent.is_none() && peers.is_sending(*target) => {}
            OldestRequest::InTransit => self.progress = OldestRequest::DeliveredBy(clock.now()),
            OldestRequest::DeliveredBy(delivered) => {
                let relayed = Duration::from_millis(oldest.bytes as u64 / RELAYED_BYTES_PER_MS);
                // A parent has to receive the entries, perhaps from its own parent, and to send them.
                let hops = if oldest.parent.is_some() { 3 } else { 1 };
                let margin =
                    (2 * hops * (interval + peers.round_trip(*target)) + relayed) * (1 << *losses);
                if shared.check_quorum.last_heartbeat(*target) > Some(delivered + margin) {
                    self.client.losses = (losses + 1).min(DOUBLINGS_MAX);
                    return Err(self.fail_oldest(PeerError::Timeout));
                }
            }
        }
        Ok(())
    }

    /// openraft purges no entries that a pipeline has yet to deliver.
    fn retains_too_much_log(&self) -> bool {
        let Client { shared, wal, .. } = &*self.client;
        let previous = self
            .in_flight
            .front()
            .and_then(|append| append.sent.previous);
        previous.map_or(0, |pos| pos.index) < shared.purge_to.load(Ordering::Relaxed)
            && (wal.disk_low()
                || wal.segments() as u64 * wal.config().segment_bytes > LOG_BYTES_MAX)
    }

    fn fail_oldest(&mut self, mut error: PeerError) -> RPCError<Types> {
        let client = &mut *self.client;
        if let Some(parent) = self.in_flight.front().and_then(|append| append.parent) {
            let node = client.target;
            tracing::debug!(node, parent, %error, "a parent has not delivered entries; sending them directly");
            client.route.note_failure(client.shared.host.clock.now());
            // After any other error, openraft would pause before it sends the entries again.
            error = PeerError::Timeout;
        }
        client.rpc_error(RPCTypes::AppendEntries, ANSWER_WITHIN, error)
    }
}

fn command_bytes(request: &Request) -> usize {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    sizes.sum()
}
