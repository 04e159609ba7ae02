//! Statements that create, change and drop objects.

mod aggregate;
pub(super) mod alter;
pub(super) mod comment;
mod constraint_notes;
pub(super) mod create;
pub(super) mod create_as;
pub mod function;
mod like;
pub(super) mod retain;
pub mod sequence;
pub(super) mod text_object;
pub(super) mod timestamp_interval;
pub(super) mod trigger;
pub(super) mod types;
