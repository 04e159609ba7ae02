//! Errors in plans, in dataflows and in messages of replicas.

use super::{Diagnostic, SqlError, SqlState};
use serde::{Deserialize, Serialize};

/// The separator between DETAIL and the CONTEXT after it.
const CONTEXT: &str = "\nCONTEXT:  ";

/// The four fields that every release reads. The others belong to one client's statement, and are
/// left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredError {
    /// 72000 stands for [`SqlError::compacted`].
    pub sqlstate: SqlState,
    /// The primary message.
    pub message: String,
    /// DETAIL, and CONTEXT behind it.
    pub detail: Option<String>,
    /// HINT.
    pub hint: Option<String>,
}

impl From<SqlError> for StoredError {
    fn from(error: SqlError) -> StoredError {
        let sqlstate = if error.is_compacted() {
            SqlState::SNAPSHOT_TOO_OLD
        } else {
            error.sqlstate
        };
        let Diagnostic {
            message,
            detail,
            context,
            hint,
            ..
        } = error.into_diagnostic();
        let detail = match context {
            Some(context) => Some(detail.unwrap_or_default() + CONTEXT + &context),
            None => detail,
        };
        StoredError {
            sqlstate,
            message,
            detail,
            hint,
        }
    }
}

impl From<StoredError> for SqlError {
    fn from(stored: StoredError) -> SqlError {
        let StoredError {
            sqlstate,
            message,
            detail,
            hint,
        } = stored;
        let error = match sqlstate {
            SqlState::SNAPSHOT_TOO_OLD => SqlError::compacted(message),
            _ => SqlError::new(sqlstate, message),
        };
        let error = error.with_optional_hint(hint);
        match detail.as_deref().and_then(|both| both.split_once(CONTEXT)) {
            None => error.with_optional_detail(detail),
            Some(("", context)) => error.with_context(context),
            Some((detail, context)) => error.with_detail(detail).with_context(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_evaluation_come_back_whole() {
        let plain = SqlError::division_by_zero;
        for error in [
            plain(),
            plain().with_detail("d").with_hint("h"),
            plain().with_context("c"),
            plain().with_detail("d").with_context("c"),
            SqlError::compacted("gone"),
        ] {
            assert_eq!(SqlError::from(StoredError::from(error.clone())), error);
        }
    }

    #[test]
    fn context_and_compaction_have_the_form_of_earlier_releases() {
        let stored = StoredError::from(
            SqlError::compacted("gone")
                .with_detail("d")
                .with_context("c"),
        );
        assert_eq!(stored.sqlstate.as_str(), "72000");
        assert_eq!(stored.detail.as_deref(), Some("d\nCONTEXT:  c"));
    }
}
