//! The server binary from outside: start-up, durability, the wire, transactions, views, limits.
//! Each test runs its own process on its own data directory. [`arrows`] alone looks at the
//! workspace instead: which crate may use which.

#![allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]
#![cfg_attr(
    not(target_os = "linux"),
    allow(
        dead_code,
        unused_imports,
        reason = "the tests that need Linux are left out, but not their support"
    )
)]

/// The program under test.
const BINARY: &str = env!("CARGO_BIN_EXE_clusterd");

mod access;
mod arrows;
mod clients;
mod concurrency;
mod data_types;
mod ddl;
mod environment;
mod ingestion;
mod maintenance;
mod manual;
mod operations;
#[cfg(debug_assertions)]
mod planted;
mod resources;
mod statements;
mod support;
mod tables;
