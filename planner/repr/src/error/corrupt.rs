//! The error of bytes that are not a row.

use super::SqlState;
use thiserror::Error;

/// Bytes that should hold packed datums do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReprError {
    /// The bytes end inside a datum.
    #[error("row bytes end inside the datum at offset {offset}")]
    Truncated {
        /// Where the datum starts.
        offset: usize,
    },
    /// No datum has this tag.
    #[error("row bytes have the unknown tag {tag:#04x} at offset {offset}")]
    UnknownTag {
        /// The tag byte.
        tag: u8,
        /// Where it is.
        offset: usize,
    },
    /// The datum is not in its one canonical form, or its content is invalid.
    #[error("row bytes hold a malformed datum at offset {offset}: {reason}")]
    Malformed {
        /// Where the datum starts.
        offset: usize,
        /// Why the data is invalid.
        reason: &'static str,
    },
}

impl ReprError {
    /// The code for the client.
    pub fn sqlstate(&self) -> SqlState {
        SqlState::DATA_CORRUPTED
    }
}
