//! Requests to the lock manager of ENV's leader. Sessions are named by their numbers: the stream
//! tells their gateway.

use repr::ShardId;
use serde::{Deserialize, Serialize};
use state::lock::{Lock, LockMode, LockObject};

const VERSION: u8 = 1;
const FRAME_BYTES_MAX: usize = 8 << 20;

/// Opens the stream.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockStreamCall {
    /// The gateway's incarnation, as in its sessions' tokens.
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
    /// Releases the objects in all modes.
    Release(Vec<LockObject>),
    ReleaseAll,
    /// Releases single modes. This command and those below are sent from feature level 3 on.
    ReleaseModes(Vec<Lock>),
    /// Asks for the right to grant [delegable](Lock::is_delegable) locks on a relation. The manager
    /// answers [`LockAnswer::Delegated`], or nothing if it refuses or has already delegated.
    Delegate(LockObject),
    /// Returns that right, and reports the locks that were granted and are still held.
    Surrender(LockObject, Vec<DelegatedLock>),
}

/// The session number of commands and answers about delegations. Clients' sessions count up from 1.
/// [`LockCommand::ReleaseAll`] with this number says that the gateway has asked again for the locks
/// that it had before the stream was opened.
pub const GATEWAY_SESSION: u64 = 0;

/// A lock that a gateway has granted. The fields are as in [`AcquireRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct DelegatedLock {
    pub session: u64,
    pub pid: i32,
    pub token_seq: u64,
    pub mode: LockMode,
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
    /// Takes the locks in this order, and waits for each. Below feature level 3, no object may
    /// occur twice.
    Wait(Vec<Lock>),
    /// Takes the first `count` choices of which all locks are free.
    Try {
        choices: Vec<Vec<Lock>>,
        count: usize,
    },
    /// As [`Acquisition::Wait`], for a session that needs all of the locks. A large write can go on
    /// without the exclusive lock on its table, so a deadlock refuses its `Wait` first. Since
    /// feature level 3.
    Require(Vec<Lock>),
    /// As [`Acquisition::Require`], but later requests pass this one while it waits. Since feature
    /// level 3.
    Yield(Vec<Lock>),
    /// As [`Acquisition::Wait`], but each lock ends when it has been held for this long. Since
    /// feature level 4.
    Expiring { locks: Vec<Lock>, hold_ms: u64 },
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
    /// To [`LockCommand::Delegate`]. The gateway must apply the frame's index before it grants a
    /// lock.
    Delegated(LockObject),
    /// Another session needs the relation. The gateway must answer with [`LockCommand::Surrender`].
    Recalled(LockObject),
}

impl Acquisition {
    pub fn locks(&self) -> impl Iterator<Item = &Lock> {
        match self {
            Acquisition::Wait(locks)
            | Acquisition::Require(locks)
            | Acquisition::Yield(locks)
            | Acquisition::Expiring { locks, .. } => std::slice::from_ref(locks),
            Acquisition::Try { choices, .. } => choices,
        }
        .iter()
        .flatten()
    }
}

/// The leader reports its manager's locks and waits. Another node reports the locks that it has
/// granted itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LockReport {
    /// The locks on tables, by pid. Row locks are too many to report.
    pub held: Vec<(i32, ShardId, LockMode)>,
    pub waits: Vec<LockWait>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockWait {
    pub pid: i32,
    pub lock: Lock,
    /// The holders of conflicting modes, and the nearest conflicting waiter before it.
    pub blocked_by: Vec<i32>,
}

crate::message!(VERSION, LockStreamCall, 64);
crate::message!(VERSION, LockCommands, FRAME_BYTES_MAX);
crate::message!(VERSION, LockReplies, FRAME_BYTES_MAX);
crate::message!(VERSION, LockReport, FRAME_BYTES_MAX);
