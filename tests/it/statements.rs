//! Queries and statements that change rows.

mod access_paths;
mod cursors;
mod do_blocks;
mod errors;
mod explain;
mod functions;
mod joins;
mod merges;
mod queries;
mod recursion;
mod routines;
mod sql;
mod statement_values;
mod upserts;
mod windows;
mod with_writes;
