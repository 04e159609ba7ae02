//! The mesh: how the nodes of an environment reach each other.
//!
//! What this is: [`Transport`], through which everything between nodes travels (calls with one
//! answer, one-way messages, streams), and its implementations: [`QuicTransport`] for real
//! networks, [`SimTransport`] for simulations, [`FaultTransport`] around either, which injects
//! faults, and [`DetourTransport`] around all of it, which relays messages through a third node
//! while a direct link is down. Also the environment's certificate authority ([`ca`]), encryption
//! with a key that all nodes have ([`seal`]), and the join endpoint for nodes that have no
//! certificate of it yet ([`join`]). What this is not: it does not know what a message means (crate
//! `protocol` has the types, their senders the meaning), who leads what, or who is a member: it is
//! told addresses and removals.
//!
//! The life of one call over QUIC: [`Transport::call`] looks up the link to the peer's lane, which
//! connects if there is no connection, and puts the frame into the lane's queue. The link's task
//! wakes up and writes all that is queued. The peer's session splits the bytes into frames and
//! passes each to the handler of its lane and kind. Answers are queued in the session and sent
//! back, and the link finds the waiting caller by the call's number. At the deadline the caller
//! stops waiting, and the peer drops the handler's future.
//!
//! Caveats: calls and messages are not ordered; streams are. A call without an answer may have been
//! carried out, see [`CallError::delivery`]. There is no 0-RTT and no retry in here: only a sender
//! can send something twice.

#![forbid(unsafe_code)]

pub mod ca;
mod delay_line;
mod detour;
mod error;
mod fault;
mod identity;
pub mod join;
mod local;
mod log_limit;
pub mod metrics;
pub mod quic;
mod reach;
mod registry;
mod round_trips;
pub mod seal;
mod sim;
mod stats;
mod stream;
mod transport;
mod version;

#[cfg(test)]
#[path = "../tests/support/logged.rs"]
mod logged;
mod pre_auth;

pub use detour::DetourTransport;
pub use error::{CallError, Delivery, Refusal, StreamError};
pub use fault::{Direction, Fault, FaultCommandError, FaultTransport, Faults, Scope};
pub use identity::{EnvironmentId, Generation, Identity, NodeName};
pub use log_limit::LogLimit;
pub use quic::{AdmittedKeys, Limits, QuicConfig, QuicTransport, StartError, Timing, TlsError};
pub use reach::bind;
pub use sim::{SimLink, SimNet, SimTransport};
pub use stats::LinkStats;
pub use stream::{
    STREAM_FRAME_BYTES_MAX, STREAM_WINDOW_BYTES, Stream, StreamReceiver, StreamSender,
};
pub use transport::{
    CallHandler, Caller, EXCHANGE_IDLE_TIMEOUT, Message, Request, StreamHandler, Transport, ping,
};
pub use version::{PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST, Versions};
