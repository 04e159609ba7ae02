//! Parts: immutable, sorted files of updates.
//!
//! What this is: their format, and how to write, search, sort and merge them. An [`Entry`] is a key,
//! a value, a time and a difference. Keys and values are bytes here, though a block remembers whether
//! its values are valid rows.
//!
//! What this is not: it knows no tables (crate `table_engine`), and reaches files only through a
//! [`Store`].
//!
//! The life of an entry: a [`RunBuilder`] buffers it and hands it to a [`RunWriter`], which packs
//! [`Block`]s into files. The result is a [`Run`]. [`find`] and [`Merge`] read runs, and a
//! [`Compaction`] turns several into one. Runs that hardly overlap are only [`regrouped`].
//!
//! Caveat: a file does not describe itself. It can be read only with its [`Part`].

#![forbid(unsafe_code)]

mod block;
mod compact;
mod counts;
mod index;
mod memory;
mod merge;
mod part;
mod postings_builder;
mod read;
mod regroup;
mod run_builder;
mod store;
mod write;

pub use block::{Block, Entry};
pub use compact::{Compaction, runs_to_merge, runs_to_purge};
pub use counts::SpillingCounts;
pub use memory::MemoryStore;
pub use merge::{Group, Merge, Scan, consolidate};
pub use part::{Checksum, Extent, Part, PartId, PartRef, Run, Stats, Sums};
pub use postings_builder::PostingsBuilder;
pub use read::{KeyRange, SearchPath, count, find, reaches, split_keys};
pub use regroup::{overlap, regrouped};
pub use run_builder::{RunBuilder, ValueSource};
pub use store::{Caching, NewFile, Sizes, Store, damaged};
pub use write::RunWriter;

pub type Result<T> = std::result::Result<T, repr::SqlError>;

#[cfg(test)]
mod tests;
