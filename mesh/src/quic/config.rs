//! Settings of a QUIC transport.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{Connection, IdleTimeout, TransportConfig, VarInt};

use super::exchange::ProbingConfig;
use crate::ca::Credentials;
use crate::join::{JOIN_BYTES_MAX, REQUESTS_MAX};
use crate::{AdmittedKeys, EXCHANGE_IDLE_TIMEOUT, Identity, Versions};

/// Receive window of a connection. It is never reached, because the streams have limits of their
/// own ([`STREAM_WINDOW_BYTES`], [`Limits::streams_max`]). All streams would share a smaller one,
/// and unread streams would fill it and block the others.
const CONNECTION_WINDOW_BYTES: u64 = 1 << 40;

/// Receive window of a stream.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;

/// Receive window of a connection whose other side has proven nothing yet: two requests to join.
const STRANGER_WINDOW_BYTES: u32 = 2 * JOIN_BYTES_MAX as u32;

/// Large messages of one connection at a time: more than a Raft leader has in flight.
const LARGE_AT_A_TIME: u32 = 64;

/// Limits what a connection can make this node store before its other side has proven anything.
pub(crate) fn limit_pre_auth(config: &mut TransportConfig) -> &mut TransportConfig {
    config
        .max_concurrent_bidi_streams(u32::try_from(REQUESTS_MAX).unwrap_or(1).into())
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .receive_window(VarInt::from_u32(STRANGER_WINDOW_BYTES))
}

/// [`CONNECTION_WINDOW_BYTES`], or a few bytes less.
pub(super) fn connection_window(less: u32) -> VarInt {
    VarInt::from_u64(CONNECTION_WINDOW_BYTES - u64::from(less)).unwrap_or(VarInt::MAX)
}

/// Timeouts and retry intervals of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Keep-alive interval of idle connections, on the side that made them. The control lane's
    /// keep-alives stand for those of the Raft, peek and bulk lanes.
    pub keep_alive: Duration,
    /// Idle timeout of a connection. After it, everything that waits on the connection fails.
    /// The exchange lane has [`EXCHANGE_IDLE_TIMEOUT`] instead.
    pub idle_timeout: Duration,
    /// Timeout of one attempt to connect. A peer that has answered gets more for its round trip.
    pub connect_timeout: Duration,
    /// Pauses between attempts double from the first to the second of these.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

impl Timing {
    /// For nodes in one place: elections take 150-300 ms there, and a dead connection should not
    /// last much longer.
    pub fn lan() -> Timing {
        Timing {
            keep_alive: Duration::from_millis(150),
            idle_timeout: Duration::from_millis(750),
            connect_timeout: Duration::from_millis(750),
            backoff_min: Duration::from_millis(25),
            backoff_max: Duration::from_millis(500),
        }
    }

    /// For a laptop, which may sleep, or be busy compiling.
    pub fn dev() -> Timing {
        Timing {
            keep_alive: Duration::from_millis(500),
            idle_timeout: Duration::from_secs(3),
            ..Timing::lan()
        }
    }

    /// For nodes far apart.
    pub fn wan() -> Timing {
        Timing {
            keep_alive: Duration::from_secs(1),
            idle_timeout: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(3),
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(3),
        }
    }
}

/// Limits on queues and on accepted work, per peer and lane unless stated otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Body of one message or answer. Larger data belongs in a stream.
    pub message_bytes_max: usize,
    /// Bytes in the send queue. When it is full, sending fails.
    pub queue_bytes_max: usize,
    /// Calls that wait for their answers. Beyond that, calls fail.
    pub calls_max: usize,
    /// Requests of a peer that are handled concurrently. Beyond that, calls are refused as busy and
    /// one-way messages are dropped.
    pub handlers_max: usize,
    /// Streams of a peer that are open at a time. Beyond that, opening waits.
    pub streams_max: u32,
    /// Incoming connections that are not authenticated yet, of all peers together. Above half of
    /// it, clients must first validate their address (QUIC Retry). Beyond it, the address with the
    /// most of them loses its oldest.
    pub unauthenticated_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            message_bytes_max: 16 << 20,
            queue_bytes_max: 64 << 20,
            calls_max: 65_536,
            handlers_max: 16_384,
            streams_max: 4_096,
            unauthenticated_max: 1_024,
        }
    }
}

/// The settings of a QUIC transport.
#[derive(Clone)]
pub struct QuicConfig {
    /// UDP address to listen on and to connect from.
    pub bind: SocketAddr,
    pub identity: Identity,
    pub credentials: Credentials,
    pub timing: Timing,
    pub limits: Limits,
    /// The versions of the protocol that this node speaks.
    pub versions: Versions,
    /// See [`crate::QuicTransport::set_admitted`]. `None`: every node that the authority has
    /// certified is accepted.
    pub admitted: Option<AdmittedKeys>,
}

impl QuicConfig {
    /// The defaults of a node.
    pub fn new(bind: SocketAddr, identity: Identity, credentials: Credentials) -> QuicConfig {
        QuicConfig {
            bind,
            identity,
            credentials,
            timing: Timing::lan(),
            limits: Limits::default(),
            versions: Versions::default(),
            admitted: None,
        }
    }

    /// Gives a peer the windows of a member. Until it has proven to be one, it has those of a
    /// stranger.
    pub(super) fn trust(&self, connection: &Connection) {
        connection.set_max_concurrent_bi_streams(VarInt::from_u32(self.limits.streams_max));
        connection.set_max_concurrent_uni_streams(VarInt::from_u32(LARGE_AT_A_TIME));
        connection.set_receive_window(connection_window(0));
    }

    /// `dialing`: for connections that this node makes.
    pub(super) fn quic(&self, dialing: bool) -> TransportConfig {
        /// Send window of a connection, beyond the large messages in its queue: those must not
        /// leave the small ones without room.
        const SEND_WINDOW_BYTES: u64 = 16 << 20;
        let mut config = TransportConfig::default();
        config
            .max_concurrent_bidi_streams(VarInt::from_u32(self.limits.streams_max))
            .max_concurrent_uni_streams(VarInt::from_u32(LARGE_AT_A_TIME))
            .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
            .receive_window(connection_window(0))
            .send_window(SEND_WINDOW_BYTES + self.limits.queue_bytes_max as u64)
            // A timeout that is too long for QUIC becomes none.
            .max_idle_timeout(IdleTimeout::try_from(self.timing.idle_timeout).ok())
            .initial_rtt(Duration::from_millis(50))
            .datagram_receive_buffer_size(None);
        if dialing {
            config.keep_alive_interval(Some(self.timing.keep_alive))
        } else {
            limit_pre_auth(&mut config)
        };
        config
    }

    /// As [`QuicConfig::quic`], for a quiet connection. QUIC's timers only have to notice a failure of
    /// this connection alone: `liveness` notices one of the peer or the network.
    pub(super) fn quic_for_quiet(&self, dialing: bool) -> TransportConfig {
        const TIMER_FACTOR: u32 = 16;
        let mut config = self.quic(dialing);
        config
            .max_idle_timeout(IdleTimeout::try_from(self.timing.idle_timeout * TIMER_FACTOR).ok())
            .keep_alive_interval(dialing.then_some(self.timing.keep_alive * TIMER_FACTOR));
        config
    }

    /// As [`QuicConfig::quic`], for the exchange lane. Both sides send keep-alives, because either
    /// may have lost data in a partition.
    pub(super) fn quic_for_exchange(&self, dialing: bool) -> TransportConfig {
        let keep_alive = self.timing.keep_alive;
        let mut config = self.quic(dialing);
        config
            .max_idle_timeout(IdleTimeout::try_from(EXCHANGE_IDLE_TIMEOUT).ok())
            .keep_alive_interval(Some(keep_alive))
            .congestion_controller_factory(Arc::new(ProbingConfig { keep_alive }));
        config
    }
}
