//! Statements about the session and its transaction.

pub(super) mod cursor;
pub(super) mod lock;
pub(super) mod notify;
pub(super) mod set;
pub(super) mod show;
pub(super) mod transaction;
