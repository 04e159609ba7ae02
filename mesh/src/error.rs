//! Why a message got no answer, and whether it may have been carried out.

use protocol::{Kind, Lane};
use repr::NodeId;

/// Whether a message that failed may have had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The receiver's handler never saw the message, or refused it: it may be sent again, to any
    /// node.
    Never,
    /// The handler may have run: send the message again only if doing it twice is safe.
    Unknown,
}

/// Why a call, a message or the opening of a stream failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There is no connection, and the last attempt to connect failed. Attempts go on in the
    /// background.
    #[error("node {to} cannot be reached: {reason}")]
    Unreachable { to: NodeId, reason: String },
    /// One side refused the other in the handshake: another environment, version, generation, or a
    /// removed node. Retrying soon does not help.
    #[error("node {to} and this node refuse each other: {reason}")]
    Rejected { to: NodeId, reason: String },
    /// This side's queue for the lane is full.
    #[error("the send queue to node {to} on lane {lane} is full")]
    Full { to: NodeId, lane: Lane },
    #[error("a message of {bytes} bytes is longer than the {limit} allowed on lane {lane}")]
    TooLong {
        lane: Lane,
        bytes: usize,
        limit: usize,
    },
    /// No answer in time.
    #[error("node {to} did not answer in time")]
    Deadline { to: NodeId },
    /// The connection ended before the answer came.
    #[error("the connection to node {to} was lost: {reason}")]
    Lost { to: NodeId, reason: String },
    /// The receiver refused the message.
    #[error("node {to} refused: {refusal}")]
    Refused { to: NodeId, refusal: Refusal },
    /// This transport was closed.
    #[error("this node is stopping")]
    Closed,
}

impl CallError {
    /// Whether the receiver may have acted on the message.
    pub fn delivery(&self) -> Delivery {
        match self {
            CallError::Unreachable { .. }
            | CallError::Rejected { .. }
            | CallError::Full { .. }
            | CallError::TooLong { .. }
            | CallError::Closed => Delivery::Never,
            CallError::Refused { refusal, .. } => refusal.delivery(),
            CallError::Deadline { .. } | CallError::Lost { .. } => Delivery::Unknown,
        }
    }
}

/// Why the receiver did not answer. That is not for refusals by the application: a handler that
/// understood its request answers with bytes, even if the answer is "not the leader".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The receiver has no handler for this kind on this lane: another version, or not started yet.
    #[error("nothing handles {kind} on lane {lane}")]
    NoHandler { lane: Lane, kind: Kind },
    /// The receiver handles too many requests at the moment.
    #[error("too busy")]
    Busy,
    /// The receiver is stopping.
    #[error("stopping")]
    Stopping,
    /// The body could not be decoded.
    #[error("malformed: {0}")]
    Malformed(String),
    /// The answer would be longer than the lane allows.
    #[error("the answer of {0} bytes is too long")]
    AnswerTooLong(usize),
    /// The handler ended without an answer: it panicked, or was stopped at the deadline.
    #[error("the request was abandoned")]
    Abandoned,
    /// The receiver was to relay the message to another node, which did not answer it.
    #[error("not relayed: {reason}")]
    NotPassedOn {
        /// The other node may have acted on it.
        perhaps: bool,
        reason: String,
    },
}

impl Refusal {
    fn delivery(&self) -> Delivery {
        match self {
            Refusal::NoHandler { .. }
            | Refusal::Busy
            | Refusal::Stopping
            | Refusal::Malformed(_)
            | Refusal::NotPassedOn { perhaps: false, .. } => Delivery::Never,
            Refusal::AnswerTooLong(_)
            | Refusal::Abandoned
            | Refusal::NotPassedOn { perhaps: true, .. } => Delivery::Unknown,
        }
    }
}

/// Why a stream broke off, or does not accept a frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The other side has stopped reading, or no longer exists.
    #[error("the other side of the stream is gone")]
    Gone,
    /// The connection ended, or the sender was dropped without finishing.
    #[error("the stream was lost: {0}")]
    Lost(String),
    /// The other side ended it with a reason.
    #[error("the stream was refused: {0}")]
    Refused(Refusal),
    /// Only from `try_send`: the window is full, because the receiver has not read enough.
    #[error("the receiver of the stream is slow")]
    Full,
    #[error("a frame of {bytes} bytes is longer than the {limit} allowed")]
    TooLong { bytes: usize, limit: usize },
}
