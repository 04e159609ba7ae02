//! Errors and notices as a SQL client sees them (PostgreSQL 15, section 55.8).
//!
//! Every layer, from the conversion of a value to the commit, returns the same [`SqlError`], so no
//! field is lost on the way up. Code decides by its [`SqlState`], [`ErrorKind`] or [`Cause`], never
//! by its message.
//!
//! Errors of evaluation are also data: a dataflow carries them beside its rows, and a plan holds
//! them as constants. [`StoredError`] is their form there.

mod common;
mod corrupt;
mod kind;
mod notice;
mod sqlstate;
mod stored;

pub use corrupt::ReprError;
pub use kind::ErrorKind;
pub use notice::Notice;
pub use sqlstate::SqlState;
pub use stored::StoredError;

use serde::{Deserialize, Serialize};
use std::fmt;
use std::io;
use std::ops::{Deref, DerefMut};

/// The result of a step of a statement.
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

/// A [`Diagnostic`] behind a pointer, so that it does not enlarge the result of every expression.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "StoredError", into = "StoredError")]
pub struct SqlError(Box<Diagnostic>);

/// The contents of an ErrorResponse.
///
/// The order of the fields is the order of errors: of several, evaluation reports the least.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Diagnostic {
    /// The code.
    pub sqlstate: SqlState,
    /// The primary message, in PostgreSQL's words.
    pub message: String,
    /// DETAIL.
    pub detail: Option<String>,
    /// CONTEXT, for example the line of a COPY.
    pub context: Option<String>,
    /// HINT.
    pub hint: Option<String>,
    /// Where in the statement's text, in characters, the first being 1.
    pub position: Option<usize>,
    /// The violated constraint, with its table.
    pub violated: Option<ConstraintNames>,
    /// The PostgreSQL function that raises this error. Drivers recognize some errors by it.
    pub routine: Option<&'static str>,
    /// The connection is closed after this error.
    pub fatal: bool,
    /// Not sent to the client.
    pub cause: Option<Cause>,
}

/// Tells errors apart that have the same SQLSTATE, for callers that handle one of them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Cause {
    /// The time to read is earlier than the history that is kept.
    Compacted,
    /// The statement ends too early.
    EndOfInput,
    /// The catalog has no relation of this name.
    NoRelation(String),
    /// A column is qualified by a name that is not in FROM.
    NoFromItem,
    /// Two items of FROM have this name.
    DuplicateFromItem(String),
    /// No function of this name takes these arguments, or several do.
    NoUniqueFunction(String),
    /// An argument of an aggregate calls a window function.
    WindowInAggregate,
    /// A query has handled more rows than its attempt may, and can run again with a larger limit.
    OutOfWork,
    /// A user's code has raised the error, so its SQLSTATE says nothing about the server.
    Raised,
    /// The session has not computed the result of a routine's call yet.
    Unanswered,
    /// Another transaction has changed this table.
    Conflict(crate::ShardId),
    /// The same request may succeed after so many seconds.
    RetryAfter(u32),
}

/// The names that an error about a constraint gives.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConstraintNames {
    /// The schema of the table or domain.
    pub schema: String,
    /// The table whose constraint it is.
    pub table: Option<String>,
    /// The domain whose constraint it is.
    pub datatype: Option<String>,
    /// The column that must not be NULL.
    pub column: Option<String>,
    /// The name of the constraint.
    pub constraint: Option<String>,
}

impl SqlError {
    /// A failed file operation. `action` follows "could not".
    pub fn io(action: &str, error: &io::Error) -> SqlError {
        let sqlstate = match error.kind() {
            io::ErrorKind::NotFound => SqlState::UNDEFINED_FILE,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => SqlState::DISK_FULL,
            _ => SqlState::IO_ERROR,
        };
        SqlError::new(sqlstate, format!("could not {action}: {error}"))
    }

    /// An error with its code and primary message.
    pub fn new(sqlstate: SqlState, message: impl Into<String>) -> SqlError {
        SqlError::of_text(sqlstate, message.into())
    }

    /// Not generic and not inlined: thousands of places make errors, and none of them often.
    #[cold]
    #[inline(never)]
    fn of_text(sqlstate: SqlState, message: String) -> SqlError {
        SqlError(Box::new(Diagnostic {
            sqlstate,
            message: without_nul(message),
            detail: None,
            context: None,
            hint: None,
            position: None,
            violated: None,
            routine: None,
            fatal: false,
            cause: None,
        }))
    }

    /// An error after which the connection is closed.
    pub fn fatal(sqlstate: SqlState, message: impl Into<String>) -> SqlError {
        SqlError::new(sqlstate, message).into_fatal()
    }

    /// The same error, after which the connection is closed.
    #[must_use]
    pub fn into_fatal(mut self) -> SqlError {
        self.fatal = true;
        self
    }

    /// The fields, to move them elsewhere.
    pub fn into_diagnostic(self) -> Diagnostic {
        *self.0
    }

    /// Adds the position; 0 means unknown. The first position given stays.
    #[must_use]
    pub fn at(mut self, position: usize) -> SqlError {
        if self.position.is_none() && position > 0 {
            self.position = Some(position);
        }
        self
    }

    /// For an error in another text than the client's statement.
    #[must_use]
    pub fn without_position(mut self) -> SqlError {
        self.position = None;
        self
    }

    /// Replaces the code.
    #[must_use]
    pub fn with_sqlstate(mut self, sqlstate: SqlState) -> SqlError {
        self.sqlstate = sqlstate;
        self
    }

    /// Replaces the primary message.
    #[must_use]
    pub fn with_message(mut self, message: impl Into<String>) -> SqlError {
        self.message = without_nul(message.into());
        self
    }

    /// Sets DETAIL.
    #[must_use]
    pub fn with_detail(self, detail: impl Into<String>) -> SqlError {
        self.with_optional_detail(Some(detail.into()))
    }

    /// Sets or removes DETAIL.
    #[must_use]
    pub fn with_optional_detail(mut self, detail: Option<String>) -> SqlError {
        self.detail = detail.map(without_nul);
        self
    }

    /// Sets HINT.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> SqlError {
        self.with_optional_hint(Some(hint.into()))
    }

    /// Sets or removes HINT.
    #[must_use]
    pub fn with_optional_hint(mut self, hint: Option<String>) -> SqlError {
        self.hint = hint.map(without_nul);
        self
    }

    /// Sets CONTEXT.
    #[must_use]
    pub fn with_context(mut self, context: impl fmt::Display) -> SqlError {
        self.context = Some(without_nul(context.to_string()));
        self
    }

    /// Adds a line to CONTEXT, for a caller of the code that has failed.
    #[must_use]
    pub fn within(self, caller: impl fmt::Display) -> SqlError {
        match self.context.clone() {
            Some(inner) => self.with_context(format_args!("{inner}\n{caller}")),
            None => self.with_context(caller),
        }
    }

    /// Names the violated constraint.
    #[must_use]
    pub fn with_violated(mut self, violated: ConstraintNames) -> SqlError {
        self.violated = Some(violated);
        self
    }

    /// Sets [`Diagnostic::routine`].
    #[must_use]
    pub fn with_routine(mut self, routine: &'static str) -> SqlError {
        self.routine = Some(routine);
        self
    }

    /// Sets [`Diagnostic::cause`].
    #[must_use]
    pub fn with_cause(mut self, cause: Cause) -> SqlError {
        self.cause = Some(cause);
        self
    }
}

/// Errors quote bad input, and become values of type text, which has no NUL.
fn without_nul(text: String) -> String {
    if text.contains('\0') {
        text.replace('\0', "\\x00")
    } else {
        text
    }
}

impl Deref for SqlError {
    type Target = Diagnostic;

    fn deref(&self) -> &Diagnostic {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut Diagnostic {
        &mut self.0
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl fmt::Debug for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for SqlError {}
