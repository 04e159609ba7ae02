//! The transport inside one process, for simulations.
//!
//! Time and randomness come from the [`Host`] alone: with a [`JumpClock`](host::sim::JumpClock), a
//! seeded generator and one thread, a run is a function of the seed. The network itself is
//! reliable: it delivers everything once, after a latency drawn anew for each message, so messages
//! overtake each other. Its links can be slow ([`SimLink`]). Other faults come from
//! [`FaultTransport`](crate::FaultTransport), and from [`SimNet::crash`].
//!
//! Caveat: a handler runs inside the future of its call; it stops when the caller drops that, when
//! its node crashes, or at its deadline.

mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use host::{BoxFuture, Host, within};
use protocol::{Kind, Lane};
use repr::NodeId;
use tokio::sync::watch;

use crate::delay_line::DelayLine;
use crate::local;
use crate::registry::Registry;
use crate::stats::Counters;
use crate::stream::{Item, pipe};
use crate::{
    CallError, CallHandler, Caller, EXCHANGE_IDLE_TIMEOUT, LinkStats, Message, Request, Stream,
    StreamError, StreamHandler, StreamReceiver, StreamSender, Transport,
};

pub use link::SimLink;
use link::{Ends, Links};

/// As with QUIC, larger messages of a lane are sent one after the other, and their transfer does not
/// count towards the timeout of a call.
const SMALL_BYTES_MAX: usize = 16 << 10;

const CRASHED: &str = "it crashed";
const REMOVED: &str = "a node was removed from the environment";

/// A network in memory. Clones share it.
#[derive(Clone)]
pub struct SimNet {
    inner: Arc<Net>,
}

struct Net {
    host: Host,
    state: Mutex<State>,
    /// Changes when a node starts.
    started: watch::Sender<()>,
}

struct State {
    links: Links,
    idle_timeout: Duration,
    nodes: BTreeMap<NodeId, Arc<SimNode>>,
}

/// One start of a node.
struct SimNode {
    me: Caller,
    registry: Registry,
    /// Why this start has ended, once it has.
    ended: watch::Sender<Option<String>>,
    lanes: Mutex<BTreeMap<(NodeId, Lane), Arc<PeerLane>>>,
    removed: watch::Sender<BTreeSet<NodeId>>,
}

/// A node's state for one peer and lane.
#[derive(Default)]
struct PeerLane {
    counters: Counters,
    /// The bytes of large messages that the peer has not received yet.
    queued_bytes: AtomicUsize,
    /// Held while a large message uses the link.
    large_turn: tokio::sync::Mutex<()>,
}

/// Counts a large message as queued until it has arrived or is cancelled.
struct QueuedMessage<'a> {
    lane: &'a PeerLane,
    bytes: usize,
}

impl QueuedMessage<'_> {
    fn new(lane: &PeerLane, bytes: usize) -> QueuedMessage<'_> {
        lane.queued_bytes.fetch_add(bytes, Relaxed);
        QueuedMessage { lane, bytes }
    }
}

impl Drop for QueuedMessage<'_> {
    fn drop(&mut self) {
        self.lane.queued_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl SimNet {
    /// Messages take 100 microseconds to 2 ms; connections to a crashed peer time out after 750 ms.
    pub fn new(host: Host) -> SimNet {
        let state = State {
            links: Links::default(),
            idle_timeout: Duration::from_millis(750),
            nodes: BTreeMap::new(),
        };
        let inner = Net {
            host,
            state: Mutex::new(state),
            started: watch::Sender::default(),
        };
        SimNet {
            inner: Arc::new(inner),
        }
    }

    /// Sets all links, also those of nodes that start later.
    pub fn set_all_links(&self, link: SimLink) {
        self.inner.lock().links.set_all(link);
    }

    /// Sets the link from one node to another, and returns the former one.
    pub fn set_link(&self, from: NodeId, to: NodeId, link: SimLink) -> SimLink {
        self.inner.lock().links.set((from, to), link)
    }

    /// Starts `node`. If it is running already, it crashes first.
    pub fn start(&self, node: NodeId, incarnation: u64) -> SimTransport {
        self.crash(node);
        let life = Arc::new(SimNode {
            me: Caller { node, incarnation },
            registry: Registry::default(),
            ended: watch::Sender::new(None),
            lanes: Mutex::default(),
            removed: watch::Sender::default(),
        });
        self.inner.lock().nodes.insert(node, life.clone());
        self.inner.started.send_replace(());
        SimTransport {
            net: self.inner.clone(),
            node: life,
        }
    }

    /// Ends `node` without notice: its handlers stop, and its peers get no more answers. The caller
    /// has to stop the tasks of the node itself.
    pub fn crash(&self, node: NodeId) {
        if let Some(life) = self.inner.lock().nodes.remove(&node) {
            life.end(CRASHED);
        }
    }
}

impl Net {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a message has arrived, and counts its bytes on both sides.
    async fn travel(&self, from: &SimNode, to: NodeId, lane: Lane, bytes: usize) {
        let (ends, sender) = ((from.me.node, to), from.lane(to, lane));
        let is_large = bytes > SMALL_BYTES_MAX;
        Counters::add(&sender.counters.bytes_sent, bytes);
        let _queued = is_large.then(|| QueuedMessage::new(&sender, bytes));
        self.host.clock.sleep(self.latency(ends, bytes)).await;
        let _turn = if is_large {
            Some(sender.large_turn.lock().await)
        } else {
            None
        };
        let count = |piece| {
            if let Ok(peer) = self.find(from, to) {
                let counters = &peer.lane(from.me.node, lane).counters;
                Counters::add(&counters.bytes_received, piece);
                if is_large {
                    Counters::add(&counters.large_bytes_received, piece);
                }
            }
        };
        self.transmit(ends, bytes, count).await;
    }

    fn latency(&self, ends: Ends, bytes: usize) -> Duration {
        self.lock().links.latency(ends, bytes, &*self.host.rng)
    }

    /// Waits until the link's bandwidth has let the bytes pass, and reports the size of each piece.
    async fn transmit(&self, ends: Ends, mut bytes: usize, on_piece: impl Fn(usize)) {
        let clock = &self.host.clock;
        while bytes > 0 {
            let (piece, wait) = self.lock().links.reserve(ends, bytes, clock.now());
            if !wait.is_zero() {
                clock.sleep(wait).await;
            }
            on_piece(piece);
            bytes -= piece;
        }
    }

    /// The running node `to`, if neither side has removed the other.
    fn find(&self, from: &SimNode, to: NodeId) -> Result<Arc<SimNode>, CallError> {
        let found = self.lock().nodes.get(&to).cloned();
        let Some(found) = found else {
            let reason = "nobody is there".to_owned();
            return Err(CallError::Unreachable { to, reason });
        };
        if from.has_removed(to) || found.has_removed(from.me.node) {
            Err(CallError::Rejected {
                to,
                reason: REMOVED.to_owned(),
            })
        } else {
            Ok(found)
        }
    }

    async fn call(
        self: Arc<Net>,
        from: Arc<SimNode>,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let (clock, lane) = (&*self.host.clock, message.lane);
        let mut deadline = clock.now() + timeout;
        let late = || CallError::Deadline { to };

        let outward = self.travel(&from, to, lane, message.body.len());
        if message.body.len() > SMALL_BYTES_MAX {
            outward.await;
            deadline = clock.now() + timeout;
        } else {
            within(clock, timeout, outward).await.ok_or_else(late)?;
        }

        let peer = self.find(&from, to)?;
        let mut request = peer.request(from.me, message);
        request.deadline = Some(deadline);
        let handled = async {
            tokio::select! {
                biased;
                reason = peer.ended() => self.lost(to, reason).await,
                answer = peer.registry.call(request) => Ok(answer),
            }
        };
        let left = || deadline.since(clock.now());
        let answer = within(clock, left(), handled).await.ok_or_else(late)??;

        let bytes = answer.as_ref().map_or(0, Bytes::len);
        let back = self.travel(&peer, from.me.node, lane, bytes);
        if bytes > SMALL_BYTES_MAX {
            back.await;
        } else {
            within(clock, left(), back).await.ok_or_else(late)?;
        }
        answer.map_err(|refusal| CallError::Refused { to, refusal })
    }

    /// A crash is noticed by the idle timeout.
    async fn lost<T>(&self, to: NodeId, reason: String) -> Result<T, CallError> {
        let idle_timeout = self.lock().idle_timeout;
        self.host.clock.sleep(idle_timeout).await;
        Err(CallError::Lost { to, reason })
    }

    /// Carries one direction of a stream from the first of `ends` to the second.
    fn carry(
        self: &Arc<Net>,
        lane: Lane,
        ends: [Arc<SimNode>; 2],
        from: StreamReceiver,
        to: StreamSender,
    ) {
        let net = self.clone();
        let work = net.clone().carried(lane, ends, from, to);
        net.host.spawn.spawn("mesh-sim-stream", Box::pin(work));
    }

    async fn carried(
        self: Arc<Net>,
        lane: Lane,
        ends: [Arc<SimNode>; 2],
        from: StreamReceiver,
        mut to: StreamSender,
    ) {
        let [left, right] = &ends;
        let (net, ids) = (&*self, (left.me.node, right.me.node));
        let (sender, receiver) = (left.lane(ids.1, lane), right.lane(ids.0, lane));
        let count = |piece| Counters::add(&sender.counters.bytes_sent, piece);
        let mut line = DelayLine::new(from, &*net.host.clock, |bytes| {
            Box::pin(async move {
                net.transmit(ids, bytes, count).await;
                net.latency(ids, bytes)
            })
        });
        loop {
            let item = tokio::select! {
                biased;
                reason = left.ended() => return self.broken(lane, left, to, reason).await,
                reason = right.ended() => return self.broken(lane, right, to, reason).await,
                () = left.removal_of(right.me.node) => return to.fail(removed()),
                () = right.removal_of(left.me.node) => return to.fail(removed()),
                () = to.gone() => return,
                item = line.next() => item,
            };
            Counters::add(
                &receiver.counters.bytes_received,
                item.as_ref().map_or(0, Item::bytes),
            );
            match to.pass_on(item).await {
                Some(open) => to = open,
                None => return,
            }
        }
    }

    /// Fails a stream when the end of `ended` is noticed.
    async fn broken(&self, lane: Lane, ended: &SimNode, to: StreamSender, reason: String) {
        if lane == Lane::Exchange && reason == CRASHED {
            let mut started = self.started.subscribe();
            tokio::select! {
                biased;
                _ = started.wait_for(|()| self.lock().nodes.contains_key(&ended.me.node)) => {}
                () = self.host.clock.sleep(EXCHANGE_IDLE_TIMEOUT) => {}
            }
        } else {
            let idle_timeout = self.lock().idle_timeout;
            self.host.clock.sleep(idle_timeout).await;
        }
        to.fail(StreamError::Lost(reason));
    }
}

/// The error of streams with a removed node.
fn removed() -> StreamError {
    StreamError::Lost(REMOVED.to_owned())
}

impl SimNode {
    fn end(&self, reason: &str) {
        self.ended.send_replace(Some(reason.to_owned()));
    }

    /// Resolves with the reason when this start ends.
    async fn ended(&self) -> String {
        let mut ended = self.ended.subscribe();
        let reason = ended.wait_for(Option::is_some).await;
        // Cannot fail: the sender is part of `self`.
        let reason = reason.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_default()
    }

    fn check_open(&self) -> Result<(), CallError> {
        if self.ended.borrow().is_some() {
            Err(CallError::Closed)
        } else {
            Ok(())
        }
    }

    fn has_removed(&self, node: NodeId) -> bool {
        self.removed.borrow().contains(&node)
    }

    /// Resolves when this node removes `node`.
    async fn removal_of(&self, node: NodeId) {
        let mut removed = self.removed.subscribe();
        // Cannot fail: the sender is part of `self`.
        let _ = removed.wait_for(|removed| removed.contains(&node)).await;
    }

    fn lane(&self, peer: NodeId, lane: Lane) -> Arc<PeerLane> {
        let mut all = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry((peer, lane)).or_default().clone()
    }

    /// Turns a message that has arrived into a request, and counts it.
    fn request(&self, from: Caller, message: Message) -> Request {
        let counters = &self.lane(from.node, message.lane).counters;
        Counters::add(&counters.requests_received, 1);
        let Message { lane, kind, body } = message;
        Request {
            from,
            lane,
            kind,
            body,
            deadline: None,
        }
    }

    fn count_request(&self, to: NodeId, message: &Message) -> Arc<PeerLane> {
        let lane = self.lane(to, message.lane);
        Counters::add(&lane.counters.requests_sent, 1);
        lane
    }
}

/// A node's side of a [`SimNet`].
pub struct SimTransport {
    net: Arc<Net>,
    node: Arc<SimNode>,
}

impl Transport for SimTransport {
    fn node(&self) -> NodeId {
        self.node.me.node
    }

    fn call(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if let Err(error) = self.node.check_open() {
            return Box::pin(std::future::ready(Err(error)));
        }
        if to == self.node() {
            let (registry, host) = (&self.node.registry, &self.net.host);
            return local::call(registry, host, self.node.me, message, timeout);
        }
        let (net, from) = (self.net.clone(), self.node.clone());
        Box::pin(async move {
            let lane = from.count_request(to, &message);
            let answer = net.call(from, to, message, timeout).await;
            answer.inspect_err(|_| Counters::add(&lane.counters.requests_failed, 1))
        })
    }

    fn send(&self, to: NodeId, message: Message) -> Result<(), CallError> {
        self.node.check_open()?;
        let host = &self.net.host;
        if to == self.node() {
            local::send(&self.node.registry, host, self.node.me, message);
            return Ok(());
        }
        self.node.count_request(to, &message);
        let (net, from) = (self.net.clone(), self.node.clone());
        let work = async move {
            net.travel(&from, to, message.lane, message.body.len())
                .await;
            if let Ok(peer) = net.find(&from, to) {
                let request = peer.request(from.me, message);
                tokio::select! {
                    biased;
                    _ = peer.ended() => {}
                    _ = peer.registry.call(request) => {}
                }
            }
        };
        host.spawn.spawn("mesh-sim-message", Box::pin(work));
        Ok(())
    }

    fn open(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>> {
        if let Err(error) = self.node.check_open() {
            return Box::pin(std::future::ready(Err(error)));
        }
        if to == self.node() {
            let (registry, host) = (&self.node.registry, &self.net.host);
            let stream = local::open(registry, host, self.node.me, message);
            return Box::pin(std::future::ready(Ok(stream)));
        }
        let (net, from) = (self.net.clone(), self.node.clone());
        Box::pin(async move {
            from.count_request(to, &message);
            let peer = net.find(&from, to)?;
            let clock = net.host.clock.clone();
            tokio::select! {
                biased;
                () = net.travel(&from, to, message.lane, message.body.len()) => {}
                () = clock.sleep(timeout) => return Err(CallError::Deadline { to }),
            }
            let (sender, outward) = pipe();
            let (inward, receiver) = pipe();
            let (carried, theirs) = Stream::pair();
            let ends = [from.clone(), peer.clone()];
            net.carry(message.lane, ends, outward, carried.sender);
            let ends = [peer.clone(), from.clone()];
            net.carry(message.lane, ends, carried.receiver, inward);
            let request = peer.request(from.me, message);
            if let Some(handler) = peer.registry.open(request, theirs) {
                let work = async move {
                    tokio::select! {
                        biased;
                        _ = peer.ended() => {}
                        () = handler => {}
                    }
                };
                net.host.spawn.spawn("mesh-sim-handler", Box::pin(work));
            }
            Ok(Stream { sender, receiver })
        })
    }

    fn serve_calls(&self, lane: Lane, kind: Kind, handler: Arc<dyn CallHandler>) {
        self.node.registry.serve_calls(lane, kind, handler);
    }

    fn serve_streams(&self, lane: Lane, kind: Kind, handler: Arc<dyn StreamHandler>) {
        self.node.registry.serve_streams(lane, kind, handler);
    }

    /// Addresses are not used: nodes are found by their ids.
    fn set_peer(&self, _node: NodeId, _address: &str) {}

    fn remove_peer(&self, node: NodeId) {
        self.node.removed.send_modify(|removed| {
            removed.insert(node);
        });
    }

    fn admits(&self, from: Caller) -> Result<(), String> {
        if self.node.has_removed(from.node) {
            Err(REMOVED.to_owned())
        } else {
            Ok(())
        }
    }

    fn stats(&self) -> Vec<LinkStats> {
        let all = self
            .node
            .lanes
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let stats = all.iter().map(|((peer, lane), state)| {
            let mut stats = LinkStats::new(*peer, *lane);
            state.counters.read_into(&mut stats);
            stats.queued_bytes = state.queued_bytes.load(Relaxed) as u64;
            stats.connected = self.net.find(&self.node, *peer).is_ok();
            let round_trip = self.net.lock().links.round_trip((self.node(), *peer));
            stats.rtt = stats.connected.then_some(round_trip);
            stats
        });
        stats.collect()
    }

    fn close(&self, reason: &str) -> BoxFuture<'static, ()> {
        let mut state = self.net.lock();
        let current = state.nodes.get(&self.node());
        if current.is_some_and(|life| Arc::ptr_eq(life, &self.node)) {
            state.nodes.remove(&self.node());
        }
        drop(state);
        self.node.end(reason);
        Box::pin(std::future::ready(()))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::Refusal;
    use host::sim::{JumpClock, SimDisk, SimRng};

    /// A simulated clock, and randomness from a seed.
    pub(crate) fn host(seed: u64) -> Host {
        Host {
            clock: Arc::new(JumpClock::start(&host::TokioSpawn::current(), 0)),
            disk: Arc::new(SimDisk::new(seed)),
            rng: Arc::new(SimRng::new(seed)),
            spawn: Arc::new(host::TokioSpawn::current()),
        }
    }

    fn message(body: impl Into<Bytes>) -> Message {
        Message::new(Lane::Control, Kind(1), body)
    }

    /// The order in which ten messages arrive.
    async fn arrivals(seed: u64) -> Vec<u8> {
        let net = SimNet::new(host(seed));
        let (one, two) = (net.start(NodeId(1), 1), net.start(NodeId(2), 1));
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = seen.clone();
        let handler = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            log.lock().unwrap().push(request.body[0]);
            Box::pin(async { Ok(Bytes::new()) })
        };
        two.serve_calls(Lane::Control, Kind(1), Arc::new(handler));
        for n in 0..10 {
            one.send(NodeId(2), message(vec![n])).unwrap();
        }
        net.inner.host.clock.sleep(Duration::from_secs(1)).await;
        let seen = seen.lock().unwrap();
        seen.clone()
    }

    #[tokio::test]
    async fn the_same_seed_is_the_same_run_and_messages_overtake_each_other() {
        let first = arrivals(1).await;
        assert_eq!(first.len(), 10);
        assert_eq!(first, arrivals(1).await);
        assert!(!first.is_sorted(), "{first:?}");
        assert_ne!(first, arrivals(2).await);
    }

    #[tokio::test]
    async fn a_crash_is_noticed_by_silence_and_a_new_life_answers() {
        let net = SimNet::new(host(1));
        let (one, two) = (net.start(NodeId(1), 1), net.start(NodeId(2), 1));
        let never = |_: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            Box::pin(std::future::pending())
        };
        two.serve_calls(Lane::Control, Kind(1), Arc::new(never));
        let hold = |_: Request, stream: Stream| -> BoxFuture<'static, ()> {
            Box::pin(async move {
                stream
                    .sender
                    .send(Bytes::from_static(b"here"))
                    .await
                    .unwrap();
                std::future::pending().await
            })
        };
        two.serve_streams(Lane::Bulk, Kind(2), Arc::new(hold));
        let minute = Duration::from_secs(60);
        let opening = Message::new(Lane::Bulk, Kind(2), "");
        let mut stream = one.open(NodeId(2), opening, minute).await.unwrap();
        assert_eq!(stream.receiver.next().await, Some(Ok("here".into())));
        let clock = net.inner.host.clock.clone();
        let call = one.call(NodeId(2), message(""), minute);
        let crash = async {
            clock.sleep(Duration::from_secs(1)).await;
            net.crash(NodeId(2));
        };
        let (lost, ()) = tokio::join!(call, crash);
        assert!(matches!(lost, Err(CallError::Lost { .. })), "{lost:?}");
        let elapsed = clock.now().as_nanos() / 1_000_000;
        assert!((1750..1770).contains(&elapsed), "{elapsed}");
        let read = stream.receiver.next().await;
        assert!(matches!(read, Some(Err(StreamError::Lost(_)))), "{read:?}");
        let gone = one.call(NodeId(2), message(""), minute).await;
        assert!(
            matches!(gone, Err(CallError::Unreachable { .. })),
            "{gone:?}"
        );
        assert!(matches!(
            two.send(NodeId(1), message("")),
            Err(CallError::Closed)
        ));
        let _again = net.start(NodeId(2), 2);
        let ping = crate::ping(&one, &*clock, NodeId(2), Lane::Raft, minute).await;
        assert!(ping.unwrap() <= Duration::from_millis(10));
        let refused = one.call(NodeId(2), message(""), minute).await;
        assert!(
            matches!(refused, Err(CallError::Refused { .. })),
            "{refused:?}"
        );
    }

    #[tokio::test]
    async fn an_exchange_stream_to_a_crashed_node_ends_at_its_restart_or_the_idle_timeout() {
        for (restart_s, lost_s) in [(5, 5), (40, 30)] {
            let net = SimNet::new(host(1));
            let (one, two) = (net.start(NodeId(1), 1), net.start(NodeId(2), 1));
            let hold = |_: Request, stream: Stream| -> BoxFuture<'static, ()> {
                Box::pin(async move { stream.sender.gone().await })
            };
            two.serve_streams(Lane::Exchange, Kind(2), Arc::new(hold));
            let opening = Message::new(Lane::Exchange, Kind(2), "");
            let opened = one.open(NodeId(2), opening, Duration::from_secs(1));
            let mut stream = opened.await.unwrap();
            let clock = &net.inner.host.clock;
            let crashed = clock.now();
            net.crash(NodeId(2));
            let restart = async {
                clock.sleep(Duration::from_secs(restart_s)).await;
                net.start(NodeId(2), 2)
            };
            let lost = async {
                assert!(matches!(stream.receiver.next().await, Some(Err(_))));
                assert_eq!(clock.now().since(crashed).as_secs(), lost_s);
            };
            tokio::join!(restart, lost);
        }
    }

    #[tokio::test]
    async fn removing_a_node_ends_its_streams_on_both_sides() {
        let net = SimNet::new(host(1));
        let (one, two) = (net.start(NodeId(1), 1), net.start(NodeId(2), 1));
        let (noticed, mut notices) = tokio::sync::mpsc::unbounded_channel();
        let hold = move |_: Request, mut stream: Stream| -> BoxFuture<'static, ()> {
            let noticed = noticed.clone();
            Box::pin(async move {
                stream.sender.send(Bytes::new()).await.unwrap();
                let _ = noticed.send(stream.receiver.next().await);
            })
        };
        two.serve_streams(Lane::Bulk, Kind(2), Arc::new(hold));
        let opening = Message::new(Lane::Bulk, Kind(2), "");
        let minute = Duration::from_secs(60);
        let mut stream = one.open(NodeId(2), opening, minute).await.unwrap();
        assert_eq!(stream.receiver.next().await, Some(Ok(Bytes::new())));
        two.remove_peer(NodeId(1));
        assert_eq!(stream.receiver.next().await, Some(Err(removed())));
        assert_eq!(notices.recv().await, Some(Some(Err(removed()))));
    }
}
