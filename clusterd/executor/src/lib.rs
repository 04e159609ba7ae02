//! Queries and writes: functions over a [`session::Session`].
//!
//! The life of a SELECT: [`prepare`] plans it for the snapshot that [`transaction`] provides.
//! [`query`] reads tables on this node, or peeks at a CLUSTER's replicas through `node::lead`. A
//! write goes on in [`dml`], which adds its rows to the transaction; [`transaction::commit`] sends
//! them to the log.
//!
//! Dependencies run one way: queries and writes use `prepare`, which uses `transaction`.
//!
//! What this is not: no DDL (crate `ddl`), no protocol, no choice of what to run and no retries
//! (crate `frontend`).

#![forbid(unsafe_code)]

pub mod advisory;
pub mod blocking;
pub mod dml;
pub mod incomplete;
pub mod notify;
pub mod prepare;
pub mod query;
pub mod recency;
pub mod referential;
pub mod routine;
pub mod sequence;
mod steps;
pub mod subscribe;
pub mod transaction;
pub mod trigger;
