//! Statements about the session and its transaction.

mod cursor;
mod lock;
mod notify;
mod set;
mod show;
mod transaction;
