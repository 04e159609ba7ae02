//! Why a definition, a schema, a message or a row was refused.

use repr::SqlError;
use std::fmt::Display;

/// An error of this crate. None of them passes by itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.message)]
// Boxed, because every step of a reader returns a `Result`.
pub struct Error(Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    message: String,
    hint: Option<String>,
    is_unsupported: bool,
}

impl Error {
    /// Advice for the user.
    pub fn hint(&self) -> Option<String> {
        self.0.hint.clone()
    }

    /// Whether the input is valid, but uses something that is not supported.
    pub fn is_unsupported(&self) -> bool {
        self.0.is_unsupported
    }

    #[cold]
    pub(crate) fn new(message: impl Into<String>) -> Error {
        Error(Box::new(Details {
            // Messages quote their input, and are shown as SQL text.
            message: message.into().replace('\0', "\\0"),
            hint: None,
            is_unsupported: false,
        }))
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> Error {
        let mut error = Error::new(message);
        error.0.is_unsupported = true;
        error
    }

    pub(crate) fn with_hint(mut self, hint: impl Into<String>) -> Error {
        self.0.hint = Some(hint.into());
        self
    }

    /// Says where it happened.
    pub(crate) fn within(mut self, place: impl Display) -> Error {
        self.0.message = format!("{place}: {}", self.0.message).replace('\0', "\\0");
        self
    }

    pub(crate) fn in_field(self, name: &str) -> Error {
        self.within(format_args!("field \"{}\"", excerpt(name)))
    }
}

impl From<SqlError> for Error {
    fn from(error: SqlError) -> Error {
        Error::new(excerpt(&error.to_string()))
    }
}

/// The beginning of a text that may be of any length.
pub(crate) fn excerpt(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
