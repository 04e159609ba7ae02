//! The error of a write whose outcome is unknown.

use fault_injection::Bug;
use repr::{SqlError, SqlState};

/// The general detail of an error with an unknown outcome. Only the node that adds it removes it
/// again: nodes send each other the specific reason alone, see [`last_attempt`].
const SENT: &str = "The commit was sent but not confirmed. The transaction may be committed, completely or not at all.";
const LAST_ATTEMPT: &str = " The last attempt ended with: ";

/// The transaction was sent, and may have been committed.
pub fn unknown_outcome() -> SqlError {
    if Bug::UnknownOutcomeAsConflict.is_active() {
        return SqlError::conflict();
    }
    SqlError::new(
        SqlState::TRANSACTION_RESOLUTION_UNKNOWN,
        "the outcome of the transaction is unknown",
    )
    .with_detail(SENT)
    .with_hint("Check whether the transaction was committed before retrying it.")
}

/// Like [`unknown_outcome`], with the reason for which the last attempt failed.
pub fn unknown_outcome_after(reason: &str) -> SqlError {
    let unknown = unknown_outcome();
    // Nodes of the first release send only the general message as the reason.
    if reason == unknown.message {
        return unknown;
    }
    unknown.with_detail(format!("{SENT}{LAST_ATTEMPT}{reason}"))
}

/// The specific reason of an error, without the general text.
pub fn last_attempt(error: &SqlError) -> &str {
    let reason = error.detail.as_deref().and_then(|d| d.strip_prefix(SENT));
    reason
        .and_then(|reason| reason.strip_prefix(LAST_ATTEMPT))
        .unwrap_or(&error.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reason is sent from the node that gave up to the node whose client gets the error.
    #[test]
    fn an_unknown_outcome_says_once_what_is_known() {
        let sent = unknown_outcome_after("no quorum confirms the entry");
        assert_eq!(unknown_outcome_after(last_attempt(&sent)), sent);
        let detail = sent.detail.as_deref().unwrap();
        assert!(detail.ends_with(": no quorum confirms the entry"));
        let plain = unknown_outcome();
        assert_eq!(unknown_outcome_after(last_attempt(&plain)), plain);
        assert_ne!(plain.detail.as_ref(), Some(&plain.message));
    }
}
