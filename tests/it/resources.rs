//! Limits on time, memory and the size of statements.

pub mod exhaustion;
mod fuzzing;
mod http_answers;
mod limits;
pub mod nesting;
mod runaway;
mod spill;
