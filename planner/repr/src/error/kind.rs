//! Classifies errors for the code that handles them.

use super::{Cause, SqlError, SqlState};

/// The meaning of some SQLSTATEs in clusterd, where that is narrower than their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// 08007: a transaction may have been committed.
    UnknownOutcome,
    /// 28P01
    WrongPassword,
    /// 42704: there is no object or setting with that name.
    UndefinedObject,
    /// 53100
    DiskFull,
    /// 53200
    OutOfMemory,
    /// 53300
    TooManyClients,
    /// 53400: the answer, the transaction or a queue is too large.
    LimitExceeded,
    /// 55000: the object to read does not run in this CLUSTER.
    NotRunning,
    /// 57014: canceled by the user or by a time limit.
    Canceled,
    /// 57P01
    ShuttingDown,
    /// 57P03: no leader can be reached, or it is not ready.
    Unreachable,
    /// Any other code.
    Other,
}

impl ErrorKind {
    /// Whether the error says nothing about the statement itself.
    pub fn is_intervention(self) -> bool {
        match self {
            ErrorKind::Canceled | ErrorKind::ShuttingDown | ErrorKind::Unreachable => true,
            ErrorKind::UnknownOutcome
            | ErrorKind::WrongPassword
            | ErrorKind::UndefinedObject
            | ErrorKind::DiskFull
            | ErrorKind::OutOfMemory
            | ErrorKind::TooManyClients
            | ErrorKind::LimitExceeded
            | ErrorKind::NotRunning
            | ErrorKind::Other => false,
        }
    }

    /// Whether a write was refused because a node has no room for more data.
    pub fn is_no_space(self) -> bool {
        self == ErrorKind::DiskFull || self == ErrorKind::OutOfMemory
    }

    /// Whether a CLUSTER refused a read because the object does not run there.
    pub fn is_not_there(self) -> bool {
        self == ErrorKind::Unreachable || self == ErrorKind::NotRunning
    }
}

impl SqlError {
    /// Also right for errors from other nodes: it depends only on the code.
    pub fn kind(&self) -> ErrorKind {
        match self.sqlstate {
            _ if self.is_raised() => ErrorKind::Other,
            SqlState::TRANSACTION_RESOLUTION_UNKNOWN => ErrorKind::UnknownOutcome,
            SqlState::INVALID_PASSWORD => ErrorKind::WrongPassword,
            SqlState::UNDEFINED_OBJECT => ErrorKind::UndefinedObject,
            SqlState::DISK_FULL => ErrorKind::DiskFull,
            SqlState::OUT_OF_MEMORY => ErrorKind::OutOfMemory,
            SqlState::TOO_MANY_CONNECTIONS => ErrorKind::TooManyClients,
            SqlState::CONFIGURATION_LIMIT_EXCEEDED => ErrorKind::LimitExceeded,
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => ErrorKind::NotRunning,
            SqlState::QUERY_CANCELED => ErrorKind::Canceled,
            SqlState::ADMIN_SHUTDOWN => ErrorKind::ShuttingDown,
            SqlState::CANNOT_CONNECT_NOW => ErrorKind::Unreachable,
            _ => ErrorKind::Other,
        }
    }

    /// Whether a user's code has raised the error.
    pub fn is_raised(&self) -> bool {
        self.cause == Some(Cause::Raised)
    }

    /// Whether the server asks for the transaction to run again.
    pub fn is_conflict(&self) -> bool {
        self.sqlstate == SqlState::SERIALIZATION_FAILURE && !self.fatal && !self.is_raised()
    }

    /// Whether the time to read is earlier than the history that is kept.
    pub fn is_compacted(&self) -> bool {
        self.cause == Some(Cause::Compacted)
    }

    /// Whether there is no relation, type, role or other object with a name.
    pub fn is_missing_object(&self) -> bool {
        matches!(
            self.sqlstate,
            SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_OBJECT
        )
    }

    /// Whether computing a row can fail like this: a division by zero, a subquery with several
    /// rows, a value outside of its domain, an argument that a function does not support.
    pub fn may_be_of_a_row(&self) -> bool {
        let is_of_class = matches!(
            self.sqlstate.class(),
            SqlState::FEATURE_NOT_SUPPORTED
                | SqlState::CARDINALITY_VIOLATION
                | SqlState::DATA_EXCEPTION
                | SqlState::INTEGRITY_CONSTRAINT_VIOLATION
                | SqlState::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION
                | SqlState::PROGRAM_LIMIT_EXCEEDED
        );
        is_of_class && self.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE && !self.is_compacted()
    }
}
