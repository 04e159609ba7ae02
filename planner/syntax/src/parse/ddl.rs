//! Statements that create, change and drop objects.

mod alter;
mod comment;
mod create;
mod create_as;
mod like;
mod retain;
pub mod sequence;
mod types;
