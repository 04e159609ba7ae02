//! The crate's errors, with SQLSTATEs and hints.

use repr::SqlError;
use repr::SqlState;

/// An error of S3 or Parquet. It never contains credentials.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the AWS connection cannot be used: {0}")]
    Settings(&'static str),
    #[error("invalid S3 address \"{url}\": {problem}")]
    Url { url: String, problem: &'static str },
    #[error(transparent)]
    Address(Box<connect::Error>),
    /// `code` is that of S3, or an HTTP status.
    #[error("S3 denied access to \"{url}\": {code}")]
    Denied { url: String, code: String },
    #[error("S3 redirected the request for \"{url}\"")]
    Redirected { url: String },
    #[error("the request for \"{url}\" failed: {cause}")]
    Request { url: String, cause: String },
    #[error("the bucket of \"{url}\" does not exist")]
    NoBucket { url: String },
    #[error("object \"{url}\" does not exist")]
    NoObject { url: String },
    #[error("no object at \"{url}\" matches")]
    NoMatch { url: String },
    #[error("object \"{url}\" changed while it was read")]
    Changed { url: String },
    #[error("\"{url}\" has more than {max} objects")]
    TooManyKeys { url: String, max: usize },
    #[error("the export needs more than {max} files")]
    TooManyFiles { max: usize },
    #[error("\"{url}\" already has an export")]
    Exported { url: String },
    #[error("it is not known whether the export to \"{url}\" is complete: {cause}")]
    Undecided { url: String, cause: Box<Error> },
    #[error("\"{url}\" belongs to an export that is not complete")]
    Unfinished { url: String },
    #[error("\"{url}\" is missing or has changed since it was exported")]
    Tampered { url: String },
    #[error("\"{url}\" is not a valid manifest")]
    Manifest { url: String },
    #[error("\"{url}\" is the manifest of an export, not data")]
    NotData { url: String },
    #[error("\"{url}\" was exported with other options")]
    OtherLayout { url: String, options: String },
    #[error("\"{url}\" has a table of Delta Lake or Hudi, which is not supported")]
    LakeTable { url: String },
    #[error("invalid Parquet file: {0}")]
    Damaged(String),
    #[error("{0} is not supported")]
    Unsupported(String),
    #[error("{what} of the Parquet file is over the limit of {max}")]
    TooLarge { what: &'static str, max: usize },
    #[error("the Parquet file has no column \"{name}\"")]
    NoColumn { name: String, found: String },
    #[error("the Parquet file has several columns \"{name}\"")]
    SeveralColumns { name: String },
    #[error("invalid value in column \"{column}\": {problem}")]
    Value {
        column: String,
        problem: &'static str,
    },
    #[error("column \"{column}\" has {what}, which Parquet cannot store")]
    Unwritable { column: String, what: &'static str },
    #[error("could not write Parquet: {0}")]
    Write(#[source] parquet::errors::ParquetError),
}

impl Error {
    pub fn sqlstate(&self) -> SqlState {
        match self {
            Error::Settings(_)
            | Error::Url { .. }
            | Error::NotData { .. }
            | Error::OtherLayout { .. } => SqlState::INVALID_PARAMETER_VALUE,
            Error::Address(_) | Error::Redirected { .. } => {
                SqlState::SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION
            }
            Error::Denied { .. } => SqlState::INSUFFICIENT_PRIVILEGE,
            Error::Request { .. } | Error::Undecided { .. } => SqlState::IO_ERROR,
            Error::NoBucket { .. } | Error::NoObject { .. } | Error::NoMatch { .. } => {
                SqlState::UNDEFINED_FILE
            }
            Error::Exported { .. } => SqlState::DUPLICATE_FILE,
            Error::Changed { .. } | Error::Unfinished { .. } | Error::Tampered { .. } => {
                SqlState::OBJECT_IN_USE
            }
            Error::TooManyKeys { .. } | Error::TooManyFiles { .. } | Error::TooLarge { .. } => {
                SqlState::PROGRAM_LIMIT_EXCEEDED
            }
            Error::Manifest { .. } | Error::Damaged(_) | Error::Value { .. } => {
                SqlState::BAD_COPY_FILE_FORMAT
            }
            Error::Unsupported(_) | Error::LakeTable { .. } | Error::Unwritable { .. } => {
                SqlState::FEATURE_NOT_SUPPORTED
            }
            Error::NoColumn { .. } => SqlState::UNDEFINED_COLUMN,
            Error::SeveralColumns { .. } => SqlState::AMBIGUOUS_COLUMN,
            Error::Write(_) => SqlState::INTERNAL_ERROR,
        }
    }

    /// Advice for the user on fixing the error.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Error::Address(error) if matches!(**error, connect::Error::ForbiddenAddress { .. }) => {
                return error.hint();
            }
            Error::OtherLayout { options, .. } => return Some(format!("Give {options}.")),
            Error::NoColumn { found, .. } => {
                return Some(format!(
                    "List the columns to load: COPY t (a, b) FROM ... The file has: {found}."
                ));
            }
            Error::Url { .. } => "Write it as s3://bucket/key or s3://bucket/prefix/.",
            Error::Denied { .. } => "Check the connection's keys and the bucket's policy.",
            Error::Address(_) | Error::Redirected { .. } => {
                "Check the connection's REGION and ENDPOINT."
            }
            Error::NoMatch { .. } => {
                "Check the prefix, and PATTERN: it is matched against the part of a key after the prefix."
            }
            Error::Changed { .. } => "Nothing was loaded. Try again when nobody writes to it.",
            Error::TooManyKeys { .. } => {
                "Nothing was loaded. Use a longer prefix, or name the objects with FILES."
            }
            Error::TooManyFiles { .. } => "Use a larger MAX FILE SIZE.",
            Error::Exported { .. } => "Use another prefix, or delete that export.",
            Error::Undecided { .. } => "It is complete if the prefix has a manifest.",
            Error::Unfinished { .. } => "Wait for the export. If it has failed, delete its files.",
            Error::Tampered { .. } => "Export again, or name the objects to load with FILES.",
            Error::LakeTable { .. } => {
                "Its files may have rows that were replaced or deleted. Export the table, or choose files with PATTERN or FILES."
            }
            Error::NotData { .. } => "Name the export's prefix.",
            Error::TooLarge { .. } => "Write the file with smaller row groups, pages or values.",
            Error::Unwritable { .. } => "Cast the column to text.",
            Error::Settings(_)
            | Error::Request { .. }
            | Error::NoBucket { .. }
            | Error::NoObject { .. }
            | Error::Manifest { .. }
            | Error::Damaged(_)
            | Error::Unsupported(_)
            | Error::SeveralColumns { .. }
            | Error::Value { .. }
            | Error::Write(_) => return None,
        };
        Some(hint.to_owned())
    }
}

pub(crate) fn damaged(problem: impl ToString) -> Error {
    Error::Damaged(problem.to_string())
}

impl From<Error> for SqlError {
    fn from(error: Error) -> SqlError {
        let hint = error.hint();
        match error {
            Error::Address(error) => connect::Failure::from(*error).into(),
            error => SqlError::new(error.sqlstate(), error.to_string()),
        }
        .with_optional_hint(hint)
    }
}
