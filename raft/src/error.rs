//! Errors of groups, proposals, reads and snapshots.

use std::io;
use std::path::PathBuf;

use crate::wal::RECOVERY;

/// Why a group cannot start, or why it stopped.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// A snapshot cannot be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// There is a snapshot but no log: the log's directory was lost.
    #[error("group {group} has a snapshot up to entry {index} but its log is gone; {RECOVERY}")]
    LogMissing {
        group: u64,
        /// Last entry in the snapshot.
        index: u64,
    },
    /// The log was purged up to a snapshot that is missing.
    #[error("group {group} lacks the snapshot up to entry {index}; {RECOVERY}")]
    SnapshotMissing {
        group: u64,
        /// Last entry purged from the log.
        index: u64,
    },
    /// The leader has a different entry at an index that is committed on this node.
    #[error(
        "entry {index} of group {group} is committed on this node, but the group's leader, node {leader}, has a different entry there: \
         the disks of a majority, which may include this one, were set back to older copies, so there are two histories. \
         This node's data is unchanged, and may be the only copy of commits that the leader lacks. \
         To keep it: stop the other nodes and run `clusterd recover plan` on this node's data directory. \
         To discard it: empty its data directory and let it join as a new node"
    )]
    CommittedReplaced {
        group: u64,
        /// The first entry that would be replaced.
        index: u64,
        /// The current leader.
        leader: u64,
    },
    /// openraft refuses the settings.
    #[error("settings of group {group}: {reason}")]
    Config { group: u64, reason: String },
    /// The group ended itself.
    #[error("group {group} stopped: {reason}")]
    Stopped {
        group: u64,
        /// The error message from openraft.
        reason: String,
    },
    /// The state machine panicked while applying: its state is unknown.
    #[error("group {group}: the state machine failed at entry {index}: {message}")]
    ApplyFailed {
        group: u64,
        /// The first of the entries that were being applied.
        index: u64,
        message: String,
    },
    /// A membership change, or founding the group, was refused.
    #[error("group {group}: {reason}")]
    Refused { group: u64, reason: String },
}

/// Why a proposal got no response, and whether it may still take effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead the group. Nothing was proposed.
    #[error("not the leader of the group")]
    NotLeader {
        /// The leader, if known.
        leader: Option<u64>,
    },
    /// The entry is too large. Nothing was proposed.
    #[error("a log entry of {bytes} bytes exceeds the limit of {limit}")]
    TooLarge { bytes: usize, limit: usize },
    /// The entry may be committed later, or never. Retry only commands that the state machine
    /// recognises as repeated.
    #[error("the outcome of the proposal is unknown: {reason}")]
    Unknown { reason: String },
    /// The group is shut down. Nothing was proposed.
    #[error("the group is shut down")]
    Closed,
}

/// Why there is no read position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("not the leader of the group")]
    NotLeader {
        /// The leader, if known.
        leader: Option<u64>,
    },
    /// No quorum confirmed that this node still leads.
    #[error("no quorum of the group answers")]
    NoQuorum,
    #[error("the group is shut down: {reason}")]
    Closed { reason: String },
}

/// An error in reading or writing a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file system failed.
    #[error("cannot {action} snapshot {path}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The file's content has changed since it was written.
    #[error("snapshot {path} is damaged at byte {offset}: {reason}; {RECOVERY}")]
    Damaged {
        path: PathBuf,
        /// File offset of the damaged block.
        offset: u64,
        reason: &'static str,
    },
    /// The file is intact, but the state machine cannot read it.
    #[error("snapshot {path} cannot be restored: {source}")]
    Restore { path: PathBuf, source: io::Error },
}

impl SnapshotError {
    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
        source: io::Error,
    ) -> SnapshotError {
        SnapshotError::Io {
            action,
            path: path.into(),
            source,
        }
    }
}
