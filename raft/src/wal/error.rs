//! Errors of the log, and what the operator can do about them.

use std::io;
use std::path::PathBuf;

/// Why the log cannot be opened, or why it has failed.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// The file system failed.
    #[error("cannot {action} log file {path}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// File or directory.
        path: PathBuf,
        source: io::Error,
    },
    /// Bytes that had been acknowledged have changed or are gone.
    #[error("log file {path} is damaged at byte {offset}: {reason}; {RECOVERY}")]
    Damaged {
        path: PathBuf,
        /// File offset.
        offset: u64,
        reason: &'static str,
    },
    /// A file of the log is missing, or belongs to another log.
    #[error("log file {path}: {reason}; {RECOVERY}")]
    WrongFile { path: PathBuf, reason: &'static str },
    /// The records are undamaged but incomplete: entries of a group are missing in between.
    #[error("log in {path}: group {group} has a gap at entry {index}; {RECOVERY}")]
    Gap {
        /// Directory of the log.
        path: PathBuf,
        group: u64,
        /// The first missing entry.
        index: u64,
    },
}

impl WalError {
    /// Whether the process or the machine has too many files open.
    pub(super) fn lacks_files(&self) -> bool {
        use rustix::io::Errno;
        let WalError::Io { source, .. } = self else {
            return false;
        };
        let lacks = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
        source
            .raw_os_error()
            .is_some_and(|code| lacks.contains(&code))
    }
}

/// Advice for recovering from damage. Part of every message that reports it.
pub(crate) const RECOVERY: &str = "this node's copy cannot be trusted and nothing was changed. If other nodes hold \
     the data: remove this node (`clusterd node remove`), empty its data directory, join it again. If this is the \
     only node: restore the data directory from a backup";

impl WalError {
    /// Whether disk space or quota was exhausted.
    pub(super) fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        match self {
            WalError::Io { source, .. } => matches!(source.kind(), StorageFull | QuotaExceeded),
            WalError::Damaged { .. } | WalError::WrongFile { .. } | WalError::Gap { .. } => false,
        }
    }

    pub(super) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
        source: io::Error,
    ) -> WalError {
        WalError::Io {
            action,
            path: path.into(),
            source,
        }
    }
}
