//! The client side of one lane to one peer.
//!
//! A link lives as long as the peer is known, through any number of connections. Its supervisor
//! connects, carries frames both ways until the connection ends, fails the calls that wait for
//! answers, and connects again. After a failed attempt to connect, requests fail at once until
//! another one succeeds.
//!
//! A link of the exchange lane makes one attempt, and ends with its connection. The next request
//! starts a new link.

mod dial;

use super::frame::{Decoder, Frame, FrameError, SMALL_FRAME_BYTES_MAX, frame_limit};
use super::hello::{CLOSED_MALFORMED, CLOSED_STOPPING};
use super::priorities::{StreamPriorities, small_call_bytes_max};
use super::queue::{Batch, Large, Queue};
use super::{Shared, pump};
use crate::stats::Counters;
use crate::stream::pipe;
use crate::{CallError, LinkStats, Message, Stream};
use bytes::Bytes;
use fault_injection::Bug;
use host::inline_polling::hand_over;
use protocol::{Kind, Lane};
use quinn::{Connection, RecvStream, SendStream};
use repr::NodeId;
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};

type Answer = Result<Bytes, CallError>;

pub(super) struct Link {
    to: NodeId,
    lane: Lane,
    shared: Arc<Shared>,
    counters: Arc<Counters>,
    state: Mutex<State>,
    /// There is something to write.
    wake: Notify,
    /// The phase changed.
    changed: Notify,
    /// The peer can probably be reached: connect now.
    kick: Notify,
    /// The numbers of the large answers that are being received.
    arriving: watch::Sender<BTreeSet<u64>>,
    arrivals: AtomicU64,
}

struct State {
    phase: Phase,
    queue: Queue,
    /// Calls without an answer yet. Ids are never used twice, so that a late answer cannot reach
    /// the wrong call.
    pending: HashMap<u64, oneshot::Sender<Answer>>,
    next_id: u64,
    last_error: Option<String>,
}

enum Phase {
    /// The first attempt, or the first after a connection was lost: requests wait.
    Connecting,
    Up(Connection),
    /// The last attempt failed: requests fail.
    Down(CallError),
    /// The link has ended for good.
    Over(CallError),
}

impl Link {
    /// Creates the link and starts its supervisor.
    pub(super) fn start(shared: &Arc<Shared>, to: NodeId, lane: Lane) -> Arc<Link> {
        let link = Arc::new(Link {
            to,
            lane,
            shared: shared.clone(),
            counters: shared.peers.counters(to, lane),
            state: Mutex::new(State {
                phase: Phase::Connecting,
                queue: Queue::default(),
                pending: HashMap::new(),
                next_id: 1,
                last_error: None,
            }),
            wake: Notify::new(),
            changed: Notify::new(),
            kick: Notify::new(),
            arriving: watch::Sender::default(),
            arrivals: AtomicU64::new(0),
        });
        // A single request is sent on the thread that makes it.
        let supervisor = Box::pin(hand_over(link.clone().supervise()));
        shared.host.spawn.spawn("mesh-link", supervisor);
        link
    }

    pub(super) async fn call(self: Arc<Link>, message: Message, timeout: Duration) -> Answer {
        let mut waiting = self.begin(message, timeout)?;
        let answer = tokio::select! {
            biased;
            answer = &mut waiting.answer => answer,
            () = self.deadline(waiting.delivered.take(), timeout) => {
                self.failed();
                return Err(CallError::Deadline { to: self.to });
            }
        };
        waiting.answered = true;
        answer.unwrap_or_else(|_| Err(self.lost(&CallError::Closed.to_string().into())))
    }

    /// Resolves when the peer has had `timeout` to answer. A large message may take any time on a
    /// slow link; if it makes no progress, the idle timeout ends the connection.
    async fn deadline(&self, delivered: Option<oneshot::Receiver<()>>, timeout: Duration) {
        if let Some(delivered) = delivered {
            // Nothing is sent: the sender is dropped.
            let _ = delivered.await;
        }
        self.shared.host.clock.sleep(timeout).await;
        // Any of the large answers that have begun to arrive may be the awaited one.
        let begun = self.arrivals.load(Relaxed);
        let mut arriving = self.arriving.subscribe();
        let _ = arriving
            .wait_for(|numbers| numbers.first().is_none_or(|first| *first >= begun))
            .await;
    }

    pub(super) fn send(&self, message: Message) -> Result<(), CallError> {
        let Message {
            lane: _,
            kind,
            body,
        } = message;
        let mut state = self.admit(body.len())?;
        state.queue.push(Frame::OneWay { kind, body });
        drop(state);
        self.wake.notify_one();
        Ok(())
    }

    pub(super) async fn open(
        self: Arc<Link>,
        message: Message,
        timeout: Duration,
    ) -> Result<Stream, CallError> {
        Counters::add(&self.counters.requests_sent, 1);
        let clock = self.shared.host.clock.clone();
        let opened = tokio::select! {
            biased;
            opened = self.open_now(message) => opened,
            () = clock.sleep(timeout) => Err(CallError::Deadline { to: self.to }),
        };
        opened.inspect_err(|_| self.failed())
    }

    async fn open_now(&self, message: Message) -> Result<Stream, CallError> {
        let Message {
            lane: _,
            kind,
            body,
        } = message;
        self.check_length(body.len())?;
        let connection = self.connection().await?;
        let opened = connection.open_bi().await;
        let (mut send, recv) = opened.map_err(|error| self.lost(&error.into()))?;
        let mut head = bytes::BytesMut::new();
        let body = Frame::Open { kind, body }.encode_head(&mut head);
        let chunks = &mut [head.freeze(), body];
        Counters::add(&self.counters.bytes_sent, chunks[0].len() + chunks[1].len());
        let mut opening = Opening {
            send: &mut send,
            written: false,
        };
        let written = opening.send.write_all_chunks(chunks).await;
        written.map_err(|error| self.lost(&error.to_string().into()))?;
        opening.written = true;
        drop(opening);
        Ok(self.pumped(connection, send, recv))
    }

    fn pumped(&self, connection: Connection, send: SendStream, recv: RecvStream) -> Stream {
        let (sender, to_peer) = pipe();
        let (from_peer, receiver) = pipe();
        let spawn = &self.shared.host.spawn;
        let outward = pump::outward(to_peer, send, self.counters.clone());
        spawn.spawn("mesh-stream-out", Box::pin(outward));
        let decoder = Decoder::new(frame_limit(crate::STREAM_FRAME_BYTES_MAX));
        let inward = pump::inward(decoder, recv, from_peer, self.counters.clone());
        let to = self.to;
        let work = async move {
            if let Err(error) = inward.await {
                close_malformed(to, &connection, &error);
            }
        };
        spawn.spawn("mesh-stream-in", Box::pin(work));
        Stream { sender, receiver }
    }

    /// Waits for the connection.
    async fn connection(&self) -> Result<Connection, CallError> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            match &self.lock().phase {
                Phase::Connecting => {}
                Phase::Up(connection) => return Ok(connection.clone()),
                Phase::Down(error) | Phase::Over(error) => return Err(error.clone()),
            }
            changed.await;
        }
    }

    /// Whether the link has lost its connection and will not make another.
    pub(super) fn needs_replacing(&self) -> bool {
        self.lane == Lane::Exchange
            && match &self.lock().phase {
                Phase::Connecting => false,
                Phase::Up(connection) => connection.close_reason().is_some(),
                Phase::Down(_) | Phase::Over(_) => true,
            }
    }

    /// Connects now, if the link waits for its next attempt.
    pub(super) fn kick(&self) {
        self.kick.notify_one();
    }

    /// Ends the link for good. `reason` is sent to the peer, `error` to waiting callers.
    pub(super) fn end(&self, error: &CallError, reason: &str) {
        let mut state = self.lock();
        let phase = std::mem::replace(&mut state.phase, Phase::Over(error.clone()));
        match phase {
            Phase::Up(connection) => {
                connection.close(CLOSED_STOPPING, reason.as_bytes());
                let lost = self.lost(&error.to_string().into());
                self.fail_all(state, &lost);
            }
            Phase::Connecting | Phase::Down(_) | Phase::Over(_) => self.fail_all(state, error),
        }
    }

    pub(super) fn stats(&self) -> LinkStats {
        let mut stats = LinkStats::new(self.to, self.lane);
        self.counters.read_into(&mut stats);
        let state = self.lock();
        if let Phase::Up(connection) = &state.phase {
            stats.connected = true;
            stats.rtt = Some(connection.rtt());
        }
        stats.in_flight = state.pending.len() as u64;
        stats.queued_bytes = state.queue.bytes() as u64;
        stats.last_error = state.last_error.clone();
        stats
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failed(&self) {
        Counters::add(&self.counters.requests_failed, 1);
    }

    fn check_length(&self, bytes: usize) -> Result<(), CallError> {
        let limit = self.shared.config.limits.message_bytes_max;
        if bytes > limit {
            Err(CallError::TooLong {
                lane: self.lane,
                bytes,
                limit,
            })
        } else {
            Ok(())
        }
    }

    /// Locks the state, if a message of this size may be queued now.
    fn admit(&self, bytes: usize) -> Result<MutexGuard<'_, State>, CallError> {
        Counters::add(&self.counters.requests_sent, 1);
        let admitted = self.check_length(bytes).and_then(|()| {
            let state = self.lock();
            match &state.phase {
                Phase::Connecting | Phase::Up(_) => {}
                Phase::Down(error) | Phase::Over(error) => return Err(error.clone()),
            }
            let limits = &self.shared.config.limits;
            let room = state.queue.has_room(bytes, limits.queue_bytes_max);
            if room && state.pending.len() < limits.calls_max {
                Ok(state)
            } else {
                Err(CallError::Full {
                    to: self.to,
                    lane: self.lane,
                })
            }
        });
        admitted.inspect_err(|_| self.failed())
    }

    fn begin(self: &Arc<Link>, message: Message, timeout: Duration) -> Result<Waiting, CallError> {
        let Message {
            lane: _,
            kind,
            body,
        } = message;
        let (done, answer) = oneshot::channel();
        let mut state = self.admit(body.len())?;
        let id = state.next_id;
        state.next_id += 1;
        if Bug::ShortCallIds.is_active() {
            state.next_id %= 4;
        }
        state.pending.insert(id, done);
        let small_bytes_max = small_call_bytes_max(self.lane, state.pending.len());
        let delivered = state
            .queue
            .push_call(call_frame(id, kind, timeout, body), small_bytes_max);
        drop(state);
        self.wake.notify_one();
        Ok(Waiting {
            link: self.clone(),
            id,
            answer,
            delivered,
            answered: false,
        })
    }

    fn cancel(&self, id: u64) {
        let mut state = self.lock();
        let Some(done) = state.pending.remove(&id) else {
            return;
        };
        if let Phase::Up(_) | Phase::Connecting = state.phase {
            state.queue.push(Frame::Cancel { id });
        }
        drop(state);
        drop(done);
        self.wake.notify_one();
    }

    // Methods for the supervisor.

    async fn supervise(self: Arc<Link>) {
        if self.lane == Lane::Exchange {
            let error = match self.dial().await {
                Ok((connection, send, recv)) => self.carry(connection, send, recv).await,
                Err(error) => error,
            };
            self.enter(Phase::Over(error.clone()), Some(&error));
            return;
        }
        let mut backoff = self.shared.config.timing.backoff_min;
        loop {
            match self.dial().await {
                Ok((connection, send, recv)) => {
                    let Shared { host, config, .. } = &*self.shared;
                    let since = host.clock.now();
                    let error = self.carry(connection, send, recv).await;
                    if !self.enter(Phase::Connecting, Some(&error)) {
                        return;
                    }
                    // If the peer accepts connections only to close them, do not reconnect in a
                    // tight loop.
                    if host.clock.now().since(since) < config.timing.idle_timeout {
                        self.pause(&mut backoff, &error).await
                    } else {
                        backoff = config.timing.backoff_min
                    }
                }
                Err(error) => {
                    let down = Phase::Down(error.clone());
                    if !self.enter(down, Some(&error)) {
                        return;
                    }
                    self.pause(&mut backoff, &error).await;
                }
            }
            if let Phase::Over(_) = self.lock().phase {
                return;
            }
        }
    }

    /// Waits before the next attempt: exponential backoff with jitter.
    async fn pause(&self, backoff: &mut Duration, error: &CallError) {
        let Shared { host, config, .. } = &*self.shared;
        if let CallError::Rejected { .. } = error {
            *backoff = config.timing.backoff_max;
        }
        let half = *backoff / 2;
        let jitter = host
            .rng
            .below(u64::try_from(half.as_nanos()).unwrap_or(u64::MAX));
        *backoff = (*backoff * 2).min(config.timing.backoff_max);
        tokio::select! {
            biased;
            () = self.kick.notified() => {}
            () = host.clock.sleep(half + Duration::from_nanos(jitter)) => {}
        }
    }

    /// Changes the phase. With an error, fails everything that waits. False: the link has ended.
    fn enter(&self, phase: Phase, error: Option<&CallError>) -> bool {
        let mut state = self.lock();
        if let Phase::Over(_) = state.phase {
            return false;
        }
        state.phase = phase;
        match error {
            None => {
                drop(state);
                self.changed.notify_waiters();
            }
            Some(error) => {
                let text = error.to_string();
                state.last_error = Some(text.clone());
                self.fail_all(state, error);
                let Shared { host, peers, .. } = &*self.shared;
                peers.missed(&*host.clock, self.to, &text);
            }
        }
        true
    }

    fn fail_all(&self, mut state: MutexGuard<'_, State>, error: &CallError) {
        state.queue.clear();
        let pending = std::mem::take(&mut state.pending);
        drop(state);
        self.counters
            .requests_failed
            .fetch_add(pending.len() as u64, Relaxed);
        for done in pending.into_values() {
            // Fails if the caller has gone.
            let _ = done.send(Err(error.clone()));
        }
        self.changed.notify_waiters();
        self.wake.notify_one();
    }

    /// Carries frames until the connection ends, and returns why it did.
    async fn carry(
        self: &Arc<Link>,
        connection: Connection,
        send: SendStream,
        recv: RecvStream,
    ) -> CallError {
        Counters::add(&self.counters.connects, 1);
        if !self.enter(Phase::Up(connection.clone()), None) {
            connection.close(CLOSED_STOPPING, b"closed");
            return CallError::Closed;
        }
        tracing::debug!(to = %self.to, lane = %self.lane, "mesh link is up");
        self.shared.peers.reached(self.to);
        let broken = tokio::select! {
            biased;
            error = connection.closed() => return self.lost(&error.into()),
            error = self.read_small(recv) => error,
            error = self.read_large(&connection) => error,
            error = self.write(&connection, send) => error,
        };
        broken.close(self.to, &connection);
        self.lost(&connection.closed().await.into())
    }

    async fn read_small(&self, mut recv: RecvStream) -> Broken {
        let mut decoder = Decoder::new(SMALL_FRAME_BYTES_MAX);
        loop {
            let Ok(Some(chunk)) = recv.read_chunk(pump::READ_BYTES, true).await else {
                return Broken::Ended;
            };
            Counters::add(&self.counters.bytes_received, chunk.bytes.len());
            decoder.feed(chunk.bytes);
            if let Err(error) = self.take_answers(&mut decoder) {
                return Broken::Malformed(error);
            }
        }
    }

    fn take_answers(&self, decoder: &mut Decoder) -> Result<(), FrameError> {
        let mut state = self.lock();
        while let Some(frame) = decoder.next()? {
            let (id, answer) = match frame {
                Frame::Answer { id, body } => (id, Ok(body)),
                Frame::Refused { id, refusal } => {
                    let to = self.to;
                    (id, Err(CallError::Refused { to, refusal }))
                }
                other @ (Frame::Call { .. }
                | Frame::OneWay { .. }
                | Frame::Cancel { .. }
                | Frame::Open { .. }
                | Frame::Item { .. }
                | Frame::End
                | Frame::Failed { .. }) => return Err(FrameError::Unexpected(other.name())),
            };
            // Without an entry, the call was given up, or never made.
            if let Some(done) = state.pending.remove(&id) {
                let _ = done.send(answer);
            }
        }
        Ok(())
    }

    async fn read_large(self: &Arc<Link>, connection: &Connection) -> Broken {
        loop {
            let Ok(recv) = connection.accept_uni().await else {
                return Broken::Ended;
            };
            let (link, connection) = (self.clone(), connection.clone());
            let limit = self.shared.config.limits.message_bytes_max;
            let number = self.arrivals.fetch_add(1, Relaxed);
            self.arriving
                .send_modify(|numbers| _ = numbers.insert(number));
            let work = async move {
                let take = |decoder: &mut Decoder| link.take_answers(decoder);
                let from = (link.to, &connection);
                take_alone(recv, limit, &link.counters, from, take).await;
                link.arriving
                    .send_modify(|numbers| _ = numbers.remove(&number));
            };
            self.shared
                .host
                .spawn
                .spawn("mesh-large-in", Box::pin(work));
        }
    }

    async fn write(self: &Arc<Link>, connection: &Connection, mut send: SendStream) -> Broken {
        let mut priorities = StreamPriorities::new(self.lane, &send);
        loop {
            let batch = self.lock().queue.take();
            if batch.is_empty() {
                self.wake.notified().await;
                gather(self.lane).await;
                continue;
            }
            let Batch { small, large } = batch;
            for large in large {
                let link = self.clone();
                let done = move |bytes| link.lock().queue.large_done(bytes);
                write_alone(
                    &self.shared,
                    connection,
                    large,
                    priorities.next_large(),
                    &self.counters,
                    done,
                );
            }
            Counters::add(&self.counters.bytes_sent, small.len());
            if !small.is_empty() && send.write_chunk(small).await.is_err() {
                return Broken::Ended;
            }
        }
    }

    /// The error for requests that were sent on a connection that ended: whatever the reason, they
    /// may have been carried out.
    fn lost(&self, reason: &Reason) -> CallError {
        let (Reason::Rejected(text) | Reason::Removed(text) | Reason::Ended(text)) = reason;
        if let Reason::Removed(text) = reason {
            self.shared.note_removal(text);
        }
        CallError::Lost {
            to: self.to,
            reason: text.clone(),
        }
    }
}

fn call_frame(id: u64, kind: Kind, timeout: Duration, body: Bytes) -> Frame {
    Frame::Call {
        id,
        kind,
        timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        body,
    }
}

/// A call that waits for its answer. If dropped before that, it cancels the call at the peer.
struct Waiting {
    link: Arc<Link>,
    id: u64,
    answer: oneshot::Receiver<Answer>,
    /// For a large request, see [`Large::in_transit`].
    delivered: Option<oneshot::Receiver<()>>,
    answered: bool,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if !self.answered {
            self.link.cancel(self.id);
        }
    }
}

/// A stream whose first frame is being written. If that is given up, the stream is reset: an end
/// inside a frame would violate the protocol, and the peer would close the connection.
struct Opening<'a> {
    send: &'a mut SendStream,
    written: bool,
}

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        if !self.written {
            // Fails if the stream has ended already.
            let _ = self.send.reset(pump::RESET_LOST);
        }
    }
}

/// Why frames can no longer be carried.
pub(super) enum Broken {
    /// The connection has the reason.
    Ended,
    Malformed(FrameError),
}

impl Broken {
    /// Closes the connection if it is still open: it is useless without its lane's stream.
    pub(super) fn close(self, peer: NodeId, connection: &Connection) {
        match self {
            Broken::Malformed(error) => close_malformed(peer, connection, &error),
            Broken::Ended if connection.close_reason().is_none() => {
                connection.close(CLOSED_STOPPING, b"the stream of the lane ended");
            }
            Broken::Ended => {}
        }
    }
}

pub(super) use dial::{ConnectTimer, Reason, greet};

/// Lets other tasks that are ready add frames to the next write: reads seldom come alone, and a
/// packet costs more than the wait.
pub(super) async fn gather(lane: Lane) {
    if lane == Lane::Peek {
        tokio::task::yield_now().await;
    }
}

pub(super) fn close_malformed(peer: NodeId, connection: &Connection, error: &FrameError) {
    tracing::warn!(%peer, %error, "a peer violates the mesh protocol");
    connection.close(CLOSED_MALFORMED, error.to_string().as_bytes());
}

/// Reads a stream that holds one frame, and passes it to `take`. If the peer sends anything else,
/// the connection is closed.
pub(super) async fn take_alone(
    recv: RecvStream,
    body_bytes_max: usize,
    counters: &Counters,
    from: (NodeId, &Connection),
    take: impl FnOnce(&mut Decoder) -> Result<(), FrameError>,
) {
    let taken = match read_alone(recv, body_bytes_max, counters).await {
        Ok(Some(mut decoder)) => take(&mut decoder).and_then(|()| decoder.check_end()),
        Ok(None) => Ok(()),
        Err(error) => Err(error),
    };
    if let Err(error) = taken {
        close_malformed(from.0, from.1, &error);
    }
}

/// Reads a stream that holds one frame. `None` if it was lost.
async fn read_alone(
    mut recv: RecvStream,
    body_bytes_max: usize,
    counters: &Counters,
) -> Result<Option<Decoder>, FrameError> {
    let limit = frame_limit(body_bytes_max);
    let mut whole = Vec::new();
    let mut bytes = 0;
    loop {
        match recv.read_chunk(pump::READ_BYTES, true).await {
            Ok(Some(chunk)) => {
                bytes += chunk.bytes.len();
                Counters::add(&counters.bytes_received, chunk.bytes.len());
                Counters::add(&counters.large_bytes_received, chunk.bytes.len());
                if bytes > limit + 4 {
                    return Err(FrameError::TooLong { bytes, limit });
                }
                whole.push(chunk.bytes);
            }
            Ok(None) => return Ok(Some(one_piece(limit, whole, bytes))),
            Err(_) => return Ok(None),
        }
    }
}

fn one_piece(limit: usize, mut chunks: Vec<Bytes>, bytes: usize) -> Decoder {
    let whole = match chunks.len() {
        1 => chunks.swap_remove(0),
        _ => {
            let mut whole = Vec::with_capacity(bytes);
            chunks
                .iter()
                .for_each(|chunk| whole.extend_from_slice(chunk));
            Bytes::from(whole)
        }
    };
    let mut decoder = Decoder::new(limit);
    decoder.feed(whole);
    decoder
}

/// Sends a large frame on its own stream. `done` is called with its size when the peer has
/// received it, or sending has failed.
pub(super) fn write_alone(
    shared: &Shared,
    connection: &Connection,
    large: Large,
    priority: i32,
    counters: &Arc<Counters>,
    done: impl FnOnce(usize) + Send + 'static,
) {
    let (connection, counters) = (connection.clone(), counters.clone());
    let work = async move {
        let bytes = large.bytes();
        let Large {
            head,
            body,
            mut in_transit,
        } = large;
        let cancelled = async {
            match &mut in_transit {
                Some(in_transit) => in_transit.closed().await,
                None => std::future::pending().await,
            }
        };
        // If sending fails, the connection ends, and its calls fail.
        if let Ok(mut send) = connection.open_uni().await {
            let deliver = async {
                send.set_priority(priority).ok()?;
                send.write_all_chunks(&mut [head, body]).await.ok()?;
                Counters::add(&counters.bytes_sent, bytes);
                send.finish().ok()?;
                send.stopped().await.ok()
            };
            tokio::select! {
                biased;
                _ = deliver => {}
                () = cancelled => send.reset(pump::RESET_LOST).unwrap_or_default(),
            }
        }
        done(bytes);
    };
    shared.host.spawn.spawn("mesh-large-out", Box::pin(work));
}
