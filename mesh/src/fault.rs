//! A transport that injects faults.
//!
//! [`FaultTransport`] wraps another transport, and delays, drops and duplicates messages as its
//! [`Faults`] say. These may be changed at any time from anywhere, also by text commands
//! ([`Faults::execute`]), so that a running process can be controlled. Each node decides for both
//! of its directions: cutting what comes from a peer and what goes to it are separate rules, which
//! makes one-way partitions.
//!
//! The effects are those of QUIC: a dropped one-way message vanishes; a dropped part of a call or a
//! stream is retransmitted, and late; a lasting cut ends both like the loss of a connection. (A cut
//! that only the other side has set is not noticed here: calls end at their deadline.) Random
//! delays reorder messages, also between lanes. A stream keeps its order, and the delays of its
//! frames do not add up. Messages of a node to itself have no faults. The statistics of a link show
//! this node's rules: their delays lengthen the round trip, and no bytes arrive through a cut.

mod rules;
mod stream;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use host::{BoxFuture, Host, within};
use protocol::{Kind, Lane};
use repr::NodeId;

use crate::{
    CallError, CallHandler, Caller, EXCHANGE_IDLE_TIMEOUT, LinkStats, Message, Refusal, Request,
    Stream, StreamHandler, Transport,
};

use rules::FaultEffect;
pub use rules::{Direction, Fault, FaultCommandError, Faults, Scope};

/// After a cut of this length, everything that needs a connection fails, as with QUIC's idle
/// timeout.
const SILENCE: Duration = Duration::from_millis(750);
/// Delay until a dropped part of a call or a stream is retransmitted.
const SENT_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// See the module.
pub struct FaultTransport {
    inner: Arc<dyn Transport>,
    seam: FaultContext,
    /// The statistics that were last reported for each link.
    reported: Mutex<BTreeMap<(NodeId, Lane), LinkStats>>,
}

/// The context for deciding which faults to inject.
#[derive(Clone)]
struct FaultContext {
    faults: Arc<Faults>,
    host: Host,
    me: NodeId,
}

impl FaultTransport {
    /// There are no faults until `faults` has rules.
    pub fn new(inner: Arc<dyn Transport>, faults: Arc<Faults>, host: Host) -> FaultTransport {
        let me = inner.node();
        let transport = FaultTransport {
            inner,
            seam: FaultContext { faults, host, me },
            reported: Mutex::default(),
        };
        // Otherwise the inner transport would answer pings, without any faults.
        let echo = |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            Box::pin(std::future::ready(Ok(request.body)))
        };
        for lane in Lane::ALL {
            transport.serve_calls(lane, Kind::PING, Arc::new(echo));
        }
        transport
    }

    /// The fault rules of this transport.
    pub fn faults(&self) -> &Arc<Faults> {
        &self.seam.faults
    }
}

impl FaultContext {
    fn fate(&self, direction: Direction, peer: NodeId, lane: Lane) -> FaultEffect {
        if peer == self.me {
            FaultEffect::default()
        } else {
            self.faults.fate(direction, peer, lane, &*self.host.rng)
        }
    }

    async fn delay(&self, delay: Duration) {
        if !delay.is_zero() {
            self.host.clock.sleep(delay).await;
        }
    }

    /// Waits until a message has arrived. That takes as long as the link is cut.
    async fn pass(&self, direction: Direction, peer: NodeId, lane: Lane) -> FaultEffect {
        let fate = self.depart(direction, peer, lane).await;
        self.delay(fate.delay).await;
        fate
    }

    /// Waits while the link is cut. Returns the faults of a message that is retransmitted when it is
    /// dropped; its delay includes the retransmissions.
    async fn depart(&self, direction: Direction, peer: NodeId, lane: Lane) -> FaultEffect {
        let mut retransmissions = Duration::ZERO;
        loop {
            let mut fate = self.fate(direction, peer, lane);
            if !fate.lost {
                fate.delay += retransmissions;
                return fate;
            }
            self.healed(&mut self.faults.watch(), peer, lane).await;
            retransmissions += SENT_AGAIN_AFTER;
        }
    }

    /// Resolves once the link to the peer was cut for so long that a connection would time out.
    async fn cut_for_long(&self, peer: NodeId, lane: Lane) {
        let idle_timeout = match lane {
            Lane::Raft | Lane::Control | Lane::Peek | Lane::Bulk => SILENCE,
            Lane::Exchange => EXCHANGE_IDLE_TIMEOUT,
        };
        let mut changed = self.faults.watch();
        loop {
            if peer != self.me && self.faults.is_cut(peer, lane) {
                tokio::select! {
                    biased;
                    () = self.healed(&mut changed, peer, lane) => {}
                    () = self.host.clock.sleep(idle_timeout) => return,
                }
            } else {
                // Cannot fail: the sender is part of `self`.
                let _ = changed.changed().await;
            }
        }
    }

    async fn healed(
        &self,
        changed: &mut tokio::sync::watch::Receiver<()>,
        peer: NodeId,
        lane: Lane,
    ) {
        while self.faults.is_cut(peer, lane) {
            let _ = changed.changed().await;
        }
    }
}

impl Transport for FaultTransport {
    fn node(&self) -> NodeId {
        self.seam.me
    }

    fn call(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if !self.seam.faults.allows(message.kind) {
            return Box::pin(std::future::ready(Err(no_detours(to))));
        }
        let (seam, inner) = (self.seam.clone(), self.inner.clone());
        let (clock, wire) = (seam.host.clock.clone(), seam.clone());
        let lane = message.lane;
        let answered = async move {
            // The inner transport times its own part, because a large message may take longer.
            let (deadline, late) = (clock.now() + timeout, || CallError::Deadline { to });
            let request = within(&*clock, timeout, seam.pass(Direction::Out, to, lane));
            let fate = request.await.ok_or_else(late)?;
            let timeout = deadline.since(clock.now());
            if fate.twice {
                let again = inner.call(to, message.clone(), timeout);
                let again = async move {
                    // The duplicate's answer is dropped.
                    let _ = again.await;
                };
                seam.host.spawn.spawn("mesh-fault-again", Box::pin(again));
            }
            let answer = inner.call(to, message, timeout).await;
            if let Ok(_) | Err(CallError::Refused { .. }) = answer {
                let now = clock.now();
                let left = if now > deadline {
                    timeout
                } else {
                    deadline.since(now)
                };
                let passed = within(&*clock, left, seam.pass(Direction::In, to, lane));
                passed.await.ok_or_else(late)?;
            }
            answer
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                answer = answered => answer,
                () = wire.cut_for_long(to, lane) => Err(lost(to)),
            }
        })
    }

    fn send(&self, to: NodeId, message: Message) -> Result<(), CallError> {
        let fate = self.seam.fate(Direction::Out, to, message.lane);
        if fate.lost || !self.seam.faults.allows(message.kind) {
            return Ok(());
        }
        if fate.delay.is_zero() && !fate.twice {
            return self.inner.send(to, message);
        }
        let (seam, inner) = (self.seam.clone(), self.inner.clone());
        let late = async move {
            seam.delay(fate.delay).await;
            for _ in 0..1 + u8::from(fate.twice) {
                // The sender of a delayed message cannot be told of errors any more.
                let _ = inner.send(to, message.clone());
            }
        };
        self.seam
            .host
            .spawn
            .spawn("mesh-fault-late", Box::pin(late));
        Ok(())
    }

    fn open(
        &self,
        to: NodeId,
        message: Message,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Stream, CallError>> {
        if !self.seam.faults.allows(message.kind) {
            return Box::pin(std::future::ready(Err(no_detours(to))));
        }
        let (seam, inner) = (self.seam.clone(), self.inner.clone());
        let (clock, wire) = (seam.host.clock.clone(), seam.clone());
        let lane = message.lane;
        let opened = async move {
            seam.pass(Direction::Out, to, lane).await;
            let stream = inner.open(to, message, timeout).await?;
            Ok(stream::faulty(stream, seam, to, lane))
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                opened = opened => opened,
                () = wire.cut_for_long(to, lane) => Err(lost(to)),
                () = clock.sleep(timeout) => Err(CallError::Deadline { to }),
            }
        })
    }

    fn serve_calls(&self, lane: Lane, kind: Kind, handler: Arc<dyn CallHandler>) {
        let seam = self.seam.clone();
        let handler = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            let (seam, handler) = (seam.clone(), handler.clone());
            Box::pin(async move { serve(seam, handler, request).await })
        };
        self.inner.serve_calls(lane, kind, Arc::new(handler));
    }

    fn serve_streams(&self, lane: Lane, kind: Kind, handler: Arc<dyn StreamHandler>) {
        let seam = self.seam.clone();
        let handler = move |request: Request, stream: Stream| -> BoxFuture<'static, ()> {
            let (seam, handler) = (seam.clone(), handler.clone());
            let (peer, lane) = (request.from.node, request.lane);
            Box::pin(async move {
                if !seam.faults.allows(request.kind) {
                    return stream.refuse(Refusal::Stopping);
                }
                seam.pass(Direction::In, peer, lane).await;
                let stream = if peer == seam.me {
                    stream
                } else {
                    stream::faulty(stream, seam, peer, lane)
                };
                handler.open(request, stream).await;
            })
        };
        self.inner.serve_streams(lane, kind, Arc::new(handler));
    }

    fn set_peer(&self, node: NodeId, address: &str) {
        self.inner.set_peer(node, address);
    }

    fn remove_peer(&self, node: NodeId) {
        self.inner.remove_peer(node);
    }

    fn admits(&self, from: Caller) -> Result<(), String> {
        self.inner.admits(from)
    }

    fn stats(&self) -> Vec<LinkStats> {
        let (mut links, faults) = (self.inner.stats(), &self.seam.faults);
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        for link in &mut links {
            let (peer, lane) = (link.peer, link.lane);
            link.rtt = link.rtt.map(|rtt| rtt + faults.mean_round_trip(peer, lane));
            if faults.is_cut(peer, lane)
                && let Some(before) = reported.get(&(peer, lane))
            {
                link.bytes_received = before.bytes_received;
                link.large_bytes_received = before.large_bytes_received;
            }
            reported.insert((peer, lane), link.clone());
        }
        links
    }

    fn close(&self, reason: &str) -> BoxFuture<'static, ()> {
        self.inner.close(reason)
    }
}

fn no_detours(to: NodeId) -> CallError {
    let reason = "detours are off".to_owned();
    CallError::Unreachable { to, reason }
}

fn lost(to: NodeId) -> CallError {
    let reason = "idle timeout".to_owned();
    CallError::Lost { to, reason }
}

/// Handles an incoming request, with the faults of the request and of its answer.
async fn serve(
    seam: FaultContext,
    handler: Arc<dyn CallHandler>,
    request: Request,
) -> Result<Bytes, Refusal> {
    if !seam.faults.allows(request.kind) {
        return Err(Refusal::Stopping);
    }
    let (peer, lane) = (request.from.node, request.lane);
    let fate = match request.deadline {
        // Retransmitted until the caller gives up.
        Some(_) => seam.depart(Direction::In, peer, lane).await,
        None => seam.fate(Direction::In, peer, lane),
    };
    if fate.lost {
        return Err(Refusal::Abandoned);
    }
    seam.delay(fate.delay).await;
    if fate.twice {
        let _ = handler.call(request.clone()).await;
    }
    let waits = request.deadline.is_some();
    let answer = handler.call(request).await;
    if waits {
        seam.pass(Direction::Out, peer, lane).await;
    }
    answer
}

#[cfg(test)]
mod tests;
