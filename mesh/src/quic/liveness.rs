//! Detects dead peers with the keep-alives of one lane instead of four.
//!
//! All lanes to a peer use the same two sockets, so they fail together. Only the control lane has QUIC's
//! short idle timeout and frequent keep-alives. The connections of the Raft, peek and bulk lanes are
//! *quiet*: QUIC's timers for them are long, and a [`Watchdog`] ends them as early as the short timeout
//! would. Packets on the control connection of the same peer and direction count as their own.
//!
//! Without such a connection, the watchdog sends the keep-alives of a quiet connection itself. It also does
//! so below feature level 4, because a node of an earlier release applies the short timeout to all lanes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};

use host::{Clock, Rng};
use protocol::Lane;
use quinn::{Connection, ConnectionId, Incoming};
use repr::{Feature, NodeId};
use tokio::sync::Notify;

use super::config::{QuicConfig, Timing};
use super::hello::CLOSED_STOPPING;
use super::peers::provoke_ack;
use crate::Versions;

/// The beginning of the connection id with which a quiet connection is dialed: see `exchange`. It is
/// part of the protocol.
const MARK: [u8; 8] = *b"quietcon";
/// Keep-alives are answered a little later than one interval, so a single silent one means nothing.
const SUSPECT_TICKS: u32 = 2;
/// QUIC extends an idle timeout to three probe timeouts, which are about this many round trips.
const ROUND_TRIPS_MIN: u32 = 6;

pub(super) fn is_quiet(lane: Lane) -> bool {
    match lane {
        Lane::Raft | Lane::Peek | Lane::Bulk => true,
        Lane::Control | Lane::Exchange => false,
    }
}

pub(super) fn marked_id(rng: &dyn Rng) -> ConnectionId {
    ConnectionId::new([MARK, rng.next_u64().to_le_bytes()].as_flattened())
}

pub(super) fn is_marked(incoming: &Incoming) -> bool {
    incoming.orig_dst_cid().starts_with(&MARK)
}

/// The connections of all permanent lanes.
#[derive(Default)]
pub(super) struct Watchdog {
    /// By the peer, and by whether this node has dialed. No list is empty.
    connections: Mutex<BTreeMap<(NodeId, bool), Vec<WatchedConnection>>>,
    added: Notify,
}

struct WatchedConnection {
    connection: Connection,
    is_quiet: bool,
    /// The number of datagrams received up to the last tick.
    received: u64,
    /// Ticks are counted instead of time, so that a pause of this process does not count.
    silent_ticks: u32,
}

impl WatchedConnection {
    /// Whether anything has arrived since the last call.
    fn has_heard(&mut self) -> bool {
        let received = self.connection.stats().udp_rx.datagrams;
        std::mem::replace(&mut self.received, received) < received
    }

    fn has_timed_out(&self, timing: &Timing) -> bool {
        let silence = timing.keep_alive * self.silent_ticks;
        silence >= timing.idle_timeout && silence >= self.connection.rtt() * ROUND_TRIPS_MIN
    }
}

impl Watchdog {
    pub(super) fn watch(&self, peer: NodeId, lane: Lane, connection: &Connection) {
        if lane == Lane::Exchange {
            return;
        }
        let key = (peer, connection.side().is_client());
        self.lock().entry(key).or_default().push(WatchedConnection {
            connection: connection.clone(),
            is_quiet: is_quiet(lane),
            received: 0,
            silent_ticks: 0,
        });
        self.added.notify_one();
    }

    pub(super) async fn run(&self, clock: &dyn Clock, config: &QuicConfig) -> Infallible {
        let version = Versions::of_feature(Feature::QuietLanes);
        loop {
            if self.lock().is_empty() {
                self.added.notified().await;
            }
            clock.sleep(config.timing.keep_alive).await;
            let are_peers_quiet = config.versions.spoken() >= version;
            self.lock().retain(|(_, has_dialed), connections| {
                connections.retain(|of| of.connection.close_reason().is_none());
                tick(connections, *has_dialed, are_peers_quiet, &config.timing);
                !connections.is_empty()
            });
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(NodeId, bool), Vec<WatchedConnection>>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks the open connections of one peer and direction.
fn tick(
    connections: &mut [WatchedConnection],
    has_dialed: bool,
    is_peer_quiet: bool,
    timing: &Timing,
) {
    let (mut has_control, mut control_has_heard) = (false, false);
    for control in connections.iter_mut().filter(|of| !of.is_quiet) {
        has_control = true;
        control_has_heard |= control.has_heard();
    }
    let needs_keep_alives = has_dialed && !(has_control && is_peer_quiet);
    for quiet in connections.iter_mut().filter(|of| of.is_quiet) {
        let has_heard = quiet.has_heard() || control_has_heard;
        quiet.silent_ticks = if has_heard { 0 } else { quiet.silent_ticks + 1 };
        if quiet.has_timed_out(timing) {
            quiet.connection.close(CLOSED_STOPPING, b"idle timeout");
        } else if needs_keep_alives || quiet.silent_ticks >= SUSPECT_TICKS {
            // After a partition, this also reveals whether the peer has given the connection up.
            provoke_ack(&quiet.connection);
        }
    }
}
