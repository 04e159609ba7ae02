//! Relays messages through a third node while a direct link is down.
//!
//! What this is: a transport around another one. While a peer answers other nodes but not this one,
//! one of those relays the messages to it. So a network that is broken between some nodes only, in
//! one direction or both, works again after a moment for everything above: Raft, reads,
//! subscriptions. The relay names the original sender; every node of the environment is trusted
//! with that, as it is with the log.
//!
//! The life of a detour: after a call without an answer, this node probes the peer
//! ([`Router::probe`]): it pings it directly on each lane, and where that fails, through all other
//! nodes at once. The first node through which an answer comes relays what is sent on that lane,
//! until the peer answers directly again. A node that receives a relayed message probes its sender,
//! too. The exchange lane is not probed: it takes the relay of the bulk lane, and a stream
//! does so only if a direct ping fails as well.
//!
//! Only this layer knows the route of a message, so it also lengthens every timeout by an allowance
//! for that route's round trip.
//!
//! What this is not: it sends nothing twice, and does not reroute what is in flight: a call over a
//! link that breaks fails as it would without detours. There is at most one relay between two
//! nodes. A stream that was opened through a relay stays there until it ends, even if the direct
//! link is back.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use host::{BoxFuture, Host, Instant};
use protocol::{Detour, Kind, Lane};
use repr::NodeId;

use crate::registry::Registry;
use crate::round_trips::{RoundTripCache, allowance};
use crate::stream::carry;
use crate::{
    CallError, CallHandler, Caller, Delivery, LinkStats, Message, Refusal, Request, Stream,
    StreamHandler, Transport, ping,
};

/// Longest pause between two probes of a peer that no node reaches.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a relay waits for the peer to accept a stream.
const OPEN_WITHIN: Duration = Duration::from_secs(2);

/// See the module.
pub struct DetourTransport(Arc<Router>);

/// The relay for messages to a peer, for each lane; `None`: they are sent directly.
type RelaysByLane = [Option<NodeId>; Lane::PERMANENT.len()];

struct Router {
    inner: Arc<dyn Transport>,
    host: Host,
    /// How long a peer may take to answer a ping before other nodes are tried as relays.
    patience: Duration,
    round_trips: RoundTripCache,
    /// Handlers of this node, for messages that others relay to it.
    registry: Registry,
    peers: Mutex<BTreeSet<NodeId>>,
    /// Peers that are being probed.
    watched: RwLock<HashMap<NodeId, Watched>>,
    /// Whether any peer is being probed. Checked for every message.
    is_watching: AtomicBool,
}

/// A peer that is being probed.
#[derive(Default)]
struct Watched {
    vias: RelaysByLane,
    /// Another call got no answer since the last probe began.
    again: bool,
}

/// How a peer is reached on a lane.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Direct,
    Via(NodeId),
    Nowhere,
}

impl DetourTransport {
    /// If a peer does not answer a ping within `patience`, other nodes are tried as relays.
    pub fn new(inner: Arc<dyn Transport>, host: Host, patience: Duration) -> DetourTransport {
        let ways = Arc::new(Router {
            inner,
            host,
            patience,
            round_trips: RoundTripCache::default(),
            registry: Registry::default(),
            peers: Mutex::default(),
            watched: RwLock::default(),
            is_watching: AtomicBool::new(false),
        });
        for lane in Lane::ALL {
            // Weak references, because the inner transport keeps its handlers.
            let (calls, streams) = (Arc::downgrade(&ways), Arc::downgrade(&ways));
            let call = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
                let ways = calls.upgrade();
                Box::pin(async move { ways.ok_or(Refusal::Stopping)?.call_passed(request).await })
            };
            let open = move |request: Request, stream: Stream| -> BoxFuture<'static, ()> {
                let ways = streams.upgrade();
                Box::pin(async move {
                    match ways {
                        Some(ways) => ways.stream_passed(request, stream).await,
                        None => stream.refuse(Refusal::Stopping),
                    }
                })
            };
            ways.inner.serve_calls(lane, Kind::DETOUR, Arc::new(call));
            ways.inner.serve_streams(lane, Kind::DETOUR, Arc::new(open));
        }
        DetourTransport(ways)
    }
}

impl Router {
    fn peers(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The relay for messages to `peer`, if there is one.
    fn via(&self, peer: NodeId, lane: Lane) -> Option<NodeId> {
        if !self.is_watching.load(Ordering::Acquire) {
            return None;
        }
        let watched = self.watched.read().unwrap_or_else(PoisonError::into_inner);
        let probed = match lane {
            Lane::Raft | Lane::Control | Lane::Peek | Lane::Bulk => lane,
            // A probe would connect it.
            Lane::Exchange => Lane::Bulk,
        };
        watched.get(&peer)?.vias[usize::from(probed.code())]
    }

    /// The round trip to a peer. The relay's own distance from the peer is not known, but is hardly
    /// more than by way of this node.
    fn round_trip(&self, peer: NodeId, via: Option<NodeId>) -> Duration {
        let now = self.host.clock.now();
        let direct = |node| self.round_trips.get(&*self.inner, node, now);
        direct(peer) + via.map_or(Duration::ZERO, |via| 2 * direct(via))
    }

    fn allowance(&self, peer: NodeId, via: Option<NodeId>) -> Duration {
        allowance(self.round_trip(peer, via))
    }

    fn change_watched<T>(&self, change: impl FnOnce(&mut HashMap<NodeId, Watched>) -> T) -> T {
        let mut watched = self.watched.write().unwrap_or_else(PoisonError::into_inner);
        let changed = change(&mut watched);
        self.is_watching
            .store(!watched.is_empty(), Ordering::Release);
        changed
    }

    /// Starts to probe a peer that has not answered, unless it is being probed.
    fn probe(self: &Arc<Self>, peer: NodeId) {
        if !self.peers().contains(&peer) {
            return;
        }
        let is_new = self.change_watched(|watched| match watched.entry(peer) {
            Entry::Occupied(mut known) => {
                known.get_mut().again = true;
                false
            }
            Entry::Vacant(place) => {
                place.insert(Watched::default());
                true
            }
        });
        if is_new {
            let work = self.clone().watch(peer);
            self.host.spawn.spawn("mesh-detour", Box::pin(work));
        }
    }

    /// Probes a peer until it answers directly on all lanes.
    async fn watch(self: Arc<Self>, peer: NodeId) {
        let mut pause = self.patience;
        let is_member = || self.peers().contains(&peer);
        while is_member() {
            self.change_watched(|watched| watched.entry(peer).or_default().again = false);
            let ways = join_all(Lane::PERMANENT.map(|lane| self.way(peer, lane))).await;
            let vias = std::array::from_fn(|lane| match ways[lane] {
                Route::Via(node) => Some(node),
                Route::Direct | Route::Nowhere => None,
            });
            let before = self.change_watched(|watched| {
                std::mem::replace(&mut watched.entry(peer).or_default().vias, vias)
            });
            if vias != before {
                let via = vias.into_iter().flatten().next();
                match via {
                    Some(via) => {
                        tracing::info!(node = %peer, %via, "direct link down; relaying")
                    }
                    None => tracing::info!(node = %peer, "no longer relaying"),
                }
            }
            pause = if ways.contains(&Route::Nowhere) {
                (2 * pause).min(PAUSE_MAX)
            } else {
                self.patience
            };
            // Pauses after a successful probe, too: callers that give up early must not cause one
            // ping after the other.
            self.host.clock.sleep(pause).await;
            let is_whole = ways.iter().all(|way| *way == Route::Direct);
            if is_whole && self.stop_probing(peer) {
                return;
            }
        }
        self.change_watched(|watched| watched.remove(&peer));
    }

    /// Stops probing a peer, unless another call got no answer.
    fn stop_probing(&self, peer: NodeId) -> bool {
        self.change_watched(|watched| match watched.get(&peer) {
            Some(Watched { again: true, .. }) => false,
            _ => {
                watched.remove(&peer);
                true
            }
        })
    }

    async fn way(&self, peer: NodeId, lane: Lane) -> Route {
        let clock = &*self.host.clock;
        let patience = self.patience + self.allowance(peer, None);
        let is_heard = async {
            let answered = ping(&*self.inner, clock, peer, lane, 2 * patience).await;
            !answered.is_err_and(|error| is_unanswered(&error))
        };
        let (mut is_heard, mut round) = (pin!(is_heard), pin!(self.find_relay(peer, lane)));
        let heard = tokio::select! {
            biased;
            heard = &mut is_heard => Some(heard),
            () = clock.sleep(patience) => None,
        };
        match heard {
            Some(true) => Route::Direct,
            Some(false) => round.await,
            // The peer may only be slow, and then it is slow through a relay as well.
            None => tokio::select! {
                biased;
                heard = is_heard => if heard { Route::Direct } else { round.await },
                way = &mut round => way,
            },
        }
    }

    /// Finds a relay to a peer.
    async fn find_relay(&self, peer: NodeId, lane: Lane) -> Route {
        if let Some(via) = self.via(peer, lane)
            && self.is_reached(via, peer, lane).await
        {
            return Route::Via(via);
        }
        let others: Vec<NodeId> = self.peers().iter().copied().collect();
        let mut asked: FuturesUnordered<_> = others
            .into_iter()
            .filter(|node| *node != peer)
            .map(|node| async move { self.is_reached(node, peer, lane).await.then_some(node) })
            .collect();
        while let Some(answer) = asked.next().await {
            if let Some(via) = answer {
                return Route::Via(via);
            }
        }
        Route::Nowhere
    }

    /// Whether a ping through `via` is answered.
    async fn is_reached(&self, via: NodeId, peer: NodeId, lane: Lane) -> bool {
        let ping = Message::new(lane, Kind::PING, Bytes::new());
        let timeout = 2 * self.patience + self.allowance(peer, Some(via));
        let answer = self.call_via(via, peer, ping, timeout).await;
        answer.is_ok()
    }

    /// Makes a call with `via` as the relay.
    fn call_via(
        &self,
        via: NodeId,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let call = self.inner.call(via, wrapped(to, None, message), timeout);
        Box::pin(async move { call.await.map_err(|error| direct_error(error, to)) })
    }

    /// Opens a stream, with `via` as the relay if there is one.
    fn open(
        self: Arc<Self>,
        via: Option<NodeId>,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>> {
        let timeout = timeout.saturating_add(self.allowance(to, via));
        let opening = match via {
            None => self.inner.open(to, message, timeout),
            Some(via) => self.inner.open(via, wrapped(to, None, message), timeout),
        };
        Box::pin(async move {
            let opened = opening.await;
            if opened.as_ref().is_err_and(is_unanswered) {
                self.probe(to);
            }
            match via {
                None => opened,
                Some(_) => opened.map_err(|error| direct_error(error, to)),
            }
        })
    }

    /// Handles a call that was relayed to this node, or that this node is to relay.
    async fn call_passed(self: Arc<Self>, request: Request) -> Result<Bytes, Refusal> {
        let deadline = request.deadline;
        match self.take(request)? {
            Hop::Here(request) => self.registry.call(request).await,
            Hop::Relay(to, message) => {
                let passed = match deadline {
                    Some(deadline) => {
                        let left = deadline.since(self.host.clock.now());
                        self.inner.call(to, message, left).await
                    }
                    None => self.inner.send(to, message).map(|()| Bytes::new()),
                };
                passed.map_err(relay_refusal)
            }
        }
    }

    /// Handles a stream that was relayed to this node, or that this node is to relay.
    async fn stream_passed(self: Arc<Self>, request: Request, stream: Stream) {
        match self.take(request) {
            Err(refusal) => stream.refuse(refusal),
            Ok(Hop::Here(request)) => {
                if let Some(work) = self.registry.open(request, stream) {
                    work.await;
                }
            }
            Ok(Hop::Relay(to, message)) => match self.inner.open(to, message, OPEN_WITHIN).await {
                Err(error) => stream.refuse(relay_refusal(error)),
                Ok(onward) => {
                    let there = pin!(carry(stream.receiver, onward.sender));
                    let back = pin!(carry(onward.receiver, stream.sender));
                    futures::future::join(there, back).await;
                }
            },
        }
    }

    /// Whether a message is for this node, or to be relayed.
    fn take(self: &Arc<Self>, request: Request) -> Result<Hop, Refusal> {
        let Request {
            from: sender,
            lane,
            body,
            deadline,
            ..
        } = request;
        let malformed = |what: &str| Refusal::Malformed(what.to_owned());
        let detour = Detour::decode(body).ok_or_else(|| malformed("not a relayed message"))?;
        let Detour {
            to,
            from,
            kind,
            body,
        } = detour;
        match from {
            None => {
                let message = Message { lane, kind, body };
                Ok(Hop::Relay(to, wrapped(to, Some(sender), message)))
            }
            Some((node, incarnation)) if to == self.inner.node() => {
                let from = Caller { node, incarnation };
                let admitted = self.inner.admits(from);
                admitted.map_err(|reason| Refusal::NotPassedOn {
                    perhaps: false,
                    reason,
                })?;
                // A node that does not reach this one may not be reached either.
                self.probe(node);
                Ok(Hop::Here(Request {
                    from,
                    lane,
                    kind,
                    body,
                    deadline,
                }))
            }
            Some(_) => Err(malformed("relayed more than once")),
        }
    }
}

/// The next hop of a relayed message.
enum Hop {
    Here(Request),
    Relay(NodeId, Message),
}

fn wrapped(to: NodeId, from: Option<Caller>, message: Message) -> Message {
    let Message { lane, kind, body } = message;
    let detour = Detour {
        to,
        from: from.map(|caller| (caller.node, caller.incarnation)),
        kind,
        body,
    };
    Message::new(lane, Kind::DETOUR, detour.encode())
}

/// Whether the direct link may be down: there was no answer.
fn is_unanswered(error: &CallError) -> bool {
    match error {
        CallError::Unreachable { .. } | CallError::Deadline { .. } | CallError::Lost { .. } => true,
        CallError::Rejected { .. }
        | CallError::Full { .. }
        | CallError::TooLong { .. }
        | CallError::Refused { .. }
        | CallError::Closed => false,
    }
}

/// A relay's error, as the refusal that it answers with.
fn relay_refusal(error: CallError) -> Refusal {
    match error {
        CallError::Refused { refusal, .. } => refusal,
        error => Refusal::NotPassedOn {
            perhaps: error.delivery() == Delivery::Unknown,
            reason: error.to_string(),
        },
    }
}

/// The error of a relayed message, as if it had been sent to `to` directly.
fn direct_error(error: CallError, to: NodeId) -> CallError {
    match error {
        CallError::Refused { refusal, .. } => match refusal {
            Refusal::NotPassedOn { perhaps, reason } => {
                if perhaps {
                    CallError::Lost { to, reason }
                } else {
                    CallError::Unreachable { to, reason }
                }
            }
            refusal => CallError::Refused { to, refusal },
        },
        CallError::Unreachable { reason, .. } | CallError::Rejected { reason, .. } => {
            CallError::Unreachable { to, reason }
        }
        CallError::Lost { reason, .. } => CallError::Lost { to, reason },
        CallError::Deadline { .. } => CallError::Deadline { to },
        CallError::Full { lane, .. } => CallError::Full { to, lane },
        error @ (CallError::TooLong { .. } | CallError::Closed) => error,
    }
}

/// A call in flight. Its caller may drop it before the deadline.
struct PendingCall {
    ways: Arc<Router>,
    to: NodeId,
    /// If the call is dropped after this time, the link may be down.
    overdue: Instant,
    /// Whether the peer has answered; `None` while the call is in flight.
    heard: Option<bool>,
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        let silent = match self.heard {
            Some(heard) => !heard,
            None => self.ways.host.clock.now() >= self.overdue,
        };
        if silent {
            self.ways.probe(self.to);
        }
    }
}

impl Transport for DetourTransport {
    fn node(&self) -> NodeId {
        self.0.inner.node()
    }

    fn call(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let ways = self.0.clone();
        let via = ways.via(to, message.lane);
        let allowance = ways.allowance(to, via);
        let timeout = timeout.saturating_add(allowance);
        let call = match via {
            None => ways.inner.call(to, message, timeout),
            Some(via) => ways.call_via(via, to, message, timeout),
        };
        let overdue = ways.host.clock.now() + ways.patience / 4 + allowance;
        Box::pin(async move {
            let mut awaited = PendingCall {
                ways,
                to,
                overdue,
                heard: None,
            };
            let answer = call.await;
            awaited.heard = Some(!answer.as_ref().is_err_and(is_unanswered));
            answer
        })
    }

    fn send(&self, to: NodeId, message: Message) -> Result<(), CallError> {
        match self.0.via(to, message.lane) {
            None => self.0.inner.send(to, message),
            Some(via) => {
                let sent = self.0.inner.send(via, wrapped(to, None, message));
                sent.map_err(|error| direct_error(error, to))
            }
        }
    }

    fn open(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>> {
        let ways = self.0.clone();
        let via = ways.via(to, message.lane);
        if via.is_none() || message.lane != Lane::Exchange {
            return ways.open(via, to, message, timeout);
        }
        // A peer that has just restarted is often relayed to for a moment. Its replica starts then,
        // and would depend on the relay for as long as it runs.
        Box::pin(async move {
            let within = OPEN_WITHIN.min(timeout / 2);
            let ping_within = within + ways.allowance(to, None);
            let direct = ping(
                &*ways.inner,
                &*ways.host.clock,
                to,
                message.lane,
                ping_within,
            )
            .await;
            let via = via.filter(|_| direct.is_err());
            ways.open(via, to, message, timeout - within).await
        })
    }

    fn serve_calls(&self, lane: Lane, kind: Kind, handler: Arc<dyn CallHandler>) {
        self.0.registry.serve_calls(lane, kind, handler.clone());
        self.0.inner.serve_calls(lane, kind, handler);
    }

    fn serve_streams(&self, lane: Lane, kind: Kind, handler: Arc<dyn StreamHandler>) {
        self.0.registry.serve_streams(lane, kind, handler.clone());
        self.0.inner.serve_streams(lane, kind, handler);
    }

    fn set_peer(&self, node: NodeId, address: &str) {
        if node != self.node() {
            self.0.peers().insert(node);
        }
        self.0.inner.set_peer(node, address);
    }

    fn remove_peer(&self, node: NodeId) {
        self.0.peers().remove(&node);
        self.0.inner.remove_peer(node);
    }

    fn admits(&self, from: Caller) -> Result<(), String> {
        self.0.inner.admits(from)
    }

    fn stats(&self) -> Vec<LinkStats> {
        let mut links = self.0.inner.stats();
        for link in &mut links {
            link.via = self.0.via(link.peer, link.lane);
        }
        links
    }

    fn round_trip(&self, peer: NodeId) -> Duration {
        self.0.round_trip(peer, self.0.via(peer, Lane::Raft))
    }

    fn close(&self, reason: &str) -> BoxFuture<'static, ()> {
        self.0.peers().clear();
        self.0.inner.close(reason)
    }
}

#[cfg(test)]
mod tests;
