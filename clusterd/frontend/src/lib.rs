//! Receives statements, runs them, and sends their results.
//!
//! A statement passes these stages, and each uses only those after it:
//! 1. A front end receives it: [`pgwire`] for the Postgres protocol, [`script`] for texts of
//!    several statements.
//! 2. [`run`] calls the code for its kind (crates `executor` and `ddl`), commits, and retries after
//!    a conflict.
//! 3. `executor::prepare` plans and authorizes it.
//! 4. `executor::transaction` provides the snapshot that it reads, and sends its writes to the log.
//! 5. Crate `session` holds the state that all of them use.
//!
//! What this is not: no state of its own (crate `session`), no listening sockets (crate `server`)
//! and no HTTP (crate `web`).
//!
//! The entry points return boxed futures. The code of an `async fn` is generated in the crate that
//! awaits it, so each caller would otherwise compile the whole query path again, without
//! optimization.

#![forbid(unsafe_code)]
// The future of a statement nests those of all its stages.
#![recursion_limit = "256"]

pub mod pgwire;
pub mod proxy;
pub mod run;
pub mod script;
