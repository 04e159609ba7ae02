//! The mesh as its users see it: messages, handlers and the [`Transport`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{BoxFuture, Instant};
use protocol::{Kind, Lane};
use repr::NodeId;

use crate::{CallError, LinkStats, Refusal, Stream};

/// How long the streams of [`Lane::Exchange`] outlast a silent peer.
pub const EXCHANGE_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// An outgoing message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub lane: Lane,
    pub kind: Kind,
    /// Opaque to the transport. Encode it with `repr::codec`, so that it carries a version. Clones
    /// share the bytes.
    pub body: Bytes,
}

impl Message {
    pub fn new(lane: Lane, kind: Kind, body: impl Into<Bytes>) -> Message {
        let body = body.into();
        Message { lane, kind, body }
    }
}

/// The sender of a request. Its node id is proven by the peer's certificate. If the request was
/// relayed, the relaying node vouches for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Caller {
    pub node: NodeId,
    /// How often that node has started.
    pub incarnation: u64,
}

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub from: Caller,
    pub lane: Lane,
    pub kind: Kind,
    pub body: Bytes,
    /// When the caller stops waiting, by this node's clock; `None` for one-way messages and
    /// streams. The handler's future is dropped then, or when the caller cancels or its connection
    /// ends.
    pub deadline: Option<Instant>,
}

/// Answers calls, and receives one-way messages, whose answers are dropped.
///
/// The future is first polled by the task that reads messages. It must not block there, and long
/// work should begin with an await. It may be dropped at any await. A message arrives more than
/// once only if its sender sent it more than once.
pub trait CallHandler: Send + Sync + 'static {
    fn call(&self, request: Request) -> BoxFuture<'static, Result<Bytes, Refusal>>;
}

/// Serves streams that peers open.
pub trait StreamHandler: Send + Sync + 'static {
    /// `request.body` is what the stream was opened with. The stream ends when both halves are
    /// dropped.
    fn open(&self, request: Request, stream: Stream) -> BoxFuture<'static, ()>;
}

impl<F> CallHandler for F
where
    F: Fn(Request) -> BoxFuture<'static, Result<Bytes, Refusal>> + Send + Sync + 'static,
{
    fn call(&self, request: Request) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        self(request)
    }
}

impl<F> StreamHandler for F
where
    F: Fn(Request, Stream) -> BoxFuture<'static, ()> + Send + Sync + 'static,
{
    fn open(&self, request: Request, stream: Stream) -> BoxFuture<'static, ()> {
        self(request, stream)
    }
}

/// The connection to the other nodes of the environment. A message to this node itself is handled
/// here and never leaves the process.
///
/// Calls and one-way messages are delivered at most once, and in no particular order, not even on
/// one lane: use a stream where order matters. Queues are bounded: when one is full, sending fails
/// at once.
pub trait Transport: Send + Sync + 'static {
    /// This node.
    fn node(&self) -> NodeId;

    /// Sends a request and waits for its answer. Dropping the future cancels the request.
    ///
    /// `timeout` need only suit a fast network. [`crate::DetourTransport`] adds time for the measured
    /// round trip, and QUIC does not count the time in which it delivers a large request or answer.
    ///
    /// # Errors
    /// Fails at once while the peer is known to be unreachable; waits for a connection only during
    /// the first attempt to connect. [`CallError::delivery`] says whether the peer may have acted.
    fn call(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;

    /// Sends a message without an answer. `Ok` means queued; it may still be lost.
    ///
    /// # Errors
    /// As [`Transport::call`], except that it is not known what the peer did.
    fn send(&self, to: NodeId, message: Message) -> Result<(), CallError>;

    /// Opens a stream of frames in both directions, ordered and with backpressure. It ends when
    /// either side ends it. `timeout` covers the wait for a connection and for the limit on open
    /// streams, and sending `message`; not what comes after. Dropping the future gives the stream
    /// up. If the peer refuses the stream, reading from it fails.
    fn open(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>>;

    /// Sets the handler for calls of this kind on this lane, in place of an earlier one.
    fn serve_calls(&self, lane: Lane, kind: Kind, handler: Arc<dyn CallHandler>);

    /// Sets the handler for streams of this kind on this lane, in place of an earlier one.
    fn serve_streams(&self, lane: Lane, kind: Kind, handler: Arc<dyn StreamHandler>);

    /// Sets the address of `node`: `host:port`. The name is resolved at each connection, which is
    /// also when a change takes effect.
    fn set_peer(&self, node: NodeId, address: &str);

    /// `node` was removed from the environment: its connections are closed, and it is refused from
    /// now on. Node ids are never used again, so there is no way back.
    fn remove_peer(&self, node: NodeId);

    /// Whether another node may relay requests of this start of a node: checks them as if the node
    /// itself had connected.
    ///
    /// # Errors
    /// A message for the user, if the node was removed, or if a start of it is known that is newer
    /// or still connected.
    fn admits(&self, from: Caller) -> Result<(), String>;

    /// Counters of each peer and lane that was ever used.
    fn stats(&self) -> Vec<LinkStats>;

    /// The measured round trip to a peer; zero if it is not known.
    fn round_trip(&self, peer: NodeId) -> Duration {
        let mut peers = crate::round_trips::of_links(&self.stats());
        peers.remove(&peer).unwrap_or_default()
    }

    /// Closes all connections, and tells the peers `reason`. Everything outstanding fails with
    /// [`CallError::Closed`].
    fn close(&self, reason: &str) -> BoxFuture<'static, ()>;
}

/// Round-trip time of a small message to `to` on `lane`.
///
/// # Errors
/// As [`Transport::call`].
pub async fn ping(
    transport: &dyn Transport,
    clock: &dyn host::Clock,
    to: NodeId,
    lane: Lane,
    timeout: Duration,
) -> Result<Duration, CallError> {
    let start = clock.now();
    let message = Message::new(lane, Kind::PING, Bytes::from_static(b"ping"));
    transport.call(to, message, timeout).await?;
    Ok(clock.now().since(start))
}
