//! The connections of [`Lane::Exchange`](protocol::Lane::Exchange), which outlast pauses and
//! partitions.
//!
//! QUIC takes the lower idle timeout of both sides, and the accepting side has to state its own
//! before the hello names the lane. So the dialing side marks the connection id of its first
//! packet. A stranger gains nothing by the mark: the time limits on a hello and on a join hold
//! whatever the idle timeout is.
//!
//! During a partition the congestion window fills, which holds back keep-alives as well. QUIC then
//! only sends probes, at doubling intervals: a partition of 7 s could stall the lane for 14 s, and
//! one of 16 s could end it. [`ProbingCubic`] lets the keep-alives through.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use host::Rng;
use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn::{ConnectionId, Incoming, Runtime, TokioRuntime};
use quinn_proto::RttEstimator;

/// The beginning of a marked connection id. It is part of the protocol.
const MARK: [u8; 8] = *b"exchange";

/// The connection id for the first packet, with the 8 random bytes that QUIC demands.
pub(super) fn marked_id(rng: &dyn Rng) -> ConnectionId {
    ConnectionId::new([MARK, rng.next_u64().to_le_bytes()].as_flattened())
}

pub(super) fn is_marked(incoming: &Incoming) -> bool {
    incoming.orig_dst_cid().starts_with(&MARK)
}

/// Makes a [`ProbingCubic`] for each connection.
pub(super) struct ProbingConfig {
    pub keep_alive: Duration,
}

impl ControllerFactory for ProbingConfig {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(ProbingCubic {
            cubic: Arc::new(CubicConfig::default()).build(now, mtu),
            keep_alive: self.keep_alive,
            last_sent: now,
        })
    }
}

/// CUBIC, but after a keep-alive interval without sending, one batch of packets may exceed the
/// window.
struct ProbingCubic {
    cubic: Box<dyn Controller>,
    keep_alive: Duration,
    last_sent: Instant,
}

impl Controller for ProbingCubic {
    fn window(&self) -> u64 {
        if TokioRuntime.now() >= self.last_sent + self.keep_alive {
            u32::MAX.into()
        } else {
            self.cubic.window()
        }
    }

    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet: u64) {
        self.last_sent = now;
        self.cubic.on_sent(now, bytes, last_packet);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, acked: Option<u64>) {
        self.cubic.on_end_acks(now, in_flight, app_limited, acked);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, persistent: bool, lost: u64) {
        self.cubic.on_congestion_event(now, sent, persistent, lost);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.cubic.on_mtu_update(mtu);
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        let cubic = self.cubic.clone_box();
        Box::new(ProbingCubic { cubic, ..*self })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
