//! Errors that several crates raise.

use super::{Cause, SqlError, SqlState};
use crate::SqlType;

impl SqlError {
    /// A bug.
    pub fn internal(message: impl Into<String>) -> SqlError {
        SqlError::new(SqlState::INTERNAL_ERROR, message)
    }

    /// PostgreSQL has the feature, but clusterd does not. The hint says what to do instead.
    pub fn unsupported(what: &str, hint: &str) -> SqlError {
        let message = format!("{what} is not supported");
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint)
    }

    /// Nodes of an older release would not understand it.
    pub fn needs_upgrade(what: &str) -> SqlError {
        let message = format!("{what} cannot be used until all nodes run this release");
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("SHOW NODES lists the version that each node runs.")
    }

    /// A syntax error at a token; `None` is the end of the input.
    pub fn syntax(near: Option<&str>) -> SqlError {
        match near {
            Some(token) => SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("syntax error at or near \"{token}\""),
            ),
            None => SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at end of input")
                .with_cause(Cause::EndOfInput),
        }
    }

    /// Nesting or chains too deep to process within a bounded stack.
    pub fn too_complex() -> SqlError {
        SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "statement is too complex").with_hint(
            "Split the statement, or replace long chains of operators by IN lists or arrays.",
        )
    }

    /// There is no table, view, index or sequence of this name.
    pub fn relation_not_found(name: &str) -> SqlError {
        SqlError::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{name}\" does not exist"),
        )
        .with_cause(Cause::NoRelation(name.to_owned()))
    }

    /// There is no type of this name.
    pub fn type_not_found(name: &str) -> SqlError {
        SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("type \"{name}\" does not exist"),
        )
    }

    /// There is no schema of this name.
    pub fn schema_not_found(name: &str) -> SqlError {
        SqlError::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{name}\" does not exist"),
        )
    }

    /// There is no CLUSTER of this name.
    pub fn cluster_not_found(name: &str) -> SqlError {
        SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("cluster \"{name}\" does not exist"),
        )
    }

    /// An expression has another type than its place demands.
    pub fn wrong_type(place: &str, expected: &SqlType, found: &SqlType) -> SqlError {
        let (expected, found) = (expected.base_name(), found.base_name());
        let message = format!("argument of {place} must be type {expected}, not type {found}");
        SqlError::new(SqlState::DATATYPE_MISMATCH, message)
    }

    /// Also for a remainder.
    pub fn division_by_zero() -> SqlError {
        SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
    }

    /// A value does not fit its type, for example `integer out of range`.
    pub fn out_of_range(what: &str) -> SqlError {
        SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("{what} out of range"),
        )
    }

    /// A row, or the rows of a group, occur more often than can be counted.
    pub fn too_many_rows() -> SqlError {
        SqlError::out_of_range("bigint")
            .with_detail("There are more than 9223372036854775807 rows to count.")
    }

    /// The history at the time to read was compacted.
    pub fn compacted(message: impl Into<String>) -> SqlError {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_cause(Cause::Compacted)
    }

    /// The client has sent a cancel request.
    pub fn cancelled() -> SqlError {
        SqlError::new(
            SqlState::QUERY_CANCELED,
            "canceling statement due to user request",
        )
    }

    /// `statement_timeout` has passed.
    pub fn timeout() -> SqlError {
        SqlError::new(
            SqlState::QUERY_CANCELED,
            "canceling statement due to statement timeout",
        )
    }

    /// The node stops, or the session was terminated.
    pub fn shutdown() -> SqlError {
        SqlError::fatal(
            SqlState::ADMIN_SHUTDOWN,
            "terminating connection due to administrator command",
        )
    }

    /// A serialization failure: the whole transaction can be retried.
    pub fn conflict() -> SqlError {
        SqlError::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        )
        .with_hint("The transaction might succeed if retried.")
    }
}
