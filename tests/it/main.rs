//! The server binary from outside: start-up, durability, the wire, transactions, views, limits.
//! Each test runs its own process on its own data directory. [`arrows`] alone looks at the
//! workspace instead: which crate may use which.

#![allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]

/// The program under test.
const BINARY: &str = env!("CARGO_BIN_EXE_clusterd");

mod addresses;
mod alter;
mod arrows;
mod authentication;
mod backup;
mod backup_parts;
mod clocks;
mod clusters;
mod columns;
mod command;
mod connections;
mod console;
mod constraints_in_time;
mod copy;
mod copy_binary;
mod copy_checks;
mod copy_detect;
mod copy_files;
mod create_as;
mod demo;
mod disk;
mod do_blocks;
mod dumps;
mod durability;
mod errors;
mod events;
mod exhaustion;
mod explain;
mod failover;
mod foreign_keys;
mod formation;
mod functions;
mod fuzzing;
mod generators;
mod habits;
mod handover;
mod history;
mod inet;
mod introspection;
mod job_queues;
mod joins;
mod json;
mod keys;
mod lagging;
mod level_2_types;
mod limits;
mod loads;
mod locks;
mod login;
mod lost_parts;
mod manual;
mod membership;
mod merges;
mod mesh;
mod metrics;
mod monitoring;
mod nesting;
mod node;
mod nodes;
mod numerics;
mod overlapping_ddl;
mod part_checks;
mod parts;
mod placement;
mod ports;
mod processes;
mod processes_placement;
mod progress;
mod proxies;
mod queries;
mod read_checks;
mod read_committed;
mod recovery;
mod recursion;
mod releases;
mod replacements;
mod rights;
mod rules;
mod runaway;
mod savepoints;
mod secrets;
mod sequences;
mod small_disk;
mod source_checks;
mod spill;
mod sql;
mod start;
mod statement_values;
mod storage_status;
mod strangers;
mod subscribe;
mod temporal_filters;
mod temporary;
mod tls;
mod transactions;
mod types;
mod unique_indexes;
mod upserts;
mod user_types;
mod views;
mod wait;
mod waiting_reads;
mod webhooks;
mod windows;
mod wire;
mod with_writes;
mod write_locks;
