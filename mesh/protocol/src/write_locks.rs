//! Requests for write locks to ENV's leader. Sessions are named by their numbers: the stream tells
//! their gateway.

use repr::ShardId;
use serde::{Deserialize, Serialize};
use state::lock::{LockObject, WriteLock, WriteMode};

const VERSION: u8 = 1;
const FRAME_BYTES_MAX: usize = 8 << 20;

/// Opens the stream.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockStreamCall {
    /// That of the gateway in its sessions' tokens.
    pub incarnation: u64,
}

/// Commands by session number, executed in order. An empty frame is a heartbeat, and is answered by
/// one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LockCommands(pub Vec<(u64, LockCommand)>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LockCommand {
    /// Gets one reply, unless the session's next command comes first: every command withdraws the
    /// request that waits.
    Acquire(AcquireRequest),
    Release(Vec<LockObject>),
    ReleaseAll,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AcquireRequest {
    /// Repeated in the reply. It rises within a session.
    pub id: u64,
    /// The number by which clients know the session.
    pub pid: i32,
    /// The number of the session's last token. A commit with a later one ends the locks.
    pub token_seq: u64,
    pub wanted: Acquisition,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Acquisition {
    /// Takes the locks in this order, and waits for each. No object may occur twice.
    Wait(Vec<WriteLock>),
    /// Takes the first `count` choices of which all locks are free.
    Try {
        choices: Vec<Vec<WriteLock>>,
        count: usize,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LockReplies {
    /// Earlier holders have committed up to this log index. The gateway must apply it before it
    /// looks at the rows.
    pub index: u64,
    /// Session number, request and answer.
    pub replies: Vec<(u64, u64, LockAnswer)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LockAnswer {
    /// To [`Acquisition::Wait`].
    Granted,
    /// To [`Acquisition::Wait`]: the session would wait for itself.
    Deadlock(LockObject),
    /// To [`Acquisition::Try`]: the positions of the choices that it has got.
    Chosen(Vec<usize>),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LockReport {
    /// The locks on tables, by pid. Those on rows are too many.
    pub held: Vec<(i32, ShardId, WriteMode)>,
    pub waits: Vec<LockWait>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockWait {
    pub pid: i32,
    pub lock: WriteLock,
    /// The session before it in the queue or, for the first, the holders.
    pub blocked_by: Vec<i32>,
}

crate::message!(VERSION, LockStreamCall, 64);
crate::message!(VERSION, LockCommands, FRAME_BYTES_MAX);
crate::message!(VERSION, LockReplies, FRAME_BYTES_MAX);
crate::message!(VERSION, LockReport, FRAME_BYTES_MAX);
