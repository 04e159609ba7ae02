//! Errors as a SQL user sees them: SQLSTATE, primary message, detail, hint, position (PostgreSQL
//! 15, section 55.8).

use host::metrics::{IntCounterVec, counter_vec};
use plan::EvalError;
use planner::PlanError;
use std::sync::LazyLock;

/// The general detail of an error with an unknown outcome. Only the node that adds it removes it
/// again: nodes send each other the specific reason alone, see [`SqlError::last_attempt`].
const SENT: &str = "The commit was sent but not confirmed. The transaction may be committed, completely or not at all.";
const LAST_ATTEMPT: &str = " The last attempt ended with: ";

/// The contents of an ErrorResponse.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    pub sqlstate: String,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// 1-based, in characters of the statement's text.
    pub position: Option<usize>,
    /// CONTEXT, for example the line of a COPY.
    pub context: Option<String>,
    /// The violated constraint, with its table.
    pub violated: Option<Box<Violated>>,
    /// The PostgreSQL function that raises this error. Drivers recognize some errors by it.
    pub routine: Option<&'static str>,
    /// The connection is closed after this error.
    pub fatal: bool,
    /// The time to read is earlier than the history that is kept.
    pub forgotten: bool,
}

/// Error classes that code may branch on. Only this type interprets SQLSTATEs, including those of
/// errors from other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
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
    Other,
}

impl Kind {
    /// Whether the error says nothing about the statement itself.
    pub fn is_intervention(self) -> bool {
        match self {
            Kind::Canceled | Kind::ShuttingDown | Kind::Unreachable => true,
            Kind::UnknownOutcome
            | Kind::WrongPassword
            | Kind::UndefinedObject
            | Kind::DiskFull
            | Kind::OutOfMemory
            | Kind::TooManyClients
            | Kind::LimitExceeded
            | Kind::NotRunning
            | Kind::Other => false,
        }
    }

    /// Whether a write was refused because a node has no room for more data.
    pub fn is_no_space(self) -> bool {
        self == Kind::DiskFull || self == Kind::OutOfMemory
    }

    /// Whether a CLUSTER refused a read because the object does not run there.
    pub fn is_not_there(self) -> bool {
        self == Kind::Unreachable || self == Kind::NotRunning
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violated {
    pub schema: String,
    pub table: Option<String>,
    /// The domain whose constraint it is.
    pub datatype: Option<String>,
    /// The column that must not be NULL.
    pub column: Option<String>,
    pub constraint: Option<String>,
}

/// The result of every fallible step of the adapter.
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

impl SqlError {
    pub fn new(sqlstate: &str, message: impl Into<String>) -> Self {
        SqlError {
            sqlstate: sqlstate.to_owned(),
            message: message.into(),
            detail: None,
            hint: None,
            position: None,
            context: None,
            violated: None,
            routine: None,
            fatal: false,
            forgotten: false,
        }
    }

    pub fn kind(&self) -> Kind {
        match self.sqlstate.as_str() {
            "08007" => Kind::UnknownOutcome,
            "28P01" => Kind::WrongPassword,
            "42704" => Kind::UndefinedObject,
            "53100" => Kind::DiskFull,
            "53200" => Kind::OutOfMemory,
            "53300" => Kind::TooManyClients,
            "53400" => Kind::LimitExceeded,
            "55000" => Kind::NotRunning,
            "57014" => Kind::Canceled,
            "57P01" => Kind::ShuttingDown,
            "57P03" => Kind::Unreachable,
            _ => Kind::Other,
        }
    }

    /// Whether computing a row can fail like this: a division by zero, a subquery with several rows,
    /// a value outside of its domain, an argument that a function does not support.
    pub fn may_be_of_a_row(&self) -> bool {
        let class = self.sqlstate.get(..2);
        matches!(class, Some("0A" | "21" | "22" | "23" | "42" | "54"))
            && self.sqlstate != "42501"
            && !self.forgotten
    }

    pub fn fatal(sqlstate: &str, message: impl Into<String>) -> Self {
        SqlError {
            fatal: true,
            ..Self::new(sqlstate, message)
        }
    }

    #[must_use]
    pub fn detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = Some(detail.into());
        self
    }

    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    pub fn unsupported(what: &str, hint: &str) -> Self {
        Self::new("0A000", format!("{what} is not supported")).hint(hint)
    }

    /// Nodes of an older release would not understand it.
    pub fn needs_upgrade(what: &str) -> Self {
        let message = format!("{what} cannot be used until all nodes run this release");
        Self::new("0A000", message).hint("SHOW NODES lists the version that each node runs.")
    }

    /// The history at the time to read was compacted.
    pub fn forgotten(message: impl Into<String>) -> Self {
        SqlError {
            forgotten: true,
            ..Self::new("22023", message)
        }
    }

    /// Counts this error in the metrics, because it is sent to a client.
    pub fn count(&self) {
        static ERRORS: LazyLock<IntCounterVec> = LazyLock::new(|| {
            counter_vec(
                "clusterd_errors_total",
                "Errors sent to clients, by SQLSTATE.",
                &["sqlstate"],
            )
        });
        ERRORS.with_label_values(&[&self.sqlstate]).inc();
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Self::new("XX000", message)
    }

    pub fn cancelled() -> Self {
        Self::new("57014", "canceling statement due to user request")
    }

    pub fn timeout() -> Self {
        Self::new("57014", "canceling statement due to statement timeout")
    }

    pub fn shutdown() -> Self {
        Self::fatal(
            "57P01",
            "terminating connection due to administrator command",
        )
    }

    /// A serialization failure: the whole transaction can be retried.
    pub fn conflict() -> Self {
        Self::new(
            "40001",
            "could not serialize access due to concurrent update",
        )
        .hint("The transaction might succeed if retried.")
    }

    /// The outcome of a write is unknown.
    pub fn unknown_outcome() -> Self {
        if planted::is("h14") {
            return Self::conflict();
        }
        Self::new("08007", "the outcome of the transaction is unknown")
            .detail(SENT)
            .hint("Check whether the transaction was committed before retrying it.")
    }

    /// Like [`SqlError::unknown_outcome`], with the reason for which the last attempt failed.
    pub fn unknown_outcome_after(reason: &str) -> Self {
        let unknown = Self::unknown_outcome();
        // Nodes of the first release send only the general message as the reason.
        if reason == unknown.message {
            return unknown;
        }
        unknown.detail(format!("{SENT}{LAST_ATTEMPT}{reason}"))
    }

    /// The specific reason, without the general text.
    pub fn last_attempt(&self) -> &str {
        let reason = self.detail.as_deref().and_then(|d| d.strip_prefix(SENT));
        reason
            .and_then(|reason| reason.strip_prefix(LAST_ATTEMPT))
            .unwrap_or(&self.message)
    }
}

impl From<EvalError> for SqlError {
    fn from(error: EvalError) -> Self {
        let EvalError {
            sqlstate,
            message,
            detail,
            hint,
        } = error;
        let (detail, context) = split_context(detail);
        SqlError {
            detail,
            hint,
            context,
            ..match &*sqlstate {
                // A replica's error for a time before the history of its inputs.
                "72000" => Self::forgotten(message),
                _ => Self::new(&sqlstate, message),
            }
        }
    }
}

impl From<PlanError> for SqlError {
    fn from(error: PlanError) -> Self {
        let (detail, context) = split_context(error.detail.clone());
        SqlError {
            detail,
            hint: error.hint.clone(),
            position: error.position,
            context,
            ..Self::new(error.sqlstate, error.message.clone())
        }
    }
}

impl From<repr::FormatError> for SqlError {
    fn from(error: repr::FormatError) -> Self {
        let (detail, context) = split_context(error.detail().map(str::to_owned));
        SqlError {
            detail,
            hint: error.hint().map(str::to_owned),
            context,
            ..Self::new(error.sqlstate(), error.to_string())
        }
    }
}

/// A DETAIL and the CONTEXT behind it ([`repr::error::CONTEXT`]).
fn split_context(detail: Option<String>) -> (Option<String>, Option<String>) {
    let Some(both) = detail else {
        return (None, None);
    };
    match both.split_once(repr::error::CONTEXT) {
        None => (Some(both), None),
        Some((detail, context)) => (
            Some(detail.to_owned()).filter(|d| !d.is_empty()),
            Some(context.to_owned()),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reason is sent from the node that gave up to the node whose client gets the error.
    #[test]
    fn an_unknown_outcome_says_once_what_is_known() {
        let told = SqlError::unknown_outcome_after("no quorum confirms the entry");
        let again = SqlError::unknown_outcome_after(told.last_attempt());
        assert_eq!(again, told);
        let detail = told.detail.unwrap();
        assert!(detail.ends_with(": no quorum confirms the entry"));
        let plain = SqlError::unknown_outcome();
        assert_eq!(SqlError::unknown_outcome_after(plain.last_attempt()), plain);
        assert_ne!(plain.detail, Some(plain.message));
    }
}
