//! Syntax of PostgreSQL that sqlparser does not read, rewritten into tokens that it does.

pub mod conflict;
pub(super) mod constraint;
pub mod fetch_first;
pub mod grouping;
pub mod hoist;
pub mod locking;
pub mod records;
pub(super) mod relation;
pub mod search_cycle;
pub(super) mod select_list;
pub mod subscript;
pub mod window;
