//! Messages that accompany success.

use super::SqlState;

/// The contents of a NoticeResponse: `relation "t" already exists, skipping`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// `INFO`, `NOTICE` or `WARNING`.
    pub severity: &'static str,
    /// The code.
    pub sqlstate: SqlState,
    /// The primary message.
    pub message: String,
    /// DETAIL.
    pub detail: Option<String>,
    /// HINT.
    pub hint: Option<String>,
}

impl Notice {
    /// A NOTICE without a code of its own.
    pub fn plain(message: impl Into<String>) -> Notice {
        Notice::info(SqlState::SUCCESSFUL_COMPLETION, message)
    }

    /// A NOTICE, mostly with the code of the error that IF EXISTS has prevented.
    pub fn info(sqlstate: SqlState, message: impl Into<String>) -> Notice {
        Notice {
            severity: "NOTICE",
            sqlstate,
            message: message.into(),
            detail: None,
            hint: None,
        }
    }

    /// A WARNING.
    pub fn warning(sqlstate: SqlState, message: impl Into<String>) -> Notice {
        Notice {
            severity: "WARNING",
            ..Notice::info(sqlstate, message)
        }
    }
}
