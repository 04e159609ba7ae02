//! A node's records of its peers: addresses, starts, removals.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Clock;
use protocol::Lane;
use quinn::{Connection, ConnectionError};
use repr::NodeId;

use super::config::connection_window;
use super::hello::{CLOSED_REMOVED, CLOSED_REPLACED, ReadHelloError, Rejection};
use crate::ca::Certified;
use crate::reach::canonical;
use crate::stats::Counters;
use crate::{Caller, Identity, LogLimit};

/// The peers of an endpoint, shared by all its connections.
#[derive(Default)]
pub(super) struct Peers {
    inner: Mutex<Inner>,
    pub(super) admitted: Arc<Admitted>,
    /// Refusals that were logged.
    pub(super) log_limit: LogLimit,
    /// Failures to connect that were logged.
    unreached: LogLimit<NodeId>,
}

#[derive(Default)]
struct Inner {
    peers: BTreeMap<NodeId, Peer>,
    removed: BTreeSet<NodeId>,
    counters: BTreeMap<(NodeId, Lane), Arc<Counters>>,
}

/// The public key with which each node was admitted to the environment.
pub type AdmittedKeys = BTreeMap<NodeId, Vec<u8>>;

/// The admitted keys, once they are known. Until then any key that the authority has certified is
/// accepted.
#[derive(Debug, Default)]
pub(super) struct Admitted(Mutex<Option<AdmittedKeys>>);

impl Admitted {
    pub(super) fn set(&self, keys: AdmittedKeys) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(keys);
    }

    /// Whether the node was admitted with the key that it shows. `None` if no keys are known.
    pub(super) fn check(&self, shown: &Certified) -> Option<Result<(), Rejection>> {
        let (node, keys) = (shown.name.node, self.0.lock());
        Some(
            match keys
                .unwrap_or_else(PoisonError::into_inner)
                .as_ref()?
                .get(&node)
            {
                Some(key) if *key == shown.public_key => Ok(()),
                Some(_) => Err(Rejection::OtherKey(node)),
                None => Err(Rejection::Unknown(node)),
            },
        )
    }
}

/// How often to check whether a process has acknowledged something.
const ACK_CHECK_EVERY: Duration = Duration::from_millis(5);

/// A running process acknowledges within a round trip and 25 ms, so this long is enough beyond the
/// time that the network takes.
const ACK_WITHIN: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Peer {
    /// The address that was set for it.
    address: Option<String>,
    /// The address at which its newest start was last connected, whichever side connected. So a
    /// node that has moved is reached before the environment can commit its new address, which
    /// takes a majority.
    met_at: Option<SocketAddr>,
    /// The newest start that has connected.
    start: Option<Start>,
    /// Connections with that start, in both directions.
    connections: Vec<Connection>,
    /// One of them was reset since the last handshake: the process has ended, or had dropped the
    /// connection.
    was_reset: bool,
    /// Connections of the exchange lane, which are not among the others: they stay open long after
    /// a process has ended, so they do not show that it runs.
    exchanges: Vec<Connection>,
    /// The peer has been logged as unreachable.
    is_missed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Start {
    incarnation: u64,
    process: u64,
}

impl Peers {
    pub(super) fn set_address(&self, node: NodeId, address: &str) {
        let mut inner = self.lock();
        inner.peers.entry(node).or_default().address = Some(address.to_owned());
    }

    pub(super) fn address(&self, node: NodeId) -> Option<String> {
        self.lock().peers.get(&node)?.address.clone()
    }

    pub(super) fn met_at(&self, node: NodeId) -> Option<SocketAddr> {
        self.lock().peers.get(&node)?.met_at
    }

    /// Closes all connections with `node`, and refuses it from now on.
    pub(super) fn remove(&self, node: NodeId) {
        let peer = {
            let mut inner = self.lock();
            inner.removed.insert(node);
            inner.peers.remove(&node)
        };
        let reason = Rejection::Removed(node).to_string();
        for connection in peer
            .into_iter()
            .flat_map(|p| [p.connections, p.exchanges])
            .flatten()
        {
            connection.close(CLOSED_REMOVED, reason.as_bytes());
        }
    }

    pub(super) fn check_not_removed(&self, node: NodeId) -> Result<(), Rejection> {
        self.lock().check_not_removed(node)
    }

    /// Compares a certificate's key with the one that was admitted. The authority's signature is
    /// not enough: every node that was ever a member may have kept a copy of the authority's key.
    pub(super) fn check_key(&self, shown: &Certified) -> Result<(), Rejection> {
        self.check_not_removed(shown.name.node)?;
        self.admitted.check(shown).unwrap_or(Ok(()))
    }

    /// Checks a start of a node that a relay vouches for. Only its number is compared: two
    /// processes with the same number are told apart by [`Peers::meet`] only. The start does not
    /// count as the newest one that has connected.
    pub(super) fn check_vouched(&self, from: Caller) -> Result<(), Rejection> {
        let Caller { node, incarnation } = from;
        let inner = self.lock();
        inner.check_not_removed(node)?;
        let known = inner.peers.get(&node);
        let Some((peer, start)) = known.and_then(|peer| Some((peer, peer.start?))) else {
            return Ok(());
        };
        let is_there = peer.connections.iter().any(|c| c.close_reason().is_none());
        match incarnation.cmp(&start.incarnation) {
            Ordering::Equal => Ok(()),
            Ordering::Less => Err(Rejection::OlderStart {
                node,
                said: incarnation,
                known: start.incarnation,
            }),
            Ordering::Greater if is_there => Err(Rejection::Twice(node)),
            Ordering::Greater => Ok(()),
        }
    }

    /// Admits a connection with one start of a node. A later start is admitted once the process of
    /// the earlier one is gone, and refused while that still answers: then one of them runs on a
    /// copy of the other's data directory, and the earlier one goes on. An older start, or a second
    /// process of the same one, is always refused.
    pub(super) async fn meet(
        &self,
        clock: &dyn Clock,
        them: &Identity,
        lane: Lane,
        connection: &Connection,
    ) -> Result<(), ReadHelloError> {
        let node = them.name.node;
        loop {
            let admitted = self.admit(them, lane, connection);
            let admitted = admitted.map_err(ReadHelloError::Rejected)?;
            let Some((rivals, was_reset)) = admitted else {
                return Ok(());
            };
            tokio::select! {
                biased;
                // If the peer closes the connection first, it is not noted as the newest start.
                _ = connection.closed() => return Err(ReadHelloError::Ended),
                both_live = answers(clock, &rivals, was_reset) => {
                    if both_live {
                        return Err(ReadHelloError::Rejected(Rejection::Twice(node)));
                    }
                }
            }
            rivals.iter().for_each(close_replaced);
        }
    }

    /// Admits the connection. Or returns the connections of an earlier start that are not known to
    /// be dead, and whether others of them were reset.
    fn admit(
        &self,
        them: &Identity,
        lane: Lane,
        connection: &Connection,
    ) -> Result<Option<(Vec<Connection>, bool)>, Rejection> {
        let node = them.name.node;
        let start = Start {
            incarnation: them.incarnation,
            process: them.process,
        };
        let mut inner = self.lock();
        inner.check_not_removed(node)?;
        let peer = inner.peers.entry(node).or_default();
        peer.was_reset |= peer.connections.iter().any(is_reset);
        peer.connections.retain(|c| c.close_reason().is_none());
        if peer.is_later(node, start)? {
            if !peer.connections.is_empty() {
                return Ok(Some((peer.connections.clone(), peer.was_reset)));
            }
            peer.exchanges.iter().for_each(close_replaced);
        }
        peer.exchanges.retain(|c| c.close_reason().is_none());
        peer.start = Some(start);
        peer.met_at = Some(canonical(connection.remote_address()));
        peer.was_reset = false;
        if lane == Lane::Exchange {
            peer.exchanges.push(connection.clone());
        } else {
            peer.connections.push(connection.clone());
        }
        Ok(None)
    }

    /// Logs why a peer cannot be reached, without repeating it: a node that is down is tried all
    /// the time, on every lane.
    pub(super) fn missed(&self, clock: &dyn Clock, node: NodeId, error: &str) {
        if self.unreached.allows(node, error, clock.now()) {
            tracing::info!("{error}");
            if let Some(peer) = self.lock().peers.get_mut(&node) {
                peer.is_missed = true;
            }
        }
    }

    /// Notes that a connection was made.
    pub(super) fn reached(&self, node: NodeId) {
        let mut inner = self.lock();
        let peer = inner.peers.get_mut(&node);
        if peer.is_some_and(|peer| std::mem::take(&mut peer.is_missed)) {
            tracing::info!("node {node} can be reached again");
        }
    }

    pub(super) fn counters(&self, node: NodeId, lane: Lane) -> Arc<Counters> {
        let mut inner = self.lock();
        inner.counters.entry((node, lane)).or_default().clone()
    }

    pub(super) fn all_counters(&self) -> BTreeMap<(NodeId, Lane), Arc<Counters>> {
        self.lock().counters.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn check_not_removed(&self, node: NodeId) -> Result<(), Rejection> {
        if self.removed.contains(&node) {
            Err(Rejection::Removed(node))
        } else {
            Ok(())
        }
    }
}

impl Peer {
    /// Whether `start` is a later start than the one that is known.
    fn is_later(&self, node: NodeId, start: Start) -> Result<bool, Rejection> {
        match self.start {
            Some(known) if known == start => Ok(false),
            Some(known) if known.incarnation == start.incarnation => Err(Rejection::Twice(node)),
            Some(known) if known.incarnation > start.incarnation => Err(Rejection::OlderStart {
                node,
                said: start.incarnation,
                known: known.incarnation,
            }),
            Some(_) | None => Ok(true),
        }
    }
}

fn close_replaced(connection: &Connection) {
    connection.close(CLOSED_REPLACED, b"a later start of this node has connected");
}

fn is_reset(connection: &Connection) -> bool {
    matches!(connection.close_reason(), Some(ConnectionError::Reset))
}

/// Whether the process at the other end of these connections still runs: true once it has
/// acknowledged something that is sent now, false once all of them have ended. That may take as
/// long as the idle timeout. But if one of them was reset, something answers at the peer's address,
/// and a running process would acknowledge soon.
async fn answers(clock: &dyn Clock, connections: &[Connection], mut was_reset: bool) -> bool {
    let acknowledged = |connection: &Connection| connection.stats().frame_rx.acks;
    let before: Vec<u64> = connections.iter().map(acknowledged).collect();
    let asked = clock.now();
    let round_trip = connections
        .iter()
        .map(Connection::rtt)
        .min()
        .unwrap_or_default();
    connections.iter().for_each(provoke_ack);
    loop {
        clock.sleep(ACK_CHECK_EVERY).await;
        let mut open = connections.iter().zip(&before);
        if open.any(|(connection, before)| acknowledged(connection) > *before) {
            return true;
        }
        was_reset |= connections.iter().any(is_reset);
        let is_late = clock.now().since(asked) >= ACK_WITHIN + round_trip;
        if was_reset && is_late || connections.iter().all(|c| c.close_reason().is_some()) {
            return false;
        }
    }
}

/// Makes the peer acknowledge something. quinn does not expose QUIC's ping, but a receive window
/// that grows by a byte is announced to the peer, which has to acknowledge that.
pub(super) fn provoke_ack(connection: &Connection) {
    connection.set_receive_window(connection_window(1));
    connection.set_receive_window(connection_window(0));
}
