//! Syntax of PostgreSQL that sqlparser does not read, rewritten into tokens that it does.

pub(crate) mod asof;
pub(crate) mod conflict;
pub(super) mod constraint;
pub(crate) mod fetch_first;
pub(crate) mod grouping;
pub(crate) mod locking;
pub(crate) mod mutual;
pub(crate) mod null_treatment;
pub(crate) mod records;
pub(super) mod relation;
pub(crate) mod search_cycle;
pub(super) mod select_list;
pub(crate) mod subscript;
pub(crate) mod window;
