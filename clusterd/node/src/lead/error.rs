//! Why a request to a CLUSTER's leader was not successful.

use protocol::cluster::Failure;
use repr::error::{Cause, Diagnostic};
use repr::{NodeId, SqlError};

/// Why the request was not executed.
#[derive(Clone, Debug)]
pub enum LeaderError {
    /// The node does not lead any more, or cannot serve the request now: it should be retried at
    /// the next leader, which is this node if known.
    NotLeader(Option<NodeId>),
    /// The node did not answer, or its answer could not be decoded.
    NoAnswer,
    /// A definite error for the statement.
    Sql(SqlError),
}

/// The result of a request to a leader.
pub(crate) type LeaderResult<T> = Result<T, LeaderError>;

impl From<SqlError> for LeaderError {
    fn from(error: SqlError) -> LeaderError {
        LeaderError::Sql(error)
    }
}

/// Converts an error for transport to the statement's gateway, which adds position and context.
pub(crate) fn to_failure(error: SqlError) -> Failure {
    let compacted = error.is_compacted();
    let Diagnostic {
        sqlstate,
        message,
        detail,
        hint,
        ..
    } = error.into_diagnostic();
    Failure {
        sqlstate,
        message,
        detail,
        hint,
        compacted,
    }
}

pub(crate) fn from_failure(failure: Failure) -> SqlError {
    let Failure {
        sqlstate,
        message,
        detail,
        hint,
        compacted,
    } = failure;
    let mut error = SqlError::new(sqlstate, message);
    error.cause = compacted.then_some(Cause::Compacted);
    error.with_optional_detail(detail).with_optional_hint(hint)
}
