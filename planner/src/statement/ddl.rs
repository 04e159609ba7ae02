//! Statements that create, change and drop objects.

pub mod alter;
pub(super) mod cluster;
pub(super) mod comment;
pub(super) mod create;
pub(crate) mod create_as;
pub(super) mod drop;
mod exclusion;
pub mod function;
pub mod index;
pub(crate) mod like;
pub(super) mod lock;
pub(super) mod new_table;
pub mod policy;
pub(super) mod retain;
pub mod rules;
pub mod sequence;
pub mod table;
pub(super) mod taken;
pub(crate) mod temporary;
pub(crate) mod text_object;
pub mod timestamp_interval;
pub mod trigger;
pub mod ttl;
pub(crate) mod types;
pub(super) mod view;
