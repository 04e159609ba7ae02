//! Tests of the whole state machine: scripts, and random logs that are checked against a simple
//! model.

mod altered;
mod backups;
mod build;
mod catalog_lookups;
mod connectors;
mod golden;
mod indexes;
mod model;
mod order;
mod predicates;
mod private;
mod proofs;
mod replacements;
mod replans;
mod retention;
mod scripts;
mod snapshots;
