//! The errors and notices that a routine raises, and the parts of an error that a handler reads.

use super::Variable;
use repr::error::{Cause, ConstraintNames};
use repr::{Datum, Notice, SqlError, SqlState};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Raise {
    pub severity: Severity,
    /// The code, unless an option gives it.
    pub sqlstate: Option<SqlState>,
    /// One bit for each [`RaiseOption`] that has a value.
    pub options: u16,
    /// The variables from this one on have those values, as text, in the order of the bits.
    pub values: Variable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Severity {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    /// An error.
    Exception,
}

/// The numbers are stored in plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RaiseOption {
    /// An SQLSTATE or the name of a condition.
    Errcode = 0,
    Message = 1,
    Detail = 2,
    Hint = 3,
    Column = 4,
    Constraint = 5,
    Datatype = 6,
    Table = 7,
    Schema = 8,
}

/// An item of GET STACKED DIAGNOSTICS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Diagnostic {
    Sqlstate,
    Message,
    Detail,
    Hint,
    Context,
    Column,
    Constraint,
    Datatype,
    Table,
    Schema,
}

impl RaiseOption {
    pub fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl Raise {
    /// Returns the error, or the notice unless it is only for a server's log.
    pub(super) fn run<'a>(
        self,
        value_of: impl Fn(Variable) -> Datum<'a>,
    ) -> Result<Option<Notice>, SqlError> {
        let option = |option: RaiseOption| {
            let before = (self.options & (option.bit() - 1)).count_ones();
            match value_of(self.values.saturating_add(before)) {
                _ if self.options & option.bit() == 0 => Ok(None),
                Datum::String(text) => Ok(Some(text.to_owned())),
                _ => Err(SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "RAISE statement option cannot be null",
                )),
            }
        };
        let named = option(RaiseOption::Errcode)?;
        let sqlstate = named.as_deref().map(code_of).transpose()?.or(self.sqlstate);
        let (severity, default) = match self.severity {
            Severity::Debug | Severity::Log => return Ok(None),
            Severity::Info => ("INFO", SqlState::SUCCESSFUL_COMPLETION),
            Severity::Notice => ("NOTICE", SqlState::SUCCESSFUL_COMPLETION),
            Severity::Warning => ("WARNING", SqlState::WARNING),
            Severity::Exception => ("ERROR", SqlState::RAISE_EXCEPTION),
        };
        let sqlstate = sqlstate.unwrap_or(default);
        let message = option(RaiseOption::Message)?.or(named);
        let message = message.unwrap_or_else(|| sqlstate.to_string());
        let (detail, hint) = (option(RaiseOption::Detail)?, option(RaiseOption::Hint)?);
        if self.severity != Severity::Exception {
            return Ok(Some(Notice {
                severity,
                sqlstate,
                message,
                detail,
                hint,
            }));
        }
        let mut error = SqlError::new(sqlstate, message)
            .with_optional_detail(detail)
            .with_optional_hint(hint)
            .with_cause(Cause::Raised);
        if self.options >= RaiseOption::Column.bit() {
            error = error.with_violated(ConstraintNames {
                schema: option(RaiseOption::Schema)?.unwrap_or_default(),
                table: option(RaiseOption::Table)?,
                datatype: option(RaiseOption::Datatype)?,
                column: option(RaiseOption::Column)?,
                constraint: option(RaiseOption::Constraint)?,
            });
        }
        Err(error)
    }
}

/// The SQLSTATE that ERRCODE gives, by itself or by its name.
fn code_of(text: &str) -> Result<SqlState, SqlError> {
    let code = SqlState::parse(text).or_else(|| SqlState::of_condition(text));
    code.ok_or_else(|| {
        let message = format!("unrecognized exception condition \"{text}\"");
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

impl Diagnostic {
    /// As in PostgreSQL, a part that the error lacks is an empty string.
    pub(super) fn of(self, error: &SqlError) -> &str {
        let names = error.violated.as_ref();
        let part = match self {
            Diagnostic::Sqlstate => return error.sqlstate.as_str(),
            Diagnostic::Message => Some(&error.message),
            Diagnostic::Detail => error.detail.as_ref(),
            Diagnostic::Hint => error.hint.as_ref(),
            Diagnostic::Context => error.context.as_ref(),
            Diagnostic::Column => names.and_then(|names| names.column.as_ref()),
            Diagnostic::Constraint => names.and_then(|names| names.constraint.as_ref()),
            Diagnostic::Datatype => names.and_then(|names| names.datatype.as_ref()),
            Diagnostic::Table => names.and_then(|names| names.table.as_ref()),
            Diagnostic::Schema => names.map(|names| &names.schema),
        };
        part.map_or("", String::as_str)
    }
}
