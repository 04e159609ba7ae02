//! Limits on time, memory and the size of statements.

pub mod exhaustion;
mod fuzzing;
mod http_answers;
mod limits;
pub mod nesting;
#[cfg(target_os = "linux")]
mod parallel_scans;
mod runaway;
mod spill;
